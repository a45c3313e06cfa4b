"""Serves the edges' metrics to the autoscaler. Prometheus scrapes the pods; this module stands in for
prometheus-adapter, which has no package: it runs the queries of the chart's adapter.yaml."""

import datetime
import http.server
import json
import re
import ssl
import threading
import urllib.parse
import urllib.request

import chart
import yaml
from clients import Clients
from lab import until
from release import Release

GROUP = "custom.metrics.k8s.io"
VERSION = f"{GROUP}/v1beta1"
SERVICES = "/apis/apiregistration.k8s.io/v1/apiservices"
PROMETHEUS = "127.0.0.1:9090"
RULES = yaml.safe_load((chart.CHART / "monitoring/adapter.yaml").read_text())["rules"]["custom"]
QUERIES = {rule["name"]["as"]: rule["metricsQuery"] for rule in RULES}


def query(expression: str) -> list[dict]:
    url = f"http://{PROMETHEUS}/api/v1/query?{urllib.parse.urlencode({'query': expression})}"
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=60) as answer:
        return json.load(answer)["data"]["result"]


class Adapter:
    def __init__(self, release: Release, clients: Clients) -> None:
        self.release, self.ending = release, threading.Event()
        folder, cluster = release.folder, release.cluster
        self.targets = folder / "targets.json"
        scrape = {"job_name": "edges", "file_sd_configs": [{"files": [str(self.targets)]}]}
        config = folder / "prometheus.yaml"
        config.write_text(yaml.safe_dump({"global": {"scrape_interval": "5s"}, "scrape_configs": [scrape]}))
        flags = [f"--config.file={config}", f"--storage.tsdb.path={folder}/tsdb", f"--web.listen-address={PROMETHEUS}"]
        clients.start("prometheus", "prometheus", *flags)
        threading.Thread(target=self._discover, daemon=True).start()
        answer = self._answer

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                found = answer(urllib.parse.unquote(self.path.partition("?")[0]))
                self.send_response(200 if found else 404)
                self.send_header("Content-Type", "application/json")
                self.end_headers()
                self.wfile.write(json.dumps(found).encode())

            def log_message(self, *_: object) -> None:
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(cluster.folder / "tls.crt", cluster.folder / "tls.key")
        self.server.socket = tls.wrap_socket(self.server.socket, server_side=True)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

        # The API server is in the same network as the tests.
        service = {"metadata": {"name": "adapter"}, "spec": {"type": "ExternalName", "externalName": "localhost"}}
        cluster.api(release.path("services"), "POST", service)
        spec = {"group": GROUP, "version": "v1beta1", "groupPriorityMinimum": 100, "versionPriority": 100}
        spec["service"] = {"namespace": release.namespace, "name": "adapter", "port": self.server.server_port}
        spec["insecureSkipTLSVerify"] = True
        cluster.api(SERVICES, "POST", {"metadata": {"name": f"v1beta1.{GROUP}"}, "spec": spec})
        path = f"/apis/{VERSION}/namespaces/{release.namespace}/pods/*/selvage_viewers"
        until(
            "metrics are served", lambda: "describedObject" in release.kubectl("get", "--raw", path, check=False).stdout
        )

    def _discover(self) -> None:
        """Gives Prometheus the pods, with the labels of a ServiceMonitor."""
        while not self.ending.wait(2):
            targets = [
                {"targets": [f"{address}:8080"], "labels": {"namespace": self.release.namespace, "pod": name}}
                for name, pod in self.release.pods("edge").items()
                if (address := pod["status"].get("podIP"))
            ]
            draft = self.targets.with_suffix(".new")
            draft.write_text(json.dumps(targets))
            draft.replace(self.targets)

    def _answer(self, path: str) -> dict | None:
        if path == f"/apis/{VERSION}":
            kinds = {"singularName": "", "namespaced": True, "kind": "MetricValueList", "verbs": ["get"]}
            resources = [{"name": f"pods/{name}"} | kinds for name in QUERIES]
            return {"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": VERSION, "resources": resources}
        if not (asked := re.fullmatch(rf"/apis/{VERSION}/namespaces/([^/]+)/pods/\*/(\w+)", path)):
            return None
        namespace, metric = asked.groups()
        expression = QUERIES[metric].replace("<<.GroupBy>>", "pod")
        pods = "|".join(self.release.pods("edge"))
        expression = expression.replace("<<.LabelMatchers>>", f'namespace="{namespace}",pod=~"{pods}"')
        now = datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        pod = {"kind": "Pod", "apiVersion": "v1", "namespace": namespace}
        items = [
            {
                "describedObject": pod | {"name": sample["metric"]["pod"]},
                "metricName": metric,
                "timestamp": now,
                "value": f"{round(float(sample['value'][1]) * 1000)}m",
            }
            for sample in query(expression)
        ]
        return {"kind": "MetricValueList", "apiVersion": VERSION, "metadata": {}, "items": items}

    def stop(self) -> None:
        self.release.cluster.api(f"{SERVICES}/v1beta1.{GROUP}", "DELETE")
        self.ending.set()
        self.server.shutdown()
