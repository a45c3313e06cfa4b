"""Checks that the program accepts the chart's configuration and commands.

Processes are started as in their pods, with other addresses and folders. They print their addresses or
the refused key."""

import contextlib
import json
import os
import re
import subprocess
import time
import urllib.request
from pathlib import Path

import chart
import pytest
from chart import EXAMPLES, render, values_of


def program():
    target = Path(os.environ.get("CARGO_TARGET_DIR", chart.ROOT / "target"))
    named = os.environ.get("SELVAGE_PROGRAM")
    found = [Path(named)] if named else [target / profile / "selvage" for profile in ("debug", "release", "dist")]
    built = [path for path in found if path.exists()]
    assert built, f"no selvage at {', '.join(map(str, found))}: run cargo build --bin selvage"
    return max(built, key=lambda path: path.stat().st_mtime)


def environment(container, pod, replaced):
    """The variables of a container, expanded as by Kubernetes."""
    fields = {"metadata.name": pod, "spec.nodeName": "node-1"}
    variables = {}
    for each in container["env"]:
        value = each.get("value") or fields[each["valueFrom"]["fieldRef"]["fieldPath"]]
        variables[each["name"]] = re.sub(r"\$\((\w+)\)", lambda found: variables[found.group(1)], value)
    return {"PATH": os.environ["PATH"]} | variables | replaced


@contextlib.contextmanager
def running(role, container, text, folder, extra=None):
    """Starts a process. Returns it with the lines of its standard output."""
    config = folder / f"{role}.toml"
    config.write_text(text.replace("/etc/selvage/access/", f"{folder}/"))
    for name in ("key", "secret", "token"):
        (folder / name).write_text(f"the {name} of this release")
    args = [config if each == f"/etc/selvage/config/{role}.toml" else each for each in container["args"]]
    replaced = {
        "edge": {"SELVAGE_LISTEN__RTMP": "127.0.0.1:0", "SELVAGE_LISTEN__HTTP": "127.0.0.1:0"},
        "origin": {"SELVAGE_LISTEN": "127.0.0.1:0", "SELVAGE_HTTP": "127.0.0.1:0", "SELVAGE_DATA": str(folder / "data")},
    }[role]
    replaced |= {"SELVAGE_LINK__SECRET_FILE": str(folder / "secret"), "SELVAGE_ADMIN__TOKEN_FILE": str(folder / "token")}
    # RTMFP and SRT listen without a key of their own.
    listeners = len(re.findall(r"listen\.(?!proxy_protocol)", text)) + 2 if role == "edge" else 2
    if any(each["name"] == "SELVAGE_ADMIN__LISTEN" for each in container["env"]):
        replaced["SELVAGE_ADMIN__LISTEN"] = "127.0.0.1:0"
        listeners += 1
    variables = environment(container, f"demo-selvage-{role}-0", replaced | (extra or {}))
    # Without the collector, the process would only wait for it.
    variables["OTEL_SDK_DISABLED"] = "true"
    process = subprocess.Popen(
        [program(), *args], env=variables, stdout=subprocess.PIPE, stderr=(folder / "stderr").open("w"), text=True
    )
    lines = []
    try:
        for line in process.stdout:
            lines.append(line.strip())
            if len(lines) == listeners:
                break
        yield process, lines
    finally:
        process.kill()
        process.wait()


def started(role, container, text, folder, extra=None):
    """The lines of a process's standard output, and its errors."""
    with running(role, container, text, folder, extra) as (_, lines):
        pass
    return lines, (folder / "stderr").read_text()


def addresses(lines):
    """The addresses of a process by service."""
    return dict(re.search(r"what=(\S+) addr=(\S+)", line).groups() for line in lines)


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    """The files that cert-manager would put into the Secrets."""
    folder = tmp_path_factory.mktemp("certificates")
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -subj /CN=x"
    command += " -addext subjectAltName=DNS:link.demo-selvage -keyout tls.key -out tls.crt"
    subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)
    (folder / "ca.crt").write_bytes((folder / "tls.crt").read_bytes())
    return folder


