"""Checks placement, the console, proxies, backups, and the pods of tools. kubernetes/ shows their effects."""

import tomllib
from typing import Any

import chart
import kubernetes_validate
import pytest
from chart import Rendered, merged, refusal, render, toml, values_of

Object = dict[str, Any]

POOLS = {"edge": {"ingest": {"enabled": True}}, "workers": {"enabled": True}}
TOKEN = {"admin": {"existingSecret": "token"}}
WEB = {"web": {"host": "tv.example.com", "trustedProxies": ["10.1.0.0/16"]}}
BACKUP = merged(TOKEN, {"backup": {"schedule": "0 3 * * *", "to": "s3://b/p/"}})


def spec(rendered: Rendered, name: str) -> Object:
    return rendered.pods()[f"demo-selvage-{name}"]["spec"]


def with_hooks(values: Object, state: str) -> Rendered:
    rendered = render(values, chart=chart.seeing(state), upgrade=state == "running")
    for each in rendered:
        if each["apiVersion"] in ("v1", "batch/v1", "networking.k8s.io/v1"):
            kubernetes_validate.validate(each, chart.KUBERNETES[-1], strict=True)
    return rendered


@pytest.mark.parametrize("pool", ["edge", "ingest", "worker"])
def test_old_pods_do_not_count_in_a_rolling_update_and_a_lost_node_is_left_soon(pool: str) -> None:
    new, old = (spec(render(POOLS, kubernetes=version), pool) for version in ("1.31", "1.28"))
    (rule,) = new["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"]
    for term in (rule["podAffinityTerm"], old["topologySpreadConstraints"][0]):
        assert (term["topologyKey"], term["matchLabelKeys"]) == ("kubernetes.io/hostname", ["pod-template-hash"])
    assert "affinity" not in old
    assert [each["tolerationSeconds"] for each in new["tolerations"]] == [15, 15]
    own = {"key": "node.kubernetes.io/unreachable", "operator": "Exists"}
    tolerations = spec(render(merged(POOLS, {"edge": {"tolerations": [own]}})), pool)["tolerations"]
    assert [each for each in tolerations if each["key"] == own["key"]] == [own]


@pytest.mark.parametrize("pool", ["origin", "edge", "ingest", "worker"])
def test_every_pool_takes_volumes_variables_and_affinities(pool: str) -> None:
    zone = {"weight": 1, "podAffinityTerm": {"topologyKey": "zone"}}
    preferred = "preferredDuringSchedulingIgnoredDuringExecution"
    own = {
        "extraVolumes": [{"name": "videos", "persistentVolumeClaim": {"claimName": "videos"}}],
        "extraVolumeMounts": [{"name": "videos", "mountPath": "/videos"}],
        "envFrom": [{"secretRef": {"name": "aws"}}],
        "affinity": {"podAntiAffinity": {preferred: [zone]}},
    }
    values = {"ingest": {"edge": {"ingest": own}}, "worker": {"workers": own}}.get(pool, {pool: own})
    pod = spec(render(merged(POOLS, values)), pool)
    (container,) = pod["containers"]
    assert own["extraVolumes"][0] in pod["volumes"] and own["extraVolumeMounts"][0] in container["volumeMounts"]
    assert container["envFrom"] == own["envFrom"]
    rules = [rule for rules in pod["affinity"]["podAntiAffinity"].values() for rule in rules]
    assert zone in rules and len(rules) == 2, "the chart's rule stays"


