"""Scaling, upgrades and rollbacks while clients publish, play and write."""

import datetime
import re
import time

import pytest
from audience import Audience
from clients import Clients
from lab import until
from release import NAME, ONE_ORIGIN, Release

INGEST = {"edge": {"ingest": {"enabled": True, "replicas": 1}}}


def test_edges_and_origins_scale_and_roll_back_under_load(release: Release, clients: Clients) -> None:
    release.install(INGEST)
    edge, key = release.address("edge"), release.key()
    encoder = clients.encode(f"rtmp://{release.address('ingest')}/live/a?key={key}")
    player = clients.play(f"rtmp://{edge}/live/a")
    player.until_more()
    writer = clients.write(f"rtmp://{edge}/writes?key={key}")
    audience = clients.keep(Audience(edge))
    audience.resize(hls=6)

    def check(edges: int, origins: int) -> None:
        release.settle()
        assert len(release.pods("edge")) == edges
        release.assert_members(origins)
        audience.assert_watching()
        player.until_more()
        writer.assert_nothing_lost()
        release.assert_no_restarts()

    first = {pod["metadata"]["uid"] for pod in release.pods("origin").values()}
    release.upgrade(edge={"replicas": 6}, origin={"replicas": 5})
    release.settle()

    def have_all_viewers() -> bool:
        # kube-proxy learns of a new edge some time after it is ready.
        audience.resize(hls=min(len(audience.hls) + 3, 200))
        return all(re.search(r"^selvage_viewers (?!0$)", release.metrics(pod), re.M) for pod in release.pods("edge"))

    until("every edge has a viewer", have_all_viewers)
    check(edges=6, origins=5)
    assert first < {pod["metadata"]["uid"] for pod in release.pods("origin").values()}, "no origin was restarted"

    release.rollback(1)
    release.assert_members(3)
    until("the other pods have ended", lambda: not release.pods("edge", True) and not release.pods("origin", True))
    check(edges=2, origins=3)
    assert audience.moved > 0, "no HLS viewer was at an edge that was removed"
    encoder.assert_running()
    release.helm("test", "media")
    encoder.stop()

    # These replace every pod, also that of the encoder. Its successor follows reconnect requests.
    publisher = clients.publish(f"rtmp://{release.address('ingest')}/live/b?key={key}")
    audience.resize(hls=0)
    player.stop()
    player = clients.play(f"rtmp://{edge}/live/b")
    player.until_more()
    members, old = release.members(), set(release.pods("edge"))
    revision = release.upgrade(log={"filter": "info,selvage=info"})
    check(edges=2, origins=3)
    assert not old & set(release.pods("edge"))
    release.rollback(revision - 1)
    check(edges=2, origins=3)
    publisher.assert_running()
    assert release.members() == members, "an origin that keeps its volume stays the same member"


def test_helm_leaves_the_number_of_edges_to_the_autoscaler(release: Release) -> None:
    """Without metrics the autoscaler keeps any number within its limits, so `kubectl scale` plays its part."""

    def scale(count: int) -> set[str]:
        release.kubectl("scale", f"deployment/{NAME}-edge", f"--replicas={count}")
        return until(f"{count} edges", lambda: len(pods := set(release.pods("edge"))) == count and pods)

    release.install(ONE_ORIGIN)
    pods = scale(3)
    scaled = release.upgrade(edge={"autoscaling": {"enabled": True}})
    assert set(release.pods("edge")) == pods
    pods = scale(4)
    release.rollback(scaled)
    assert set(release.pods("edge")) == pods and release.edges() == 4
    release.upgrade(edge={"autoscaling": {"enabled": False}})
    until("two edges", lambda: len(release.pods("edge")) == 2)
    pods = scale(3)
    release.rollback(scaled)
    assert set(release.pods("edge")) == pods and release.edges() == 3


