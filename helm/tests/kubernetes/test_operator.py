"""What an operator does on the day of a webcast: a typo, the console, `kubectl apply`, the examples, and a backup."""

import json
import os
import urllib.request
from typing import Any

import chart
import lab
import pytest
import yaml
from chart import merged
from clients import Clients
from lab import HUB, run, until
from release import NAME, ONE_ORIGIN, RESOURCES, SMALL, Release

Object = dict[str, Any]


def get(url: str, headers: dict[str, str] | None = None) -> bytes:
    request = urllib.request.Request(url, headers=headers or {})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as answer:
        return answer.read()


def recorded(release: Release) -> list[str]:
    listed = json.loads(release.selvage("record", "list", "--json").stdout)["recordings"]
    return [each["stream"] for each in listed if each["bytes"] > 0]


def test_a_typo_changes_nothing_and_the_console_is_reached_as_the_notes_say(release: Release, clients: Clients) -> None:
    release.install(ONE_ORIGIN, {"edge": {"replicas": 1, "ingest": {"enabled": True, "replicas": 1}}})
    encoder = clients.encode(f"rtmp://{release.address('ingest')}/live/a?key={release.key()}")

    def state() -> object:
        objects = release.all("configmaps") + release.all("deployments") + release.all("statefulsets")
        return [(each["metadata"]["name"], each["metadata"].get("generation"), each.get("data")) for each in objects]

    before = state()
    for role, table in (("edge", "play"), ("origin", "record")):
        with pytest.raises(AssertionError, match=f"unknown key `{table}.coalsece`"):
            release.upgrade(**{role: {"config": {table: {"coalsece": "40ms"}}}})
        assert state() == before
    old = set(release.pods("edge"))
    release.upgrade(edge={"config": {"play": {"coalesce": "40ms"}}}, origin={"config": {"publish_grace": "4s"}})
    release.settle()
    assert not old & set(release.pods("edge"))
    encoder.assert_running()

    (line,) = (it for it in release.helm("get", "notes", "media").stdout.splitlines() if f"service/{NAME}-admin" in it)
    command, console = line.strip().split(" and open ")
    forward = clients.start("forward", *command.split(), "1935")
    until("the ports are forwarded", lambda: forward.assert_running() or ":1935" in forward.out.read_text())
    assert b"<title>" in get(console)
    token = release.secret("admin-token", "token")
    edges = json.loads(get(f"{console}api/v1/nodes", {"Authorization": f"Bearer {token}"}))["edges"]
    assert {(it["public_url"], it["rtmp_port"]) for it in edges} == {(None, 1935)}
    assert b"#EXTM3U" in get("http://localhost:1935/live/a/index.m3u8")


def test_a_second_kubectl_apply_keeps_the_key_and_the_encoder(release: Release, clients: Clients) -> None:
    def apply(*values: Object) -> None:
        file = release.folder / "values.yaml"
        file.write_text(yaml.safe_dump(merged(SMALL, ONE_ORIGIN, {"edge": {"replicas": 1}}, *values)))
        manifests = release.helm("template", "media", chart.CHART, "--values", file).stdout
        release.kubectl("apply", "--filename", "-", input=manifests)
        release.settle()

    release.kubectl("create", "namespace", release.namespace)
    apply()
    key, edge = release.key(), release.address("edge")
    encoder, player = clients.encode(f"rtmp://{edge}/live/a?key={key}"), clients.play(f"rtmp://{edge}/live/a")
    player.until_more()
    apply({"tools": {"podLabels": {"run": "second"}}})
    # Each time, one Job for each of the three Secrets, and the checks of the edges and the origin.
    until("all Jobs are done", lambda: [it["status"].get("succeeded") for it in release.all("jobs")] == [1] * 10)
    assert release.key() == key and len(key) >= 26
    encoder.assert_running()


