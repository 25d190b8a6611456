"""The resource usage of pods, nodes and volumes: the latest samples from every agent, in the leader's memory.

Agents measure and send (`node.metrics`); their sessions hand each message to `MetricsCache.update`, where it replaces
what that node said before, so a pod that is gone vanishes with the next message. Nothing is stored: each sample carries
the span that its CPU time was used in, and an agent repeats its last one when a session begins, so a new leader knows
everything as soon as the agents have found it. Times are counted back from this member's clock; an agent's is not used.

Readers get no answer rather than an old one: the samples of a node that has been silent for a few intervals are ignored.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from prometheus_client.core import GaugeMetricFamily, Metric

from control.autoscale.usage_history import UsageHistory
from steersman.clock import Clock
from steersman.selectors import Selector
from steersman.v1 import node_pb2

# Missed before a node's samples no longer count; the autoscaler then knows that it does not know.
STALE_INTERVALS: Final = 3.0
STALE_AT_LEAST_S: Final = 10.0  # a short interval must not make a busy agent's samples vanish

Labels = Mapping[str, str]


@dataclass(frozen=True, slots=True)
class Usage:
    """What something uses: CPU in billionths of a core over the window, memory's working set in bytes."""

    cpu_nano: int
    memory_bytes: int

    @property
    def cpu_milli(self) -> int:
        """Thousandths of a core, rounded up as Kubernetes rounds quantities."""
        return -(-self.cpu_nano // 1_000_000)


@dataclass(frozen=True, slots=True)
class PodUsage:
    """What a pod's running containers use, measured `at` a time; the CPU is a mean over the `window` before it."""

    namespace: str
    name: str
    uid: str
    at: dt.datetime
    window: dt.timedelta
    containers: Mapping[str, Usage]

    @property
    def cpu_nano(self) -> int:
        """Of all containers."""
        return sum(usage.cpu_nano for usage in self.containers.values())

    @property
    def cpu_milli(self) -> int:
        """Of all containers."""
        return -(-self.cpu_nano // 1_000_000)

    @property
    def memory_bytes(self) -> int:
        """Of all containers."""
        return sum(usage.memory_bytes for usage in self.containers.values())


@dataclass(frozen=True, slots=True)
class NodeUsage:
    """What a whole node uses."""

    name: str
    at: dt.datetime
    window: dt.timedelta
    usage: Usage


@dataclass(frozen=True, slots=True)
class ClaimUsage:
    """How full a claim's volume is, in bytes. `enforced`: more than its capacity can't be written."""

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

    taken: float  # monotonic
    stale_after: float
    node: NodeUsage | None
    pods: list[PodUsage]
    claims: list[ClaimUsage]


class MetricsCache:
    """The latest usage samples of every node.

    Args:
        labels: a pod's labels by namespace and name, None when there is no such pod; called only for readings with a selector.
    """

    def __init__(self, clock: Clock, labels: Callable[[str, str], Labels | None]) -> None:
        self._clock = clock
        self._labels = labels
        self._nodes: dict[str, _NodeReport] = {}
        self.history = UsageHistory()

    # --- for node sessions ---

    def update(self, node: str, samples: node_pb2.ResourceSamples) -> None:
        """What an agent measured."""
        age = samples.age_ms / 1e3
        at = self._clock.now() - dt.timedelta(seconds=age)
        interval = samples.interval_ms / 1e3
        report = _NodeReport(
            self._clock.monotonic() - age, max(STALE_AT_LEAST_S, STALE_INTERVALS * interval), None, [], []
        )
        usage = _usage(samples.node)
        if usage is not None:
            report.node = NodeUsage(node, at, dt.timedelta(milliseconds=samples.node.window_ms), usage)
        report.pods = [found for pod in samples.pods if (found := _pod(pod, at)) is not None]
        report.claims = [_claim(claim, at) for claim in samples.claims]
        self._nodes[node] = report
        used = [((pod.namespace, pod.name), pod.cpu_nano, pod.memory_bytes) for pod in report.pods]
        if usage is not None:
            used.append((("", node), usage.cpu_nano, usage.memory_bytes))
        self.history.take(node, at.timestamp(), used)

    def clear(self) -> None:
        """Forget everything: the member no longer leads."""
        self._nodes.clear()
        self.history.clear()

    # --- for readers ---

    def usage(self, namespace: str = "", selector: Selector | None = None) -> Sequence[PodUsage]:
        """What the pods of a namespace ("": of all) use, those whose labels match; by namespace and name.

        A pod is missing while it is too young to have been measured, or its node is silent.
        """
        found: dict[tuple[str, str], PodUsage] = {}
        for report in self._fresh():
            for pod in report.pods:
                if namespace in ("", pod.namespace) and (selector is None or self._matches(pod, selector)):
                    found[pod.namespace, pod.name] = pod
        return [found[key] for key in sorted(found)]

    def pod_usage(self, namespace: str, name: str) -> PodUsage | None:
        """What one pod uses."""
        for report in reversed(self._fresh()):
            for pod in report.pods:
                if pod.name == name and pod.namespace == namespace:
                    return pod
        return None

    def claims(self, namespace: str = "") -> Sequence[ClaimUsage]:
        """The claims of a namespace ("": of all) that pods use, by namespace and name."""
        found = {(one.namespace, one.name): one for report in self._fresh() for one in report.claims}
        return [found[key] for key in sorted(found) if namespace in ("", key[0])]

    def node_usage(self, name: str) -> NodeUsage | None:
        """What a node uses; None when it is silent or has only just begun."""
        report = self._nodes.get(name)
        return report.node if report is not None and self._is_fresh(report) else None

    def nodes(self) -> Sequence[NodeUsage]:
        """What all nodes use, by name."""
        return sorted((report.node for report in self._fresh() if report.node is not None), key=lambda node: node.name)

    def collect(self) -> Iterable[Metric]:
        """For prometheus-client: how old what is known of each node is."""
        family = GaugeMetricFamily(
            "steersman_usage_age_seconds", "Time since the node's last usage sample", labels=("node",)
        )
        now = self._clock.monotonic()
        for name, report in list(self._nodes.items()):
            family.add_metric((name,), now - report.taken)
        yield family

    def _fresh(self) -> list[_NodeReport]:
        """The samples that still count, oldest first: for a pod that moved, the newest comes last."""
        for name in [name for name, report in self._nodes.items() if not self._is_fresh(report)]:
            del self._nodes[name]
        return sorted(self._nodes.values(), key=lambda report: report.taken)

    def _is_fresh(self, report: _NodeReport) -> bool:
        return self._clock.monotonic() - report.taken <= report.stale_after

    def _matches(self, pod: PodUsage, selector: Selector) -> bool:
        labels = self._labels(pod.namespace, pod.name)
        return labels is not None and selector.matches(labels)


def _usage(sample: node_pb2.UsageSample) -> Usage | None:
    """None while the window is too short to compute a rate."""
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
    """None unless every container that runs was measured: half a pod's load would look like less load."""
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