def test_an_upgrade_checks_each_configuration_in_a_copy_of_its_pod() -> None:
    claim = {"extraVolumes": [{"name": "scratch", "ephemeral": {"volumeClaimTemplate": {"spec": {}}}}]}
    rendered = with_hooks(merged(POOLS, {"origin": claim}), "running")
    for pool in ("origin", "edge", "ingest", "worker"):
        job = rendered.pods()[f"demo-selvage-{pool}-check"]
        (checked,), (real,) = job["spec"]["containers"], spec(rendered, pool)["containers"]
        assert checked["args"] == [*real["args"], "--check"]
        assert all(checked[key] == real[key] for key in ("image", "volumeMounts", "securityContext"))
        assert checked["env"] == [{"name": real["env"][0]["name"], "value": f"demo-selvage-{pool}-0"}, *real["env"][1:]]
        (text,) = rendered.one("ConfigMap", f"-{pool}")["data"].values()
        assert tomllib.loads(job["metadata"]["annotations"]["selvage/config"]) == tomllib.loads(text)
        assert not [each for each in job["spec"]["volumes"] if {"configMap", "ephemeral"} & set(each)]
    assert not with_hooks({"tools": {"checkConfig": False}}, "running").of("Job", "-check")
    assert not with_hooks({}, "new").of("Job", "-check")


@pytest.mark.parametrize(
    "values",
    [
        {"admin": {"existingSecret": "nope"}},
        {"apps": {"configMaps": {"chat": "nope"}}},
        {"apps": {"existingClaim": "nope"}},
        {"edge": {"tls": {"enabled": True, "existingSecret": "nope"}}},
        {"workers": {"enabled": True, "envFrom": [{"secretRef": {"name": "nope"}}]}},
    ],
)
def test_an_upgrade_is_refused_if_a_pod_would_wait_for_something_that_does_not_exist(values: Object) -> None:
    assert " nope, which does not exist" in refusal(values, chart=chart.seeing("running"), upgrade=True)


def test_the_check_needs_no_certificate_that_is_issued_by_the_upgrade() -> None:
    job = with_hooks(values_of("tls"), "running").pods()["demo-selvage-edge-check"]
    assert "tls" not in tomllib.loads(job["metadata"]["annotations"]["selvage/config"])
    assert "SELVAGE_LINK__TLS" not in str(job["spec"]["containers"][0]["env"])


def test_all_tools_have_the_labels_and_annotations_and_may_reach_what_they_need() -> None:
    own = {"commonLabels": {"team": "video"}, "tools": {"podAnnotations": {"mesh": "off"}}}
    own |= {"networkPolicy": {"restrictEgress": True}, "backup": {"restoreFrom": "s3://b/p/"}}
    event = {"from": "2099-05-01T17:00:00Z", "until": "2099-05-01T20:00:00Z", "minReplicas": 8}
    values = merged(BACKUP, own, {"edge": {"autoscaling": {"enabled": True, "events": [event]}}})
    removal = {"origin": {"remove": {"members": [5]}}, "admin": {"existingSecret": ""}, "backup": {"schedule": ""}}
    needed = {"kubernetes": {443, 6443}, "backup": {443, 9352}, "restore": {443}, "test": {"link", 1935}}
    needed |= {"remove": {"link"}, "retire": {"link"}, "check": set()}
    seen = set()
    for rendered in (with_hooks(values, "new"), with_hooks(merged(values, removal), "running")):
        pods = [*rendered.pods().values()]
        pods += [each["spec"]["jobTemplate"]["spec"]["template"] for each in rendered.of("CronJob")]
        for pod in pods:
            labels = pod["metadata"]["labels"]
            assert labels["team"] == "video"
            if labels["app.kubernetes.io/component"] != "tool":
                continue
            assert pod["metadata"]["annotations"]["mesh"] == "off"
            policies = (each["spec"] for each in rendered.of("NetworkPolicy"))
            rules = (it["egress"] for it in policies if it["podSelector"]["matchLabels"].items() <= labels.items())
            ports = {port["port"] for egress in rules for rule in egress for port in rule["ports"]}
            tool = labels["selvage/tool"]
            assert needed[tool] | {53} <= ports and (6443 in ports) == (tool == "kubernetes"), tool
            seen.add(tool)
    assert seen == set(needed)


