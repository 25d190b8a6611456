"""The pod network's Prometheus metrics."""

from __future__ import annotations

from collections.abc import Iterable

from prometheus_client import REGISTRY, Counter, Gauge, Metric
from prometheus_client.parser import text_string_to_metric_families
from prometheus_client.registry import Collector

from steersman_common.process.histogram import Histogram

FAST_BUCKETS = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5)

ATTACH_SECONDS = Histogram(
    "steersman_network_attach_seconds",
    "Duration of a pod's network setup in seconds.",
    buckets=FAST_BUCKETS,
    registry=REGISTRY,
)
DETACH_SECONDS = Histogram(
    "steersman_network_detach_seconds",
    "Duration of a pod's network teardown in seconds.",
    buckets=FAST_BUCKETS,
    registry=REGISTRY,
)
ATTACHED_PODS = Gauge("steersman_network_attached_pods", "Number of pods attached to the bridge.")
SYNC_SECONDS = Histogram(
    "steersman_proxy_sync_seconds",
    "Duration in seconds of syncs that changed Service rules in the kernel.",
    buckets=FAST_BUCKETS,
    registry=REGISTRY,
)
SERVICES_CHANGED = Counter(
    "steersman_proxy_services_changed_total", "Number of times that a Service's rules were recomputed."
)
COMMANDS = Counter("steersman_proxy_commands_total", "Number of nftables commands in committed transactions.")
SYNC_FAILURES = Counter("steersman_proxy_sync_failures_total", "Number of transactions that nftables rejected.")
DRIFT_REPAIRED = Counter(
    "steersman_network_drift_repaired_total",
    "Number of network settings that were changed externally and restored.",
    ["kind"],
)


class RelayedMetrics(Collector):
    """Exports the metrics that another process has sent in Prometheus' text format."""

    def __init__(self) -> None:
        self.text = ""

    def collect(self) -> Iterable[Metric]:
        return text_string_to_metric_families(self.text)


DNS_RELAYED = RelayedMetrics()  # the last report of the DNS server (`steersman_net.dns.metrics`), which outlives agents
REGISTRY.register(DNS_RELAYED)
