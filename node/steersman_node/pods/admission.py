"""Asks `steersman_common.kubelet.obstacles` whether a pod can start, with this node's current state."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from steersman.types.core import Pod
from steersman_common.kubelet.admission import SYSCTL_FORBIDDEN, NodeLabels, NodeState, needs_apparmor
from steersman_common.kubelet.obstacles import Obstacle, Step, find_obstacle
from steersman_common.kubelet.security import security_contexts
from steersman_common.kubelet.sources import Sources
from steersman_node.pods.host import PodHost


def obstacle(
    host: PodHost, pod: Pod, step: Step, spec: Mapping[str, Any] | None = None, *, apparmor_problem: str = ""
) -> Obstacle | None:
    """Return a pod's obstacle in a step before its volumes. `Step.FEATURES` needs the document of its `spec`."""
    objects = host.assignments.objects
    labelled = objects[NodeLabels.KIND].get(host.node.name)
    node = NodeState(
        name=host.node.name,
        allocatable=host.node.allocatable,
        labels=labelled.metadata.labels if labelled is not None else None,
        allowed_unsafe_sysctls=host.node.allowed_unsafe_sysctls,
        apparmor_problem=apparmor_problem,
        shutting_down=host.shutting_down,
        pressure=host.pressure,
        used_ports=host.ports.of_others(pod),
        cluster_domain=host.cluster.cluster_domain,
        runtime_classes=objects["RuntimeClass"],
    )
    return find_obstacle(pod, spec or {}, node, Sources(), (step,))


async def rejection(host: PodHost, pod: Pod, *, adopted: bool, started: bool) -> tuple[str, str] | None:
    """Reason and message, if the pod must not start.

    A pod that has `started` is never rejected. One that an earlier agent admitted (`adopted`) keeps its ports and
    resources, but not a sysctl that the node no longer allows.
    """
    if started:
        return None
    apparmor_problem = await host.in_thread(host.node.apparmor_problem) if needs_apparmor(pod) else ""
    found = obstacle(host, pod, Step.ADMISSION, apparmor_problem=apparmor_problem)
    if found is None or (adopted and found.reason != SYSCTL_FORBIDDEN):
        return None
    return found.reason, found.message


def ignores_selinux_options(host: PodHost, pod: Pod) -> bool:
    """Whether a pod asks for a label that this node cannot apply. As in Kubernetes, it still runs."""
    return not host.node.selinux and any(context.selinux for context in security_contexts(pod))
