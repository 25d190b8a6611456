"""The upgrade checks of monitoring."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from installer.upgradecheck.state import Affected, Cluster, label
from installer.upgradecheck.workloads import running_pods
from monitoring.settings import NAMESPACE
from steersman.types import KubeObject, Service
from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman_common.wellknown import PROMETHEUS_SCRAPE

AUTOSCALERS: Final = "horizontalpodautoscalers.autoscaling"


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


def unused_counters(cluster: Cluster) -> Iterator[Affected]:
    """Find the autoscalers with a metric other than CPU or memory. Only Prometheus knows whether it is a counter."""
    for autoscaler in cluster.views("horizontalpodautoscalers", HorizontalPodAutoscaler):
        if any(metric.type in ("Pods", "Object", "External") for metric in autoscaler.spec.metrics):
            yield Affected(label("hpa", autoscaler))
