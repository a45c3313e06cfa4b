"""Checks that a new configuration does not reach running pods. kubernetes/test_on_air.py shows the effect."""

import json
import re
import shutil
from pathlib import Path
from typing import Any

import chart
import pytest
import yaml
from chart import Rendered, merged, render, values_of
from test_pitfalls import asked, cluster

Object = dict[str, Any]
POOLS = {"edge": {"ingest": {"enabled": True}}, "workers": {"enabled": True}}


def configurations(rendered: Rendered) -> dict[str, Object]:
    return {each["metadata"]["name"]: each["data"] for each in rendered.of("ConfigMap")}


def checks(rendered: Rendered) -> list[Object]:
    return [job for job in rendered.of("Job") if "-check" in job["metadata"]["name"]]


@pytest.mark.parametrize(
    ("change", "count"),
    [
        ({"edge": {"config": {"play": {"coalsece": "40ms"}}}}, 1),
        ({"origin": {"config": {"coalsece": "40ms"}}}, 1),
        ({"log": {"filter": "debug"}}, 4),
        ({"image": {"tag": "9.9.9"}}, 0),
    ],
)
def test_another_configuration_has_another_name(change: Object, count: int) -> None:
    before, after = configurations(render(POOLS)), configurations(render(merged(POOLS, change)))
    assert len(after.keys() - before.keys()) == count
    assert all(before[name] == after[name] for name in before.keys() & after.keys())


def test_argo_cd_prunes_configurations_last() -> None:
    options = [
        each["metadata"]["annotations"]["argocd.argoproj.io/sync-options"] for each in render(POOLS).of("ConfigMap")
    ]
    assert options == ["PruneLast=true"] * 4


def test_an_upgrade_keeps_only_the_configurations_that_pods_of_the_release_mount(tmp_path: Path) -> None:
    """A dry run returns no manifest, so a template quotes it in an error."""
    copy = shutil.copytree(chart.CHART, tmp_path / "selvage")
    kept = 'include (print $.Template.BasePath "/configmaps-in-use.yaml") .'
    (copy / "templates/quoting.yaml").write_text(f'{{{{ fail (print "<<" ({kept} | toJson) ">>") }}}}')
    origins, edges = render().origins(), render().pods()["demo-selvage-edge"]
    current = edges["spec"]["volumes"][0]["configMap"]["name"]

    def mounted(name: str, phase: str = "Running", instance: str = "demo") -> list[Object]:
        labels = edges["metadata"]["labels"] | {"app.kubernetes.io/instance": instance}
        pod = {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": name, "labels": labels},
            "status": {"phase": phase},
        }
        pod["spec"] = {"volumes": [{"name": "config", "configMap": {"name": name}}]}
        data = {"edge.toml": f'id = "{name}"\n'}
        return [pod, {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data}]

    objects = mounted("demo-selvage-edge") * 2 + mounted(current) + mounted("evicted", phase="Failed")
    objects += mounted("foreign", instance="other") + mounted("unused")[1:] + mounted("deleted")[:1]
    with cluster(origins, *objects) as kubeconfig:
        said = asked(kubeconfig, {"tools": {"checkConfig": False}}, copy)
    quoted = re.search(r"<<(.*)>>", said)
    assert quoted, said
    found = [(each["metadata"]["name"], each["data"]) for each in yaml.safe_load_all(json.loads(quoted[1])) if each]
    assert found == [("demo-selvage-edge", {"edge.toml": 'id = "demo-selvage-edge"\n'})]


@pytest.mark.parametrize("case", ["defaults", "tls"])
def test_without_a_cluster_the_checks_need_no_object_of_the_release(case: str) -> None:
    """Argo CD runs them before it has created any."""
    jobs = checks(render(merged(values_of(case), POOLS)))
    assert len(jobs) == 4
    for job in jobs:
        pod = job["spec"]["template"]
        assert job["metadata"]["annotations"]["helm.sh/hook"] == "pre-upgrade"
        assert pod["spec"]["serviceAccountName"] == "default"
        assert all(each["secret"].get("optional") for each in pod["spec"]["volumes"] if "secret" in each)
        assert "/etc/selvage/" not in pod["metadata"]["annotations"]["selvage/config"]


def test_kubectl_apply_never_has_to_change_a_check_and_leaves_none_for_ever() -> None:
    before, after = (checks(render(values)) for values in ({}, {"image": {"tag": "9.9.9"}}))
    assert len({job["metadata"]["name"] for job in before + after}) == 4
    assert all(job["spec"]["ttlSecondsAfterFinished"] for job in before)
