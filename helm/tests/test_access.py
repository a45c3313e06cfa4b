"""Checks who may publish: the key that the chart creates, and the values that replace it."""

import re
import shutil

import chart
import yaml
from chart import merged, toml
from test_pitfalls import asked, cluster

RULE = [{"may": ["publish", "write"], "key_file": "/etc/selvage/access/key"}]


def render(values=None, **options):
    """As `helm install` renders it."""
    return chart.render(values, **{"chart": chart.seeing("new")} | options)


def mounted(rendered):
    """The Secret that edges mount at /etc/selvage/access."""
    pod = rendered.edges()["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    secrets = {volume["name"]: volume["secret"]["secretName"] for volume in pod["volumes"] if "secret" in volume}
    found = [secrets[mount["name"]] for mount in container["volumeMounts"] if mount["mountPath"] == "/etc/selvage/access"]
    # With subPath, the kubelet would not update the file.
    assert not any("subPath" in mount for mount in container["volumeMounts"])
    return found[0] if found else None


def helm_test(rendered):
    """The arguments of the call by which `helm test` uses an edge, and the Secret with its key."""
    (container,) = rendered.one("Pod")["spec"]["containers"]
    keys = [each["valueFrom"]["secretKeyRef"] for each in container.get("env", []) if each["name"] == "PUBLISH_KEY"]
    assert all(each["key"] == "key" for each in keys)
    return container["args"], keys[0]["name"] if keys else None


def test_a_release_has_a_random_key_of_its_own():
    first, second = render(), render(name="another")
    secret = first.one("Secret", "-publish-key")
    name = secret["metadata"]["name"]
    assert re.fullmatch(r"[A-Za-z0-9]{26,}", secret["stringData"]["key"])
    assert secret["stringData"] != second.one("Secret", "-publish-key")["stringData"]
    assert toml(first.config("edge"))["access.allow"] == RULE
    assert mounted(first) == name == "demo-selvage-publish-key"
    args, key = helm_test(first)
    assert args[3].endswith("/helm-test?key=$(PUBLISH_KEY)") and key == name
    assert f"get secret {name} -o" in first.notes and "/live/a?key=$KEY" in first.notes


def test_the_key_is_not_replaced_by_upgrades_and_rollbacks(tmp_path):
    """Helm creates hooks anew at each upgrade, so an existing Secret is not rendered."""
    secret = render().one("Secret", "-publish-key")
    notes = secret["metadata"]["annotations"]
    assert notes["helm.sh/hook"] == "pre-install,pre-upgrade"

    # A dry run does not return hooks, so a template quotes this one in an error.
    copy = tmp_path / "selvage"
    shutil.copytree(chart.CHART, copy)
    quoting = """{{ fail (print "rendered:" (include (print $.Template.BasePath "/edge/publish-key.yaml") .)) }}"""
    (copy / "templates" / "quoting.yaml").write_text(quoting)
    with cluster(secret) as kubeconfig:
        assert "rendered:" in asked(kubeconfig, {}, copy)
        assert "kind: Secret" not in asked(kubeconfig, {}, copy)
        assert "kind: Secret" in asked(kubeconfig, {"fullnameOverride": "another"}, copy)


def test_everybody_may_publish_if_access_is_open():
    rendered = render({"access": {"open": True}})
    lines = toml(rendered.config("edge"))
    assert lines["access.open"] is True and "access.allow" not in lines
    assert not rendered.of("Secret", "-publish-key") and mounted(rendered) is None
    args, key = helm_test(rendered)
    assert args[3].endswith("/helm-test") and key is None
    assert "KEY" not in rendered.notes


def test_an_existing_secret_replaces_the_one_of_the_chart():
    rendered = render({"access": {"existingSecret": "studio"}})
    assert toml(rendered.config("edge"))["access.allow"] == RULE
    assert not rendered.of("Secret", "-publish-key")
    assert mounted(rendered) == helm_test(rendered)[1] == "studio"
    assert "get secret studio -o" in rendered.notes


def test_rules_of_the_user_replace_those_of_the_chart():
    """They may refuse the write of `helm test`, so it reads. They may need files of a Secret."""
    own = {"edge": {"config": {"access": {"allow": [{"may": ["publish"], "from": ["10.0.0.0/8"]}]}}}}
    rendered = render(own)
    assert toml(rendered.config("edge"))["access.allow"] == own["edge"]["config"]["access"]["allow"]
    assert not rendered.of("Secret", "-publish-key") and mounted(rendered) is None
    args, key = helm_test(rendered)
    assert args[:2] == ["so", "get"] and key is None
    assert mounted(render(merged(own, {"access": {"existingSecret": "studio"}}))) == "studio"