@pytest.mark.parametrize("role", ["edge", "origin"])
@pytest.mark.parametrize("case", ["defaults", *EXAMPLES])
def test_the_program_accepts_the_configuration_of_the_chart(case, role, tmp_path, certificates):
    rendered = render(values_of(case))
    made = rendered.edges() if role == "edge" else rendered.origins()
    (container,) = made["spec"]["template"]["spec"]["containers"]
    text = rendered.config(role)
    text = text.replace("/etc/selvage/tls/", f"{certificates}/")
    extra = {
        each["name"]: each["value"].replace("/etc/selvage/link/", f"{certificates}/")
        for each in container["env"]
        if each["name"].startswith("SELVAGE_LINK__TLS")
    }
    if "listen.rtmps" in text:
        extra["SELVAGE_LISTEN__RTMPS"] = "127.0.0.1:0"
    lines, said = started(role, container, text, tmp_path, extra)
    node = f"demo-selvage-{role}-0"
    assert lines and all(line.startswith(f"listening node={node} ") for line in lines), said
    what = {re.search(r"what=(\S+)", line).group(1) for line in lines}
    expected = {"grpc", "http"} if role == "origin" else {"rtmp", "rtmfp", "srt", "http"} | ({"rtmps"} if "listen.rtmps" in text else set())
    assert what == expected | ({"admin"} if "SELVAGE_ADMIN__LISTEN" in {each["name"] for each in container["env"]} else set())


def test_the_program_accepts_configurations_for_more_origins_and_load_balancers(tmp_path):
    values = {"origin": {"founders": 1, "replicas": 3}, "edge": {"proxyProtocol": ["127.0.0.0/8"]}}
    rendered = render(values, upgrade=True)
    for role, made in (("edge", rendered.edges()), ("origin", rendered.origins())):
        (container,) = made["spec"]["template"]["spec"]["containers"]
        lines, said = started(role, container, rendered.config(role), tmp_path)
        assert lines, said


@pytest.mark.parametrize("mode", ["optional", "required"])
def test_the_program_accepts_the_link_secret_in_all_pods(mode, tmp_path):
    values = {"linkSecret": {"mode": mode, "existingSecret": "x"}}
    rendered = render(chart.merged(values_of("single"), values))
    secret = {"SELVAGE_LINK__SECRET_FILE": str(tmp_path / "secret")}
    (origin,), (edge,) = (made["spec"]["template"]["spec"]["containers"] for made in (rendered.origins(), rendered.edges()))
    job = render(chart.merged(values_of("single"), values), chart=chart.seeing("new")).one("Pod")["spec"]["initContainers"][0]
    with running("origin", origin, rendered.config("origin"), tmp_path, secret) as (_, lines):
        changed = {job["args"][-1]: addresses(lines)["grpc"]}
        for variables, accepted in ((environment(job, "test", secret), True), ({}, mode == "optional")):
            said = called(["/selvage", *job["args"]], variables, changed)[1]
            assert ("link secret" not in said and "no connection" not in said) == accepted, said
    lines, said = started("edge", edge, rendered.config("edge"), tmp_path, secret)
    assert lines, said


def test_the_program_accepts_the_configuration_of_workers(tmp_path):
    """No job connects: there is no origin, so no stream and no lease."""
    rendered = render(values_of("workers"))
    (container,) = rendered.one("Deployment", "-worker")["spec"]["template"]["spec"]["containers"]
    (tmp_path / "youtube").write_text("k-3Fh8wZ")
    (tmp_path / "door").write_text("rtsp://viewer:p-5Jd2xN@127.0.0.1/door")
    text = rendered.one("ConfigMap", "-worker")["data"]["edge.toml"].replace("/etc/selvage/secrets/jobs/", f"{tmp_path}/")
    lines, said = started("edge", container, text.replace("a.rtmps.youtube.com", "127.0.0.1"), tmp_path)
    assert lines, said


def test_unknown_keys_are_refused_by_name(tmp_path):
    rendered = render({"edge": {"config": {"play": {"coalsece": "40ms"}}}})
    (container,) = rendered.edges()["spec"]["template"]["spec"]["containers"]
    lines, said = started("edge", container, rendered.config("edge"), tmp_path)
    assert not lines and "play.coalsece" in said


def test_the_program_has_the_commands_of_jobs():
    jobs = render({"origin": {"remove": {"members": [5, "demo-selvage-origin-3"]}}}, upgrade=True, chart=chart.seeing("new"))
    test = jobs.one("Pod")["spec"]
    job = jobs.one("Job", "-remove")["spec"]["template"]["spec"]
    calls = [each["args"] for spec in (test, job) for each in spec["initContainers"] + spec["containers"]]
    assert len(calls) == 6
    for call in calls:
        # These two would try for a long time; kubernetes/ runs them.
        if call[1] in ("check", "retire"):
            assert subprocess.run([program(), *call, "--help"], capture_output=True, check=False).returncode == 0
            continue
        done = subprocess.run([program(), *call, "--help"], capture_output=True, text=True, check=False)
        assert done.returncode == 0, (call, done.stderr)
        # The names do not resolve here, so the exit code must be that of a failed connection (3), and not
        # that of invalid arguments (2).
        done = subprocess.run([program(), *call], capture_output=True, text=True, check=False, timeout=30)
        assert done.returncode == 3, (call, done.returncode, done.stderr)


