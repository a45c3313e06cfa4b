"""Runs the commands of the trial in docs/kubernetes.md as they are written.

`cargo fetch` is left out, because the cluster has no network, and the push loads the image into the nodes. Jaeger's
image is not available: its pod forwards to another collector, and the documented search is applied to that one's
spans."""

import os
import re
import shutil
from pathlib import Path

import chart
import lab
import pytest
import yaml
from clients import Client, Clients
from lab import HUB, run, until
from release import Release

PAGE = (chart.ROOT / "docs/kubernetes.md").read_text()
TRIAL = PAGE[PAGE.index("<!-- trial:") : PAGE.index("<!-- end of the trial -->")]


def shape(text: str) -> re.Pattern[str]:
    """A pattern for an expected output: any numbers, and anything for `...`."""
    lines = [re.sub(r"\d+", r"\\d+", re.escape(line)).replace(r"\.\.\.", ".*") for line in text.splitlines()]
    return re.compile("\n".join(lines), re.M)


def start_collector(release: Release, clients: Clients) -> Client:
    """Starts rotel, which prints spans, and loads an image under Jaeger's name that forwards to it."""
    folder = release.folder / "jaeger"
    folder.mkdir()
    shutil.copy(shutil.which("busybox"), folder)
    script = f"/busybox nc -ll -p 16686 -e /busybox true & /busybox nc -ll -p 4317 -e /busybox nc {HUB} 4317"
    (folder / "Containerfile").write_text(f'FROM scratch\nCOPY busybox /\nCMD ["/busybox", "sh", "-c", "{script}"]\n')
    name = yaml.safe_load((chart.CHART / "values.yaml").read_text())["jaeger"]["image"]
    run("buildah", "bud", "--tag", name, folder)
    release.cluster.load(name)
    rotel = lab.TARGET / "peers/rotel"
    flags = ["start", "--exporter", "blackhole", "--batch-timeout", "100ms"]
    flags += ["--debug-log", "traces", "--debug-log-verbosity", "detailed"]
    flags += ["--pid-file", folder / "pid", "--log-file", folder / "log"]
    flags += ["--otlp-grpc-endpoint", f"{HUB}:4317", "--otlp-http-endpoint", f"{HUB}:4318"]
    return clients.start("collector", rotel / "rotel-agent", *flags, env={"LD_LIBRARY_PATH": str(rotel / "lib")})


def search(collector: Client, service: str, operation: str, tag: str) -> list[set[str]]:
    """The result of a search in Jaeger: the names of the spans of each trace."""
    tagged = re.compile(r"{}: \w+\({}\)".format(*map(re.escape, tag.split("="))))
    names, found = {}, set()
    printed = collector.out.read_text() + collector.errors.read_text()
    for resource in re.split(r"^ResourceSpans #", printed, flags=re.M)[1:]:
        head, *spans = re.split(r"^Span #", resource, flags=re.M)
        for span in spans:
            trace, name = (re.search(rf"^\s*{key}\s*: (.*)$", span, re.M) for key in ("Trace ID", "Name"))
            if trace and name:
                names.setdefault(trace[1], set()).add(name[1])
                if f"({service})" in head and name[1] == operation and tagged.search(span):
                    found.add(trace[1])
    return [names[trace] for trace in found]


class Terminal:
    def __init__(self, release: Release, clients: Clients) -> None:
        self.release, self.clients = release, clients
        self.variables = os.environ | {"SDL_VIDEODRIVER": "dummy", "SDL_AUDIODRIVER": "dummy"}

    def type(self, line: str) -> str:
        self.release.say(line)
        words = line.split()
        if line == "cargo fetch --locked":
            return ""
        if words[0] == "helm/image/build":
            lab.build(words[1], self.clients.program, self.release.folder)
        elif words[:2] == ["buildah", "push"]:
            self.release.cluster.load(words[2])
        elif assigned := re.fullmatch(r"(\w+)=\$\((.*)\)", line):
            self.variables[assigned[1]] = self.type(assigned[2])
        elif "port-forward" in words:
            # A person takes longer to get here than Jaeger takes to start.
            self.release.settle()
            self.start(line, "Forwarding from")
        elif words[0] == "ffmpeg":
            self.start(line.replace("FILE.flv", str(self.clients.file(240))), "Output #0")
        elif words[0] == "ffplay":
            self.start(line, "Video: h264")
        else:
            return run("bash", "-o", "pipefail", "-c", line, env=self.variables, cwd=chart.ROOT).stdout
        return ""

    def start(self, line: str, sign: str) -> None:
        client = self.clients.start("terminal", "bash", "-c", f"exec {line}", env=self.variables)
        until(line, lambda: client.assert_running() or sign in client.out.read_text() + client.errors.read_text())


@pytest.mark.parametrize("release", ["media"], indirect=True)
def test_the_trial_leads_to_a_running_stream(release: Release, clients: Clients, tmp_path: Path) -> None:
    collector, terminal = start_collector(release, clients), Terminal(release, clients)
    said, outputs = "", ""
    for kind, text in re.findall(r"^```(sh|text)\n(.*?)^```$", TRIAL, re.M | re.S):
        if kind == "text":
            assert shape(text).search(said), said
            continue
        for line in text.splitlines():
            said = terminal.type(line)
            outputs += said
    assert re.search(r"Phase: +Succeeded", outputs) and "live/_definst_/a" in outputs, outputs

    asked = re.search(r"service `(.+?)` and the operation `(.+?)`,\s+and\s+enter\s+`(.+?)`\s+under \*Tags\*", PAGE)
    parts = set(re.findall(r"^\* `([\w.]+)`", PAGE[asked.end() : PAGE.index("the operation `play`")], re.M))
    assert len(parts) >= 4, parts
    until(f"a trace with {parts}", lambda: [parts <= it for it in search(collector, *asked.groups())] == [True])

    (deploy,) = re.findall(r"^tar .*kubectl.*$", (chart.ROOT / "docs/scripts.md").read_text(), re.M)
    (tmp_path / "apps/chat").mkdir(parents=True)
    (tmp_path / "apps/chat/main.asc").write_text("trace('deployed');")
    said = run("bash", "-o", "pipefail", "-c", deploy, cwd=tmp_path).stdout
    assert said.startswith("chat: version 1 is at media-selvage-origin-"), said
