"""Each quantity has one series in a real Prometheus, however many ways lead to it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

import pytest

from steersman.document import Document
from steersman_control.insight.targets import Objects
from tests.e2e.monitored.prometheus import Prometheus
from tests.integration.monitoring.scraped import CONTAINER_BYTES, POD_RECEIVED_BYTES, VERSION_3, scraping

pytestmark = pytest.mark.release

Annotations = dict[str, str]
SCRAPE = {"prometheus.io/scrape": "true"}
AT_8080 = SCRAPE | {"prometheus.io/port": "8080"}
HTTP = {"name": "http", "containerPort": 8080}
NODE = {"metadata": {"name": "n"}, "status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.1"}]}}


class Service(NamedTuple):
    """`listed` is the field of its Endpoints that has the pod, or "" if none has."""

    name: str
    annotations: Annotations = AT_8080
    headless: bool = False
    listed: str = "addresses"
    ports: tuple[int, ...] = (8080,)
    has_selector: bool = True


class Case(NamedTuple):
    """`scraped` has the pod's endpoints, each with its label `service`."""

    annotations: Annotations
    services: tuple[Service, ...]
    scraped: dict[str, str]
    containers: tuple[list[Document], ...] = ([HTTP],)
    init_containers: tuple[list[Document], ...] = ()
    terminating: bool = False


WEB, HEADLESS = Service("web"), Service("all", headless=True)
ONCE = {"8080/metrics": "web"}
CASES = {
    "pod": Case(AT_8080, (Service("web", {}),), {"8080/metrics": ""}),
    "service": Case({}, (WEB,), ONCE),
    "both": Case(AT_8080, (WEB,), ONCE),
    "both-by-default": Case(SCRAPE, (Service("web", SCRAPE),), ONCE),
    "path-without-slash": Case(AT_8080 | {"prometheus.io/path": "metrics"}, (WEB,), ONCE),
    "root-path": Case(AT_8080 | {"prometheus.io/path": "/"}, (), {"8080/": ""}),
    "two-paths": Case(AT_8080 | {"prometheus.io/path": "/more"}, (WEB,), ONCE | {"8080/more": ""}),
    "two-ports": Case(SCRAPE | {"prometheus.io/port": "9090"}, (WEB,), ONCE | {"9090/metrics": ""}),
    "headless-too": Case({}, (HEADLESS, WEB), ONCE),
    "all-three": Case(AT_8080, (HEADLESS, WEB), ONCE),
    "only-one-lists-it": Case({}, (HEADLESS, WEB._replace(listed="")), {"8080/metrics": "all"}),
    "service-with-two-ports": Case({}, (WEB._replace(ports=(8080, 8443)),), ONCE),
    "without-selector": Case(AT_8080, (WEB._replace(has_selector=False),), ONCE),
    "containers": Case(AT_8080, (WEB,), ONCE, ([HTTP, {"containerPort": 8443}], [], [{"containerPort": 15000}])),
    "init-container": Case(SCRAPE, (WEB,), ONCE, init_containers=([],)),
    "sidecar": Case(SCRAPE, (WEB,), ONCE | {"9090/metrics": ""}, init_containers=([{"containerPort": 9090}],)),
    "udp": Case(SCRAPE, (WEB,), ONCE, ([HTTP, {"containerPort": 53, "protocol": "UDP"}],)),
    "no-ports": Case(SCRAPE, (Service("web", SCRAPE, ports=(80,)),), {"80/metrics": "web"}, ([],)),
    "not-ready": Case(AT_8080, (WEB._replace(listed="notReadyAddresses"), HEADLESS), ONCE),
    "not-listed-yet": Case(AT_8080, (WEB._replace(listed=""),), ONCE),
    "terminating": Case(AT_8080, (WEB._replace(listed=""), HEADLESS), ONCE, terminating=True),
    # A second series with another `service` would count the pod twice in a rate.
    "terminating-behind-services": Case({}, (WEB._replace(listed=""), HEADLESS), {}, terminating=True),
}


def pod_of(name: str, case: Case) -> Document:
    metadata = {"name": name, "namespace": "shop", "labels": {"app": name}, "annotations": case.annotations}
    if case.terminating:
        metadata["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    spec = {
        field: [{"name": f"{field}-{number}", "ports": ports} for number, ports in enumerate(containers)]
        for field, containers in (("containers", case.containers), ("initContainers", case.init_containers))
    }
    status = {"phase": "Running", "podIP": "192.0.2.9", "podIPs": [{"ip": "192.0.2.9"}, {"ip": "2001:db8::9"}]}
    return {"metadata": metadata, "spec": spec, "status": status}


