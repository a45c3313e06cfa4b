"""Checks compose.yaml with Compose's own parser, and runs its commands as processes. No Docker engine is used."""

import contextlib
import json
import re
import subprocess
import time
from pathlib import Path
from typing import Any

import chart
import pytest
import yaml
from test_program import addresses, program


@pytest.fixture(scope="module")
def services() -> dict[str, Any]:
    words = ["docker-compose", "--file", chart.ROOT / "compose.yaml", "config", "--format", "json"]
    return json.loads(subprocess.check_output(words))["services"]


def test_it_has_the_images_of_the_chart_and_publishes_only_the_port_for_clients(services: dict[str, Any]) -> None:
    values = yaml.safe_load((chart.CHART / "values.yaml").read_text())
    image = chart.render().origins()["spec"]["template"]["spec"]["containers"][0]["image"]
    images = {name: service["image"] for name, service in services.items()}
    assert images == {"origin": image, "edge": image, "jaeger": values["jaeger"]["image"]}
    assert (chart.ROOT / services["origin"]["build"]["dockerfile"]).exists()
    ports = [(name, port) for name, service in services.items() for port in service.get("ports", [])]
    public = {(name, port["target"]) for name, port in ports if port.get("host_ip") != "127.0.0.1"}
    assert public == {("edge", 1935)}


def test_its_commands_lead_to_a_ready_edge_and_a_key(services: dict[str, Any], tmp_path: Path) -> None:
    replaced = {"/var/lib/selvage": str(tmp_path)}

    def command(words: list[str]) -> list[object]:
        return [program(), *(replaced.get(word, word) for word in words)]

    with contextlib.ExitStack() as stack:
        for role, keys, port in (
            ("origin", ["LISTEN", "HTTP"], 9351),
            ("edge", ["LISTEN__RTMP", "LISTEN__HTTP"], 8080),
        ):
            variables = services[role]["environment"] | {"OTEL_SDK_DISABLED": "true"}
            variables |= {f"SELVAGE_{key}": "127.0.0.1:0" for key in [*keys, "ADMIN__LISTEN"]}
            words = command(services[role]["command"])
            process = stack.enter_context(subprocess.Popen(words, env=variables, stdout=subprocess.PIPE, text=True))
            stack.callback(process.kill)
            at = addresses([process.stdout.readline() for _ in range(3 if role == "origin" else 4)])
            replaced[f"127.0.0.1:{port}"] = at["http"]
            if role == "origin":
                replaced["origin:9350"], admin = at["grpc"], at["admin"]
            deadline = time.monotonic() + 120
            while subprocess.run(command(services[role]["healthcheck"]["test"][2:])).returncode != 0:
                assert time.monotonic() < deadline
                time.sleep(0.2)
        words = re.search(r"exec origin /selvage (.*?) +#", (chart.ROOT / "compose.yaml").read_text())[1].split()
        assert subprocess.check_output(command(words), env={"SELVAGE_ADMIN__LISTEN": admin}).strip()
