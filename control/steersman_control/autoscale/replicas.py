"""Computes a replica count from one metric.

The formula is ceil(pods × measured / target). Nothing changes while the ratio is within the tolerance of 1.

Terminating and finished pods are ignored. Pods without a sample and unready pods are excluded from the first
calculation. For CPU, a pod that has just started counts as unready, because startup load is not typical. If any pods
were excluded, the ratio is recomputed conservatively: in a scale-up they count as idle, and in a scale-down pods
without a sample count as fully loaded. If that reverses the direction, nothing changes. Missing samples can therefore
delay scaling, but never cause it.

Values are integers in thousandths of their unit, such as millicores.

Source: Kubernetes' documentation of the algorithm, and k8s.io/kubernetes/pkg/controller/podautoscaler
(replica_calculator).
"""

from __future__ import annotations

import datetime as dt
import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from steersman._wallclock import is_future
from steersman_control.autoscale.steps import Gap, UnusableMetricError

# For this long after a pod's start, a CPU sample counts only if the pod was ready for the sample's whole window.
CPU_INITIALIZATION: Final = dt.timedelta(minutes=5)
# a pod that turned unready this soon after its start has never been ready
INITIAL_READINESS_DELAY: Final = dt.timedelta(seconds=30)


@dataclass(frozen=True, slots=True)
class Sample:
    """One pod's measured value.

    Attributes:
        value: in thousandths of the metric's unit.
        at: the end of the window.
        window: the period over which the value was averaged.
        gap: why a total lacks a share, if it does.
    """

    value: int
    at: dt.datetime
    window: dt.timedelta = dt.timedelta(seconds=30)
    gap: Gap | None = None


@dataclass(frozen=True, slots=True)
class PodMetricsInfo:
    """The pod fields that the replica calculation needs.

    Attributes:
        phase: Pending, Running, Succeeded, Failed or Unknown.
        ready: the status of its Ready condition, or None if it has none.
        ready_changed: when that condition last changed.
        started: status.startTime.
        requests: each container's request for the measured resource, in thousandths. None if it has no request.
        pod_request: the pod-level request (KEP-2837), which overrides the sum of the containers.
    """

    name: str
    phase: str = "Running"
    deleting: bool = False
    ready: bool | None = True
    ready_changed: dt.datetime | None = None
    started: dt.datetime | None = None
    requests: Mapping[str, int | None] = field(default_factory=dict)
    pod_request: int | None = None
    uid: str = ""
    node: str = ""


@dataclass(frozen=True, slots=True)
class Tolerances:
    """How far the usage ratio may differ from 1 without scaling, in each direction. 0.1 means 10%."""

    up: float = 0.1
    down: float = 0.1

    def cover(self, ratio: float) -> bool:
        """Return whether a usage ratio is within the tolerances."""
        return 1.0 - self.down <= ratio <= 1.0 + self.up


@dataclass(frozen=True, slots=True)
class Proposal:
    """The replica count that one metric proposes, with the measured values.

    Attributes:
        average: the value per pod, in thousandths. None for Value targets.
        utilization: the percentage of the pods' requests. None for absolute targets.
        value: the value in thousandths, for Value targets.
    """

    replicas: int
    average: int | None = None
    utilization: int | None = None
    value: int | None = None


class MissingRequestError(UnusableMetricError):
    """A container has no request for a resource, so a pod's utilization is undefined."""

    def __init__(self, resource: str, container: str, pod: str) -> None:
        super().__init__(f"missing request for {resource} in container {container} of Pod {pod}")
        self.container = container


@dataclass(frozen=True, slots=True)
class Groups:
    """Pod names, grouped by whether their samples can be used."""

    ready: tuple[str, ...]
    unready: frozenset[str]
    missing: frozenset[str]


def group(pods: Iterable[PodMetricsInfo], samples: Mapping[str, Sample], now: dt.datetime, *, cpu: bool) -> Groups:
    """Group pods by whether their samples can be used. With `cpu`, starting pods count as unready."""
    ready, unready, missing = [], set(), set()
    for pod in pods:
        sample = samples.get(pod.name)
        if pod.deleting or pod.phase in ("Failed", "Succeeded"):
            continue
        if pod.phase == "Pending":
            unready.add(pod.name)
        elif sample is None:
            missing.add(pod.name)
        elif cpu and _is_starting(pod, sample, now):
            unready.add(pod.name)
        else:
            ready.append(pod.name)
    return Groups(tuple(ready), frozenset(unready), frozenset(missing))


def _is_starting(pod: PodMetricsInfo, sample: Sample, now: dt.datetime) -> bool:
    """Return whether a CPU sample may reflect a pod's startup instead of its normal load."""
    if pod.ready is None or pod.started is None:
        return True
    changed = pod.ready_changed or pod.started
    if pod.started + CPU_INITIALIZATION > now and not is_future(changed, now):
        # Ignore a sample whose window began before the pod was ready.
        return not pod.ready or sample.at < changed + sample.window
    return not pod.ready and pod.started + INITIAL_READINESS_DELAY > changed  # has never been ready