def test_the_admin_port_is_opened_to_other_pods_only_for_backups_and_named_sources() -> None:
    def listens(rendered: Rendered, pool: str) -> str:
        (container,) = spec(rendered, pool)["containers"]
        return next(each["value"] for each in container["env"] if each["name"] == "SELVAGE_ADMIN__LISTEN")

    office = {"admin": {"service": {"from": [{"podSelector": {"matchLabels": {"app": "office"}}}]}}}
    for values, is_open in (({}, set()), (office, {"edge"}), (BACKUP, {"origin"})):
        rendered = render(merged(POOLS, values))
        pools = ("origin", "edge", "ingest", "worker")
        assert {pool for pool in pools if listens(rendered, pool) == "0.0.0.0:9352"} == is_open
        rules = {pool: rendered.one("NetworkPolicy", f"-{pool}")["spec"].get("ingress", []) for pool in pools}
        assert {pool for pool in pools if "'admin'" in str(rules[pool])} == is_open
    assert "needs admin.enabled" in refusal(merged(office, {"admin": {"enabled": False}}))
    assert "admin.existingSecret" in refusal({"backup": BACKUP["backup"]})
    assert "port-forward service/demo-selvage-admin 9352 and open" in render().notes


def test_a_proxy_gets_no_timeout_and_names_the_clients() -> None:
    proxies = {"ingress": {"enabled": True}, "httpRoute": {"enabled": True, "parentRefs": [{"name": "public"}]}}
    rendered = with_hooks(merged(WEB, {"web": proxies}), "new")
    lines = toml(rendered.config("edge"))
    assert (lines["http.public_url"], lines["listen.trusted_proxies"]) == ("https://tv.example.com", ["10.1.0.0/16"])
    ingress, (rule,) = rendered.one("Ingress"), rendered.one("HTTPRoute")["spec"]["rules"]
    assert ingress["metadata"]["annotations"]["nginx.ingress.kubernetes.io/proxy-buffering"] == "off"
    service = ingress["spec"]["rules"][0]["http"]["paths"][0]["backend"]["service"]
    assert service == {"name": "demo-selvage-edge", "port": {"number": 1935}}
    assert rule == {"backendRefs": [{"name": "demo-selvage-edge", "port": 1935}], "timeouts": {"request": "0s"}}
    assert "web.trustedProxies" in refusal({"web": proxies | {"host": "tv.example.com"}})
    assert "PROXY header" in refusal(merged(WEB, {"web": proxies, "edge": {"proxyProtocol": True}}))


def test_a_restore_happens_only_in_an_installation_with_a_cluster() -> None:
    values = {"backup": {"restoreFrom": "s3://b/p/"}}
    claim = with_hooks(values, "new").one("PersistentVolumeClaim")
    assert claim["spec"] == render().origins()["spec"]["volumeClaimTemplates"][0]["spec"]
    job = with_hooks(merged(TOKEN, values), "new").one("Job", "-from-backup")["spec"]["template"]["spec"]
    assert job["containers"][0]["args"][-2:] == ["--token-file", "/etc/selvage/admin/token"]
    assert job["volumes"][-1]["secret"]["secretName"] == TOKEN["admin"]["existingSecret"]
    assert not with_hooks(values, "running").of("PersistentVolumeClaim")
    assert "needs helm install" in refusal(values)
    assert "backup.existingClaim" in refusal({"backup": {"restoreFrom": "/backup/"}})


def test_without_a_cluster_every_rendering_is_the_same() -> None:
    rendered = render()
    assert rendered == render({"nameOverride": ""})
    assert not rendered.of("Pod") and "helm.sh/hook" not in render({"tools": {"checkConfig": False}}).text
    filled = [role["rules"][0]["resourceNames"] for role in rendered.of("Role")]
    assert filled == [[secret["metadata"]["name"]] for secret in rendered.of("Secret")] and len(filled) == 3
