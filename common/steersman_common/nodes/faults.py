"""Decides what is wrong with a node, from its conditions. Pure.

`faults_of` is the only judge of nodes. A member turns its result into the node's health, which `steer why`, the dashboard
and the alerts show. `steer doctor` calls it in the client, so it needs only the Node objects, from a member of any version.

A cordon or a taint is somebody's decision, and no fault. A condition of an unknown type is no fault either, because True
can be good, as in MeshReady.
"""

from __future__ import annotations

from enum import IntEnum, auto
from typing import Final, NamedTuple

from steersman.types import Node
from steersman.types.meta import Condition
from steersman_common.nodes.conditionfields import PodNetworkProblem

PRESSURES: Final = {"MemoryPressure": "memory", "DiskPressure": "disk space", "PIDPressure": "process IDs"}
# The conditions of other programs that are bad when True, such as NetworkUnavailable and NTPProblem.
PROBLEM_SUFFIXES: Final = ("Pressure", "Problem", "Unavailable", "Unhealthy")
# The other conditions in the configurations that come with Kubernetes' node-problem-detector.
DETECTED_PROBLEMS: Final = (
    "CorruptDockerOverlay2",
    "CperHardwareErrorFatal",
    "DiskBadBlock",
    "FrequentContainerdRestart",
    "FrequentDockerRestart",
    "FrequentKubeletRestart",
    "FrequentUnregisterNetDevice",
    "KernelDeadlock",
    "ReadonlyFilesystem",
    "XfsShutdown",
)
_NEVER_REPORTED: Final = Condition(type="Ready", status="Unknown", message="its agent has not reported yet")


class FaultKind(IntEnum):
    """The kinds of faults, the most serious first."""

    SILENT = auto()  # the agent sends no heartbeats, or has never reported
    NOT_READY = auto()  # the agent reports that it cannot run pods
    PRESSURE = auto()  # the node evicts pods, because it is low on one of the PRESSURES
    POD_NETWORK = auto()  # the self-test of the pod network fails
    OTHER = auto()  # another program reports a problem


class Fault(NamedTuple):
    """A fault of a node, and the condition that shows it."""

    kind: FaultKind
    condition: Condition


def faults_of(node: Node) -> list[Fault]:
    """Return a node's faults, the most serious first."""
    ready = node.condition("Ready") or _NEVER_REPORTED
    if ready.status not in ("True", "False"):
        return [Fault(FaultKind.SILENT, ready)]  # its other conditions are out of date
    faults = [] if node.ready else [Fault(FaultKind.NOT_READY, ready)]
    for condition in node.status.conditions:
        if condition.status != "True":
            continue
        if condition.type in PRESSURES:
            faults.append(Fault(FaultKind.PRESSURE, condition))
        elif condition.type == PodNetworkProblem.TYPE:
            if node.ready:  # otherwise the result of the self-test may be out of date
                faults.append(Fault(FaultKind.POD_NETWORK, condition))
        elif condition.type.endswith(PROBLEM_SUFFIXES) or condition.type in DETECTED_PROBLEMS:
            faults.append(Fault(FaultKind.OTHER, condition))
    return sorted(faults, key=lambda fault: fault.kind)


def has_fault(node: Node, kind: FaultKind) -> bool:
    return any(fault.kind is kind for fault in faults_of(node))


def network_problem(node: Node) -> PodNetworkProblem | None:
    """Return the details of a node's fault POD_NETWORK, if it has one."""
    return PodNetworkProblem.of(node) if has_fault(node, FaultKind.POD_NETWORK) else None
