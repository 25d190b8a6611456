"""Which pods leave a node for its NoExecute taints, and when. Pure.

A pod leaves when it no longer tolerates one of them. From a node that is heard from it leaves gracefully, and its
object goes when the agent has stopped it. Nobody knows what a lost node still runs, so it depends on the pod:

- One that its controller replaces is deleted with its own grace: the replacement starts elsewhere at once, and what is
  deleted stays as Terminating until the node is back and has stopped it. Both may run for a while, which does such pods
  no harm.
- One that must never run twice (of a StatefulSet, or with a volume that one node at a time may use) is left alone, and
  so is one that nobody would replace. They run on, or again, when the node is back. A person who knows better deletes
  the pod with force or taints the node `node.kubernetes.io/out-of-service`.
- One that asks to be fenced by lease (`steersman_common.annotations`) was stopped by its node: see `fence_over`.
"""

from __future__ import annotations

import datetime as dt
import math
from collections.abc import Iterable, Sequence
from typing import Final

from control.scheduler.taints import NO_EXECUTE, UNREACHABLE, eviction_time, tolerates
from control.views import Pod
from steersman._reconciliation.intents import NORMAL, Delete, Patch, Plan, RecordEvent
from steersman.clock import rfc3339
from steersman.types.core import ObjectReference, Taint
from steersman.types.meta import Condition
from steersman_common.annotations import fenced_by_lease

OUT_OF_SERVICE: Final = "node.kubernetes.io/out-of-service"
PER_ROUND: Final = 200
LOST: Final = Taint(key=UNREACHABLE, effect=NO_EXECUTE)


def stays_on_a_lost_node(pod: Pod, *, exclusive: bool) -> bool:
    """Whether a pod is replaced only after its node, or an administrator, has confirmed that it has stopped."""
    owner = pod.metadata.controller
    return owner is None or owner.kind == "StatefulSet" or exclusive


def fence_over(pod: Pod, grace_s: float) -> float:
    """After how many seconds of silence a pod's node has stopped it for sure; infinity: it never does.

    The agent stops a pod that asks for it when the lease since its last acknowledged heartbeat and the pod's
    tolerationSeconds have passed. `grace_s` is the lease and a margin, so the pod was stopped at least a margin before.
    Unsafe if an agent's clock runs slower than ours by more than margin / (lease + toleration).
    """
    return grace_s + tolerated(pod) if fenced_by_lease(pod) else math.inf


def tolerated(pod: Pod) -> float:
    """Seconds that a pod stays on a lost node; infinity: forever."""
    zero = dt.datetime.min.replace(tzinfo=dt.UTC)
    leave = eviction_time(pod.spec.tolerations, (LOST,), zero)
    return (leave - zero).total_seconds() if leave is not None else math.inf


def evict(pods: Iterable[Pod], taints: Sequence[Taint], node: str, now: dt.datetime, plan: Plan) -> None:
    """Delete the pods that no longer tolerate the taints, with the grace that they ask for."""
    executing = [taint for taint in taints if taint.effect == NO_EXECUTE]
    if not executing:
        return
    evicted = 0
    for pod in sorted(pods, key=lambda p: p.key):
        at = None if pod.deleting else eviction_time(pod.spec.tolerations, executing, now)
        if at is None:
            continue
        if at > now:
            plan.again((at - now).total_seconds())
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
    return any(not any(tolerates(one, taint) for one in pod.spec.tolerations) for taint in out_of_service)


def _deletion(pod: Pod, grace: int | None = None) -> Delete:
    about = ObjectReference(api_version="v1", kind="Pod", namespace=pod.namespace, name=pod.name, uid=pod.uid)
    event = RecordEvent(about, NORMAL, "TaintManagerEviction", f"Marking for deletion Pod {pod.key}")
    return Delete(Pod, pod.name, pod.namespace, uid=pod.uid, grace=grace, done=event)


def with_condition(pod: Pod, condition: Condition, event: RecordEvent | None = None) -> Patch:
    """Set one condition of a pod; `event` is recorded when that is done."""
    change = {"status": {"conditions": [condition.to_dict()]}}
    return Patch(
        Pod, pod.name, change, pod.namespace, format="strategic", subresource="status", uid=pod.uid, done=event
    )
