"""VolumeRestrictions: a ReadWriteOncePod volume is used by only one pod, and a ReadWriteOnce volume by only one node.

Kubernetes enforces the second rule when volumes are attached. Here the scheduler enforces it, so it holds for every source.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import numpy as np

from steersman_control.scheduler.nodes import NodeTable
from steersman_control.scheduler.plugin import ClusterEvent, Filter, Refusal
from steersman_control.scheduler.pod import PodInfo
from steersman_control.scheduler.volumes import is_exclusive

ONE_POD: Final = (
    "node has pod using PersistentVolumeClaim with the same name and ReadWriteOncePod access mode"  # Kubernetes' words
)
ONE_NODE: Final = "node(s) can't use a ReadWriteOnce volume that is in use on another node"


def refuse(pod: PodInfo, nodes: NodeTable) -> Sequence[Refusal]:
    refusals = []
    for pod_claim in pod.claims:
        users = nodes.claim_users.get(f"{pod.namespace}/{pod_claim.name}", {})
        rows = [row for uid, row in users.items() if uid != pod.uid]
        claim = nodes.volumes.claim(pod.namespace, pod_claim.name)
        if not rows or claim is None or not is_exclusive(claim):
            continue
        elsewhere = np.ones(nodes.size, np.bool_)
        if "ReadWriteOncePod" in claim.spec.access_modes:
            refusals.append(Refusal(ONE_POD, elsewhere))
        else:
            elsewhere[rows] = False
            refusals.append(Refusal(ONE_NODE, elsewhere))
    return refusals


FILTER = Filter("VolumeRestrictions", refuse, ClusterEvent.POD_REMOVED)
