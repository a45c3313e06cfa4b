"""Starts each form of deployment with its defaults, as processes on this machine.

The files of a form say what runs, with which variables and in which folder. Only addresses and paths are replaced."""

import contextlib
import dataclasses
import json
import os
import re
import secrets
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import chart
from test_program import environment, program

ANY = "127.0.0.1:0"
PORTS = {
    "origin": ["LISTEN", "HTTP"],
    "edge": ["LISTEN__RTMP", "LISTEN__HTTP"],
    "serve": ["LISTEN__RTMP", "LISTEN__HTTP"],
}
PACKAGE = chart.ROOT / "tools/package"


@dataclasses.dataclass
class Terminal:
    """A place from which somebody runs commands: a working folder, and variables."""

    folder: Path
    variables: dict[str, str] = dataclasses.field(default_factory=dict)

    def run(self, *words: object) -> "subprocess.CompletedProcess[str]":
        command = [str(word) for word in (program(), *words)]
        return subprocess.run(
            command, cwd=self.folder, env=self.variables, capture_output=True, text=True, check=False, timeout=120
        )

    def must(self, *words: object) -> str:
        done = self.run(*words)
        assert done.returncode == 0, (words, done.stderr)
        return done.stdout


@dataclasses.dataclass
class Node:
    process: "subprocess.Popen[bytes]"
    output: Path

    def said(self) -> str:
        assert self.process.poll() is None, self.output.read_text()
        return self.output.read_text()

    def at(self, what: str) -> str:
        return str(until(lambda: re.search(rf"what={what} addr=(\S+)\n", self.said()))[1])


class Site:
    """The nodes of one deployment. The operator's terminal has whatever the form gives to its operator."""

    def __init__(self, root: Path, stack: contextlib.ExitStack) -> None:
        self.root, self.stack = root, stack
        self.nodes: dict[str, Node] = {}
        self.operator = Terminal(self.folder("home"))

    def folder(self, name: str) -> Path:
        path = self.root / name.lstrip("/")
        path.mkdir(parents=True, exist_ok=True)
        return path

    def moved(self, text: str) -> str:
        """The text with the paths of a system below this site's root."""
        return re.sub(r"/(etc/selvage|var/lib/selvage|usr/share/selvage|run/systemd)", rf"{self.root}/\1", text)

    def spawn(self, words: list[str], terminal: Terminal) -> Node:
        """Starts a node with free ports. An edge gets the address of the site's origin."""
        role = words[0]
        variables = terminal.variables | {f"SELVAGE_{key}": ANY for key in [*PORTS[role], "ADMIN__LISTEN"]}
        if role == "edge":
            origin = self.nodes["origin"].at("grpc")
            words = [origin if word == "origin:9350" else word for word in words]
            variables["SELVAGE_ORIGINS"] = origin
        # Without its collector, a process would only wait for it.
        variables["OTEL_SDK_DISABLED"] = "true"
        output = self.root / f"{role}-{secrets.token_hex(4)}.log"
        with output.open("w") as file:
            process = subprocess.Popen(
                [program(), *words], cwd=terminal.folder, env=variables, stdout=file, stderr=file
            )
        self.stack.enter_context(process)
        self.stack.callback(process.kill)
        return Node(process, output)

    def start(self, words: list[str], terminal: Terminal) -> Node:
        node = self.nodes[words[0]] = self.spawn(words, terminal)
        until(lambda: terminal.run("probe", "ready", "--http", node.at("http")).returncode == 0)
        return node

    def edge(self) -> Node:
        return self.nodes.get("edge") or self.nodes["serve"]


def until(find: Callable[[], Any]) -> Any:
    deadline = time.monotonic() + 120
    while not (found := find()):
        assert time.monotonic() < deadline
        time.sleep(0.1)
    return found


def serve(site: Site) -> None:
    site.start(["serve"], site.operator)


def edge_and_origin(site: Site) -> None:
    for role in ("origin", "edge"):
        site.start([role], site.operator)


def init_for_one_server(site: Site) -> None:
    site.operator.must("init")
    serve(site)


def init_for_a_cluster(site: Site, *flags: str) -> None:
    etc = site.folder("etc/selvage")
    site.operator.must("init", etc, "--cluster", "127.0.0.1", *flags)
    for role, file in (("origin", "origin-0.toml"), ("edge", "edge.toml")):
        site.start([role, "--config", str(etc / file)], Terminal(site.folder(role)))
    site.operator.variables["SELVAGE_ADMIN__TOKEN_FILE"] = str(etc / "admin.token")


