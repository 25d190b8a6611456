"""A pod's CPU and memory requests and limits ("amounts") at each stage of a resize. All functions are free of I/O.

    stage       meaning                          of the containers          of the pod as a whole
    desired     what the spec asks for           `amounts(pod)`             `pod.spec.resources`
    allocated   what the node has accepted       `PodLocal.allocated`       `PodLocal.allocated_pod_level`
    applied     what the cgroups enforce now     `ContainerLocal.applied`   `PodLocal.applied_pod_level`

A container without a limit of its own gets the pod's. Each container therefore also records the pod-level amounts that
it runs with, in `ContainerLocal.applied_pod_level`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from msgspec.structs import replace

from node.pods.state import ContainerLocal, PodLocal, Running
from node.podspec.resources import larger, pod_resources
from node.runtime import interface as rt
from steersman.types.core import Container, Pod, ResourceRequirements

Amounts = Mapping[str, ResourceRequirements]  # by container


def amounts(pod: Pod) -> dict[str, ResourceRequirements]:
    """Return the requests and limits of each container."""
    return {container.name: container.resources for container in (*pod.spec.init_containers, *pod.spec.containers)}


def record_initial_amounts(pod: Pod, local: PodLocal) -> None:
    """Record the amounts that a new pod starts with. An earlier release's checkpoint lacks the pod-level amounts."""
    local.allocated = local.allocated or amounts(pod)
    if local.allocated_pod_level is None:
        local.allocated_pod_level = local.applied_pod_level = pod.spec.resources
        for container in local.every():
            container.applied_pod_level = pod.spec.resources


def allocated_pod(pod: Pod, local: PodLocal) -> Pod:
    """Return the pod with the amounts that the node has allocated to it."""
    return _with_amounts(pod, local.allocated, local.allocated_pod_level)


def applied_pod(pod: Pod, local: PodLocal) -> Pod:
    """Return the pod with the amounts that its cgroups have."""
    return _with_amounts(pod, _applied(local), local.applied_pod_level)


def _running(local: PodLocal) -> list[ContainerLocal]:
    return [container for container in local.every() if isinstance(container.state, Running)]


def _applied(local: PodLocal) -> Amounts:
    return {container.name: container.applied for container in _running(local) if container.applied}


def _with_amounts(pod: Pod, overrides: Amounts, pod_level: ResourceRequirements | None) -> Pod:
    """Return the pod with these amounts instead of its own."""
    pod_level = pod_level or pod.spec.resources
    containers_are_unchanged = all(overrides.get(name, desired) == desired for name, desired in amounts(pod).items())
    if containers_are_unchanged and pod_level == pod.spec.resources:
        return pod

    def changed(containers: Iterable[Container]) -> tuple[Container, ...]:
        return tuple(
            replace(container, resources=overrides.get(container.name, container.resources)) for container in containers
        )

    spec = replace(
        pod.spec,
        resources=pod_level,
        containers=changed(pod.spec.containers),
        init_containers=changed(pod.spec.init_containers),
    )
    return replace(pod, spec=spec)


def bounds(pod: Pod, local: PodLocal) -> rt.Resources:
    """Return the pod's cgroup limits during a resize: large enough for both the old and the new resources."""
    applied = _applied(local)
    applied_pod_levels = [local.applied_pod_level]
    applied_pod_levels += [container.applied_pod_level for container in _running(local)]
    limits = pod_resources(pod)
    for pod_level in applied_pod_levels:
        old_limits = pod_resources(_with_amounts(pod, applied, pod_level))
        limits = larger(limits, old_limits)
    return limits
