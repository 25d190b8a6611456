"""Formats the message for an unschedulable pod: Kubernetes' text, with the numbers added.

0/3 nodes are available: 1 Insufficient cpu (4 requested, at most 1500m of 2 free on node-1), 2 node(s) had
untolerated taint {node.kubernetes.io/unreachable: }.
"""

from __future__ import annotations

from collections import OrderedDict

from steersman_control.scheduler.decide import Decision

NO_NODES = "no nodes available to schedule pods"


def explain(decision: Decision) -> str:
    """Say why a pod fits on no node."""
    if decision.nodes == 0:
        return NO_NODES
    if pod_reasons := [refusal.reason for refusal in decision.refused if refusal.of_pod]:
        return f"0/{decision.nodes} nodes are available: {pod_reasons[0]}."
    by_reason: OrderedDict[str, tuple[int, str]] = OrderedDict()
    for refusal in decision.refused:
        count, detail = by_reason.get(refusal.reason, (0, ""))
        by_reason[refusal.reason] = (count + refusal.count, detail or refusal.detail)
    parts = [
        f"{count} {reason} ({detail})" if detail else f"{count} {reason}"
        for reason, (count, detail) in sorted(by_reason.items())
    ]
    return f"0/{decision.nodes} nodes are available: {', '.join(parts)}."