def init_with_tls(site: Site) -> None:
    init_for_a_cluster(site, "--tls")


def package(site: Site) -> None:
    """Runs the package's script without its group, and then the commands of its units."""
    etc, defaults = site.folder("etc/selvage"), site.folder("usr/share/selvage/defaults")
    for role in ("origin", "edge"):
        (defaults / f"{role}.toml").write_text(site.moved((PACKAGE / f"{role}.toml").read_text()))
    script = re.sub(r"(?m)^getent .*| -g selvage", "", site.moved((PACKAGE / "postinst").read_text()))
    subprocess.run(["sh", "-c", script, "postinst", "configure"], env={"PATH": os.environ["PATH"]}, check=True)
    for role in ("origin", "edge"):
        (line,) = re.findall(r"ExecStart=/usr/bin/selvage (.*)", (PACKAGE / f"selvage-{role}.service").read_text())
        site.start(site.moved(line).split(), Terminal(site.folder("read-only")))
    assert not list(site.folder("read-only").iterdir()), "the units cannot write to their working folder"
    site.operator.variables["SELVAGE_ADMIN__TOKEN_FILE"] = str(etc / "admin.token")


def compose(site: Site) -> None:
    words = ["docker-compose", "--file", str(chart.ROOT / "compose.yaml"), "config", "--format", "json"]
    services = json.loads(subprocess.check_output(words))["services"]
    for role in ("origin", "edge"):
        service = services[role]
        mounts = {volume["target"]: volume["source"] for volume in service.get("volumes", [])}
        # Only a volume can be shared by two containers.
        folder = site.folder(mounts.get(service.get("working_dir"), role))
        terminal = Terminal(folder, service["environment"])
        node = site.start(
            [str(site.folder(mounts[word])) if word in mounts else word for word in service["command"]], terminal
        )
        terminal.must(*service["healthcheck"]["test"][2:-1], node.at("http"))
        if role == "origin":
            site.operator = terminal


def rendered_chart(site: Site, rendered: chart.Rendered) -> None:
    """Mounts the volumes of one origin and one edge. A Secret has what its manifest or its Job puts there."""
    files: dict[str, dict[str, str]] = {}
    for each in rendered.of("Secret") + rendered.of("ConfigMap"):
        files[each["metadata"]["name"]] = dict(each.get("stringData") or each.get("data") or {})
    for pod in rendered.pods().values():
        match pod["spec"]["containers"][0]["args"]:
            case ["fill-secret", name, *flags]:
                files[name][flags[-1] if flags else "key"] = secrets.token_hex(16)
    for role, made in (("origin", rendered.origins()), ("edge", rendered.edges())):
        pod = made["spec"]["template"]["spec"]
        (container,) = pod["containers"]
        volumes = {volume["name"]: volume for volume in pod["volumes"]}
        for mount in container["volumeMounts"]:
            volume = volumes.get(mount["name"], {})
            name = volume.get("secret", {}).get("secretName") or volume.get("configMap", {}).get("name")
            for file, text in files.get(name, {}).items():
                (site.folder(mount["mountPath"]) / file).write_text(site.moved(text))
        variables = environment(container, f"{made['metadata']['name']}-0", {})
        terminal = Terminal(site.folder("read-only"), {name: site.moved(value) for name, value in variables.items()})
        site.start([site.moved(word) for word in container["args"]], terminal)
        if role == "origin":
            site.operator = terminal
    assert not list(site.folder("read-only").iterdir()), "pods cannot write to their working folder"


ONE_ORIGIN = {"origin": {"founders": 1, "replicas": 1}}


def helm_install(site: Site) -> None:
    rendered_chart(site, chart.render(ONE_ORIGIN, chart=chart.seeing("new")))


def helm_template(site: Site) -> None:
    rendered_chart(site, chart.render(ONE_ORIGIN))


FORMS = [
    serve,
    edge_and_origin,
    init_for_one_server,
    init_for_a_cluster,
    init_with_tls,
    package,
    compose,
    helm_install,
    helm_template,
]


@contextlib.contextmanager
def started(form: Callable[[Site], None], root: Path) -> Iterator[Site]:
    with contextlib.ExitStack() as stack:
        site = Site(root, stack)
        form(site)
        yield site
