"""Changes a running pod's cpu and memory in place: of its containers (KEP-1287), and of the pod itself (KEP-5419).

    desired, in the pod's spec ─► allocated, when the node has capacity ─► applied, to the cgroups or by a restart

All three states are on disk, so a restarted agent continues the resize. The conditions PodResizePending and
PodResizeInProgress show the progress.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from typing import Any, Protocol

import msgspec

from node.pods.allocations import DEFERRED, Refusal
from node.pods.bounds import bounds
from node.pods.context import PodContext, Spawn, Stopping
from node.podspec.resources import pod_resources, resources
from node.runtime import interface as rt
from steersman import quantity
from steersman.clock import rfc3339
from steersman.types.core import Container, Pod, ResourceRequirements
from steersman_common.kubelet import backoff
from steersman_common.kubelet.amounts import allocated_pod, amounts
from steersman_common.kubelet.state import ContainerLocal, ResizeLocal, Running
from steersman_common.kubelet.status import RESIZE_IN_PROGRESS, RESIZE_PENDING

log = logging.getLogger(__name__)


class ResizedPod(PodContext, Protocol):
    """The pod worker's interface for resizes. `desired` is the pod in the API, and `pod` has the allocated resources."""

    desired: Pod

    def follow_document(self) -> None: ...
    def surroundings_changed(self) -> None: ...
    def renew(self, container: str, reason: str) -> None: ...


class Resize:
    """The resizes of one pod, one after the other."""

    def __init__(self, pod: ResizedPod, spawn: Spawn) -> None:
        self._pod = pod
        self._spawn = spawn
        self._task: asyncio.Task[None] | None = None

    # --- allocating ---

    def decide(self) -> None:
        """Allocate the desired resources, or record why that is not possible."""
        pod, host = self._pod, self._pod.host
        if pod.stopping:
            return
        if allocated_pod(pod.desired, pod.local) is pod.desired:
            if pod.local.resizes.pop(RESIZE_PENDING, None) is not None:  # the request was withdrawn
                host.allocations.give(pod.pod)
                pod.changed(urgent=True)
            return
        refusal = host.allocations.refusal(pod.desired, host.node.allocatable)
        if refusal is not None:
            self._report_refusal(refusal)
            return
        pod.local.resizes.pop(RESIZE_PENDING, None)
        pod.local.allocated, pod.local.allocated_pod_level = amounts(pod.desired), pod.desired.spec.resources
        pod.follow_document()
        self._set_condition(RESIZE_IN_PROGRESS, "", "")
        self._record_event("ResizeStarted", "Pod resize started")
        host.allocations.give(pod.pod)
        pod.changed(urgent=True)
        pod.surroundings_changed()  # downward API files may show the resources

    def _report_refusal(self, refusal: Refusal) -> None:
        pod = self._pod
        if refusal.reason == DEFERRED:
            pod.host.allocations.wait(pod.desired, self.decide)
        if self._set_condition(RESIZE_PENDING, refusal.reason, refusal.message):
            self._record_event(f"Resize{refusal.reason}", f"Pod resize {refusal.reason}", refusal.message)
            pod.changed(urgent=True)

    # --- applying ---

    def follow(self) -> None:
        """Start applying the allocation if necessary. Call this after any change to the pod."""
        if self._due and (self._task is None or self._task.done()):
            self._task = self._spawn(self._run())

    @property
    def _due(self) -> bool:
        pod = self._pod
        return (
            pod.sandbox is not None
            and not pod.stopping
            and (RESIZE_IN_PROGRESS in pod.local.resizes or bool(self._outdated_containers()))
        )

    def _outdated_containers(self) -> list[tuple[Container, ContainerLocal]]:
        """Return the containers whose resources differ from the pod's allocation."""
        spec, outdated = self._pod.pod.spec, []
        for container in (*spec.init_containers, *spec.containers):
            local = self._pod.local.find(container.name)
            if local is None or not isinstance(local.state, Running):
                continue
            if (local.applied, local.applied_pod_level) != (container.resources, spec.resources):
                outdated.append((container, local))
        return outdated

    async def _run(self) -> None:
        pod, failures = self._pod, 0
        with suppress(Stopping):
            while self._due:
                try:
                    if not await pod.unless_stopping(self._apply()):
                        return  # `follow` is called again when the containers have exited
                except Stopping:
                    raise
                except Exception as error:
                    if not isinstance(error, rt.RuntimeFailure):
                        log.exception("pod %s could not be resized", pod.pod.key)
                    failures += 1
                    if self._set_condition(RESIZE_IN_PROGRESS, "Error", str(error)):
                        self._record_event("ResizeError", "Pod resize error", str(error))
                        pod.changed(urgent=True)
                    await pod.pause(backoff.retry_delay(failures))
                else:
                    self._finish_if_applied()

    async def _apply(self) -> bool:
        """Apply the pod's allocation to its running containers. Return False if some must exit first."""
        pod, runtime = self._pod, self._pod.host.runtime
        # The pod's limits must always cover its containers' limits.
        await runtime.update_sandbox(pod.pod.uid, bounds(pod.pod, pod.local))
        allocated, complete = pod.pod, True
        for container, local in self._outdated_containers():
            if _needs_restart(container, allocated.spec.resources, local):
                pod.renew(container.name, f"Container {container.name} resize requires restart")
                complete = False
                continue
            try:
                enforced = resources(allocated, container, pod.host.node.memory_bytes)
                await runtime.update_container(local.container_id, enforced)
            except rt.NotFound:
                complete = False
            else:
                local.applied, local.applied_pod_level = container.resources, allocated.spec.resources
        if complete:
            await runtime.update_sandbox(allocated.uid, pod_resources(allocated))
            pod.local.applied_pod_level = allocated.spec.resources
        return complete

    def _finish_if_applied(self) -> None:
        pod = self._pod
        if self._outdated_containers() or pod.local.applied_pod_level != pod.pod.spec.resources:
            return  # its allocation changed meanwhile
        if pod.local.resizes.pop(RESIZE_IN_PROGRESS, None) is not None:
            self._record_event("ResizeCompleted", "Pod resize completed")
        pod.changed(urgent=True)

    # --- reporting ---

    def _set_condition(self, kind: str, reason: str, message: str) -> bool:
        """Set a condition; return whether it changed."""
        previous, generation = self._pod.local.resizes.get(kind), self._pod.desired.metadata.generation
        since = previous.since if previous is not None else rfc3339(self._pod.host.clock.now())
        new = self._pod.local.resizes[kind] = ResizeLocal(reason, message, generation, since)
        return new != previous

    def _record_event(self, reason: str, title: str, error: str = "") -> None:
        """Record an event that lists the pod's resources, in the kubelet's format."""
        pod = self._pod.desired
        summary: dict[str, Any] = {
            key: [{"name": container.name, "resources": container.resources.to_dict()} for container in containers]
            for key, containers in (("initContainers", pod.spec.init_containers), ("containers", pod.spec.containers))
            if containers
        }
        if pod_level := pod.spec.resources.to_dict():
            summary["resources"] = pod_level
        summary["generation"] = pod.metadata.generation
        if error:
            summary["error"] = error
        text = f"{title}: {msgspec.json.encode(summary).decode()}"
        self._pod.host.events.pod(pod, reason, text, warning=bool(error))


def _needs_restart(container: Container, pod_level: ResourceRequirements, local: ContainerLocal) -> bool:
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
