"""The resource usage of pods, nodes and volumes: the latest samples from every agent, in the leader's memory.

Agents send samples (`steersman_node.metrics`), and their sessions pass each message to `MetricsCache.take`. A message
replaces the node's previous one, so a deleted pod disappears with the next message.

Nothing is persisted. Each sample includes the window of its CPU time, and an agent resends its last message when a
session starts, so a new leader has complete data as soon as the agents connect. Timestamps are computed from a sample's
age and this member's clock. The agent's wall clock is not used.

A node's samples expire after a few missed intervals, because no data is safer than stale data.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from prometheus_client.core import GaugeMetricFamily, Metric

from steersman.clock import Clock
from steersman.selectors import Selector
from steersman.v1 import node_pb2
from steersman_control.autoscale.proxies import Proxies
from steersman_control.autoscale.surges import Surges
from steersman_control.autoscale.usage_history import Owners, UsageHistory
from steersman_control.autoscale.waking import Waking

# After this many missed intervals, a node's samples expire, and the autoscaler treats them as missing.
STALE_INTERVALS: Final = 3.0
STALE_AT_LEAST_S: Final = 10.0  # a short interval must not make a busy agent's samples vanish

Labels = Mapping[str, str]


@dataclass(frozen=True, slots=True)
class Usage:
    """Average CPU usage in nanocores, and the memory working set in bytes."""

    cpu_nano: int
    memory_bytes: int

    @property
    def cpu_milli(self) -> int:
        """Thousandths of a core, rounded up as Kubernetes rounds quantities."""
        return -(-self.cpu_nano // 1_000_000)


@dataclass(frozen=True, slots=True)
class PodUsage:
    """The usage of a pod's running containers. CPU is averaged over the `window` that ends `at`."""

    namespace: str
    name: str
    uid: str
    at: dt.datetime
    window: dt.timedelta
    containers: Mapping[str, Usage]

    @property
    def cpu_nano(self) -> int:
        """The total of all containers."""
        return sum(usage.cpu_nano for usage in self.containers.values())

    @property
    def cpu_milli(self) -> int:
        """The total of all containers, rounded up."""
        return -(-self.cpu_nano // 1_000_000)

    @property
    def memory_bytes(self) -> int:
        """The total of all containers."""
        return sum(usage.memory_bytes for usage in self.containers.values())


@dataclass(frozen=True, slots=True)
class NodeUsage:
    """The usage of a whole node."""

    name: str
    at: dt.datetime
    window: dt.timedelta
    usage: Usage


@dataclass(frozen=True, slots=True)
class ClaimUsage:
    """The disk usage of a claim's volume, in bytes. If `enforced`, writes beyond its capacity fail."""

    namespace: str
    name: str
    at: dt.datetime
    capacity: int
    used: int
    available: int
    enforced: bool


@dataclass(slots=True)
class _NodeReport:
    """One node's last message."""

    measured_at: float  # monotonic
    stale_after: float
    node: NodeUsage | None
    pods: list[PodUsage]
    claims: list[ClaimUsage]


class MetricsCache:
    """The latest usage samples of every node.

    Args:
        labels: returns a pod's labels by namespace and name, or None if it does not exist. Used only for selectors.
        owners: returns the UIDs of a pod's controllers. Used only for the history.
    """

    def __init__(
        self, clock: Clock, labels: Callable[[str, str], Labels | None], owners: Owners = lambda *_: ()
    ) -> None:
        self._clock = clock
        self._labels = labels
        self._nodes: dict[str, _NodeReport] = {}
        self._expired_at = clock.monotonic()
        self.history = UsageHistory(owners)
        self.proxies = Proxies(clock)
        self.surges = Surges(clock)
        self.waking = Waking(clock)

    # --- for node sessions ---

    def take(self, node: str, message: node_pb2.AgentMessage) -> node_pb2.CpuRates | None:
        """Store a node's samples, surges or requests. Return the CPU thresholds to answer with, if any."""
        if message.HasField("waiting_requests"):
            self.waking.report(message.waiting_requests.services)
            return None
        if message.HasField("cpu_surges"):
            self.surges.report(node, message.cpu_surges)
            return None
        if message.HasField("request_counts"):
            self.proxies.answer(node, message.request_counts)
            return None
        self.update(node, message.samples)
        return self.surges.thresholds_for(message.samples)

    def update(self, node: str, samples: node_pb2.ResourceSamples) -> None:
        """Replace a node's samples with its latest report."""
        age = samples.age_ms / 1e3
        at = self._clock.now() - dt.timedelta(seconds=age)
        interval = samples.interval_ms / 1e3
        report = _NodeReport(
            self._clock.monotonic() - age, max(STALE_AT_LEAST_S, STALE_INTERVALS * interval), None, [], []
        )
        usage = _usage(samples.node)
        if usage is not None:
            report.node = NodeUsage(node, at, dt.timedelta(milliseconds=samples.node.window_ms), usage)
        report.pods = [pod_usage for pod in samples.pods if (pod_usage := _pod(pod, at)) is not None]
        report.claims = [_claim(claim, at) for claim in samples.claims]
        self._nodes[node] = report
        self.proxies.report(node, samples, report.measured_at + report.stale_after)
        # Readers also drop expired reports, but there may be no readers.
        if self._clock.monotonic() - self._expired_at > STALE_AT_LEAST_S:
            self._drop_expired()
        if not self._is_fresh(report):  # the history would mistake an old timestamp for a clock jump
            return
        for measured in report.pods:
            containers = ((name, used.cpu_nano, used.memory_bytes) for name, used in measured.containers.items())
            self.history.add((measured.namespace, measured.uid), measured.name, at.timestamp(), containers)
        if usage is not None:
            self.history.add(("", node), node, at.timestamp(), [("", usage.cpu_nano, usage.memory_bytes)])

    def clear(self) -> None:
        """Drop all samples. Call this when the member loses leadership."""
        self._nodes.clear()
        self.history.clear()
        self.proxies.clear()
        self.surges.clear()
        self.waking.clear()

    # --- for readers ---

    def usage(self, namespace: str = "", selector: Selector | None = None) -> Sequence[PodUsage]:
        """Return the usage of the matching pods in a namespace ("" for all), sorted by namespace and name.

        Pods that have not been measured yet, or whose node is silent, are omitted.
        """
        latest: dict[tuple[str, str], PodUsage] = {}
        for report in self._fresh():
            for pod in report.pods:
                if namespace in ("", pod.namespace) and (selector is None or self._matches(pod, selector)):
                    latest[pod.namespace, pod.name] = pod
        return [latest[key] for key in sorted(latest)]

    def pod_usage(self, namespace: str, name: str) -> PodUsage | None:
        """Return a pod's latest usage, if it is known."""
        for report in reversed(self._fresh()):
            for pod in report.pods:
                if pod.name == name and pod.namespace == namespace:
                    return pod
        return None

    def claims(self, namespace: str = "") -> Sequence[ClaimUsage]:
        """Return the usage of mounted claims in a namespace ("" for all), sorted by namespace and name."""
        latest = {(claim.namespace, claim.name): claim for report in self._fresh() for claim in report.claims}
        return [latest[key] for key in sorted(latest) if namespace in ("", key[0])]

    def node_usage(self, name: str) -> NodeUsage | None:
        """Return a node's usage, or None if it is silent or has not been measured yet."""
        report = self._nodes.get(name)
        return report.node if report is not None and self._is_fresh(report) else None

    def nodes(self) -> Sequence[NodeUsage]:
        """Return the usage of all nodes, sorted by name."""
        return sorted((report.node for report in self._fresh() if report.node is not None), key=lambda node: node.name)

    def collect(self) -> Iterable[Metric]:
        """Export the age of each node's last sample to prometheus-client."""
        family = GaugeMetricFamily(
            "steersman_usage_age_seconds", "Time since the node's last usage sample", labels=("node",)
        )
        now = self._clock.monotonic()
        for name, report in list(self._nodes.items()):
            family.add_metric((name,), now - report.measured_at)
        yield family

    def _drop_expired(self) -> None:
        self._expired_at = self._clock.monotonic()
        self._nodes = {name: report for name, report in self._nodes.items() if self._is_fresh(report)}
        self.proxies.drop_expired()

    def _fresh(self) -> list[_NodeReport]:
        """Drop expired reports. Return the rest oldest first, so that a moved pod's newest sample comes last."""
        self._drop_expired()
        return sorted(self._nodes.values(), key=lambda report: report.measured_at)

    def _is_fresh(self, report: _NodeReport) -> bool:
        return self._clock.monotonic() - report.measured_at <= report.stale_after

    def _matches(self, pod: PodUsage, selector: Selector) -> bool:
        labels = self._labels(pod.namespace, pod.name)
        return labels is not None and selector.matches(labels)


def _usage(sample: node_pb2.UsageSample) -> Usage | None:
    """Convert a sample, or return None if its window is too short to compute a rate."""
    if not sample.window_ms:
        return None
    return Usage(sample.window_cpu_ns * 1000 // sample.window_ms, sample.memory_bytes)


def _claim(sample: node_pb2.ClaimSample, at: dt.datetime) -> ClaimUsage:
    return ClaimUsage(
        sample.namespace,
        sample.name,
        at,
        sample.capacity_bytes,
        sample.used_bytes,
        sample.available_bytes,
        not sample.watched_only,
    )


def _pod(sample: node_pb2.PodSample, at: dt.datetime) -> PodUsage | None:
    """Convert a pod's sample. Return None if a container was not measured, because a partial sum would mislead."""
    containers: dict[str, Usage] = {}
    for container in sample.containers:
        usage = _usage(container.usage)
        if usage is None:
            return None
        containers[container.name] = usage
    if not containers:
        return None
    window = min(container.usage.window_ms for container in sample.containers)
    return PodUsage(sample.namespace, sample.name, sample.uid, at, dt.timedelta(milliseconds=window), containers)
