"""Checks the settings that are strict in new installations and unchanged in upgrades."""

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
        if pod["metadata"]["labels"].get("selvage/tool") == "kubernetes":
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
    made: Object = render().origins()
    return made


def test_a_new_installation_is_strict_and_upgrades_keep_that(helm: Helm) -> None:
    first = helm({})
    secret = first.one("Secret")
    assert re.fullmatch(r"[A-Za-z0-9]{48}", secret["stringData"]["secret"])
    assert secret["stringData"] != helm({}).one("Secret")["stringData"]
    assert secret["metadata"]["annotations"]["helm.sh/hook"] == "pre-install,pre-upgrade"
    assert variables(first.origins()) == {"SECRET_FILE"}
    assert variables(first.edges()) == {"SECRET_FILE", "TRUST_LOOPBACK"}
    assert_mounted(first, NAME)
    # The StatefulSet is deleted to resize volumes.
    for workload in (first.origins(), first.edges()):
        again = helm({}, workload, secret)
        assert not again.of("Secret")
        assert (again.origins(), again.edges()) == (first.origins(), first.edges())


def test_a_running_release_gets_the_secret_only_in_two_steps(helm: Helm) -> None:
    upgraded = helm({}, unprotected())
    assert not upgraded.of("Secret")
    assert (variables(upgraded.origins()), variables(upgraded.edges())) == ({"OPEN"}, set())
    with pytest.raises(ValueError, match="optional first"):
        helm(mode("required"), unprotected())

    optional = helm(mode("optional") | {"origin": {"remove": {"members": [7]}}}, upgraded.origins())
    assert variables(optional.origins()) == {"SECRET_FILE", "SECRET_OPTIONAL", "OPEN"}
    assert variables(optional.edges()) == {"SECRET_FILE", "SECRET_OPTIONAL"}
    assert optional.of("Job")
    assert_mounted(optional, NAME)
    assert helm({}, optional.origins()).origins() == optional.origins()

    required = helm(mode("required"), optional.origins(), optional.one("Secret"))
    assert variables(required.origins()) == variables(required.edges()) == {"SECRET_FILE"}
    assert not required.of("Secret")
    with pytest.raises(ValueError, match="optional first"):
        helm(mode("disabled"), required.origins())


def test_without_a_cluster_nothing_changes_unless_the_values_say_so() -> None:
    plain = render()
    assert (variables(plain.origins()), variables(plain.edges())) == ({"OPEN"}, set())
    assert not plain.of("Secret", NAME)
    assert "Links need no authentication" in plain.notes
    assert "needs linkSecret.existingSecret" in refusal(mode("required"))
    assert "needs linkSecret.mode" in refusal(mode("auto", "mine"))

    strict = render(mode("required", "mine") | {"access": {"trustLoopback": False}})
    assert variables(strict.edges()) == {"SECRET_FILE", "TRUST_LOOPBACK"}
    assert not strict.of("Secret", NAME)
    assert "Links need no authentication" not in strict.notes
    assert_mounted(strict, "mine")


def test_values_override_the_defaults_of_a_new_installation(helm: Helm) -> None:
    own = helm(mode("auto", "mine"))
    assert not own.of("Secret")
    assert_mounted(own, "mine")
    for values in ({"access": {"trustLoopback": True}}, {"edge": {"config": {"access": {"trust_loopback": True}}}}):
        assert variables(helm(values).edges()) == {"SECRET_FILE"}
