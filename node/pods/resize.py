"""Changes a running pod's cpu and memory in place (KEP-1287).

    asked for, in the document ─► allocated, when the node has room ─► applied, to the cgroups or by a restart

Each of the three is on disk, so an agent that is restarted on the way goes on from there. The conditions PodResizePending
and PodResizeInProgress show the progress.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine, Iterable, Mapping
from contextlib import suppress
from typing import Any, Protocol

import msgspec
from msgspec.structs import replace

from node.pods import backoff
from node.pods.allocations import DEFERRED, Refusal
from node.pods.context import PodContext, Stopping
from node.pods.state import ContainerLocal, PodLocal, ResizeLocal, Running
from node.pods.status import RESIZE_IN_PROGRESS, RESIZE_PENDING
from node.podspec.resources import larger, pod_resources, resources
from node.runtime import interface as rt
from steersman import quantity
from steersman.clock import rfc3339
from steersman.types.core import Container, Pod, ResourceRequirements

log = logging.getLogger(__name__)

Amounts = Mapping[str, ResourceRequirements]  # by container
Spawn = Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]]


def amounts(pod: Pod) -> dict[str, ResourceRequirements]:
    """What a pod's containers ask for and are limited to."""
    return {container.name: container.resources for container in (*pod.spec.init_containers, *pod.spec.containers)}


def with_amounts(pod: Pod, given: Amounts) -> Pod:
    """The pod with these amounts instead of its own."""
    if all(given.get(name, own) == own for name, own in amounts(pod).items()):
        return pod

    def changed(containers: Iterable[Container]) -> tuple[Container, ...]:
        return tuple(replace(one, resources=given.get(one.name, one.resources)) for one in containers)

    spec = pod.spec
    return replace(
        pod,
        spec=replace(spec, containers=changed(spec.containers), init_containers=changed(spec.init_containers)),
    )


def bounds(pod: Pod, local: PodLocal) -> rt.Resources:
    """What all containers of a pod may use together while some still run with what they had before."""
    applied = {one.name: one.applied for one in local.every() if isinstance(one.state, Running) and one.applied}
    return larger(pod_resources(pod), pod_resources(with_amounts(pod, applied)))


