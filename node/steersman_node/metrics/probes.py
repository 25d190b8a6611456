"""/metrics/probes: the results and durations of containers' probes, under the kubelet's names."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from prometheus_client import CollectorRegistry, Counter, Histogram

from steersman_node.runtime.interface import ContainerKey

RESULTS: Final[Mapping[str, str]] = {"success": "successful", "failure": "failed", "unknown": "unknown"}


class ProbeMetrics:
    """The probe metrics of this node's pods."""

    def __init__(self) -> None:
        self.registry = CollectorRegistry()
        self._total = Counter(
            "prober_probe_total",
            "Cumulative number of a liveness, readiness or startup probe for a container by result.",
            ("namespace", "pod", "pod_uid", "container", "probe_type", "result"),
            registry=self.registry,
        )
        self._seconds = Histogram(
            "prober_probe_duration_seconds",
            "Duration in seconds for a probe response.",
            ("namespace", "pod", "container", "probe_type"),
            registry=self.registry,
        )

    def count(self, key: ContainerKey, kind: str, result: str, seconds: float) -> None:
        """Record a probe. `kind` is Liveness, Readiness or Startup, and `result` is a `ProbeResult.name`."""
        self._total.labels(key.namespace, key.pod, key.pod_uid, key.container, kind, RESULTS[result]).inc()
        self._seconds.labels(key.namespace, key.pod, key.container, kind).observe(seconds)

    def forget(self, uid: str, namespace: str, name: str) -> None:
        """Remove the series of a deleted pod."""
        self._total.remove_by_labels({"pod_uid": uid})
        self._seconds.remove_by_labels({"namespace": namespace, "pod": name})