@pytest.mark.long
@pytest.mark.parametrize("hook", ["sleep", "command"])
def test_an_rtmfp_session_lasts_for_the_whole_drain(release: Release, clients: Clients, hook: str) -> None:
    drain = {"seconds": 600, "preStop": hook, "preStopSeconds": 1}
    probes = {"kind": "exec" if hook == "command" else "http"}
    release.install(ONE_ORIGIN, INGEST, {"edge": {"replicas": 1, "drain": drain}, "probes": probes})
    clients.write(f"rtmp://{release.address('ingest')}/writes?key={release.key()}")
    # Unlike `selvage play`, this client follows no reconnect request.
    url = f"rtmfp://{release.address('edge-udp')}/writes"
    watcher = clients.start("watcher", clients.program, "so", "watch", "--persistent", url, "slots")
    watcher.until_more(1)
    (name,) = release.pods("edge")
    release.kubectl("delete", "pod", name, "--wait=false")
    until("the edge drains", lambda: "draining" in release.kubectl("logs", name).stdout)
    # Two failed probes would end the session.
    end = time.monotonic() + 20
    while time.monotonic() < end:
        watcher.until_more(1)
    assert name in release.pods("edge", terminating=True)
    release.settle()
    (successor,) = release.pods("edge")
    metrics = release.metrics(successor)
    assert "selvage_viewers 0" in metrics
    assert not re.search(r'^selvage_connections_total\{protocol="rtmfp"\} [1-9]', metrics, re.M), "the client has moved"


@pytest.mark.long
def test_voters_without_pods_fail_the_test_and_a_rollback_without_a_majority_is_refused(release: Release) -> None:
    release.install({"origin": {"remove": {"deadlineSeconds": 15}}})
    five = release.upgrade(origin={"replicas": 5})
    release.settle()
    release.helm("rollback", "media", 1, "--no-hooks")
    release.values.append(release.values[0])
    until("three pods are left", lambda: not release.pods("origin", True) and len(release.pods("origin")) == 3)
    assert release.helm("test", "media", check=False).returncode != 0
    assert "the cluster has 5 members" in release.kubectl("logs", f"{NAME}-test", "-c", "voters").stdout
    release.selvage("cluster", "remove", f"{NAME}-origin-3", f"{NAME}-origin-4")
    release.helm("test", "media")

    # The retained volumes join as new members.
    release.rollback(five)
    release.settle()
    release.assert_members(5)
    # Pods with a scheduling gate are not started, and this strategy leaves the running ones alone.
    gate = {"template": {"spec": {"schedulingGates": [{"name": "test"}]}}, "updateStrategy": {"type": "OnDelete"}}
    gate["updateStrategy"]["rollingUpdate"] = None
    release.cluster.api(release.path("statefulsets", "origin"), "PATCH", {"spec": gate})
    release.kubectl("delete", "pod", *(f"{NAME}-origin-{ordinal}" for ordinal in (1, 2, 3)))
    refused = release.helm("rollback", "media", 1, check=False)
    assert refused.returncode != 0 and "retire" in refused.stderr, refused.stderr
    assert release.get("statefulsets", "origin")["spec"]["replicas"] == 5


@pytest.mark.long
def test_a_rollback_repairs_a_release_whose_origin_does_not_start(release: Release) -> None:
    release.install(ONE_ORIGIN)
    release.upgrade(origin={"config": {"no_such_key": 1}}, tools={"checkConfig": False})
    until("the origin fails", lambda: "no_such_key" in release.kubectl("logs", f"{NAME}-origin-0", check=False).stdout)
    release.rollback(1)
    release.settle()


@pytest.mark.long
def test_the_minimum_is_higher_during_an_event(release: Release) -> None:
    release.install(ONE_ORIGIN, {"edge": {"autoscaling": {"enabled": True}}})
    start = (datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=90)).replace(second=0, microsecond=0)
    times = {"from": start.isoformat(), "until": (start + datetime.timedelta(minutes=1)).isoformat()}
    release.upgrade(edge={"autoscaling": {"events": [times | {"minReplicas": 4}]}})

    def minimum() -> int:
        return release.get("horizontalpodautoscalers", "edge")["spec"]["minReplicas"]

    assert (minimum(), release.edges()) == (2, 2)
    until("the event begins", lambda: (minimum(), release.edges()) == (4, 4))
    release.upgrade(edge={"autoscaling": {"maxReplicas": 9}})
    assert (minimum(), release.edges()) == (4, 4)
    until("the event ends", lambda: minimum() == 2)
    # Helm 4 would refuse this if the Job still managed the field.
    release.upgrade(edge={"autoscaling": {"minReplicas": 3}})
    assert minimum() == 3
