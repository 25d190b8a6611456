"""Explains the effect of a node's PodNetworkProblem condition on the node, its pods, and their workloads and
Services.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import permutations
from typing import Final

from steersman.answers import Finding
from steersman.types import Node, Pod
from steersman_common.nodes.conditionfields import PodNetworkProblem
from steersman_common.nodes.faults import network_problem
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause, quoted
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, label, listed, symptom, wrong
from steersman_control.insight.why.fixes import advise
from steersman_control.insight.why.ranking import MAX_OTHER_CAUSES

MAX_EXAMINED_NODES: Final = 20  # per workload or Service


def of_node(node: Node) -> Explanation | None:
    """The fault that the node's self-test found."""
    problem = network_problem(node)
    if problem is None:
        return None
    # The two ends of a path are one entry in the list of all problems.
    ends = [path.node for path in problem.paths] if problem.partial or len(problem.paths) == 1 else []
    return replace(
        _reported(node, problem.cause, problem.fix),
        state="has a partly broken pod network" if problem.partial else "has a broken pod network",
        origin=Ref.node(min([node.name, *ends[:1]])),
        also=tuple(quoted("pod-network-broken", cause) for cause, _ in problem.faults()[1:MAX_OTHER_CAUSES]),
    )


def of_silent_node(view: View, node: Node) -> tuple[Cause, str] | None:
    """The cause and the fix, if other nodes find that large packets are lost. That also stalls the agent's session."""
    path = PodNetworkProblem.large_packets_lost_to(node.name, view.list(Node))
    if path is None:
        return None
    cause = quoted("pod-network-broken", path.cause).wrapped("its heartbeats have stopped, and {cause}")
    return cause, f"{path.fix}; if the node does not return, run `steer doctor` on it"


def of_pods(view: View, pods: Sequence[Pod], state: str, *, partial: bool = False) -> Iterator[Explanation]:
    """One explanation, if any of the pods is on a node with a broken pod network.

    A fault of only some paths counts with `partial`, as for a Service, whose clients may be on any node.
    """
    names = sorted({pod.spec.node_name for pod in pods if not pod.finished and not pod.spec.host_network} - {""})
    broken: dict[str, Explanation] = {}
    for name in names[:MAX_EXAMINED_NODES]:
        node = view.get(Node, "", name)
        if node is not None and (partial or PodNetworkProblem.affects_all_pods(node)) and (problem := of_node(node)):
            broken[name] = problem
    if broken:
        name, problem = next(iter(broken.items()))
        others = [Finding(text=f"the pod network is broken on {listed(broken)}")] if len(broken) > 1 else []
        yield replace(problem.behind(state, *others), cause=problem.cause.wrapped("on node {node}, {cause}", node=name))


def of_paths(view: View, client: Pod, servers: Sequence[Pod]) -> Explanation | None:
    """The first fault that either end has found on a path from the client's node to a server's."""
    names = sorted({pod.spec.node_name for pod in servers if not pod.spec.host_network})  # the others need no tunnel
    for name in names[:MAX_EXAMINED_NODES]:
        for source, destination in permutations((client.spec.node_name, name)):
            node = view.get(Node, "", source)
            if node is not None and (path := PodNetworkProblem.path(node, destination)):
                return _reported(node, path.cause, path.fix)
    return None


def known_fault(view: View, client: Pod, server: Pod) -> Explanation | None:
    """The fault of the path between two pods, or of either pod's node."""
    if path := of_paths(view, client, [server]):
        return path
    if client.spec.node_name == server.spec.node_name:
        node = view.get(Node, "", client.spec.node_name)
        if node is not None and (problem := PodNetworkProblem.of(node)) and problem.paths:
            return None  # the checks within the node have passed
    return next(of_pods(view, [client, server], ""), None)


def _reported(node: Node, cause: str, fix: str) -> Explanation:
    text = f"node {node.name} has the condition {PodNetworkProblem.TYPE}"
    finding = Finding(text=text, object=label("node", node.name))
    return wrong("", quoted("pod-network-broken", cause), fix).behind("", finding)


def between(view: View, client: Pod, server: Pod, attempt: Cause, doubt: str) -> Explanation:
    """Explain packet loss between two pods that no known policy separates.

    `doubt`, if set, says why a policy may be hidden from the caller.
    """
    if known := known_fault(view, client, server):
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
