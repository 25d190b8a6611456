"""NodeName: a pod with spec.nodeName fits only on that node."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from steersman_control.scheduler.nodes import NodeTable
from steersman_control.scheduler.plugin import ClusterEvent, Filter, Refusal
from steersman_control.scheduler.pod import PodInfo

REASON = "node(s) didn't match the requested node name"


def refuse(pod: PodInfo, nodes: NodeTable) -> Sequence[Refusal]:
    if not pod.node_name:
        return ()
    others = np.ones(nodes.size, np.bool_)
    if pod.node_name in nodes.rows:
        others[nodes.rows[pod.node_name]] = False
    return (Refusal(REASON, others),)


FILTER = Filter("NodeName", refuse, ClusterEvent.NODE_ADDED, static=True)
