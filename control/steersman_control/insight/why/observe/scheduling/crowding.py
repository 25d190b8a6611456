"""Finds out whether a Deployment's replicas share one node needlessly, as they do after a drain or an outage.

The scheduler's own rules decide. So selectors, affinities, taints, local volumes and full nodes all count as reasons.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec
import numpy as np

from steersman import types
from steersman.types.storage import PersistentVolumeClaim
from steersman_common.pods.references import claim_names
from steersman_common.pods.replicas import binding_claim, share_one_node
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.observe.scheduling.choice import TIE
from steersman_control.insight.why.observe.scheduling.table import PROFILE, node_table
from steersman_control.scheduler.decide import FilterCache, passing, rate
from steersman_control.scheduler.pod import pod_info
from steersman_control.views.kinds import Pod


def better_node(view: View, deployment: types.Deployment, running: Sequence[types.Pod]) -> str:
    """If all replicas are on one node, return another node that the scheduler would now prefer. Otherwise return ""."""
    spec = deployment.spec.template.spec
    if len(running) != deployment.spec.replicas or not share_one_node(running):
        return ""
    if spec.node_name or spec.scheduler_name not in ("", PROFILE.name):
        return ""
    if not (view.may_list(types.Node, "") and view.may_list(Pod, "")):
        return ""
    pod = view.get(Pod, deployment.namespace, running[0].name)
    stored = (view.get(PersistentVolumeClaim, deployment.namespace, name) for name in claim_names(running[0]))
    claims = (claim for claim in stored if claim is not None)
    if pod is None or binding_claim(running, claims):
        return ""
    nodes = node_table(view)
    own = nodes.rows.get(pod.spec.node_name)
    replacement = msgspec.structs.replace(pod_info(pod), node_name="")
    feasible, _ = passing(nodes, replacement, PROFILE, FilterCache())
    others = [int(row) for row in np.flatnonzero(feasible) if row != own]
    if own is None or not others:
        return ""
    scores = rate(nodes, replacement, PROFILE, feasible)
    best = max(others, key=lambda row: float(scores[row]))
    return "" if feasible[own] and scores[best] - scores[own] < TIE else nodes.names[best]
