"""The limits of a pod's cgroup while the pod is resized. Pure."""

from __future__ import annotations

from steersman.types.core import Pod
from steersman_common.kubelet.amounts import applied_amounts, running_containers, with_amounts
from steersman_common.kubelet.state import PodLocal
from steersman_node.podspec.resources import larger, pod_resources
from steersman_node.runtime import interface as rt


def bounds(pod: Pod, local: PodLocal) -> rt.Resources:
    """Return the pod's cgroup limits during a resize: large enough for both the old and the new resources."""
    applied = applied_amounts(local)
    applied_pod_levels = [local.applied_pod_level]
    applied_pod_levels += [container.applied_pod_level for container in running_containers(local)]
    limits = pod_resources(pod)
    for pod_level in applied_pod_levels:
        old_limits = pod_resources(with_amounts(pod, applied, pod_level))
        limits = larger(limits, old_limits)
    return limits
