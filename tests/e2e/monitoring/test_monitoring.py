"""`steer lab up --monitoring`: Prometheus finds everything, and pods follow what it measures."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any
from urllib.error import HTTPError, URLError
from urllib.parse import urlencode
from urllib.request import urlopen

import pytest
import yaml

from steersman.document import Document
from steersman_lab import cluster, images, registry_images
from steersman_monitoring.manifests import GRAFANA_IMAGE, NAMESPACE
from tests.e2e.advice import filled
from tests.e2e.monitored import known_load
from tests.e2e.raised import BUSYBOX, ROOT, Lab, eventually, pod

pytestmark = pytest.mark.release

DASHBOARDS = ROOT / "monitoring" / "grafana" / "dashboards"
EXAMPLE = ROOT / "examples" / "metrics" / "counter.yaml"


@pytest.fixture(scope="module")
def watched(quick: Lab) -> Iterator[Lab]:
    """The lab with an application that exports metrics."""
    quick.steer("apply", "-f", str(EXAMPLE))
    quick.apply(*load())
    yield quick
    quick.steer("delete", "-f", str(EXAMPLE))
    quick.steer("delete", "pods,jobs", "--all")


def load() -> list[Document]:
    """A client of the application, and a Job that fails."""
    limits = {"resources": {"requests": {"cpu": "50m", "memory": "32Mi"}, "limits": {"cpu": "50m", "memory": "32Mi"}}}
    asking = "while :; do timeout 2 wget -q -O /dev/null http://counter/metrics; done"
    failed = {"restartPolicy": "Never", "containers": [{"name": "c", "image": BUSYBOX, "command": ["false"]}]}
    return [
        pod("visitor", asking, container=limits),
        {
            "apiVersion": "batch/v1",
            "kind": "Job",
            "metadata": {"name": "failing"},
            "spec": {"backoffLimit": 0, "template": {"spec": failed}},
        },
    ]


def prometheus_get(lab: Lab, path: str, **parameters: Any) -> Any:
    """What Prometheus answers to one of its own API's requests. Raises AssertionError when it does not, or refuses."""
    where = f"http://127.0.0.1:{lab.topology.prometheus_port}/api/v1/{path}?{urlencode(parameters)}"
    try:
        with urlopen(where, timeout=30) as answer:
            return json.load(answer)["data"]
    except HTTPError as error:
        raise AssertionError(f"{path} {parameters}: {error.read().decode()}") from None
    except (URLError, TimeoutError, ConnectionError) as error:
        raise AssertionError(f"{path} {parameters}: {error}") from None


def test_everything_is_found_and_can_be_scraped(watched: Lab) -> None:
    t = watched.topology
    wanted = {("apiserver", f"{host.address}:6443") for host in t.controls} | {
        ("kube-state-metrics", "kubernetes:6443")
    }
    wanted |= {(job, host.name) for job in ("kubelet", "cadvisor", "resource") for host in t.workers}

    def scraped() -> bool:
        targets = prometheus_get(watched, "targets", state="active")["activeTargets"]
        up = {(one["scrapePool"], one["labels"]["instance"]) for one in targets if one["health"] == "up"}
        pods = {one["labels"]["pod"] for one in targets if one["scrapePool"] == "pods" and one["health"] == "up"}
        assert up >= wanted, wanted - up
        assert any(name.startswith("counter-") for name in pods), pods
        return True

    eventually(scraped, "every target is up")


def test_a_known_load_is_measured_once(watched: Lab) -> None:
    """The pod and two Services are annotated. The queries are those of public dashboards, without Steersman's rules."""
    watched.apply(*known_load.documents())

    def measured() -> bool:
        values = {}
        for query in known_load.EXPECTED:
            result = prometheus_get(watched, "query", query=query)["result"]
            values[query] = float(result[0]["value"][1]) if result else None
        assert values == known_load.EXPECTED
        return True

    try:
        eventually(lambda: prometheus_get(watched, "query", query=known_load.WARMED_UP)["result"], "the load is steady")
        eventually(measured, "each quantity has its true value", every=2)
    finally:
        watched.steer("delete", "pod/known", "pod/known-client", "service/known", "service/known-headless")


