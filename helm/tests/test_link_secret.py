"""Checks the link secret of new installations, of upgrades, and of renderings without a cluster."""

import json
import re
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import chart
import pytest
import yaml
from chart import Rendered, refusal, render
from test_pitfalls import asked, cluster

Object = dict[str, Any]
Helm = Callable[..., Rendered]

NAME = "demo-selvage-link-secret"
TEMPLATES = ["origin/configmap", "origin/statefulset", "edge/deployment", "link/secret", "jobs/test", "jobs/remove"]


@pytest.fixture(scope="module")
def helm(tmp_path_factory: pytest.TempPathFactory) -> Helm:
    """Renders values against a cluster with some objects. A dry run returns no hooks, so a template quotes
    the others in an error."""
    copy = tmp_path_factory.mktemp("chart") / "selvage"
    shutil.copytree(chart.CHART, copy)
    parts = " ".join(f'(include (print $.Template.BasePath "/{each}.yaml") .)' for each in TEMPLATES)
    (copy / "templates" / "quoting.yaml").write_text(f'{{{{ fail (print "<<" (list {parts} | toJson) ">>") }}}}')

    def rendered(values: Object, *installed: Object) -> Rendered:
        with cluster(*installed) as kubeconfig:
            said = asked(kubeconfig, values, copy)
        quoted = re.search(r"<<(.*)>>", said)
        if not quoted:
            raise ValueError(said)
        return Rendered(filter(None, map(yaml.safe_load, json.loads(quoted.group(1)))))

    return rendered


def mode(name: str, secret: str = "") -> Object:
    return {"linkSecret": {"mode": name, "existingSecret": secret}}


def variables(made: Object) -> set[str]:
    """The variables of a workload that this file is about."""
    (container,) = made["spec"]["template"]["spec"]["containers"]
    names = (each["name"].partition("__")[2] for each in container["env"])
    return {name for name in names if name in {"SECRET_FILE", "SECRET_OPTIONAL", "OPEN", "TRUST_LOOPBACK"}}


def assert_mounted(rendered: Rendered, secret: str) -> None:
    """Every container finds the file that its variable names."""
    for name, pod in rendered.pods().items():
        if pod["metadata"]["labels"].get("selvage/tool") in ("kubernetes", "check"):
            continue
        volumes = {each["name"]: each.get("secret") for each in pod["spec"]["volumes"]}
        for container in pod["spec"].get("initContainers", []) + pod["spec"]["containers"]:
            (file,) = (Path(each["value"]) for each in container["env"] if each["name"] == "SELVAGE_LINK__SECRET_FILE")
            (mount,) = (each for each in container["volumeMounts"] if each["mountPath"] == str(file.parent))
            volume = volumes[mount["name"]]
            assert volume["secretName"] == secret, name
            assert volume["items"] == [{"key": "secret", "path": file.name}], name


def unprotected() -> Object:
    """The StatefulSet of a release that was installed without a link secret."""
    made: Object = chart.merged(render().origins(), {"metadata": {"annotations": {"selvage/link-secret": "disabled"}}})
    return made


def test_a_new_installation_is_strict_and_upgrades_keep_that(helm: Helm) -> None:
    first = helm({})
    secret = first.one("Secret")
    assert re.fullmatch(r"[A-Za-z0-9]{32}", secret["stringData"]["secret"])
    assert secret["stringData"] != helm({}).one("Secret")["stringData"]
    assert secret["metadata"]["annotations"]["helm.sh/hook"] == "pre-install,pre-upgrade"
    assert variables(first.origins()) == variables(first.edges()) == {"SECRET_FILE"}
    assert_mounted(first, NAME)
    # The StatefulSet is deleted to resize volumes.
    for workload in (first.origins(), first.edges()):
        again = helm({}, workload, secret)
        assert not again.of("Secret")
        assert (again.origins(), again.edges()) == (first.origins(), first.edges())


def test_a_running_release_gets_the_secret_in_two_upgrades(helm: Helm) -> None:
    with pytest.raises(ValueError, match="optional first"):
        helm(mode("required"), unprotected())

    optional = helm({"origin": {"remove": {"members": [7]}}}, unprotected())
    assert variables(optional.origins()) == {"SECRET_FILE", "SECRET_OPTIONAL", "OPEN"}
    assert variables(optional.edges()) == {"SECRET_FILE", "SECRET_OPTIONAL"}
    assert optional.of("Job")
    assert_mounted(optional, NAME)

    def upgraded(replaced_pods: int) -> Rendered:
        running = optional.origins() | {"status": {"replicas": 3, "updatedReplicas": replaced_pods}}
        return helm({}, running, optional.one("Secret"))

    assert upgraded(2).origins() == optional.origins()
    required = upgraded(3)
    assert variables(required.origins()) == variables(required.edges()) == {"SECRET_FILE"}
    assert not required.of("Secret")


def test_without_a_cluster_a_job_fills_the_secret() -> None:
    plain = render()
    assert variables(plain.origins()) == variables(plain.edges()) == {"SECRET_FILE"}
    assert not {"data", "stringData"} & set(plain.one("Secret", NAME))
    (filling,) = (pod for name, pod in plain.pods().items() if name.startswith(NAME))
    assert filling["spec"]["containers"][0]["args"] == ["fill-secret", NAME, "--entry", "secret"]
    assert_mounted(plain, NAME)
    assert "Links need no authentication" not in plain.notes
    assert "Links need no authentication" in render(mode("optional")).notes
    assert "linkSecret" in refusal(mode("disabled"))


def test_the_check_before_the_first_sync_waits_for_no_secret() -> None:
    checks = [pod for name, pod in render().pods().items() if "-check" in name]
    secrets = [volume["secret"] for pod in checks for volume in pod["spec"]["volumes"] if "secret" in volume]
    assert checks and all(secret["optional"] for secret in secrets)


def test_values_override_the_defaults(helm: Helm) -> None:
    for own in (helm(mode("auto", "mine")), render(mode("auto", "mine"))):
        assert not own.of("Secret", NAME)
        assert_mounted(own, "mine")
    assert variables(helm({"access": {"trustLoopback": True}}).edges()) == {"SECRET_FILE", "TRUST_LOOPBACK"}
