"""Tracks the CPU and memory allocated to each pod on the node, and the resizes that wait for capacity.

A resize that the node can never fulfil is Infeasible. One that only lacks free capacity is Deferred, and retried
whenever a pod releases resources. As in the kubelet, the order is priority, then QoS class, then waiting time.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from steersman import quantity
from steersman.types.core import Pod
from steersman_common.kubelet.admission import lacks_capacity
from steersman_common.pods.resources import GUARANTEED, as_integers, qos_class, total_requests

DEFERRED, INFEASIBLE = "Deferred", "Infeasible"


@dataclass(frozen=True, slots=True)
class Refusal:
    """A refused resize. `reason` is for the PodResizePending condition, and `resource` is the insufficient resource."""

    reason: str
    message: str
    resource: str


@dataclass(frozen=True, slots=True)
class _Waiting:
    rank: tuple[int, bool]
    retry: Callable[[], None]


class Allocations:
    """Allocations by pod uid. CPU is in millicores and memory in bytes."""

    def __init__(self) -> None:
        self._allocated: dict[str, dict[str, int]] = {}
        self._waiting: dict[str, _Waiting] = {}

    def give(self, pod: Pod) -> None:
        """Record a pod's allocation; it is no longer waiting."""
        self._waiting.pop(pod.uid, None)
        before = self._allocated.get(pod.uid, {})
        requests = self._allocated[pod.uid] = pod_requests(pod)
        if any(requests[name] < amount for name, amount in before.items()):
            self._retry()

    def release(self, uid: str) -> None:
        """Release the allocation of a terminated pod."""
        self._waiting.pop(uid, None)
        if self._allocated.pop(uid, None) is not None:
            self._retry()

    def refusal(self, pod: Pod, allocatable: Mapping[str, str]) -> Refusal | None:
        """Return why a pod's requests cannot be allocated, or None if they can. A decrease is never refused."""
        current = self._allocated.get(pod.uid, {})
        increases = {name: amount for name, amount in pod_requests(pod).items() if amount > current.get(name, 0)}
        capacity = {name: quantity.amount(name, allocatable.get(name, "0")) for name in increases}
        for name, amount in increases.items():
            if message := lacks_capacity(name, amount, allocatable):
                return Refusal(INFEASIBLE, message, name)
        for name, amount in increases.items():
            used = sum(amounts[name] for uid, amounts in self._allocated.items() if uid != pod.uid)
            if used + amount > capacity[name]:
                return Refusal(
                    DEFERRED,
                    f"Node didn't have enough resource: {name}, requested: {amount}, used: {used}, capacity: {capacity[name]}",
                    name,
                )
        return None

    def wait(self, pod: Pod, retry: Callable[[], None]) -> None:
        """Call `retry` whenever capacity is freed, until the pod gets an allocation or terminates."""
        self._waiting[pod.uid] = _Waiting((-pod.spec.priority, qos_class(pod) != GUARANTEED), retry)

    def _retry(self) -> None:
        for uid, waiting in sorted(self._waiting.items(), key=lambda entry: entry[1].rank):
            if uid in self._waiting:  # an earlier retry may have handled this pod already
                waiting.retry()


def pod_requests(pod: Pod) -> dict[str, int]:
    """Return the pod's requests of the resources that can be resized."""
    requests = as_integers(total_requests(pod))
    return {name: requests.get(name, 0) for name in ("cpu", "memory")}
