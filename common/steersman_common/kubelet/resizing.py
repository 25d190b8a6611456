"""The decisions of an in-place resize: whether the node allocates it, and which containers restart for it. No I/O.

    desired, in the pod's spec ─► allocated, when the node has capacity ─► applied, to the cgroups or by a restart

The conditions PodResizePending and PodResizeInProgress show the progress.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

import msgspec

from steersman import quantity
from steersman.types.core import Container, Pod, ResourceRequirements
from steersman_common.kubelet.allocations import DEFERRED, Allocations
from steersman_common.kubelet.amounts import allocated_pod, amounts
from steersman_common.kubelet.state import ContainerLocal, PodLocal, ResizeLocal, Running
from steersman_common.kubelet.status import RESIZE_IN_PROGRESS, RESIZE_PENDING


class ResizeEvent(NamedTuple):
    reason: str
    message: str
    warning: bool


class Decision(NamedTuple):
    """The result of `allocate`. `has_changed` says whether the pod's status has."""

    has_changed: bool = False
    is_allocated: bool = False
    event: ResizeEvent | None = None


def allocate(
    desired: Pod,
    local: PodLocal,
    allocations: Allocations,
    allocatable: Mapping[str, str],
    now: str,
    retry: Callable[[], None],
) -> Decision:
    """Allocate a pod's desired resources in `local`, or record why not. A deferred resize calls `retry` later."""
    if allocated_pod(desired, local) is desired:
        is_withdrawn = local.resizes.pop(RESIZE_PENDING, None) is not None
        if is_withdrawn:
            allocations.give(desired)
        return Decision(has_changed=is_withdrawn)
    if refusal := allocations.refusal(desired, allocatable):
        if refusal.reason == DEFERRED:
            allocations.wait(desired, retry)
        if not set_condition(desired, local, RESIZE_PENDING, now, refusal.reason, refusal.message):
            return Decision()
        return Decision(has_changed=True, event=event(desired, refusal.reason, refusal.reason, refusal.message))
    local.resizes.pop(RESIZE_PENDING, None)
    local.allocated = amounts(desired)
    local.allocated_pod_level = desired.spec.resources
    set_condition(desired, local, RESIZE_IN_PROGRESS, now)
    allocations.give(desired)
    return Decision(has_changed=True, is_allocated=True, event=event(desired, "Started", "started"))


def finish(desired: Pod, local: PodLocal) -> ResizeEvent | None:
    """End the resize in progress, if there is one."""
    if local.resizes.pop(RESIZE_IN_PROGRESS, None) is None:
        return None
    return event(desired, "Completed", "completed")


def outdated_containers(allocated: Pod, local: PodLocal) -> list[tuple[Container, ContainerLocal]]:
    """Return the running containers whose resources differ from the pod's allocation."""
    spec = allocated.spec
    outdated = []
    for container in (*spec.init_containers, *spec.containers):
        state = local.find(container.name)
        if state is None or not isinstance(state.state, Running):
            continue
        if (state.applied, state.applied_pod_level) != (container.resources, spec.resources):
            outdated.append((container, state))
    return outdated


def needs_restart(container: Container, pod_level: ResourceRequirements, local: ContainerLocal) -> bool:
    """Whether a container's resize policy requires a restart. A limit that it inherits from the pod counts too."""
    if local.applied is None:
        return False
    before, now = local.applied, container.resources
    old_limits = {**(local.applied_pod_level or pod_level).limits, **before.limits}
    changed = {
        name
        for name in ("cpu", "memory")
        for old, new in ((old_limits, {**pod_level.limits, **now.limits}), (before.requests, now.requests))
        if quantity.parse(old.get(name, "0")) != quantity.parse(new.get(name, "0"))
    }
    return any(
        policy.restart_policy == "RestartContainer" and policy.resource_name in changed
        for policy in container.resize_policy
    )


def restart_message(container: Container) -> str:
    """Return the message of the event Killing."""
    return f"Container {container.name} resize requires restart"


def set_condition(desired: Pod, local: PodLocal, kind: str, now: str, reason: str = "", message: str = "") -> bool:
    """Set a resize condition, and return whether it changed."""
    previous = local.resizes.get(kind)
    since = previous.since if previous is not None else now
    local.resizes[kind] = ResizeLocal(reason, message, desired.metadata.generation, since)
    return local.resizes[kind] != previous


def event(desired: Pod, reason: str, outcome: str, error: str = "") -> ResizeEvent:
    """Return an event that lists the pod's resources, in the kubelet's format."""
    spec = desired.spec
    summary: dict[str, Any] = {
        key: [{"name": container.name, "resources": container.resources.to_dict()} for container in containers]
        for key, containers in (("initContainers", spec.init_containers), ("containers", spec.containers))
        if containers
    }
    if pod_level := spec.resources.to_dict():
        summary["resources"] = pod_level
    summary["generation"] = desired.metadata.generation
    if error:
        summary["error"] = error
    return ResizeEvent(f"Resize{reason}", f"Pod resize {outcome}: {msgspec.json.encode(summary).decode()}", bool(error))
