"""Decides when NoExecute taints evict a pod. Pure functions.

A pod is evicted when it no longer tolerates a taint. On a reachable node, it terminates gracefully, and its object is
removed when the agent has stopped it. A lost node may still be running its pods, so these rules apply there:

- The default toleration is too short for a step that cannot be undone. When it ends, a pod that may run twice is only
  superseded, so that its ReplicaSet starts another. The eviction waits for `failover.WAIT_S`.
- An evicted pod is deleted with its grace period. It stays Terminating until the node returns and stops it.
- A finished pod is not evicted.
- A pod that must never run twice is not evicted: a StatefulSet's pod, or one with a volume that only one node may use.
  Neither is a pod without a controller. These pods continue or restart when the node returns. An administrator can
  force-delete them, or add the taint `node.kubernetes.io/out-of-service`.
- The exception is a controller's pod whose claims are all attached to the node. It is evicted, because a storage driver
  waits for that before it cuts the node off. Until then, the Terminating pod keeps its name and its attachments.
- A pod that opts in to lease fencing by annotation is stopped by its own node. See `fence_over`.

Outside a StatefulSet, a pod does not become Terminating if its ReadWriteOnce claim has a volume that also allows many
nodes, because its replacement would be a second writer.
"""

from __future__ import annotations

import datetime as dt
import math
from collections.abc import Container, Iterable, Sequence
from typing import Final

import msgspec

from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import NORMAL, WARNING, Delete, Patch, Plan, RecordEvent
from steersman.clock import rfc3339
from steersman.types.core import ObjectReference, Taint, Toleration
from steersman.types.meta import Condition
from steersman_common.annotations import fenced_by_lease
from steersman_common.pods import failover
from steersman_common.wellknown import OUT_OF_SERVICE_TAINT, UNREACHABLE_TAINT
from steersman_control.scheduler.taints import NO_EXECUTE, eviction_time, tolerates
from steersman_control.views.kinds import Pod

OUT_OF_SERVICE: Final = OUT_OF_SERVICE_TAINT
PER_ROUND: Final = 200  # the most evictions in one reconcile
LOST: Final = Taint(key=UNREACHABLE_TAINT, effect=NO_EXECUTE)
DEFAULT_TOLERATION: Final = Toleration(
    key=UNREACHABLE_TAINT, operator="Exists", effect=NO_EXECUTE, toleration_seconds=failover.REPLACE_AFTER_S
)
LONG_TOLERATION: Final = msgspec.structs.replace(DEFAULT_TOLERATION, toleration_seconds=failover.WAIT_S)


def stays_on_a_lost_node(pod: Pod, *, exclusive: bool) -> bool:
    """Whether a pod is replaced only after its node, or an administrator, has confirmed that it has stopped."""
    owner = pod.metadata.controller
    return owner is None or owner.kind == "StatefulSet" or exclusive


def fence_over(pod: Pod, grace_s: float) -> float:
    """Return the seconds of silence after which a node has certainly stopped a pod. Infinite without lease fencing.

    The agent stops a fenced pod when the lease and the pod's tolerationSeconds have passed since the last acknowledged
    heartbeat. `grace_s` is the lease plus a margin, so the pod stops at least that margin earlier. This is unsafe if
    the agent's clock runs slower than the leader's by more than margin / (lease + toleration).
    """
    return grace_s + tolerated(pod) if fenced_by_lease(pod) else math.inf


def tolerated(pod: Pod) -> float:
    """Return the seconds for which a pod tolerates a lost node, or infinity if there is no limit."""
    zero = dt.datetime.min.replace(tzinfo=dt.UTC)
    evict_at = eviction_time(pod.spec.tolerations, (LOST,), zero)
    return (evict_at - zero).total_seconds() if evict_at is not None else math.inf


def has_default_toleration(pod: Pod) -> bool:
    """Whether admission added the pod's toleration of a lost node, and nobody has changed it since."""
    is_marked = pod.metadata.annotations.get(failover.DEFAULT_TOLERATION) == "true"
    return is_marked and DEFAULT_TOLERATION in pod.spec.tolerations


