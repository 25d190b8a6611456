"""Decides which pods a node must stop when it is cut off from the control plane, and when.

Most pods keep running while the control plane is unreachable: either a temporary duplicate is harmless, or the control
plane does not replace them until it hears from their node
(`control/steersman_control/controllers/nodes/nodelifecycle.py`). A pod that is annotated for fencing by lease is
replaced without confirmation, so its node must have stopped it by then. The node holds a lease, which every
acknowledged heartbeat renews.

Both sides count the lease duration plus the pod's toleration of the taint `node.kubernetes.io/unreachable:NoExecute`.
The agent counts from when it *sent* the last acknowledged heartbeat, and then stops the pod. The leader counts from
when it *received* the last heartbeat, adds a safety margin, and then deletes the pod. So the pod is dead before its
replacement starts, as long as the two clocks drift by less than the margin. Both sides use monotonic clocks, never wall
clocks.

An agent cannot fence while it is down, so its supervisor must restart it at once. The new agent first reads the lease
from disk, and stops the pods that are overdue. A reboot voids the lease, and the pods then wait for a new one
(`steersman_node.pods.sandbox.wait_for_lease`). Nothing protects against a paused machine: its pods resume together
with the agent, and can write before it has stopped them.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from steersman.types.core import Pod, Toleration
from steersman_common.annotations import fenced_by_lease
from steersman_common.wellknown import UNREACHABLE_TAINT


@dataclass(frozen=True, slots=True)
class Fence:
    """The decision to stop a pod, with its reason."""

    uid: str
    reason: str


@dataclass(frozen=True, slots=True)
class Terms:
    """The state of the node's lease, from which the fencing deadlines are computed.

    Attributes:
        acknowledged: when the last acknowledged heartbeat was sent, on the monotonic clock.
        lease_s: the lease duration; 0 if the node has never had a session.
    """

    acknowledged: float
    lease_s: float


def tolerated_seconds(tolerations: Iterable[Toleration]) -> float:
    """Return how long a pod tolerates an unreachable node: 0 without a toleration, infinity without a time limit.

    As in Kubernetes' taint manager, the shortest matching toleration applies, and a negative time counts as 0.
    """
    times = [
        math.inf if toleration.toleration_seconds is None else max(0.0, float(toleration.toleration_seconds))
        for toleration in tolerations
        if toleration.effect in ("", "NoExecute")
        and (toleration.key == UNREACHABLE_TAINT or (not toleration.key and toleration.operator == "Exists"))
        and (toleration.operator == "Exists" or not toleration.value)
    ]
    return min(times, default=0.0)


def deadline(pod: Pod, terms: Terms) -> float:
    """Return the monotonic time at which a pod must be stopped; infinity: never."""
    if terms.lease_s <= 0 or not fenced_by_lease(pod):
        return math.inf
    return terms.acknowledged + terms.lease_s + tolerated_seconds(pod.spec.tolerations)


def fence(pods: Mapping[str, Pod], terms: Terms, now: float) -> list[Fence]:
    """Return the pods (by uid) that must be stopped now."""
    return [
        Fence(
            uid,
            f"no heartbeat was acknowledged for {now - terms.acknowledged:.1f} s, which exceeds the lease of "
            f"{terms.lease_s:g} s plus the pod's toleration of {tolerated_seconds(pod.spec.tolerations):g} s",
        )
        for uid, pod in pods.items()
        if now >= deadline(pod, terms)
    ]


def next_deadline(pods: Iterable[Pod], terms: Terms) -> float:
    """Return the earliest deadline of all; infinity when there is none."""
    return min((deadline(pod, terms) for pod in pods), default=math.inf)
