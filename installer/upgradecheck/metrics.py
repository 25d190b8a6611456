"""The upgrade checks of monitoring."""

from __future__ import annotations

from collections.abc import Iterator

from installer.upgradecheck.state import Affected, Cluster, label
from installer.upgradecheck.workloads import running_pods
from monitoring.settings import NAMESPACE
from steersman.types import KubeObject, Service
from steersman_common.wellknown import PROMETHEUS_SCRAPE


def doubled_metrics(cluster: Cluster) -> Iterator[Affected]:
    """Find the Services that ask for scrapes of a pod that also asks for them."""
    pods = [pod for pod in running_pods(cluster) if pod.metadata.annotations.get(PROMETHEUS_SCRAPE) == "true"]
    for service in cluster.views("services", Service):
        selector = service.spec.selector
        if service.metadata.annotations.get(PROMETHEUS_SCRAPE) != "true" or not selector:
            continue
        if any(pod.namespace == service.namespace and selector.items() <= pod.metadata.labels.items() for pod in pods):
            yield Affected(label("service", service))


def external_prometheus(cluster: Cluster) -> Iterator[Affected]:
    """Find an installation of monitoring that has Grafana, but no Prometheus of its own."""
    names = {item.name for item in cluster.views("services", KubeObject) if item.namespace == NAMESPACE}
    if "grafana" in names and "prometheus" not in names:
        yield Affected(f"namespace/{NAMESPACE}")