def test_nodes_and_their_pods_may_not_ask_prometheus(watched: Lab) -> None:
    ask = "curl -s --max-time 30 http://monitoring:9090/-/ready"
    assert "Ready" in watched.on(watched.members[0], ask)
    assert watched.on(watched.nodes[0], f"{ask} || echo refused") == "refused\n"


def test_grafana_starts_once_its_image_is_there_and_reads_prometheus(watched: Lab) -> None:
    """The stand-in serves the files that Grafana would read, from the paths at which Grafana looks for them."""
    missing = watched.run(*filled("why: steer monitoring status"))
    assert missing.returncode == 1
    assert "Grafana is not ready" in missing.stdout

    start = (
        "mkdir -p /var/lib/grafana/api && cd /var/lib/grafana && echo $GF_SECURITY_ADMIN_PASSWORD >api/health"
        " && ln -sf /etc/grafana . && trap exit TERM && { httpd -f -p 3000 & wait; }"
    )
    stand_in = images.build([images.busybox_files()], entrypoint=("sh", "-c", start), env=("PATH=/bin",))
    registry_images.push_missing(cluster.access(watched.topology), {GRAFANA_IMAGE: stand_in})
    watched.steer("delete", "pods", "-n", NAMESPACE, "--all")  # skips the back-off of the failed pulls
    eventually(lambda: watched.run("monitoring", "status").returncode == 0, "Grafana is ready", every=1)
    status = json.loads(watched.steer("monitoring", "status", "-o", "json"))

    def served(path: str) -> str:
        with urlopen(f"{status['url']}/{path}", timeout=30) as answer:
            return answer.read().decode()

    assert eventually(lambda: is_served(f"{status['url']}/api/health"), "its address answers")
    assert served("api/health").strip() == status["password"]
    (provider,) = yaml.safe_load(served("grafana/provisioning/dashboards/steersman.yaml"))["providers"]
    dashboard = provider["options"]["path"].removeprefix("/etc/") + "/cluster.json"
    assert served(dashboard) == (DASHBOARDS / "cluster.json").read_text()

    (source,) = yaml.safe_load(served("grafana/provisioning/datasources/steersman.yaml"))["datasources"]
    (grafana,) = watched.ready_pods(NAMESPACE, "app.kubernetes.io/name=grafana")
    for password, expected in ((source["secureJsonData"]["basicAuthPassword"], '"42"'), ("wrong", "401")):
        url = source["url"].replace("//", f"//{source['basicAuthUser']}:{password}@") + "/api/v1/query"
        query = ("wget", "-q", "-O", "-", "--post-data", "query=6*7", url)
        answer = watched.run("exec", "-n", NAMESPACE, grafana.name, "--", *query)
        assert expected in answer.stdout + answer.stderr


def is_served(url: str) -> bool:
    try:
        urlopen(url, timeout=30).close()
    except OSError:
        return False
    return True


def test_pods_follow_a_metric_that_only_prometheus_knows(watched: Lab) -> None:
    eventually(lambda: len(watched.ready_pods("default", "app=counter")) == 3, "3 pods for 5 requests/s")


def test_rules_are_evaluated_and_alerts_say_what_happened(watched: Lab) -> None:
    def summary() -> str:
        alerts = prometheus_get(watched, "alerts")["alerts"]
        return next(
            (one["annotations"]["summary"] for one in alerts if one["labels"]["alertname"] == "KubeJobFailed"), ""
        )

    assert eventually(summary, "the failed Job's alert") == "Job default/failing failed"

    def all_evaluated() -> bool:
        rules = [rule for group in prometheus_get(watched, "rules")["groups"] for rule in group["rules"]]
        ill = [(rule["name"], rule["health"], rule.get("lastError")) for rule in rules if rule["health"] != "ok"]
        assert not ill, ill
        return True

    eventually(all_evaluated, "every rule is evaluated")
