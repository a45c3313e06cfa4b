"""Checks how long terminating pods keep encoders and pushes. kubernetes/test_on_air.py shows the effect."""

import tomllib
from pathlib import Path
from typing import Any

import pytest
import yaml
from chart import Rendered, merged, refusal, render
from test_monitoring import EDGE, promtool

Object = dict[str, Any]
POOLS = {"edge": {"ingest": {"enabled": True}}, "workers": {"enabled": True}}
HOST_NETWORK = {"edge": {"hostNetwork": True}, "networkPolicy": {"enabled": False}}
NO_EVICTION = "cluster-autoscaler.kubernetes.io/safe-to-evict"


def drain(**values: object) -> Object:
    return {"edge": {"drain": values}}


def times(rendered: Rendered) -> dict[str, tuple[str | None, int]]:
    """`publish.drain_grace` and the grace period of each pool."""
    found = {}
    for pool in ("edge", "ingest", "worker"):
        config = tomllib.loads(rendered.one("ConfigMap", f"-{pool}")["data"]["edge.toml"])
        pod = rendered.pods()[f"demo-selvage-{pool}"]["spec"]
        found[pool] = (config.get("publish", {}).get("drain_grace"), pod["terminationGracePeriodSeconds"])
    return found


@pytest.mark.parametrize(
    ("values", "edge", "worker"),
    [
        ({}, ("43200s", 43245), ("43200s", 43215)),
        (drain(publisherSeconds=60), ("60s", 345), ("60s", 75)),
        (drain(publisherSeconds=0), (None, 345), (None, 30)),
        ({"edge": {"config": {"publish": {"keep": "9s"}}}}, ("43200s", 43245), ("43200s", 43215)),
    ],
)
def test_the_grace_period_covers_the_time_of_publishers(values: Object, edge: object, worker: object) -> None:
    assert times(render(merged(POOLS, values))) == {"edge": edge, "ingest": edge, "worker": worker}


def test_the_time_has_one_source_and_the_limit_of_the_program() -> None:
    assert "edge.drain.publisherSeconds" in refusal({"workers": {"config": {"publish": {"drain_grace": "1h"}}}})
    assert "publisherSeconds" in refusal(drain(publisherSeconds=86401))
    assert "publisherSeconds" in refusal(drain(publisherSeconds=None))


def test_only_edges_with_nodes_of_their_own_may_delay_a_rollout_for_a_broadcast() -> None:
    warning = "Each pod of demo-selvage-edge needs a node of its own"
    assert render().edges()["spec"]["progressDeadlineSeconds"] == 945 and warning not in render().notes
    for values in (HOST_NETWORK, {"edge": {"antiAffinity": "required"}}):
        assert render(values).edges()["spec"]["progressDeadlineSeconds"] == 43845 and warning in render(values).notes


def test_the_cluster_autoscaler_leaves_the_nodes_of_the_ingest_pool_and_the_workers() -> None:
    def annotated(values: Object) -> dict[str, str]:
        pods = render(merged(POOLS, values)).pods().items()
        found = {name: pod["metadata"].get("annotations", {}).get(NO_EVICTION) for name, pod in pods}
        return {name.removeprefix("demo-selvage-"): value for name, value in found.items() if value}

    assert annotated({}) == {"ingest": "false", "worker": "false"}
    assert annotated({"workers": {"podAnnotations": {NO_EVICTION: "true"}}}) == {"ingest": "false", "worker": "true"}
    assert annotated(drain(publisherSeconds=0)) == {}


@pytest.mark.parametrize(("edges", "alerts"), [(1, [{"labels": "{}", "value": 1}]), (2, [])])
def test_an_edge_that_waits_for_a_broadcast_is_not_ready(edges: int, alerts: list[Object], tmp_path: Path) -> None:
    rules = render({"monitoring": {"prometheusRule": {"enabled": True}}}).one("PrometheusRule")["spec"]
    (tmp_path / "rules.yaml").write_text(yaml.safe_dump(rules))
    series = [f'selvage_origins_reachable{{{EDGE}{pod}"}}' for pod in range(edges)]
    series.append(f'selvage_problems{{{EDGE}0",severity="info",code="drain_waits"}}')
    firing = 'count(ALERTS{alertname="SelvageNoEdgeReady", alertstate="firing"})'
    test = {"interval": "30s", "input_series": [{"series": each, "values": "1+0x20"} for each in series]}
    test["promql_expr_test"] = [{"expr": firing, "eval_time": "5m", "exp_samples": alerts}]
    (tmp_path / "tests.yaml").write_text(yaml.safe_dump({"rule_files": ["rules.yaml"], "tests": [test]}))
    done = promtool("test", "rules", str(tmp_path / "tests.yaml"))
    assert done.returncode == 0, done.stdout + done.stderr