class ResizedPod(PodContext, Protocol):
    """What a resize asks of its pod: `desired` is the pod as its document says, `pod` as it runs here."""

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
        """Give the pod what its document asks for, or say why not."""
        pod, host = self._pod, self._pod.host
        if pod.stopping:
            return
        if amounts(pod.desired) == pod.local.allocated:
            if pod.local.resizes.pop(RESIZE_PENDING, None) is not None:  # the request was withdrawn
                host.allocations.give(pod.pod)
                pod.changed(urgent=True)
            return
        refusal = host.allocations.refusal(pod.desired, host.node.allocatable)
        if refusal is not None:
            self._refused(refusal)
            return
        pod.local.resizes.pop(RESIZE_PENDING, None)
        pod.local.allocated = amounts(pod.desired)
        pod.follow_document()
        self._note(RESIZE_IN_PROGRESS, "", "")
        self._record_event("ResizeStarted", "Pod resize started")
        host.allocations.give(pod.pod)
        pod.changed(urgent=True)
        pod.surroundings_changed()  # files may show the amounts

    def _refused(self, refusal: Refusal) -> None:
        pod = self._pod
        if refusal.reason == DEFERRED:
            pod.host.allocations.wait(pod.desired, self.decide)
        if self._note(RESIZE_PENDING, refusal.reason, refusal.message):
            self._record_event(f"Resize{refusal.reason}", f"Pod resize {refusal.reason}", refusal.message)
            pod.changed(urgent=True)

    # --- applying ---

    def follow(self) -> None:
        """Go on, now that something of the pod changed."""
        if self._due and (self._task is None or self._task.done()):
            self._task = self._spawn(self._run())

    @property
    def _due(self) -> bool:
        pod = self._pod
        return (
            pod.sandbox is not None
            and not pod.stopping
            and (RESIZE_IN_PROGRESS in pod.local.resizes or bool(self._behind()))
        )

    def _behind(self) -> list[tuple[Container, ContainerLocal]]:
        """The containers whose resources differ from the pod's allocation."""
        spec, found = self._pod.pod.spec, []
        for container in (*spec.init_containers, *spec.containers):
            local = self._pod.local.find(container.name)
            if local is not None and isinstance(local.state, Running) and local.applied != container.resources:
                found.append((container, local))
        return found

    async def _run(self) -> None:
        pod, failures = self._pod, 0
        with suppress(Stopping):
            while self._due:
                try:
                    if not await pod.unless_stopping(self._apply()):
                        return  # `follow` is called when what it waits for happens
                except Stopping:
                    raise
                except Exception as error:
                    if not isinstance(error, rt.RuntimeFailure):
                        log.exception("pod %s could not be resized", pod.pod.key)
                    failures += 1
                    if self._note(RESIZE_IN_PROGRESS, "Error", str(error)):
                        self._record_event("ResizeError", "Pod resize error", str(error))
                        pod.changed(urgent=True)
                    await pod.pause(backoff.retry_delay(failures))
                else:
                    self._applied()

    async def _apply(self) -> bool:
        """Apply the pod's allocation to its running containers. False: containers must end first."""
        pod, runtime = self._pod, self._pod.host.runtime
        uid, whole = pod.pod.uid, True
        await runtime.update_sandbox(uid, bounds(pod.pod, pod.local))  # never less than one of its containers has
        for container, local in self._behind():
            if _needs_restart(container, local.applied):
                pod.renew(container.name, f"Container {container.name} resize requires restart")
                whole = False
                continue
            try:
                enforced = resources(pod.pod, container, pod.host.node.memory_bytes)
                await runtime.update_container(local.container_id, enforced)
            except rt.NotFound:
                whole = False
            else:
                local.applied = container.resources
        if whole:
            await runtime.update_sandbox(uid, bounds(pod.pod, pod.local))
        return whole

    def _applied(self) -> None:
        pod = self._pod
        if self._behind():
            return  # its allocation changed meanwhile
        if pod.local.resizes.pop(RESIZE_IN_PROGRESS, None) is not None:
            self._record_event("ResizeCompleted", "Pod resize completed")
        pod.changed(urgent=True)

    # --- reporting ---

    def _note(self, kind: str, reason: str, message: str) -> bool:
        """Set a condition; return whether it changed."""
        known, generation = self._pod.local.resizes.get(kind), self._pod.desired.metadata.generation
        since = known.since if known is not None else rfc3339(self._pod.host.clock.now())
        new = self._pod.local.resizes[kind] = ResizeLocal(reason, message, generation, since)
        return new != known

    def _record_event(self, reason: str, what: str, error: str = "") -> None:
        """An event with the resources concerned, as the kubelet words it."""
        pod = self._pod.desired
        summary: dict[str, Any] = {
            key: [{"name": one.name, "resources": one.resources.to_dict()} for one in containers]
            for key, containers in (("initContainers", pod.spec.init_containers), ("containers", pod.spec.containers))
            if containers
        }
        summary["generation"] = pod.metadata.generation
        if error:
            summary["error"] = error
        text = f"{what}: {msgspec.json.encode(summary).decode()}"
        self._pod.host.events.pod(pod, reason, text, warning=bool(error))


def _needs_restart(container: Container, before: ResourceRequirements | None) -> bool:
    """Whether a container's resize policy requires a restart for this change."""
    if before is None:
        return False
    now = container.resources
    changed = {
        name
        for name in ("cpu", "memory")
        for old, new in ((before.limits, now.limits), (before.requests, now.requests))
        if quantity.parse(old.get(name, "0")) != quantity.parse(new.get(name, "0"))
    }
    return any(
        one.restart_policy == "RestartContainer" and one.resource_name in changed for one in container.resize_policy
    )
