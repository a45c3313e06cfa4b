"""Upgrades from the released chart, and with one edge on every node."""

from pathlib import Path

import chart
import lab
import pytest
from audience import Audience
from clients import FFMPEG, Clients
from lab import run, until
from release import NAME, ONE_ORIGIN, Release

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def released(cluster: lab.Cluster, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The released chart. Its program has the tag `released`."""
    program = run(chart.ROOT / "cluster-tests/releases/build", "--static", timeout=3600).stdout.strip()
    folder = tmp_path_factory.mktemp("released")
    lab.build("localhost/selvage:released", Path(program), folder)
    cluster.load("localhost/selvage:released")
    run("git", "-C", chart.ROOT, "archive", "--output", folder / "chart.tar", chart.PREVIOUS_COMMIT, "helm/selvage")
    run("tar", "-xf", "chart.tar", cwd=folder)
    return folder / "helm/selvage"


OLD, NEW = {"image": {"tag": "released"}}, {"tag": ""}


def test_an_upgrade_from_the_released_chart_drops_no_hls_viewer(
    release: Release, clients: Clients, released: Path
) -> None:
    release.install(OLD, {"edge": {"replicas": 3}}, source=released)
    edge = release.address("edge")
    publisher = clients.publish(f"rtmp://{edge}/live/a?key={release.key()}")
    clients.play(f"rtmp://{edge}/live/a").until_more()
    audience = clients.keep(Audience(edge))
    audience.resize(hls=50, over=2)
    audience.assert_watching()
    url = f"http://{edge}/live/a/index.m3u8"
    ffmpeg = clients.start("ffmpeg", *FFMPEG, "-i", url, "-c", "copy", "-f", "flv", "-")
    ffmpeg.until_more()

    release.upgrade("--reuse-values", "--wait", image=NEW)
    release.settle()
    until("the old edges have ended", lambda: not release.pods("edge", terminating=True))
    assert release.edges() == 3
    audience.assert_watching()
    ffmpeg.until_more()
    publisher.assert_running()
    release.helm("test", "media")
    release.say(f"{audience.segments} segments, {audience.repeated} repeated requests; {ffmpeg.errors.read_text()}")


def test_an_upgrade_from_the_released_chart_keeps_the_autoscaled_number(release: Release, released: Path) -> None:
    release.install(OLD, ONE_ORIGIN, source=released)
    release.upgrade(source=released, edge={"autoscaling": {"enabled": True}})
    release.kubectl("scale", f"deployment/{NAME}-edge", "--replicas=4")
    revision = release.upgrade(image=NEW)
    until("four edges", lambda: release.edges() == 4)
    release.settle()
    release.kubectl("scale", f"deployment/{NAME}-edge", "--replicas=5")
    release.upgrade(edge={"autoscaling": {"maxReplicas": 9}})
    release.rollback(revision)
    release.settle()
    assert release.edges() == 5


def test_upgrades_complete_with_one_edge_on_every_node(release: Release, released: Path) -> None:
    release.install(OLD, ONE_ORIGIN, {"edge": {"replicas": 3, "antiAffinity": "required"}}, source=released)
    for change in ({"image": NEW}, {"edge": {"podAnnotations": {"changed": "yes"}}}):
        old = set(release.pods("edge"))
        release.upgrade(**change)
        assert len(release.pods("edge", terminating=True)) <= 1
        release.settle()
        new = release.pods("edge")
        assert not old & set(new)
        assert len({pod["spec"]["nodeName"] for pod in new.values()}) == 3
