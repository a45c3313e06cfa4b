"""Checks the pools of edges, who sets their number, and the hooks of rollbacks. kubernetes/ shows their effects."""

import json
import re
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import chart
import kubernetes_validate
import pytest
import yaml
from chart import CASES, Rendered, merged, refusal, render, values_of
from test_pitfalls import asked, cluster

Object = dict[str, Any]
Helm = Callable[..., Rendered]

TEMPLATES = ["edge/deployment", "jobs/scale", "jobs/retire"]
INGEST = {"edge": {"ingest": {"enabled": True}}}
SCALED = {"edge": {"autoscaling": {"enabled": True, "minReplicas": 3}}}
EVENT = {"from": "2099-05-01T17:45:10+02:00", "until": "2099-05-01T20:00:00Z", "minReplicas": 8}


@pytest.fixture(scope="module")
def helm(tmp_path_factory: pytest.TempPathFactory) -> Helm:
    """Renders some templates against a cluster, as in test_link_secret.py."""
    copy = shutil.copytree(chart.CHART, tmp_path_factory.mktemp("chart") / "selvage")
    parts = " ".join(f'(include (print $.Template.BasePath "/{each}.yaml") .)' for each in TEMPLATES)
    (copy / "templates" / "quoting.yaml").write_text(f'{{{{ fail (print "<<" (list {parts} | toJson) ">>") }}}}')

    def rendered(values: Object, *installed: Object) -> Rendered:
        with cluster(*installed) as kubeconfig:
            said = asked(kubeconfig, values, copy)
        quoted = re.search(r"<<(.*)>>", said)
        assert quoted, said
        return Rendered(each for text in json.loads(quoted[1]) for each in yaml.safe_load_all(text) if each)

    return rendered


def arguments(job: Object) -> list[str]:
    return job["spec"]["template"]["spec"]["containers"][0]["args"]


def events(*changes: Object) -> Object:
    return merged(SCALED, {"edge": {"autoscaling": {"events": [EVENT | change for change in changes]}}})


def test_a_job_sets_the_number_of_edges_and_may_do_nothing_else(helm: Helm) -> None:
    rendered = helm(merged(INGEST, events({})))
    for each in rendered:
        kubernetes_validate.validate(each, chart.KUBERNETES[-1], strict=True)
    assert not [each for each in rendered.of("Deployment") if "replicas" in each["spec"]]
    wanted = ["--autoscaled=demo-selvage-edge=3", "--event=4081333510,4081348800,8", "--exactly=demo-selvage-ingest=2"]
    assert arguments(rendered.one("Job", "-scale"))[1:] == wanted
    rules = {(*rule["resources"], *rule["verbs"]): rule["resourceNames"] for rule in rendered.one("Role")["rules"]}
    assert rules == {
        ("deployments/scale", "get", "patch"): ["demo-selvage-edge", "demo-selvage-ingest"],
        ("horizontalpodautoscalers", "get", "patch"): ["demo-selvage-edge"],
    }
    with_token = {name for name, pod in rendered.pods().items() if pod["spec"]["automountServiceAccountToken"]}
    assert with_token == {"demo-selvage-scale"}


def test_without_the_job_the_manifest_has_the_number(helm: Helm) -> None:
    for rendered in (helm({"edge": {"scaleJob": False}}), render()):
        assert rendered.edges()["spec"]["replicas"] == 2
        assert not rendered.of("Role", "-scale") and not rendered.of("Job", "-scale")


def test_the_number_is_restored_when_it_leaves_the_manifest(helm: Helm) -> None:
    earlier = render({"edge": {"replicas": 9}}).edges()
    assert "--at-least=demo-selvage-edge=9" in arguments(helm(SCALED, earlier).one("Job", "-restore-1"))
    current = helm(SCALED).edges()
    assert not helm(SCALED, current).of("Job", "-restore-1")


def test_every_revision_retires_the_origins_that_it_has_no_pods_for(helm: Helm) -> None:
    job = helm({}).one("Job", "-retire")
    assert job["metadata"]["annotations"]["helm.sh/hook"] == "pre-rollback,post-rollback"
    assert [word for word in arguments(job) if re.fullmatch(r"[\w-]+-\d", word)] == [
        f"demo-selvage-origin-{ordinal}" for ordinal in range(3, 7)
    ]
    assert not helm({"origin": {"replicas": 7}}).of("Job", "-retire")


