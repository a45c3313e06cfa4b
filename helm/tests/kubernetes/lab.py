"""The cluster of `./cluster` as seen by tests: its network, its API and its images."""

import contextlib
import ctypes
import json
import os
import re
import shutil
import ssl
import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import chart

HERE = Path(__file__).parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", chart.ROOT / "target")).absolute()
# The address of the control plane, and of the tests.
HUB = "10.90.0.1"
CLONE_NEWNET = 0x40000000


def until(what: str, condition: Callable[[], Any], within: float = 180) -> Any:
    """Waits for a true result. The timeout only ends a test that has failed."""
    deadline = time.monotonic() + within
    while not (result := condition()):
        assert time.monotonic() < deadline, f"not within {within} s: {what}"
        time.sleep(0.3)
    return result


def run(*words: object, check: bool = True, timeout: float = 400, **options: Any) -> subprocess.CompletedProcess[str]:
    if "input" not in options:
        options.setdefault("stdin", subprocess.DEVNULL)
    done = subprocess.run(list(map(str, words)), capture_output=True, text=True, timeout=timeout, **options)
    assert not check or done.returncode == 0, f"{words}: {done.returncode}\n{done.stdout}{done.stderr}"
    return done


def why_not() -> str | None:
    """Why no cluster can run here."""
    if os.geteuid() != 0:
        return "the cluster and the image need root"
    needed = ("containerd", "runc", "buildah", "busybox", "iptables", "ip", "ffmpeg", "kubelet")
    if missing := [name for name in needed if not shutil.which(name)]:
        return f"the cluster needs {', '.join(missing)}: run cluster-tests/peers/install-system pods"
    probe = run("unshare", "--net", "--mount", "true", check=False)
    return f"the cluster needs namespaces: {probe.stderr}" if probe.returncode else None


def is_static(program: Path) -> bool:
    return "INTERP" not in run("readelf", "-l", program).stdout


def build(name: str, program: Path, folder: Path) -> None:
    """Builds an image with `helm/image/build`. That takes only a static program, so any other, such as a debug
    build or an earlier release, is put into an image with this machine's libraries."""
    if is_static(program):
        run(chart.ROOT / "helm/image/build", name, env=os.environ | {"SELVAGE_PROGRAM": str(program)})
        return
    root = folder / "root"
    shutil.rmtree(root, ignore_errors=True)
    for library in re.findall(r"(/\S+) \(0x", run("ldd", program).stdout):
        (root / library[1:]).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(library, root / library[1:])
    run("strip", "-o", root / "selvage", program)
    shutil.copytree(run(chart.ROOT / "tools/player-libraries").stdout.strip(), root / "usr/share/selvage/web")
    (folder / "Containerfile").write_text('FROM scratch\nCOPY root /\nUSER 65532:65532\nENTRYPOINT ["/selvage"]\n')
    run("buildah", "bud", "--quiet", "--tag", name, folder)


class Cluster:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.token = (folder / "tokens").read_text().split(",")[0]
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=folder / "ca.crt"))
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)

    def api(self, path: str, method: str = "GET", body: object = None) -> Any:
        """One request. Polling with kubectl would take the processor from the pods."""
        kind = "merge-patch+json" if method == "PATCH" else "json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": f"application/{kind}"}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"https://{HUB}:6443{path}", data, headers, method=method)
        with self.opener.open(request, timeout=60) as answer:
            return json.load(answer)

    def load(self, name: str) -> None:
        """Puts an image of buildah into all nodes, in place of a registry."""
        archive = self.folder / "image.tar"
        run("buildah", "push", "--quiet", name, f"docker-archive:{archive}:{name}")
        run(HERE / "cluster", "load", archive)
        archive.unlink()


@contextlib.contextmanager
def started() -> Iterator[Cluster]:
    """Starts the cluster, and moves this thread into its network. New threads and processes are there, too."""
    folder = TARGET / "kubernetes/cluster"
    os.environ.update(CLUSTER_DIR=str(folder), KUBECONFIG=str(folder / "kubeconfig"))
    if folder.exists():
        # Left by a run that was killed.
        run(HERE / "cluster", "down")

    def enter(namespace: Any) -> None:
        assert ctypes.CDLL(None).setns(namespace.fileno(), CLONE_NEWNET) == 0

    with open("/proc/thread-self/ns/net") as own:
        try:
            print(run(HERE / "cluster", "up").stdout)
            with open(f"/proc/{(folder / 'hub.pid').read_text().strip()}/ns/net") as hub:
                enter(hub)
            yield Cluster(folder)
        finally:
            enter(own)
            if (folder / "log").exists():
                shutil.copytree(folder / "log", folder.parent / "log", dirs_exist_ok=True)
            run(HERE / "cluster", "down")
