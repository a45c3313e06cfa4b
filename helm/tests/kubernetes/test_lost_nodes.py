"""After an upgrade, each node in turn loses its network."""

import contextlib
import json
import time
from collections.abc import Iterator

import lab
import pytest
from clients import Client, Clients
from lab import HUB, run, until
from release import Release

pytestmark = pytest.mark.long


@contextlib.contextmanager
def cut_off(node: str) -> Iterator[None]:
    """The tests reach Services through one node, so that route moves to another one, as a load balancer would."""
    run("ip", "route", "replace", "10.92.0.0/16", "via", "10.90.0.12" if node == "node1" else "10.90.0.11")
    run("ip", "link", "set", node, "down")
    try:
        yield
    finally:
        run("ip", "link", "set", node, "up")


def test_the_webcast_survives_the_loss_of_each_node(release: Release, clients: Clients) -> None:
    config = release.folder / "mediamtx.yml"
    off = dict.fromkeys(["rtsp", "hls", "webrtc", "srt"], False)
    config.write_text(json.dumps(off | {"rtmpAddress": f"{HUB}:1940", "readTimeout": "20s", "paths": {"all": {}}}))
    destination = clients.start("mediamtx", lab.TARGET / "peers/mediamtx/bin/mediamtx", config)
    release.kubectl("create", "namespace", release.namespace)
    push = {"name": "platform", "streams": "live/a", "url": f"rtmp://{HUB}:1940/live/{{name}}"}
    edge = {"ingest": {"enabled": True}, "config": {"push": [push], "publish": {"return_after": "2s"}}}
    release.install({"origin": {"antiAffinity": "required"}, "edge": edge})

    def addresses(pool: str) -> dict[str, str]:
        return {pod["spec"]["nodeName"]: pod["status"]["podIP"] for pod in release.pods(pool).values()}

    def worker() -> str:
        (rule,) = json.loads(release.selvage("jobs", "--json").stdout)["rules"]
        running = [job["edge"] for job in rule["jobs"] if job["state"] == "running"]
        return next(((release.pods("edge") | release.pods("ingest"))[it]["spec"]["nodeName"] for it in running), "")

    def connections() -> int:
        return destination.out.read_text().count("is publishing to path")

    service = release.address("edge")

    def plays(host: str = service) -> bool:
        url = f"rtmp://{host}/live/a"
        probe = run(clients.program, "play", url, "-o", "/dev/null", "--duration", 1, "--timeout", 3, check=False)
        return probe.returncode == 0

    for node in ("node1", "node2", "node3"):
        release.upgrade(edge={"podAnnotations": {"round": node}})
        release.settle()
        until("the old edges have ended", lambda: not release.pods("edge", True) and not release.pods("ingest", True))
        edges, ingests = addresses("edge"), addresses("ingest")
        assert (len(edges), len(ingests)) == (2, 2), "the edges of a pool are on different nodes"
        # The main encoder is on the node that is lost, if the pool has an edge there.
        main_first = sorted(ingests, key=lambda it, lost=node: it != lost)
        key = release.key()
        urls = [f"rtmp://{ingests[it]}/live/a?key={key}&priority={rank}" for rank, it in enumerate(main_first, 1)]
        encoders = [clients.encode(url) for url in urls]
        viewers: list[Client] = [
            clients.start("viewer", clients.program, "play", f"rtmp://{address}/live/a", "-o", "-")
            for it, address in edges.items()
            if it != node
        ]
        for viewer in viewers:
            viewer.until_more()
        until("the destination has the stream", lambda: plays(f"{HUB}:1940"))
        keeps_worker, before = until("the push runs", worker) != node, connections()

        with cut_off(node):
            lost = time.monotonic()
            until("a viewer who connects again plays", plays)
            again = time.monotonic() - lost
            until("the node has no edges", lambda lost=node: lost not in nodes_with_ready_edges(release))
            unready = time.monotonic() - lost
            # kube-proxy follows a moment later.
            until("every attempt succeeds", lambda: all(plays() for _ in range(6)), within=30)
            for viewer in viewers:
                viewer.until_more()
            clients.play(f"rtmp://{HUB}:1940/live/a").until_more()
            opened = connections() - before
            release.say(f"{node}: played after {again:.0f} s; its edges were unready after {unready:.0f} s")
            release.say(f"{node}: the push opened {opened} new connections ({keeps_worker=})")
            assert again < 60 and opened == (0 if keeps_worker else 1)
        for client in encoders + viewers:
            client.stop()
        until("the push has ended", lambda: not worker())
        until("the node is back", lambda it=node: is_ready(release.cluster.api(f"/api/v1/nodes/{it}")))
        release.settle()


def is_ready(made: dict) -> bool:
    return any((it["type"], it["status"]) == ("Ready", "True") for it in made["status"].get("conditions", []))


def nodes_with_ready_edges(release: Release) -> set[str]:
    return {pod["spec"]["nodeName"] for pod in release.pods("edge").values() if is_ready(pod)}
