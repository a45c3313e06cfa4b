"""Starts every form of deployment with its defaults, and tries the same strangers on each.

A stranger is on the same machine, which is the best address that anybody can have, but cannot read the files."""

import contextlib
import http.client
import json
import select
import socket
import socketserver
import threading
from collections.abc import Iterator

import chart
import forms
import pytest
from forms import Site, Terminal, until

FILM = chart.ROOT / "cluster-tests/media/mp3-audio.flv"


@pytest.fixture(scope="module", params=forms.FORMS, ids=lambda form: form.__name__)
def site(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with forms.started(request.param, tmp_path_factory.mktemp("site")) as site:
        yield site


@pytest.fixture
def stranger(tmp_path_factory: pytest.TempPathFactory) -> Terminal:
    return Terminal(tmp_path_factory.mktemp("stranger"))


@contextlib.contextmanager
def tcp_proxy(target: str) -> Iterator[str]:
    host, port = target.rsplit(":", 1)

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with contextlib.suppress(OSError), socket.create_connection((host, int(port))) as server:
                other = {self.request: server, server: self.request}
                while True:
                    for ready in select.select(list(other), [], [])[0]:
                        if not (data := ready.recv(65536)):
                            return
                        other[ready].sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as proxy:
        threading.Thread(target=proxy.serve_forever, args=[0.02], daemon=True).start()
        try:
            yield f"127.0.0.1:{proxy.server_address[1]}"
        finally:
            proxy.shutdown()


def status(address: str, method: str, path: str) -> int:
    with contextlib.closing(http.client.HTTPConnection(address, timeout=60)) as connection:
        connection.request(method, path, '{"name": "eve"}' if method == "POST" else None)
        return connection.getresponse().status


def operate(site: Site, *words: str) -> str:
    return site.operator.must(*words, "--admin", site.edge().at("admin"))


def test_no_admin_port_obeys_a_stranger(site: Site) -> None:
    for node in site.nodes.values():
        site.operator.must("key", "list", "--admin", node.at("admin"))
        for method, path in (("GET", "keys"), ("POST", "keys"), ("GET", "node")):
            assert status(node.at("admin"), method, f"/api/v1/{path}") == 401
    assert status(site.edge().at("rtmp"), "GET", "/selvage/admin/api/v1/keys") != 200


def test_no_origin_admits_the_node_of_a_stranger(site: Site, stranger: Terminal) -> None:
    if "serve" in site.nodes:
        assert "what=grpc" not in site.edge().said()
        return
    origin = site.nodes["origin"]
    # The edge has a secret of its own making. All nodes and `selvage cluster` pass the same admission.
    edge = site.spawn(["edge", "--id", "eve"], stranger)
    until(lambda: "refused a node's connection" in origin.said() or "link to origin is up" in edge.said())
    assert "link to origin is up" not in edge.said()
    assert "eve" not in operate(site, "nodes").split()
    edge.process.kill()
    without_secret = Terminal(site.folder("elsewhere"))
    assert without_secret.run("cluster", "status", "--origin", origin.at("grpc")).returncode != 0


def test_a_stranger_behind_a_local_proxy_neither_publishes_nor_writes(site: Site, stranger: Terminal) -> None:
    operate(site, "channel", "new", "guarded")
    with tcp_proxy(site.edge().at("rtmp")) as proxy:
        for name in ("guarded", "other"):
            done = stranger.run("publish", "--realtime", "false", FILM, f"rtmp://{proxy}/live/{name}")
            assert done.returncode != 0 and "key" in done.stderr, done.stderr
        done = stranger.run("so", "set", f"rtmp://{proxy}/live", "board", "a=1")
        assert "NoWriteAccess" in done.stderr, done.stderr


def test_a_channel_is_recorded_and_its_players_wait_off_air(site: Site, stranger: Terminal) -> None:
    key = json.loads(operate(site, "channel", "new", "show", "--json"))["key"]
    rtmp = site.edge().at("rtmp")
    stranger.must("publish", "--realtime", "false", FILM, f"rtmp://{rtmp}/live/{key}")
    until(lambda: status(rtmp, "GET", "/recordings/live/show.flv") == 200)
    done = stranger.run("play", "--timeout", "1", "--duration", "0.1", f"rtmp://{rtmp}/live/show")
    assert "was not published" in done.stderr, done.stderr
