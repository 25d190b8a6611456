"""TaintToleration: a NoSchedule or NoExecute taint keeps pods away that do not tolerate it."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from steersman.types.core import Taint
from steersman_control.scheduler.nodes import NodeTable
from steersman_control.scheduler.plugin import ClusterEvent, Filter, Refusal
from steersman_control.scheduler.pod import PodInfo
from steersman_control.scheduler.taints import PREFER_NO_SCHEDULE, tolerates


def refuse(pod: PodInfo, nodes: NodeTable) -> Sequence[Refusal]:
    column, sets = nodes.taint_sets()
    refused: dict[str, list[int]] = {}
    for number, taints in enumerate(sets):
        taint = untolerated(pod, taints)
        if taint is not None:
            refused.setdefault(f"node(s) had untolerated taint {{{taint.key}: {taint.value}}}", []).append(number)
    return [
        Refusal(reason, np.isin(column, numbers), kind="node(s) had untolerated taint")
        for reason, numbers in refused.items()
    ]


def untolerated(pod: PodInfo, taints: Sequence[Taint]) -> Taint | None:
    """The first taint that keeps the pod away, or None."""
    for taint in taints:
        if taint.effect != PREFER_NO_SCHEDULE and not any(
            tolerates(toleration, taint) for toleration in pod.tolerations
        ):
            return taint
    return None


FILTER = Filter("TaintToleration", refuse, ClusterEvent.NODE_ADDED | ClusterEvent.NODE_TAINTS, static=True)
