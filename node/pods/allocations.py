"""Tracks the CPU and memory allocated to each pod on the node, and the resizes that wait for capacity.

A resize that the node can never fulfil is Infeasible. One that only lacks room now is Deferred and tried again whenever a pod
gives something back: the most important first (priority, then QoS class, then who waited longest), as the kubelet does it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from node.podspec.resources import pod_requests
from steersman import quantity
from steersman.types.core import Pod
from steersman_common.podresources import GUARANTEED, qos_class

DEFERRED, INFEASIBLE = "Deferred", "Infeasible"


@dataclass(frozen=True, slots=True)
class Refusal:
    """Why a pod's resize is refused: `reason` is that of its condition PodResizePending, `resource` what is short."""

    reason: str
    message: str
    resource: str


@dataclass(frozen=True, slots=True)
class _Waiting:
    rank: tuple[int, bool]
    retry: Callable[[], None]


class Allocations:
    """By pods' uids. Amounts of cpu are thousandths of a core, of memory bytes."""

    def __init__(self) -> None:
        self._given: dict[str, dict[str, int]] = {}
        self._waiting: dict[str, _Waiting] = {}

    def give(self, pod: Pod) -> None:
        """Record a pod's allocation; it is no longer waiting."""
        self._waiting.pop(pod.uid, None)
        before = self._given.get(pod.uid, {})
        now = self._given[pod.uid] = pod_requests(pod)
        if any(now[name] < amount for name, amount in before.items()):
            self._retry()

    def release(self, uid: str) -> None:
        """A pod has ended."""
        self._waiting.pop(uid, None)
        if self._given.pop(uid, None) is not None:
            self._retry()

    def refusal(self, pod: Pod, allocatable: Mapping[str, str]) -> Refusal | None:
        """Why a pod cannot have what it asks for; None: it can. Less than it has is never refused."""
        held = self._given.get(pod.uid, {})
        more = {name: amount for name, amount in pod_requests(pod).items() if amount > held.get(name, 0)}
        capacity = {name: quantity.amount(name, allocatable.get(name, "0")) for name in more}
        for name, amount in more.items():
            if amount > capacity[name]:
                message = f"Node didn't have enough capacity: {name}, requested: {amount}, capacity: {capacity[name]}"
                return Refusal(INFEASIBLE, message, name)
        for name, amount in more.items():
            used = sum(given[name] for uid, given in self._given.items() if uid != pod.uid)
            if used + amount > capacity[name]:
                return Refusal(
                    DEFERRED,
                    f"Node didn't have enough resource: {name}, requested: {amount}, used: {used}, capacity: {capacity[name]}",
                    name,
                )
        return None

    def wait(self, pod: Pod, retry: Callable[[], None]) -> None:
        """Call `retry` whenever there may be room, until the pod is given something, or has ended."""
        self._waiting[pod.uid] = _Waiting((-pod.spec.priority, qos_class(pod) != GUARANTEED), retry)

    def _retry(self) -> None:
        for uid, waiting in sorted(self._waiting.items(), key=lambda entry: entry[1].rank):
            if uid in self._waiting:  # an earlier one may have handled it already
                waiting.retry()
