"""Decides when NoExecute taints evict a pod. Pure functions.

A pod is evicted when it no longer tolerates a taint. On a reachable node, it terminates gracefully, and its object is
removed when the agent has stopped it. A lost node may still be running its pods, so these rules apply there:

- A pod that a controller replaces is deleted with its grace period. The replacement starts at once, and the old pod
  stays Terminating until the node returns and stops it. Both may run for a while, which is harmless for such pods.
- A pod that must never run twice is not evicted: a StatefulSet's pod, or one with a volume that only one node may use.
  Neither is a pod without a controller. These pods continue or restart when the node returns. An administrator can
  force-delete them, or add the taint `node.kubernetes.io/out-of-service`.
- A pod that opts in to lease fencing by annotation is stopped by its own node. See `fence_over`.
"""

from __future__ import annotations

import datetime as dt
import math
from collections.abc import Iterable, Sequence
from typing import Final

from control.scheduler.taints import NO_EXECUTE, UNREACHABLE, eviction_time, tolerates
from control.views.kinds import Pod
from steersman._reconciliation.intents import NORMAL, Delete, Patch, Plan, RecordEvent
from steersman.clock import rfc3339
from steersman.types.core import ObjectReference, Taint
from steersman.types.meta import Condition
from steersman_common.annotations import fenced_by_lease

OUT_OF_SERVICE: Final = "node.kubernetes.io/out-of-service"
PER_ROUND: Final = 200  # the most evictions in one reconcile
LOST: Final = Taint(key=UNREACHABLE, effect=NO_EXECUTE)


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


def evict(pods: Iterable[Pod], taints: Sequence[Taint], node: str, now: dt.datetime, plan: Plan) -> None:
    """Gracefully delete the pods that no longer tolerate the taints."""
    no_execute = [taint for taint in taints if taint.effect == NO_EXECUTE]
    if not no_execute:
        return
    evicted = 0
    for pod in sorted(pods, key=lambda p: p.key):
        evict_at = None if pod.deleting else eviction_time(pod.spec.tolerations, no_execute, now)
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
        plan.add(_deletion(pod), f"evict pod {pod.key}: it does not tolerate the NoExecute taints of node {node}")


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
