"""Renders /metrics/resource: the kubelet's series for autoscaling and `kubectl top`. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from steersman_node.metrics.exposition import Page, labels
from steersman_node.metrics.usage import Readings

COUNTER, GAUGE = "counter", "gauge"

FAMILIES: Final[Mapping[str, tuple[str, str]]] = {
    "container_cpu_usage_seconds_total": (COUNTER, "Total CPU time of the container in seconds."),
    "container_memory_working_set_bytes": (GAUGE, "Memory working set of the container in bytes."),
    "container_start_time_seconds": (GAUGE, "Start time of the container, in seconds since the Unix epoch."),
    "container_swap_usage_bytes": (GAUGE, "Swap usage of the container in bytes."),
    "node_cpu_usage_seconds_total": (COUNTER, "Total CPU time of the node in seconds."),
    "node_memory_working_set_bytes": (GAUGE, "Memory working set of the node in bytes."),
    "node_swap_usage_bytes": (GAUGE, "Swap usage of the node in bytes."),
    "pod_cpu_usage_seconds_total": (COUNTER, "Total CPU time of the pod in seconds, including terminated containers."),
    "pod_memory_working_set_bytes": (GAUGE, "Memory working set of the pod in bytes."),
    "pod_swap_usage_bytes": (GAUGE, "Swap usage of the pod in bytes."),
    "resource_scrape_error": (GAUGE, "1 if there was an error while collecting resource metrics, otherwise 0."),
    "scrape_error": (GAUGE, "Older name of resource_scrape_error."),
}


def render(readings: Readings) -> str:
    """Render the series in Prometheus' text format."""
    page = Page(FAMILIES)
    node = readings.node.cgroup
    page.add("node_cpu_usage_seconds_total", "", node.cpu_ns / 1e9)
    page.add("node_memory_working_set_bytes", "", node.working_set)
    page.add("node_swap_usage_bytes", "", node.swap)
    for pod in readings.pods:
        of_pod = {"namespace": pod.namespace, "pod": pod.name}
        pod_labels = labels(of_pod)
        page.add("pod_cpu_usage_seconds_total", pod_labels, pod.cgroup.cpu_ns / 1e9)
        page.add("pod_memory_working_set_bytes", pod_labels, pod.cgroup.working_set)
        page.add("pod_swap_usage_bytes", pod_labels, pod.cgroup.swap)
        for container in pod.containers:
            container_labels = labels({"container": container.name, **of_pod})
            page.add("container_cpu_usage_seconds_total", container_labels, container.cgroup.cpu_ns / 1e9)
            page.add("container_memory_working_set_bytes", container_labels, container.cgroup.working_set)
            page.add("container_swap_usage_bytes", container_labels, container.cgroup.swap)
            page.add("container_start_time_seconds", container_labels, container.container.started_at.timestamp())
    page.add("resource_scrape_error", "", 0)
    page.add("scrape_error", "", 0)
    return page.text()
