"""The agent's metrics under the kubelet's names, so that existing dashboards and alerts work.

Each scrape derives them from the agent's own metrics (`agent`, `steersman_node.runtime.metrics`). There are no series for kubelet
components that the agent does not have (the PLEG, the volume manager's loop).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final

from prometheus_client import Histogram
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from steersman_node.runtime import metrics as runtime

# The container runtime's calls, by their names in `runtime.OPERATION_SECONDS`.
OPERATIONS: Final[Mapping[str, str]] = {
    "create_sandbox": "run_podsandbox",
    "start_container": "start_container",
    "remove": "remove_container",
}


class KubeletSeries(Collector):
    """Collects the kubelet's series. `containers` returns each pod's numbers of running and exited containers."""

    def __init__(self, node: str, phase: Histogram, containers: Callable[[], Iterable[tuple[int, int]]]) -> None:
        self._node = node
        self._phase = phase
        self._containers = containers

    def collect(self) -> Iterator[Metric]:
        name = GaugeMetricFamily("kubelet_node_name", "The node's name. The count is always 1.", labels=["node"])
        name.add_metric([self._node], 1)
        yield name
        yield from self._running()
        start = Metric(
            "kubelet_pod_start_duration_seconds",
            "Duration in seconds from a pod's assignment until all its containers are running.",
            "histogram",
        )
        _copy(self._phase, start, lambda labels: {} if labels["phase"] == "total" else None)
        yield start
        worker = Metric(
            "kubelet_pod_worker_duration_seconds", "Duration in seconds of a pod's creation by its worker.", "histogram"
        )
        _copy(self._phase, worker, lambda labels: {"operation_type": "create"} if labels["phase"] == "total" else None)
        yield worker
        mounts = Metric(
            "storage_operation_duration_seconds", "Duration in seconds of a pod's volume setup.", "histogram"
        )
        _copy(
            self._phase,
            mounts,
            lambda labels: {"operation_name": "volume_mount"} if labels["phase"] == "volumes" else None,
        )
        yield mounts
        yield from _runtime_operations()

    def _running(self) -> Iterator[Metric]:
        counts = list(self._containers())
        pods = sum(running > 0 for running, _ in counts)
        states = {"running": sum(running for running, _ in counts), "exited": sum(ended for _, ended in counts)}
        yield GaugeMetricFamily("kubelet_running_pods", "Number of pods that have a running container", value=pods)
        containers = GaugeMetricFamily(
            "kubelet_running_containers", "Number of containers by state", labels=["container_state"]
        )
        for state, count in states.items():
            containers.add_metric([state], count)
        yield containers


def _runtime_operations() -> Iterator[Metric]:
    def operation(labels: Mapping[str, str]) -> dict[str, str] | None:
        return {"operation_type": OPERATIONS[labels["operation"]]} if labels["operation"] in OPERATIONS else None

    seconds = Metric(
        "kubelet_runtime_operations_duration_seconds", "Duration in seconds of runtime operations.", "histogram"
    )
    _copy(runtime.OPERATION_SECONDS, seconds, operation)
    yield seconds
    total = CounterMetricFamily(
        "kubelet_runtime_operations", "Cumulative number of runtime operations.", labels=["operation_type"]
    )
    for sample in seconds.samples:
        if sample.name.endswith("_count"):
            total.add_metric([sample.labels["operation_type"]], sample.value)
    yield total
    errors = CounterMetricFamily(
        "kubelet_runtime_operations_errors", "Cumulative number of runtime operation errors.", labels=["operation_type"]
    )
    failures = (sample for metric in runtime.FAILURES.collect() for sample in metric.samples)
    errors.add_metric(["start_container"], sum(sample.value for sample in failures if sample.name.endswith("_total")))
    yield errors


def _copy(source: Histogram, target: Metric, relabel: Callable[[Mapping[str, str]], dict[str, str] | None]) -> None:
    """Copy a histogram's samples. `relabel` returns a series' new labels, or None to skip it."""
    for metric in source.collect():
        for sample in metric.samples:
            labels = relabel(sample.labels)
            suffix = sample.name.removeprefix(metric.name)
            if labels is not None and suffix != "_created":
                bucket = {"le": sample.labels["le"]} if "le" in sample.labels else {}
                target.add_sample(target.name + suffix, labels | bucket, sample.value)
