"""NodeUnschedulable: a cordoned node takes only pods that tolerate it."""

from __future__ import annotations

from collections.abc import Sequence

from steersman.types.core import Taint
from steersman_common.wellknown import UNSCHEDULABLE_TAINT
from steersman_control.scheduler.nodes import NodeTable
from steersman_control.scheduler.plugin import ClusterEvent, Filter, Refusal
from steersman_control.scheduler.pod import PodInfo
from steersman_control.scheduler.taints import NO_SCHEDULE, tolerates

REASON = "node(s) were unschedulable"
CORDON = Taint(key=UNSCHEDULABLE_TAINT, effect=NO_SCHEDULE)


def refuse(pod: PodInfo, nodes: NodeTable) -> Sequence[Refusal]:
    if any(tolerates(toleration, CORDON) for toleration in pod.tolerations):
        return ()
    return (Refusal(REASON, nodes.unschedulable.copy()),)


FILTER = Filter("NodeUnschedulable", refuse, ClusterEvent.NODE_ADDED | ClusterEvent.NODE_TAINTS, static=True)