def supersede(pod: Pod, taints: Iterable[Taint], now: dt.datetime, plan: Plan) -> None:
    """Have a pod's ReplicaSet start a replacement, once the pod's toleration of its lost node has ended."""
    due = eviction_time(pod.spec.tolerations, (taint for taint in taints if taint.key == UNREACHABLE_TAINT), now)
    if due is None or pod.leaving:
        return
    if due > now:
        plan.again((due - now).total_seconds())
        return
    message = (
        f"Node {pod.spec.node_name} is not reporting, so this pod gets a replacement. It is deleted when that can serve, "
        f"or after {failover.WAIT_S} seconds. If the node returns first and the pod is still ready, it stays."
    )
    status = {"reason": failover.SUPERSEDED, "message": message}
    event = RecordEvent(reference(pod), WARNING, failover.SUPERSEDED, message)
    # Only if unchanged: the agent may be back, and its report must win.
    plan.add(
        Patch.of(pod, {"status": status}, subresource="status", if_unchanged=True, done=event),
        f"replace pod {pod.key}: node {pod.spec.node_name} is not reporting",
    )


def evict(
    pods: Iterable[Pod],
    taints: Sequence[Taint],
    node: str,
    now: dt.datetime,
    plan: Plan,
    delayed: Container[str] = (),
    attached: Container[str] = (),
) -> None:
    """Gracefully delete the pods that no longer tolerate the taints.

    `delayed` has the UIDs of the pods whose default toleration counts as `failover.WAIT_S`. `attached` has those of
    the pods that must stay Terminating even if their grace period is 0, which would be a forced deletion.
    """
    no_execute = [taint for taint in taints if taint.effect == NO_EXECUTE]
    if not no_execute:
        return
    evicted = 0
    for pod in sorted(pods, key=lambda p: p.key):
        tolerations = pod.spec.tolerations
        if pod.uid in delayed:
            tolerations = tuple(LONG_TOLERATION if each == DEFAULT_TOLERATION else each for each in tolerations)
        evict_at = None if pod.deleting else eviction_time(tolerations, no_execute, now)
        if evict_at is None:
            continue
        if evict_at > now:
            plan.again((evict_at - now).total_seconds())
            continue
        if evicted == PER_ROUND:
            plan.again(0.0)
            return
        evicted += 1
        condition = Condition(
            type="DisruptionTarget",
            status="True",
            reason="DeletionByTaintManager",
            message="Taint manager: deleting due to NoExecute taint",
            last_transition_time=rfc3339(now),
        )
        plan.add(with_condition(pod, condition))
        grace = 1 if pod.uid in attached and pod.spec.termination_grace_period_seconds == 0 else None
        plan.add(
            _deletion(pod, grace), f"evict pod {pod.key}: it does not tolerate the NoExecute taints of node {node}"
        )


def remove(pod: Pod, plan: Plan, reason: str) -> None:
    """Delete a pod that has certainly stopped."""
    plan.add(_deletion(pod, grace=0), f"delete pod {pod.key}: {reason}")


def out_of_service(pod: Pod, taints: Iterable[Taint]) -> bool:
    """Whether an administrator has marked the pod's node out of service: nothing runs there any more."""
    out_of_service = [taint for taint in taints if taint.key == OUT_OF_SERVICE and taint.effect == NO_EXECUTE]
    return any(not any(tolerates(toleration, taint) for toleration in pod.spec.tolerations) for taint in out_of_service)


def _deletion(pod: Pod, grace: int | None = None) -> Delete:
    pod_ref = ObjectReference(api_version="v1", kind="Pod", namespace=pod.namespace, name=pod.name, uid=pod.uid)
    event = RecordEvent(pod_ref, NORMAL, "TaintManagerEviction", f"Marking for deletion Pod {pod.key}")
    return Delete.of(pod, grace=grace, done=event)


def with_condition(pod: Pod, condition: Condition, event: RecordEvent | None = None) -> Patch:
    """Return a patch that sets a pod's condition, and records `event` on success."""
    change = {"status": {"conditions": [condition.to_dict()]}}
    return Patch.of(pod, change, format="strategic", subresource="status", done=event)
