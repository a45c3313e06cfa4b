"""Checks the pool of workers, its jobs and their secrets. test_program.py starts a worker with its configuration."""

import tomllib
from typing import Any

import chart
import kubernetes_validate
import pytest
from chart import Rendered, merged, refusal, render, values_of

Object = dict[str, Any]

EXAMPLE = values_of("workers")
SECRET = "s-9Xk2pQ"


def workers(**values: Any) -> Object:
    return {"workers": {"enabled": True} | values}


def config(rendered: Rendered, pool: str) -> Object:
    """The configuration that the pods of a pool mount."""
    (name,) = [each["configMap"]["name"] for each in pod(rendered, pool)["volumes"] if each["name"] == "config"]
    return tomllib.loads(rendered.one("ConfigMap", name)["data"]["edge.toml"])


def pod(rendered: Rendered, pool: str = "worker") -> Object:
    return rendered.one("Deployment", f"-{pool}")["spec"]["template"]["spec"]


def test_without_workers_the_edges_have_no_setting_for_jobs() -> None:
    assert not [each for each in render() if "worker" in each["metadata"]["name"]]
    assert "jobs" not in config(render(), "edge")


def test_only_workers_have_the_jobs_and_their_secrets() -> None:
    rendered = render(merged(EXAMPLE, {"edge": {"ingest": {"enabled": True}, "config": {"publish": {"keep": "9s"}}}}))
    own = config(rendered, "worker")
    assert own["jobs"] == {"worker": True, "transcodes": 1} and own["publish"]["keep"] == "9s"
    for kind in ("push", "pull", "renditions"):
        assert own[kind] == EXAMPLE["workers"][kind]
    (volume,) = [each for each in pod(rendered)["volumes"] if each.get("secret", {}).get("secretName") == "jobs"]
    mount = {"name": volume["name"], "mountPath": "/etc/selvage/secrets/jobs", "readOnly": True}
    assert mount in pod(rendered)["containers"][0]["volumeMounts"]
    for pool in ("edge", "ingest"):
        assert config(rendered, pool)["jobs"] == {"worker": False}
        assert not {"push", "pull", "renditions"} & set(config(rendered, pool))
        assert volume not in pod(rendered, pool)["volumes"]


def test_changed_jobs_replace_only_the_workers() -> None:
    ladder = [{"streams": "live/*", "transcode": [{"name": "720p", "height": 720, "bitrate": 2500000}]}]
    before, after = render(EXAMPLE), render(merged(EXAMPLE, workers(renditions=ladder, hosts=[])))
    assert before.edges() == after.edges() and before.origins() == after.origins()
    assert pod(before) != pod(after)
    assert config(after, "worker")["jobs"]["hosts"] == [], "an empty list allows no host"
    assert "bitrate = 2500000," in after.text, "an integer"


def test_workers_get_no_clients_and_are_let_through_and_scraped() -> None:
    own = workers(image={"tag": "x"}, nodeSelector={"a": "b"}, srt={"ports": [9000, 9001]})
    rendered = render(merged(values_of("everything"), own))
    for each in rendered:
        if "-worker" in each["metadata"]["name"] and each["kind"] != "ServiceMonitor":
            kubernetes_validate.validate(each, chart.KUBERNETES[-1], strict=True)
    deployment = rendered.one("Deployment", "-worker")["spec"]
    selector = deployment["selector"]
    assert deployment["replicas"] == 2 and pod(rendered)["nodeSelector"] == {"a": "b"}
    assert "lifecycle" not in pod(rendered)["containers"][0], "SIGTERM hands the jobs over"
    assert "tls" not in [each["name"] for each in pod(rendered)["volumes"]]
    assert set(config(rendered, "worker")["listen"]) == {"rtmp", "http"}
    services = [each for each in rendered.of("Service") if each["spec"]["selector"] == selector["matchLabels"]]
    assert [each["metadata"]["name"] for each in services] == ["demo-media-worker-srt", "demo-media-worker-http"]
    srt = services[0]["spec"]
    assert [(port["targetPort"], port["protocol"]) for port in srt["ports"]] == [(9000, "UDP"), (9001, "UDP")]
    assert srt["loadBalancerSourceRanges"] == ["192.0.2.0/24"]
    assert not {"sessionAffinity", "externalTrafficPolicy"} & set(srt), "a retry must be able to reach another worker"
    assert "Only one of the 2 workers listens" in rendered.notes
    encoders, monitoring = rendered.one("NetworkPolicy", "-worker")["spec"]["ingress"]
    assert encoders == {"ports": [{"protocol": "UDP", "port": 9000}, {"protocol": "UDP", "port": 9001}]}
    assert monitoring["ports"] == [{"protocol": "TCP", "port": "http"}]
    for name in ("-origin", "-jaeger"):
        assert {"podSelector": selector} in rendered.one("NetworkPolicy", name)["spec"]["ingress"][0]["from"]
    assert rendered.one("PodDisruptionBudget", "-worker")["spec"]["selector"] == selector
    (endpoint,) = rendered.one("ServiceMonitor", "-worker")["spec"]["endpoints"]
    assert endpoint["relabelings"][0]["replacement"] == "demo-media-edge-http"