def by_utilization(
    current: int,
    target: int,
    pods: Sequence[PodMetricsInfo],
    samples: Mapping[str, Sample],
    now: dt.datetime,
    *,
    resource: str,
    container: str = "",
    tolerances: Tolerances | None = None,
) -> Proposal:
    """Propose the replica count at which pods use `target` percent of their requests, on average.

    `current` is the workload's spec.replicas. With `container`, only that container's samples and requests count.

    Raises:
        UnusableMetricError: there are no pods or no samples, or a container has no request.
    """
    groups = group(_require_pods(pods), samples, now, cpu=resource == "cpu")
    used = {name: samples[name].value for name in groups.ready}
    if not used:
        raise UnusableMetricError("did not receive metrics for targeted pods (pods might be unready)")
    counting = groups.unready | groups.missing | set(groups.ready)
    requested = {pod.name: request_of(pod, resource, container) for pod in pods if pod.name in counting}
    total = sum(requested[name] for name in used)
    if total == 0:
        raise UnusableMetricError(f"the pods request 0 {resource}, so their utilization cannot be computed")
    utilization = sum(used.values()) * 100 // total
    average = sum(used.values()) // len(used)

    def ratio_of(values: Mapping[str, int]) -> float:
        return sum(values.values()) * 100 // sum(requested[name] for name in values) / target

    # In a scale-down, assume that a pod without a sample uses 100% of its request, or the target if that is higher.
    fallback = max(100, target)
    assumed = {name: requested[name] * fallback // 100 for name in groups.missing}
    replicas = _replica_count(current, ratio_of, used, groups, assumed, tolerances or Tolerances())
    return Proposal(replicas, average, utilization)


def by_average(
    current: int,
    target: int,
    pods: Sequence[PodMetricsInfo],
    samples: Mapping[str, Sample],
    now: dt.datetime,
    *,
    resource: str = "",
    tolerances: Tolerances | None = None,
) -> Proposal:
    """Propose the replica count at which a per-pod metric averages `target` thousandths.

    Raises:
        UnusableMetricError: there are no pods or no samples.
    """
    groups = group(_require_pods(pods), samples, now, cpu=resource == "cpu")
    used = {name: samples[name].value for name in groups.ready}
    if not used:
        raise UnusableMetricError("did not receive metrics for targeted pods (pods might be unready)")
    average = sum(used.values()) // len(used)

    def ratio_of(values: Mapping[str, int]) -> float:
        return sum(values.values()) // len(values) / target

    assumed = dict.fromkeys(groups.missing, target)
    replicas = _replica_count(current, ratio_of, used, groups, assumed, tolerances or Tolerances())
    return Proposal(replicas, average)


def by_value(
    current: int, target: int, measured: int, pods: Sequence[PodMetricsInfo], *, tolerances: Tolerances | None = None
) -> Proposal:
    """Propose the replica count at which an Object or External metric reaches `target` thousandths.

    When scaling from zero, the count is the usage ratio, rounded up.

    Raises:
        UnusableMetricError: the workload has replicas, but no pod matches its selector.
    """
    ratio = measured / target
    if current == 0:
        return Proposal(math.ceil(ratio), value=measured)
    if (tolerances or Tolerances()).cover(ratio):
        return Proposal(current, value=measured)
    ready = sum(1 for pod in _require_pods(pods) if pod.phase == "Running" and pod.ready)
    return Proposal(math.ceil(ratio * ready), value=measured)


def by_total(replicas: int, target: int, measured: int, *, tolerances: Tolerances | None = None) -> Proposal:
    """Propose the replica count that divides a total into `target` per pod. `replicas` is status.replicas."""
    ratio = measured / (target * replicas) if replicas else math.inf
    average = -(-measured // replicas) if replicas else 0
    if (tolerances or Tolerances()).cover(ratio):
        return Proposal(replicas, average)
    return Proposal(-(-measured // target), average)


def _replica_count(
    current: int,
    ratio_of: Callable[[Mapping[str, int]], float],
    used: Mapping[str, int],
    groups: Groups,
    assumed: Mapping[str, int],
    tolerances: Tolerances,
) -> int:
    """Return the replica count. `assumed` holds the scale-down values for pods without a sample."""
    ratio = ratio_of(used)
    # While scaling down, pods that are not ready are not counted.
    unready = groups.unready if ratio > 1.0 else frozenset[str]()
    if not unready and not groups.missing:
        if tolerances.cover(ratio):
            return current
        return math.ceil(round(ratio * len(used), 9))
    values = dict(used)
    if ratio < 1.0:
        values.update(assumed)
    elif ratio > 1.0:
        values.update(dict.fromkeys(groups.missing, 0))
    values.update(dict.fromkeys(unready, 0))
    conservative = ratio_of(values)
    if tolerances.cover(conservative) or (ratio < 1.0 < conservative) or (conservative < 1.0 < ratio):
        return current  # the pods without a usable sample could reverse the decision
    desired = math.ceil(round(conservative * len(values), 9))
    if (conservative < 1.0 and desired > current) or (conservative > 1.0 and desired < current):
        return current
    return desired


def _require_pods(pods: Sequence[PodMetricsInfo]) -> Sequence[PodMetricsInfo]:
    if not pods:
        raise UnusableMetricError("no pods returned by selector while calculating replica count")
    return pods


def request_of(pod: PodMetricsInfo, resource: str, container: str) -> int:
    """Return the request of a pod, or of one of its containers."""
    if not container and pod.pod_request is not None:
        return pod.pod_request
    if container and container not in pod.requests:
        raise UnusableMetricError(f"container {container} not found in Pod {pod.name}")
    requests = {container: pod.requests[container]} if container else pod.requests
    total = 0
    for name, amount in requests.items():
        if amount is None:
            raise MissingRequestError(resource, name, pod.name)
        total += amount
    return total
