"""Checks compose.yaml with Compose's own parser. test_forms.py runs its commands."""

import json
import subprocess
from typing import Any

import chart
import pytest
import yaml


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