def test_only_workers_reach_destinations_if_egress_is_restricted() -> None:
    cameras = [{"to": [{"ipBlock": {"cidr": "192.0.2.0/24"}}]}]
    usual = [{"ports": [{"protocol": "TCP", "port": 1935}, {"protocol": "TCP", "port": 443}]}]
    for values, added in ((workers(), usual), (workers(egress=cameras), cameras), (workers(egress=[]), [])):
        rendered = render(values | {"networkPolicy": {"restrictEgress": True}})
        edge, worker = (rendered.one("NetworkPolicy", name)["spec"]["egress"] for name in ("-edge", "-worker"))
        assert worker == edge + added


def test_workers_stay_off_the_network_of_their_node() -> None:
    rendered = render(merged(values_of("rtmfp-hostnetwork"), workers()))
    assert "hostNetwork" not in pod(rendered) and not rendered.of("NetworkPolicy", "-edge")
    policy = rendered.one("NetworkPolicy", "-worker")["spec"]
    assert policy["policyTypes"] == ["Ingress"] and "ingress" not in policy
    assert "SELVAGE_ADMIN__LISTEN" in [each["name"] for each in pod(rendered)["containers"][0]["env"]]


@pytest.mark.parametrize(
    ("own", "image"),
    [
        ({}, "example.com/selvage:1.2-ffmpeg"),
        ({"repository": "other", "tag": "3"}, "other:3"),
        ({"digest": f"sha256:{'0' * 64}"}, f"example.com/selvage@sha256:{'0' * 64}"),
    ],
)
def test_workers_have_the_image_with_ffmpeg(own: Object, image: str) -> None:
    rendered = render(workers(image=own) | {"image": {"repository": "example.com/selvage", "tag": "1.2"}})
    assert pod(rendered)["containers"][0]["image"] == image
    assert pod(rendered, "edge")["containers"][0]["image"] == "example.com/selvage:1.2"


def job(kind: str, **fields: Any) -> Object:
    return {kind: [{"streams": "live/a"} | fields]}


@pytest.mark.parametrize(
    ("values", "said"),
    [
        (workers(**job("push", url="rtmp://example.com/live", key=SECRET)), "workers.push[0].key is a secret"),
        ({"edge": {"config": job("push", key=SECRET)}}, "edge.config.push[0].key is a secret"),
        (workers(**job("push", url=f"rtmp://example.com/live/{SECRET}")), "set url_file"),
        (workers(**job("pull", url=f"rtsp://viewer:{SECRET}@example.com/a")), "set url_file"),
        (workers(**job("pull", url=f"srt://0.0.0.0:9000?mode=listener&passphrase={SECRET}")), "set url_file"),
        (workers(**job("pull", fallback=[f"rtmp://example.com/live/a?key={SECRET}"])), "pull[0].fallback"),
        (workers(**job("pull", url_file="/etc/selvage/secrets/cameras/a")), "Secret cameras in workers.secrets"),
        ({"workers": job("renditions", transcode=True)}, "workers.renditions needs workers.enabled"),
        (workers() | {"edge": {"config": job("pull")}}, "move the entries to workers.pull"),
        (workers() | {"image": {"digest": f"sha256:{'0' * 64}"}}, "workers.image.digest"),
        (workers(srt={"ports": [1935]}), "also in edge.ports"),
    ],
)
def test_secrets_and_jobs_that_cannot_run_are_refused(values: Object, said: str) -> None:
    message = refusal(values)
    assert said in message and SECRET not in message


def test_urls_without_secrets_are_accepted() -> None:
    pull = job("pull", url="srt://camera.example.com:9000?latency=200000", fallback=["rtmp://example.com/live/a"])
    jobs = pull | job("push", url="rtmp://example.com/live/{stream}")
    assert jobs.items() <= config(render(workers(**jobs)), "worker").items()
