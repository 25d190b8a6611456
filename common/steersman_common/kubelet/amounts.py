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

from steersman.types.core import Container, Pod, ResourceRequirements
from steersman_common.kubelet.state import ContainerLocal, PodLocal, Running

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
    return with_amounts(pod, local.allocated, local.allocated_pod_level)


def applied_pod(pod: Pod, local: PodLocal) -> Pod:
    """Return the pod with the amounts that its cgroups have."""
    return with_amounts(pod, applied_amounts(local), local.applied_pod_level)


def running_containers(local: PodLocal) -> list[ContainerLocal]:
    return [container for container in local.every() if isinstance(container.state, Running)]


def applied_amounts(local: PodLocal) -> Amounts:
    return {container.name: container.applied for container in running_containers(local) if container.applied}


def with_amounts(pod: Pod, overrides: Amounts, pod_level: ResourceRequirements | None) -> Pod:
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