def test_events_have_a_job_at_each_end_and_are_checked() -> None:
    rendered = render(events({}))
    assert [job["spec"]["schedule"] for job in rendered.of("CronJob")] == ["46 15 1 5 *", "0 20 1 5 *"]
    assert rendered.one("HorizontalPodAutoscaler")["spec"]["minReplicas"] == 3
    running = render(events({"from": "2020-01-01T00:00:00Z"}))
    assert running.one("HorizontalPodAutoscaler")["spec"]["minReplicas"] == 8
    assert "later than from" in refusal(events({"until": "2020-01-01T00:00:00Z"}))
    assert "above edge.autoscaling.maxReplicas" in refusal(events({"minReplicas": 11}))
    assert "from" in refusal(events({"from": "tomorrow"}))
    assert "month out of range" in refusal(events({"from": "2099-13-01T00:00:00Z"}))
    assert "needs edge.autoscaling.enabled" in refusal({"edge": {"autoscaling": {"events": [EVENT]}}})


def test_the_ingest_pool_has_its_own_services_and_is_let_through_and_scraped() -> None:
    assert not render().of("Deployment", "-ingest")
    own = {"edge": {"ingest": {"nodeSelector": {"a": "b"}, "service": {"annotations": {"a": "own"}}}}}
    values = merged(values_of("everything"), INGEST, own)
    rendered, without = render(values), render(values_of("everything"))
    assert rendered.edges() == without.edges(), "the pool restarts no other edge"
    assert rendered.one("Service", "-edge") == without.one("Service", "-edge")
    ingest = rendered.one("Deployment", "-ingest")["spec"]
    assert ingest["replicas"] == 2 and ingest["template"]["spec"]["nodeSelector"] == {"a": "b"}
    service = rendered.one("Service", "-ingest")
    assert service["spec"]["selector"] == ingest["selector"]["matchLabels"]
    assert service["metadata"]["annotations"] == {"a": "own", "c": "d"}
    assert service["spec"]["loadBalancerSourceRanges"] == ["192.0.2.0/24"]
    assert not [port for port in service["spec"]["ports"] if "nodePort" in port], "node ports are unique"
    for name in ("-origin", "-jaeger"):
        assert {"podSelector": ingest["selector"]} in rendered.one("NetworkPolicy", name)["spec"]["ingress"][0]["from"]
    assert rendered.one("NetworkPolicy", "-ingest")["spec"]["podSelector"] == ingest["selector"]
    assert rendered.one("PodDisruptionBudget", "-ingest")["spec"]["selector"] == ingest["selector"]
    (endpoint,) = rendered.one("ServiceMonitor", "-ingest")["spec"]["endpoints"]
    assert endpoint["relabelings"][0]["replacement"] == rendered.one("Service", "-edge-http")["metadata"]["name"]


def test_an_old_edge_goes_first_if_it_would_keep_the_new_one_off_its_node(helm: Helm) -> None:
    def unavailable(rendered: Rendered) -> int:
        return rendered.edges()["spec"]["strategy"]["rollingUpdate"]["maxUnavailable"]

    required = {"edge": {"antiAffinity": "required"}}
    old = render(required)
    assert unavailable(old) == unavailable(helm({}, old.edges())) == 1
    assert unavailable(helm({})) == 0
    assert helm(required, old.edges()).edges()["spec"]["replicas"] == 2, "all edges would drain at once"
    assert helm(merged(required, SCALED), old.edges()).edges()["spec"]["replicas"] == 3
    assert "replicas" not in helm(required, helm(required).edges()).edges()["spec"]


def test_the_notes_name_a_missing_source_of_metrics() -> None:
    assert "No metrics-server" in render(SCALED).notes and "No adapter" not in render(SCALED).notes
    assert "No adapter" in render(values_of("webcast")).notes
    assert "metrics-server" not in render().notes


@pytest.mark.parametrize("case", CASES)
def test_the_defaults_of_the_released_chart_give_the_same_objects(case: str, tmp_path: Path) -> None:
    """`helm upgrade --reuse-values` replaces the defaults by those of the installed chart."""
    copy = shutil.copytree(chart.CHART, tmp_path / "selvage")
    released = ["git", "-C", str(chart.ROOT), "show", f"{chart.PREVIOUS_COMMIT}:helm/selvage/values.yaml"]
    (copy / "values.yaml").write_bytes(subprocess.check_output(released))

    def objects(source: Path) -> list[Object]:
        return [each for each in render(values_of(case), chart=source, upgrade=True) if each["kind"] != "Secret"]

    assert objects(copy) == objects(chart.CHART)
