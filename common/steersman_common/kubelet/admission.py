"""The kubelet's admission checks: whether a node can run a pod at all, with the kubelet's reasons. Pure.

Source: k8s.io/kubernetes/pkg/kubelet/lifecycle/predicate.go, and the admit handlers in kubelet.go.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import ClassVar, Final, NamedTuple

from steersman import quantity
from steersman.types import KubeObject, Node, ObjectMeta
from steersman.types.core import Pod
from steersman_common.kubelet.security import security_contexts
from steersman_common.pods import sysctls
from steersman_common.pods.nodeselector import selects
from steersman_common.pods.resources import as_integers, qos_class, total_requests
from steersman_common.wellknown import MEMORY_PRESSURE_TAINT, OS_LABEL

CRITICAL_PRIORITY: Final = 2_000_000_000  # the value of the PriorityClass system-cluster-critical
NODE_OS: Final = "linux"
SHUTTING_DOWN: Final = "Pod was rejected as the node is shutting down."
SYSCTL_FORBIDDEN: Final = "SysctlForbidden"
NODE_AFFINITY: Final = "NodeAffinity"
ANY_ADDRESS: Final = ("", "0.0.0.0", "::")

Port = tuple[str, int, str]  # protocol, number, address ("" for all addresses)


@dataclass(frozen=True, slots=True)
class NodeState:
    """The facts about a node and its cluster that decide whether a pod can start."""

    name: str
    allocatable: Mapping[str, str] = field(default_factory=dict)
    labels: Mapping[str, str] | None = None  # None: not known, so selectors are not checked
    allowed_unsafe_sysctls: Collection[str] = ()
    apparmor_problem: str = ""  # why the node cannot enforce profiles
    shutting_down: bool = False
    pressure: Collection[str] = ()  # its pressure conditions
    used_ports: Collection[Port] = ()  # the host ports of its other pods
    cluster_domain: str = "cluster.local"
    runtime_classes: Collection[str] = ()
    os: str = NODE_OS


class NodeLabels(KubeObject, frozen=True):
    """A node's labels, as sent to that node with a pod that `needs_node_labels`. It is never stored."""

    API_VERSION: ClassVar[str] = "steersman.io/v1"
    KIND: ClassVar[str] = "NodeLabels"
    PLURAL: ClassVar[str] = "nodelabels"
    NAMESPACED: ClassVar[bool] = False


class Rejection(NamedTuple):
    """The reason and message of a pod that fails without starting."""

    reason: str
    message: str


def rejection(pod: Pod, node: NodeState) -> Rejection | None:
    """Return why a node rejects a new pod, or None."""
    if message := sysctls.forbidden(pod, node.allowed_unsafe_sysctls):
        return Rejection(SYSCTL_FORBIDDEN, message)
    if wrong_os := os_rejection(pod, node.os):
        return wrong_os
    if node.apparmor_problem and needs_apparmor(pod):
        return Rejection("AppArmor", f"Cannot enforce AppArmor: {node.apparmor_problem}")
    if node.shutting_down:
        return Rejection("NodeShutdown", SHUTTING_DOWN)
    if not _admitted_under(set(node.pressure), pod):
        return Rejection("Evicted", f"The node had condition: [{' '.join(sorted(node.pressure))}]. ")
    if needs_node_labels(pod) and not matches_selectors(pod, node):
        message = "Predicate NodeAffinity failed: node(s) didn't match Pod's node affinity/selector"
        return Rejection(NODE_AFFINITY, message)
    if any(_conflict(port, other) for port in ports_of(pod) for other in node.used_ports):
        message = "Predicate NodePorts failed: node(s) didn't have free ports for the requested pod ports"
        return Rejection("NodePorts", message)
    # Reject only a pod that would not fit even on an empty node. Such a pod has bypassed the scheduler.
    requests = as_integers(total_requests(pod))
    for name in ("cpu", "memory"):
        if name in node.allocatable and (message := lacks_capacity(name, requests.get(name, 0), node.allocatable)):
            return Rejection(f"OutOf{name}", message)
    return None


def lacks_capacity(resource: str, amount: int, allocatable: Mapping[str, str]) -> str:
    """Return the message for a request that exceeds all that a node has, or ""."""
    capacity = quantity.amount(resource, allocatable.get(resource, "0"))
    if amount <= capacity:
        return ""
    return f"Node didn't have enough capacity: {resource}, requested: {amount}, capacity: {capacity}"


def needs_node_labels(pod: Pod) -> bool:
    """Whether a pod selects nodes, and neither a scheduler nor its node has checked that yet."""
    return bool(pod.spec.node_selector or pod.spec.affinity) and pod.condition("PodScheduled") is None


def matches_selectors(pod: Pod, node: NodeState) -> bool:
    """Whether a node has the labels that a pod's nodeSelector and required node affinity ask for."""
    if node.labels is None:
        return True
    if not pod.spec.node_selector.items() <= node.labels.items():
        return False
    affinity = pod.spec.affinity.node_affinity if pod.spec.affinity is not None else None
    required = affinity.required_during_scheduling_ignored_during_execution if affinity is not None else None
    return required is None or selects(required, Node(metadata=ObjectMeta(name=node.name, labels=dict(node.labels))))


def is_critical(pod: Pod) -> bool:
    """Whether a pod is exempt from node-pressure eviction, and is stopped last at a shutdown."""
    return pod.spec.priority >= CRITICAL_PRIORITY


def _admitted_under(pressure: set[str], pod: Pod) -> bool:
    """Return whether a pod may start while the node has these pressure conditions."""
    if not pressure or is_critical(pod):
        return True
    tolerates = any(
        toleration.key in ("", MEMORY_PRESSURE_TAINT) and toleration.effect in ("", "NoSchedule")
        for toleration in pod.spec.tolerations
    )
    return pressure == {"MemoryPressure"} and (qos_class(pod) != "BestEffort" or tolerates)


def needs_apparmor(pod: Pod) -> bool:
    """Whether a pod names a profile. Any other pod also runs on a node without AppArmor."""
    return any(context.apparmor != "Unconfined" and not context.apparmor_optional for context in security_contexts(pod))


def os_rejection(pod: Pod, node_os: str = NODE_OS) -> Rejection | None:
    """Reason and message, if the pod is for another operating system."""
    if pod.metadata.labels.get(OS_LABEL, node_os) != node_os:
        return Rejection(
            "PodOSSelectorNodeLabelDoesNotMatch",
            f"Failed to admit pod as the `{OS_LABEL}` label doesn't match node label",
        )
    if pod.spec.os is not None and pod.spec.os.name != node_os:
        return Rejection("PodOSNotSupported", "Failed to admit pod as the OS field doesn't match node OS")
    return None


def ports_of(pod: Pod) -> frozenset[Port]:
    """Return the host's ports that a pod asks for."""
    return frozenset(
        (port.protocol, port.host_port, "" if port.host_ip in ANY_ADDRESS else port.host_ip)
        for container in (*pod.spec.init_containers, *pod.spec.containers)
        for port in container.ports
        if port.host_port
    )


def _conflict(port: Port, other: Port) -> bool:
    return port[:2] == other[:2] and (port[2] == other[2] or "" in (port[2], other[2]))
