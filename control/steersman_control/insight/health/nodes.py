"""Turns the faults of a node (`steersman_common.nodes.faults`) into its health, and into that of its pods."""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable
from typing import Final

from steersman.types import Node, Pod
from steersman_common.nodes.conditionfields import PodNetworkProblem
from steersman_common.nodes.faults import FaultKind, faults_of, network_problem
from steersman_control.insight.health.cluster import Cluster, time_of
from steersman_control.insight.health.result import HEALTHY, Health, Reason, fine, wrong
from steersman_control.insight.ref import Ref

# Installed alerting rules expect an alert of its own for each of these reasons, except for NodeProblem.
REASONS: Final = {
    FaultKind.SILENT: Reason.NODE_NOT_READY,
    FaultKind.NOT_READY: Reason.NODE_NOT_READY,
    FaultKind.PRESSURE: Reason.PRESSURE,
    FaultKind.POD_NETWORK: Reason.FAILED,
    FaultKind.OTHER: Reason.NODE_PROBLEM,
}
LOSES_PODS: Final = (FaultKind.SILENT, FaultKind.NOT_READY, FaultKind.PRESSURE)
EVACUATION_S: Final = 900  # by default, all pods of a failed node are replaced within this time


def of_node(node: Node, _cluster: Cluster) -> Health:
    faults = faults_of(node)
    if not faults:
        return fine(Reason.STOPPED, "it is cordoned") if node.spec.unschedulable else HEALTHY
    kind, condition = faults[0]
    if kind is FaultKind.POD_NETWORK and (problem := PodNetworkProblem.of(node)):
        return wrong(REASONS[kind], problem.cause)
    return wrong(REASONS[kind], condition.message or f"it has the condition {condition.type}={condition.status}")


def is_failing(node: Node) -> bool:
    """Whether a node is losing its pods."""
    return any(fault.kind in LOSES_PODS for fault in faults_of(node))


def was_evacuating(node: Node, time: dt.datetime) -> bool:
    """Whether a failing node had begun to lose its pods shortly before a time."""
    for kind, condition in faults_of(node):
        start = time_of(condition.last_transition_time)
        if kind in LOSES_PODS and start is not None and 0 <= (time - start).total_seconds() < EVACUATION_S:
            return True
    return False


def of_networks(pods: Iterable[Pod], cluster: Cluster, *, partial: bool = False) -> Health:
    """Judge the pod network on the nodes of some pods.

    A fault of only some paths counts with `partial`, as for a Service, whose clients may be on any node.
    """
    problems = cluster.shared(_network_problems)
    for pod in pods:
        problem = None if pod.spec.host_network else problems.get(pod.spec.node_name)
        if problem is not None and (partial or not problem.partial):
            return wrong(Reason.FAILED, f"on node {pod.spec.node_name}, {problem.cause}", Ref.node(pod.spec.node_name))
    return HEALTHY


def _network_problems(cluster: Cluster) -> dict[str, PodNetworkProblem]:
    reporting = cluster.objects.marked(Node, "")
    return {node.name: problem for node in reporting if (problem := network_problem(node))}
