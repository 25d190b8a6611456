"""Measures whether large packets pass between a client and its servers. Without them, connections open and then hang.

The nodes' self-tests find the same fault, but report it only after it has lasted.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from steersman.types import Pod
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import quoted
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, listed, wrong
from steersman_control.transport.questions import Unchecked

MAX_NODES: Final = 10  # measured for one client


def large_packets_lost(view: View, client: Pod, servers: Sequence[Pod]) -> Explanation | Unchecked | None:
    """Explain the first path that loses large packets. Return None if they pass, or if no tunnel is used."""
    nodes = {pod.spec.node_name for pod in servers if not pod.spec.host_network}
    others = sorted(nodes - {client.spec.node_name})
    if not others:
        return None
    faults = view.nodes.paths(client, others[:MAX_NODES])
    if isinstance(faults, Unchecked):
        return faults
    for node in others:
        if fault := faults.get(node):
            origin = Ref.node(min(node, client.spec.node_name))  # as for the nodes' conditions
            return replace(wrong("", quoted("pod-network-broken", fault.cause), fault.fix), origin=origin)
    if unmeasured := [node for node in others if node not in faults]:
        return Unchecked(f"the path to {listed(unmeasured)} could not be measured")
    return None
