"""Changes a running pod's cpu and memory in place: of its containers (KEP-1287), and of the pod itself (KEP-5419).

`steersman_common.kubelet.resizing` makes the decisions. The desired, allocated and applied resources are all on disk, so a
restarted agent continues the resize.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from typing import Protocol

from steersman.clock import rfc3339
from steersman.types.core import Container, Pod
from steersman_common.kubelet import backoff, resizing
from steersman_common.kubelet.state import ContainerLocal
from steersman_common.kubelet.status import RESIZE_IN_PROGRESS
from steersman_node.pods.bounds import bounds
from steersman_node.pods.context import PodContext, Spawn, Stopping
from steersman_node.podspec.resources import pod_resources, resources
from steersman_node.runtime import interface as rt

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
        now = rfc3339(host.clock.now())
        decision = resizing.allocate(pod.desired, pod.local, host.allocations, host.node.allocatable, now, self.decide)
        self._record_event(decision.event)
        if decision.is_allocated:
            pod.follow_document()
            pod.surroundings_changed()  # downward API files may show the resources
        if decision.has_changed:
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
        return resizing.outdated_containers(self._pod.pod, self._pod.local)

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
                    now = rfc3339(pod.host.clock.now())
                    if resizing.set_condition(pod.desired, pod.local, RESIZE_IN_PROGRESS, now, "Error", str(error)):
                        self._record_event(resizing.event(pod.desired, "Error", "error", str(error)))
                        pod.changed(urgent=True)
                    await pod.pause(backoff.retry_delay(failures))
                else:
                    self._finish_if_applied()

    async def _apply(self) -> bool:
        """Apply the pod's allocation to its running containers. Return False if some must exit first."""
        pod, runtime = self._pod, self._pod.host.runtime
        await pod.host.checkpoint.flush()  # the allocation is on disk before it takes effect
        # The pod's limits must always cover its containers' limits.
        await runtime.update_sandbox(pod.pod.uid, bounds(pod.pod, pod.local))
        allocated, complete = pod.pod, True
        for container, local in self._outdated_containers():
            if resizing.needs_restart(container, allocated.spec.resources, local):
                pod.renew(container.name, resizing.restart_message(container))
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
        self._record_event(resizing.finish(pod.desired, pod.local))
        pod.changed(urgent=True)

    def _record_event(self, event: resizing.ResizeEvent | None) -> None:
        if event is not None:
            self._pod.host.events.pod(self._pod.desired, event.reason, event.message, warning=event.warning)
