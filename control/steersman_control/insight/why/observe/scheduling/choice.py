"""Explains why a pod is on its node, by running the scheduler's rules on the state just before its binding."""

from __future__ import annotations

from contextlib import closing
from typing import Final

import msgspec
import numpy as np

from steersman.answers import Finding
from steersman.document import Document
from steersman_control.insight.why.clues import graph
from steersman_control.insight.why.clues.story import writer
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import listed, several
from steersman_control.insight.why.observe.scheduling.table import PROFILE, node_table
from steersman_control.scheduler.decide import rate
from steersman_control.scheduler.pod import pod_info
from steersman_control.store.interface import CompactedError
from steersman_control.views.kinds import Pod

TIE: Final = 0.5  # scores are in the hundreds
# How an answer describes a win in each score plug-in.
SCORES: Final = {
    "TaintToleration": "other nodes have PreferNoSchedule taints",
    "NodeAffinity": "it best matched the pod's preferred node affinity",
    "PodTopologySpread": "it had the fewest matching pods (topology spread)",
    "InterPodAffinity": "it best matched the pod's preferred pod affinity and anti-affinity",
    "NodeResourcesFit": "it had the most free CPU and memory",
    "NodeResourcesBalancedAllocation": "its CPU and memory requests were the most balanced",
    "ImageLocality": "it already had the pod's images",
}


def explain(view: View, document: Document) -> Finding | None:
    """Explain how a pod was assigned to its node."""
    pod = Pod.decode(msgspec.json.encode(document))  # `from_dict` cannot fill its raw fields
    node = pod.spec.node_name
    writes = view.current_writes(*graph.key(view, "Pod", pod.namespace, pod.name))
    binding = next((write for write in reversed(writes) if Pod.decode(write.kv.value).spec.node_name), None)
    if binding is None:
        return None
    if binding.kv.create_revision == binding.kv.mod_revision:
        return Finding(text=f"it is on {node} because {writer(binding.cause.actor)} created it with spec.nodeName")
    if binding is writes[-1]:
        return Finding(text=f"it was scheduled to {node} before the history begins")
    if binding.cause.actor != "scheduler":
        return Finding(text=f"{writer(binding.cause.actor)} bound it to {node}")
    try:
        with closing(view.at(binding.kv.mod_revision - 1)) as past:
            reason = _reason(past, pod, node)
    except CompactedError:
        reason = "the reason is no longer in the history"
    return Finding(text=f"the scheduler chose {node}: {reason}", revision=binding.kv.mod_revision) if reason else None


def _reason(view: View, pod: Pod, node: str) -> str:
    """Return why the scheduler chooses `node` in the view's state, or "" if that cannot be determined."""
    nodes = node_table(view)
    if node not in nodes.rows or "nodes" in view.hidden or "pods" in view.hidden:
        return ""
    info = msgspec.structs.replace(pod_info(pod), node_name="")  # as before its binding
    feasible = nodes.alive.copy()
    rejections = []
    for rule in PROFILE.filters:
        for refusal in rule.refuse(info, nodes):
            rejected = refusal.nodes & feasible
            if rejected.any():
                feasible &= ~refusal.nodes
                rejections.append(f"{listed(nodes.named(rejected))}: {refusal.reason}")
    row = nodes.rows[node]
    if not feasible[row]:
        return ""  # the decision depended on state that the history does not have
    others = [other for other in np.flatnonzero(feasible) if other != row]
    if not others:
        return f"it was the only feasible node ({'; '.join(rejections)})" if rejections else "it was the only node"
    unbound = view.get(Pod, pod.namespace, pod.name)
    if unbound is not None and unbound.status.nominated_node_name == node:
        return "the pod was nominated for it when it preempted other pods"
    total = rate(nodes, info, PROFILE, feasible)
    runner_up = max(others, key=lambda other: float(total[other]))
    if total[runner_up] - total[row] > TIE:
        return ""  # the decision depended on objects that are hidden, or on a policy
    if total[row] - total[runner_up] < TIE:
        return f"it had the same score as {listed(nodes.names[other] for other in others)}"
    margins = {}
    for score in PROFILE.scores:
        rated = np.broadcast_to(score.rate(info, nodes, feasible), feasible.shape)
        margins[score.name] = score.weight * float(rated[row] - rated[runner_up])
    best = max(margins, key=lambda name: margins[name])
    return f"of {several(len(others) + 1, 'feasible node')}, {SCORES.get(best, best)}"
