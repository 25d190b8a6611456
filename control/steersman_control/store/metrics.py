"""The store's Prometheus metrics.

Sizes are read when scraped and cost writes nothing; only latencies are recorded as they happen.
"""

from __future__ import annotations

from collections.abc import Iterator

from prometheus_client import CollectorRegistry
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from steersman_common.process.histogram import Histogram
from steersman_control.store.applied_state import AppliedState

COMMIT_BUCKETS_S = (0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0)
APPLY_BUCKETS_S = (0.00002, 0.00005, 0.0001, 0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.05, 0.25)
GROUP_BUCKETS = (1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024)


class StoreMetrics:
    """The metrics of one store, in one registry."""

    def __init__(self, registry: CollectorRegistry, applied: AppliedState, quota_bytes: int) -> None:
        self.commit_seconds = Histogram(
            "steersman_store_commit_seconds",
            "Commit latency, including queueing, replication, fsync and apply.",
            buckets=COMMIT_BUCKETS_S,
            registry=registry,
        )
        self.apply_seconds = Histogram(
            "steersman_store_apply_seconds",
            "Time to apply one batch of log entries, including notifying watchers.",
            buckets=APPLY_BUCKETS_S,
            registry=registry,
        )
        self.group_txns = Histogram(
            "steersman_store_group_txns",
            "Transactions per log entry.",
            buckets=GROUP_BUCKETS,
            registry=registry,
        )
        registry.register(_Sizes(applied, quota_bytes))


class _Sizes(Collector):
    def __init__(self, applied: AppliedState, quota_bytes: int) -> None:
        self._applied = applied
        self._quota = quota_bytes

    def collect(self) -> Iterator[Metric]:
        state = self._applied.state
        for name, text, value in (
            ("keys", "Number of keys in the store.", len(state)),
            ("revision", "Latest revision applied on this member.", state.revision),
            ("compacted_revision", "Latest compacted revision.", state.compacted),
            ("live_bytes", "Size of the current keys and values in bytes.", state.live_bytes),
            ("quota_bytes", "Store quota in bytes. Creating objects is rejected above it.", self._quota),
            ("history_bytes", "Bytes used by old revisions.", state.history_bytes),
            ("watchers", "Watches that are up to date.", len(self._applied.hub)),
        ):
            yield GaugeMetricFamily(f"steersman_store_{name}", text, value=value)
        yield CounterMetricFamily(
            "steersman_store_conflicts",
            "Transactions rejected because a precondition failed.",
            value=state.conflicts,
        )