def objects() -> Objects:
    documents = {"Node": [NODE], "Pod": [], "Service": [], "Endpoints": []}
    for name, case in CASES.items():
        documents["Pod"].append(pod_of(name, case))
        for service in case.services:
            metadata = {"name": f"{name}--{service.name}", "namespace": "shop", "annotations": service.annotations}
            spec = {
                "clusterIP": "None" if service.headless else "192.0.2.7",
                "selector": {"app": name} if service.has_selector else None,
                "ports": [{"port": port, "targetPort": "http" if port == 8080 else port} for port in service.ports],
            }
            address = {"ip": "192.0.2.9", "targetRef": {"kind": "Pod", "namespace": "shop", "name": name}}
            subset = {service.listed: [address], "ports": [{"port": port} for port in service.ports]}
            documents["Service"].append({"metadata": metadata, "spec": spec})
            documents["Endpoints"].append({"metadata": metadata, "subsets": [subset] if service.listed else []})
    return Objects(documents)


@pytest.fixture(scope="module", params=[2, 3] if VERSION_3.exists() else [2])
def prometheus(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Prometheus]:
    with scraping(tmp_path_factory.mktemp("prometheus"), objects(), request.param) as running:
        yield running


def labels_of(prometheus: Prometheus, selector: str) -> list[dict[str, str]]:
    return [series["metric"] for series in prometheus.instant(f"last_over_time({selector}[5m])")]


@pytest.mark.parametrize("name", CASES)
def test_an_endpoint_is_scraped_once(prometheus: Prometheus, name: str) -> None:
    series = labels_of(prometheus, f'http_requests_total{{namespace="shop", pod="{name}"}}')
    scraped = [(labels["url"].partition(":")[2], labels.get("service", "").rpartition("--")[2]) for labels in series]
    assert sorted(scraped) == sorted(CASES[name].scraped.items())


def test_no_metric_of_a_node_comes_from_two_pages(prometheus: Prometheus) -> None:
    series = labels_of(prometheus, '{job="kubelet", __name__!~"up|scrape_.*"}')
    pages = Counter(name for name, _ in {(labels["__name__"], labels["metrics_path"]) for labels in series})
    assert "pod_cpu_usage_seconds_total" in pages
    assert [name for name, count in pages.items() if count > 1] == []


@pytest.mark.parametrize(
    ("selector", "total"),
    [
        ('container_memory_working_set_bytes{container!=""}', 2 * CONTAINER_BYTES),
        ('container_memory_working_set_bytes{image!=""}', 2 * CONTAINER_BYTES),
        ('container_memory_working_set_bytes{name!=""}', 2 * CONTAINER_BYTES),
        ('container_memory_working_set_bytes{container="", pod!=""}', 2 * CONTAINER_BYTES),
        ("pod_memory_working_set_bytes", 2 * CONTAINER_BYTES),
        ('container_network_receive_bytes_total{image!=""}', POD_RECEIVED_BYTES),
        ('container_network_receive_bytes_total{name!=""}', POD_RECEIVED_BYTES),
        ('container_network_receive_bytes_total{pod!=""}', POD_RECEIVED_BYTES),
        ('container_network_receive_bytes_total{container="", namespace="shop"}', POD_RECEIVED_BYTES),
        ('container_network_receive_bytes_total{id="/"}', POD_RECEIVED_BYTES),
    ],
)
def test_the_usual_filters_give_the_true_sum(prometheus: Prometheus, selector: str, total: int) -> None:
    sums = prometheus.instant(f"sum(last_over_time({selector}[5m]))")
    assert [float(series["values"][0][1]) for series in sums] == [total]


def test_members_of_the_previous_release_lose_no_endpoint(tmp_path_factory: pytest.TempPathFactory) -> None:
    with scraping(tmp_path_factory.mktemp("prometheus"), objects(), 2, released=True) as prometheus:
        scraped = {labels["url"] for labels in labels_of(prometheus, "http_requests_total")}
    assert scraped >= {f"{name}:{endpoint}" for name, case in CASES.items() for endpoint in case.scraped}