@pytest.mark.long
def test_a_new_release_is_restored_from_a_scheduled_backup(release: Release, clients: Clients) -> None:
    (release.folder / "minio/backups").mkdir(parents=True)
    login = {"MINIO_ROOT_USER": "selvage", "MINIO_ROOT_PASSWORD": "not-a-secret", "MINIO_UPDATE": "off"}
    minio = [lab.TARGET / "peers/minio/bin/minio", "server", "--address", f"{HUB}:9000", release.folder / "minio"]
    clients.start("minio", *minio, env=os.environ | login | {"MINIO_BROWSER": "off", "MINIO_CI_CD": "on"})
    aws = {"ACCESS_KEY_ID": "selvage", "SECRET_ACCESS_KEY": "not-a-secret", "REGION": "us-east-1"}
    aws |= {"ENDPOINT": f"http://{HUB}:9000", "ALLOW_HTTP": "true"}

    def install(**backup: str) -> None:
        release.kubectl("create", "namespace", release.namespace)
        release.kubectl("create", "secret", "generic", "operators", "--from-literal=token=let-me-in-let-me-in")
        release.kubectl("create", "secret", "generic", "aws", *(f"--from-literal=AWS_{k}={v}" for k, v in aws.items()))
        values = {"backup": backup | {"envFrom": [{"secretRef": {"name": "aws"}}]}}
        values |= {"admin": {"existingSecret": "operators"}, "edge": {"replicas": 1}}
        release.install(values, {"origin": {"config": {"record": {"streams": ["live/*"]}}}})

    install(schedule="* * * * *", to="s3://backups/media/")
    edge, key = release.address("edge"), release.selvage("key", "new", "studio").stdout.strip()
    run(clients.program, "so", "set", "--persistent", f"rtmp://{edge}/room?key={release.key()}", "board", 'text="kept"')
    run(clients.program, "publish", clients.file(6), f"rtmp://{edge}/live/a?key={key}")
    until("the stream is recorded", lambda: recorded(release) == ["live/a"])
    film, earlier = get(f"http://{edge}/recordings/live/a.flv"), {it["metadata"]["name"] for it in release.all("jobs")}

    def is_backed_up() -> bool:
        return any(it["status"].get("succeeded") for it in release.all("jobs") if it["metadata"]["name"] not in earlier)

    until("the next backup is made", is_backed_up)
    with pytest.raises(AssertionError, match=f"the claim data-{NAME}-origin-0 exists"):
        release.helm("install", "other", chart.CHART, f"--set=fullnameOverride={NAME},backup.restoreFrom=s3://b/p/")
    release.discard()
    release.kubectl("wait", "--for=delete", f"namespace/{release.namespace}", "--timeout=180s")

    install(restoreFrom="s3://backups/media/")
    release.selvage("open", "--yes")
    release.helm("test", "media")
    edge = release.address("edge")
    slots = run(clients.program, "so", "get", "--persistent", "--json", f"rtmp://{edge}/room", "board").stdout
    assert json.loads(slots)["slots"] == {"text": "kept"}
    assert get(f"http://{edge}/recordings/live/a.flv") == film
    clients.publish(f"rtmp://{edge}/live/b?key={key}")
    clients.play(f"rtmp://{edge}/live/b").until_more()


def issue_certificates(release: Release, values: Object) -> None:
    """Stands in for cert-manager, and for the Secrets that the examples expect."""
    names = {"plural": "certificates", "kind": "Certificate"}
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    definition = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition"}
    definition["metadata"] = {"name": "certificates.cert-manager.io"}
    definition["spec"] = {"group": "cert-manager.io", "scope": "Namespaced", "names": names, "versions": versions}
    release.kubectl("apply", "--filename", "-", input=json.dumps(definition))
    release.kubectl("wait", "--for=condition=Established", "crd/certificates.cert-manager.io")
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -subj /CN=x"
    command += f" -addext subjectAltName=DNS:link.{NAME} -addext basicConstraints=CA:FALSE -keyout tls.key -out tls.crt"
    run(*command.split(), cwd=release.folder)
    pods = chart.render(values, name="media").pods().values()
    volumes = (volume for pod in pods for volume in pod["spec"].get("volumes", []))
    for secret in {it["secret"]["secretName"] for it in volumes if it["name"] in ("tls", "link")}:
        files = ["--from-file=tls.crt", "--from-file=tls.key", "--from-file=ca.crt=tls.crt"]
        release.kubectl("create", "secret", "generic", secret, *files, cwd=release.folder)


@pytest.mark.long
@pytest.mark.parametrize("example", chart.EXAMPLES)
def test_every_example_installs_and_records(release: Release, clients: Clients, example: str) -> None:
    """Only what this cluster lacks is replaced: nodes, cores, a storage class, a load balancer, and other images."""
    origin = {"antiAffinity": "preferred", "resources": RESOURCES, "persistence": {"storageClass": ""}}
    edge = {"resources": RESOURCES, "ingest": {"resources": RESOURCES}, "nodeSelector": None}
    workers = {"resources": RESOURCES, "image": {"tag": chart.VERSION}}
    values = merged(chart.values_of(example), {"origin": origin, "edge": edge, "workers": workers})
    values = merged(values, {"jaeger": {"enabled": False}, "tracing": {"enabled": False}})
    release.kubectl("create", "namespace", release.namespace)
    issue_certificates(release, values)
    jobs = ["--from-literal=youtube=key", "--from-literal=door=rtmp://127.0.0.1:1/live/door"]
    release.kubectl("create", "secret", "generic", "jobs", *jobs)
    release.install(values, small=False)
    (text,) = (it["data"]["origin.toml"] for it in release.all("configmaps") if "origin.toml" in it["data"])
    config = chart.toml(text)
    size = release.get("statefulsets", "origin")["spec"]["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]
    # The volumes of this cluster are larger than their claims.
    assert int(size["storage"].removesuffix("Gi")) * 1024 >= 2 * int(config.get("record.keep_free", "1024MiB")[:-3])
    release.selvage("record", "start", "live/a")
    clients.publish(f"rtmp://{release.address('edge')}/live/a?key={release.key()}")
    until("the stream is recorded", lambda: recorded(release) == ["live/a"])
    release.upgrade(log={"filter": "warn"})