def called(command, variables, changed):
    """Runs a command as `kubectl exec` and the kubelet do. Returns the exit code and the output."""
    words = [changed.get(word, word) for word in command[1:]]
    done = subprocess.run([program(), *words], env=variables, capture_output=True, text=True, check=False, timeout=30)
    return done.returncode, done.stdout + done.stderr


@pytest.mark.parametrize("role", ["edge", "origin"])
def test_probes_status_and_drain_work_in_a_container(role, tmp_path):
    values = {"probes": {"kind": "exec"}, "edge": {"drain": {"preStop": "command"}}}
    rendered = render(chart.merged(values_of("single"), values))
    made = rendered.edges() if role == "edge" else rendered.origins()
    (container,) = made["spec"]["template"]["spec"]["containers"]
    extra = {"SELVAGE_ADMIN__TOKEN_FILE": str(tmp_path / "token")}
    with running(role, container, rendered.config(role), tmp_path, extra) as (process, lines):
        at = addresses(lines)
        variables = {"SELVAGE_ADMIN__LISTEN": at["admin"]} | extra
        port = next(each["containerPort"] for each in container["ports"] if each["name"] == "http")
        changed = {f"127.0.0.1:{port}": at["http"]}
        assert called(container["livenessProbe"]["exec"]["command"], variables, changed)[0] == 0
        # An edge without origins waits a moment for the keys that they have issued.
        probe = container["startupProbe"]
        deadline = time.monotonic() + probe["periodSeconds"] * probe["failureThreshold"]
        while called(probe["exec"]["command"], variables, changed)[0] != 0:
            assert time.monotonic() < deadline
            time.sleep(0.2)
        # There is no origin, so the edge is not ready.
        code, said = called(container["readinessProbe"]["exec"]["command"], variables, changed)
        assert code == (1 if role == "edge" else code), said
        code, said = called(["/selvage", "status", "--json"], variables, {})
        assert code == 0 and json.loads(said), said
        code, said = called(["/selvage", "drain"], {"SELVAGE_ADMIN__LISTEN": at["admin"]}, {})
        assert code != 0 and "token" in said
        drain = container.get("lifecycle", {}).get("preStop", {}).get("exec", {}).get("command", ["/selvage", "drain", "--wait", "20s"])
        assert called(drain, variables, {})[0] == 0
        assert process.wait(timeout=30) == 0, "a drained process without clients must exit"


# Metrics of calls, single streams and failed jobs exist only after the first one; observe::prometheus checks them.
LATER = ("selvage_grpc_server_seconds", "selvage_grpc_client_seconds", "selvage_stream_", "selvage_job_failures")


def scraped(role, folder):
    """The metrics of a process with the chart's configuration: {(name, label, value)}, and the names."""
    rendered = render(chart.merged(values_of("single"), {"monitoring": {"streams": 10}}))
    made = rendered.edges() if role == "edge" else rendered.origins()
    (container,) = made["spec"]["template"]["spec"]["containers"]
    with running(role, container, rendered.config(role), folder) as (_, lines):
        url = f"http://{addresses(lines)['http']}/metrics"
        deadline = time.monotonic() + 20
        while True:
            with urllib.request.urlopen(url, timeout=10) as answer:
                text = answer.read().decode()
            if role == "edge" or "\nselvage_raft_index{" in text or time.monotonic() > deadline:
                break
            time.sleep(0.2)
    found = set()
    for line in text.splitlines():
        if line.startswith("#"):
            continue
        name, labels = re.match(r"(\w+)(?:\{(.*)\})? ", line).groups()
        found.add(name)
        found |= {(name, *pair) for pair in re.findall(r'(\w+)="([^"]*)"', labels or "")}
    return found


def test_a_scrape_has_all_metrics_of_alerts_and_dashboards(tmp_path):
    """Checks the names, and the values of labels in the expressions."""
    import test_monitoring

    (tmp_path / "edge").mkdir()
    (tmp_path / "origin").mkdir()
    found = scraped("edge", tmp_path / "edge") | scraped("origin", tmp_path / "origin")
    for expression in test_monitoring.expressions().values():
        for name, matchers in test_monitoring.selectors(expression):
            if name in test_monitoring.OTHERS or name.startswith(LATER):
                continue
            assert name in found, name
            for label, how, value in matchers:
                if how == "=" and label not in test_monitoring.TARGET:
                    assert (name, label, value) in found, (name, label, value)
