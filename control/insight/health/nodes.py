"""Judges a node from its conditions."""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable
from typing import Final

from control.insight.health.cluster import Cluster, time_of
from control.insight.health.result import HEALTHY, Health, Reason, fine, wrong
from control.insight.ref import Ref
from steersman.types import Node, Pod
from steersman.types.meta import Condition
from steersman_common.nodes.conditionfields import PodNetworkProblem

PRESSURES: Final = {"MemoryPressure": "memory", "DiskPressure": "disk space", "PIDPressure": "process IDs"}
EVACUATION_S: Final = 900  # by default, all pods of a failed node are replaced within this time


def of_node(node: Node, _cluster: Cluster) -> Health:
    if not node.ready:
        ready = node.condition("Ready")
        return wrong(Reason.NODE_NOT_READY, ready.message if ready is not None else "it has not reported its status")
    if pressure := _failure(node):
        return wrong(Reason.PRESSURE, pressure.message)
    if problem := PodNetworkProblem.of(node):
        return wrong(Reason.FAILED, problem.cause)
    return fine(Reason.STOPPED, "it is cordoned") if node.spec.unschedulable else HEALTHY


def is_failing(node: Node) -> bool:
    """Whether a node is losing its pods."""
    return _failure(node) is not None


def failing_since(node: Node) -> dt.datetime | None:
    failure = _failure(node)
    return time_of(failure.last_transition_time) if failure is not None else None


def _failure(node: Node) -> Condition | None:
    for condition in node.status.conditions:
        if condition.type == "Ready" and condition.status != "True":
            return condition
        if is_pressure(condition):
            return condition
    return None


def is_pressure(condition: Condition) -> bool:
    """Whether a condition says that its node is low on one of the PRESSURES."""
    return condition.type in PRESSURES and condition.status == "True"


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
    """The report of a node that is not ready may be out of date."""
    reporting = cluster.objects.marked(Node, "")
    return {node.name: problem for node in reporting if node.ready and (problem := PodNetworkProblem.of(node))}
