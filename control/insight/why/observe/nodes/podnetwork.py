"""Explains the effect of a node's PodNetworkProblem condition on the node, its pods, and their workloads and
Services.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from control.insight.why.cause import Cause, quoted
from control.insight.why.cluster.view import View
from control.insight.why.explanation import Explanation, label, listed, symptom, wrong
from control.insight.why.fixes import advise
from steersman.answers import Finding
from steersman.types import Node, Pod
from steersman_common.nodes.conditionfields import PodNetworkProblem

MAX_EXAMINED_NODES: Final = 20  # per workload or Service


def of_node(node: Node) -> Explanation | None:
    """The fault that the node's self-test found. The report of a node that is not ready may be out of date."""
    problem = PodNetworkProblem.of(node) if node.ready else None
    if problem is None:
        return None
    finding = Finding(text=f"node {node.name} has the condition {problem.TYPE}", object=label("node", node.name))
    return wrong("", quoted("pod-network-broken", problem.cause), problem.fix).behind(
        "has a broken pod network", finding
    )


def of_pods(view: View, pods: Sequence[Pod], state: str) -> Iterator[Explanation]:
    """One explanation, if any of the pods is on a node with a broken pod network."""
    names = sorted({pod.spec.node_name for pod in pods if not pod.finished and not pod.spec.host_network} - {""})
    nodes = (view.get(Node, "", name) for name in names[:MAX_EXAMINED_NODES])
    broken = {node.name: problem for node in nodes if node is not None and (problem := of_node(node))}
    if broken:
        name, problem = next(iter(broken.items()))
        others = [Finding(text=f"the pod network is broken on {listed(broken)}")] if len(broken) > 1 else []
        yield replace(problem.behind(state, *others), cause=problem.cause.wrapped("on node {node}, {cause}", node=name))


def between(view: View, client: Pod, server: Pod, attempt: Cause, doubt: str) -> Explanation:
    """Explain packet loss between two pods that no known policy separates.

    `doubt`, if set, says why a policy may be hidden from the caller.
    """
    if known := next(of_pods(view, [client, server], ""), None):
        return known.behind("", Finding(text=str(attempt)))
    source = client.spec.node_name
    destination = server.spec.node_name
    if doubt:
        cause = attempt.wrapped("{cause}: a NetworkPolicy or the network drops it, and {doubt}", doubt=doubt)
        return symptom("", cause, "ask an administrator to run the same check")
    path = f"within node {source}" if source == destination else f"between the nodes {source} and {destination}"
    ports = "" if source == destination else "allow UDP 8472 between the nodes (8473 and 8474 with encryption), and "
    cause = Cause(
        "packets-lost",
        "packets are lost {path}: {attempt}, although no NetworkPolicy blocks it",
        path=path,
        attempt=attempt,
    )
    return wrong("", cause, advise(f"{ports}check the firewalls", "steer doctor"))
