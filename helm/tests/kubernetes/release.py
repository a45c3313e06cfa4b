"""A release of the chart in a namespace of its own, operated with helm and kubectl."""

import json
import re
import subprocess
import time
from pathlib import Path
from typing import Any

import chart
import yaml
from chart import merged
from lab import Cluster, run, until

Object = dict[str, Any]
NAME = "media-selvage"
RESOURCES = {"requests": {"cpu": "10m", "memory": "64Mi"}, "limits": {"memory": "1Gi"}}

# Small pods with short grace periods.
SMALL = {
    "origin": {
        "drainSeconds": 4,
        "minReadySeconds": 0,
        "antiAffinity": "preferred",
        "config": {"limits": {"backlog_total": "64MiB"}},
        "extraEnv": [{"name": "SELVAGE_CLUSTER__REJOIN_AFTER", "value": "2s"}],
        "resources": RESOURCES,
    },
    "edge": {
        "drain": {"seconds": 16, "preStopSeconds": 8},
        "service": {"type": "ClusterIP"},
        "config": {"shards": 1},
        "resources": RESOURCES,
    },
}
ONE_ORIGIN = {"origin": {"replicas": 1, "founders": 1}}


class Release:
    def __init__(self, cluster: Cluster, namespace: str, folder: Path) -> None:
        self.cluster, self.namespace, self.folder = cluster, namespace, folder
        self.values: list[Object] = []
        self.began = time.monotonic()

    def say(self, what: str) -> None:
        print(f"{time.monotonic() - self.began:6.1f} s: {what}", flush=True)

    def helm(self, *words: object, check: bool = True) -> subprocess.CompletedProcess[str]:
        return run("helm", "--namespace", self.namespace, *words, check=check)

    def kubectl(self, *words: object, **options: Any) -> subprocess.CompletedProcess[str]:
        return run("kubectl", "--namespace", self.namespace, *words, **options)

    def selvage(self, *words: object, check: bool = True) -> subprocess.CompletedProcess[str]:
        """A command in the first origin."""
        return self.kubectl("exec", f"{NAME}-origin-0", "--", "/selvage", *words, check=check)

    def install(self, *values: Object, source: Path = chart.CHART, small: bool = True) -> None:
        self._apply("install", merged(SMALL if small else {}, *values), source, "--create-namespace")
        self.settle()

    def upgrade(self, *flags: str, source: Path = chart.CHART, **values: Object) -> int:
        """Upgrades with the values so far and these. Returns the revision."""
        self._apply("upgrade", merged(self.values[-1], values), source, *flags)
        return len(self.values)

    def rollback(self, revision: int) -> None:
        self.helm("rollback", "media", revision)
        self.values.append(self.values[revision - 1])
        self.say(f"rolled back to {revision}")

    def _apply(self, verb: str, values: Object, source: Path, *flags: str) -> None:
        file = self.folder / "values.yaml"
        file.write_text(yaml.safe_dump(values))
        self.helm(verb, "media", source, "--values", file, *flags)
        self.values.append(values)
        self.say(f"{verb}: revision {len(self.values)}")

    def path(self, kind: str, name: str = "") -> str:
        groups = {"deployments": "apis/apps/v1", "statefulsets": "apis/apps/v1"}
        groups |= {"jobs": "apis/batch/v1", "horizontalpodautoscalers": "apis/autoscaling/v2"}
        return f"/{groups.get(kind, 'api/v1')}/namespaces/{self.namespace}/{kind}" + (name and f"/{NAME}-{name}")

    def get(self, kind: str, name: str) -> Object:
        return self.cluster.api(self.path(kind, name))

    def all(self, kind: str) -> list[Object]:
        return self.cluster.api(self.path(kind))["items"]

    def pods(self, component: str, terminating: bool = False) -> dict[str, Object]:
        return {
            pod["metadata"]["name"]: pod
            for pod in self.all("pods")
            if pod["metadata"]["labels"]["app.kubernetes.io/component"] == component
            and ("deletionTimestamp" in pod["metadata"]) == terminating
        }

    def edges(self) -> int:
        return self.get("deployments", "edge")["spec"]["replicas"]

    def address(self, service: str) -> str:
        return self.get("services", service)["spec"]["clusterIP"]

    def key(self) -> str:
        return self.secret("publish-key", "key")

    def secret(self, name: str, entry: str) -> str:
        template = "go-template={{.data." + entry + " | base64decode}}"
        return self.kubectl("get", "secret", f"{NAME}-{name}", "-o", template).stdout

    def metrics(self, edge: str) -> str:
        address = self.cluster.api(f"{self.path('pods')}/{edge}")["status"]["podIP"]
        with self.cluster.opener.open(f"http://{address}:8080/metrics", timeout=60) as answer:
            return answer.read().decode()

    def settle(self) -> None:
        """Waits until all workloads have exactly their number of ready pods, of their newest template."""

        def is_settled(workload: Object) -> bool:
            status, count = workload["status"], workload["spec"]["replicas"]
            counts = {status.get(key, 0) for key in ("replicas", "updatedReplicas", "readyReplicas")}
            return status.get("observedGeneration") == workload["metadata"]["generation"] and counts == {count}

        until("all pods are ready", lambda: all(map(is_settled, self.all("deployments") + self.all("statefulsets"))))
        self.say("all pods are ready")

    def members(self) -> dict[str, int]:
        """The number of each member of the Raft cluster, by name."""
        said = self.selvage("cluster", "status").stdout
        return {name: int(number) for number, name in re.findall(r"member=(\d+) name=(\S+)", said)}

    def assert_members(self, count: int) -> None:
        assert set(self.members()) == {f"{NAME}-origin-{ordinal}" for ordinal in range(count)}

    def assert_no_restarts(self) -> None:
        for pod in self.all("pods"):
            for status in pod["status"].get("containerStatuses", []):
                assert status["restartCount"] == 0, json.dumps(pod["status"])

    def report(self) -> str:
        """What explains a failure."""
        text = self.kubectl("get", "pods,deployments,jobs,hpa", "-o", "wide").stdout
        text += self.kubectl("get", "events", "--field-selector", "type=Warning").stdout
        logs = ("logs", "--selector", "app.kubernetes.io/instance", "--all-containers", "--prefix", "--tail", 8)
        return text + self.kubectl(*logs, "--ignore-errors", check=False).stdout

    def discard(self) -> None:
        """Ends all pods without a drain."""
        for kind in ("deployments", "statefulsets"):
            self.cluster.api(self.path(kind), "DELETE")
        self.cluster.api(self.path("pods"), "DELETE", {"gracePeriodSeconds": 0})
        self.cluster.api(f"/api/v1/namespaces/{self.namespace}", "DELETE")
