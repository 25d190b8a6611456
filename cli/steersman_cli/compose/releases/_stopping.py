"""Stops and starts a project's services.

A service stops in place: its pods stay, with their containers' files and logs. `halt` instead removes the pods. It is
for containers that are replaced or removed, and for those that cannot stop in place, because their agent or their
`steer` was older.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Iterator
from functools import partial
from typing import Any, Final

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.types.meta import ObjectMeta
from steersman_cli import sleeping
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _requests, _states
from steersman_cli.compose.releases._polling import Poller
from steersman_cli.compose.releases._states import STOPPED, Service
from steersman_common import scaledtozero
from steersman_common.notfound import ignoring
from steersman_common.pods import exits, stopping
from steersman_common.pods.stopping import STOPPED_WORKLOAD, Request
from steersman_storage.updates import update_object

REPLICAS: Final = "compose.steersman.io/replicas"  # annotation of a Deployment without pods: the replicas to restore


class Stopper:
    """Stops and starts the services of one Compose project in one namespace. `say` gets warnings and notes."""

    def __init__(self, client: AsyncClient, project: str, namespace: str, say: Callable[[str], None]) -> None:
        self.poller = Poller(client, project, namespace)
        self._client = client
        self._project = project
        self._namespace = namespace
        self._say = say

    async def services(self) -> dict[str, Service]:
        return await _states.services(self._client, self._namespace, self._project)

    async def named(self, names: Collection[str]) -> dict[str, Service]:
        """Return those of some services that exist."""
        return {name: service for name, service in (await self.services()).items() if name in names}

    async def delete(self, kind: str, name: str, *, wait: bool = False, grace: int | None = None) -> None:
        """Delete an object if it exists. With `wait`, return when it and its pods are gone."""
        with ignoring("NotFound"):
            propagation: Any = "Foreground" if wait else "Background"
            result = await self._client.delete(kind, name, self._namespace, propagation=propagation, grace=grace)
            for warning in result.warnings:
                self._say(f"Warning: {warning}")
        if wait:
            await self._await_deletion(kind, name)

    async def _await_deletion(self, kind: str, name: str) -> None:
        while await self.poller.exists(kind, name):
            if not await self.poller.pause():
                return  # in a simulation, nothing changes any more

    # --- stopping ---

    async def stop(
        self, names: Collection[str], project: Project | None, grace: int | None = None, *, restarting: bool = False
    ) -> dict[str, Service]:
        """Stop services, each before its dependencies. Return the services that exist."""
        existing = await self.named(names)
        if not restarting:
            for service in existing.values():
                if service.kind == "deployments":
                    await sleeping.prevent_wake(self._client, "Deployment", service.name, self._namespace, self._say)
        for wave in waves(existing, project):
            await asyncio.gather(*(self.stop_service(existing[name], grace, restarting=restarting) for name in wave))
        return existing

    async def stop_service(
        self, service: Service, grace: int | None = None, *, restarting: bool = False, signal: str | None = None
    ) -> None:
        """Stop a service's containers in place. `grace` replaces `stop_grace_period`, and `signal` the whole procedure.

        If the service is `restarting`, requests keep waiting for it.
        """
        if _requests.are_taken_by(service):
            await self._update(service, partial(_mark_stopped, restarting=restarting))
            request = Request(stop=True, grace=grace, signal=signal)
            if await _requests.carry_out(self.poller, service, request, self._say):
                return
        await self.halt(service, grace, restarting=restarting)

    async def _update(self, service: Service, change: Callable[[Document], None]) -> None:
        await update_object(self._client, service.kind, service.name, self._namespace, change)

    async def halt(self, service: Service, grace: int | None = None, *, restarting: bool = False) -> None:
        """Remove a service's containers with their files, and wait until they are gone. See `stop_service`."""
        if service.kind == "jobs" and all(container.pod.finished for container in service.containers):
            return
        await self._update(service, partial(_remove_pods, restarting=restarting))
        while pods := await self.poller.unfinished_pods(service):
            for pod in pods:
                if service.kind == "cronjobs" and pod.metadata.controller is not None and not pod.deleting:
                    await self.delete("jobs", pod.metadata.controller.name)
                # A grace period of 0 would remove the pod before its container has stopped.
                if grace is not None and (pod.metadata.deletion_grace_period_seconds or 0) > max(1, grace):
                    await self.delete("pods", pod.name, grace=max(1, grace))
            if not await self.poller.pause():
                return  # in a simulation, nothing changes any more

    # --- starting ---

    async def resume(self, service: Service, replicas: int | None = 1) -> None:
        """Start a service that is stopped or has exited. `replicas` is for a Deployment that was scaled to zero by hand."""
        await self.rerun_exited(service)
        if not service.is_halted:
            return
        await self.forget_exits(service)
        before = service.workload["metadata"].get("annotations", {}).get(REPLICAS)
        specs: dict[str, Document] = {
            "deployments": {"replicas": int(before) if before else replicas},
            "jobs": {"suspend": False},
            "cronjobs": {"suspend": False},
            "daemonsets": {"template": {"spec": {"nodeSelector": None}}},
        }
        await self._client.patch(service.kind, service.name, {"spec": specs[service.kind]}, self._namespace)

    async def rerun_exited(self, service: Service, *, also_restarting: bool = False) -> bool:
        """Start the containers that were stopped, have exited or cannot start. Return whether there were any.

        With `also_restarting`, those that wait for their next restart start at once.
        """
        if service.is_stopped_in_place:
            unmark = {"metadata": {"annotations": dict.fromkeys((STOPPED_WORKLOAD, scaledtozero.RESTARTING))}}
            await self._client.patch(service.kind, service.name, unmark, self._namespace)
        idle = service.idle(also_restarting=also_restarting)
        kept = {container.pod.uid for container in idle if container.starts_in_place}
        if kept:
            await _requests.carry_out(self.poller, service, Request(), self._say, only=kept)
        await asyncio.gather(
            *(self.delete("pods", each.pod.name, wait=True) for each in idle if each.pod.uid not in kept)
        )
        if idle or service.exited:
            await self.forget_exits(service)
        return bool(idle or service.exited or service.is_stopped_in_place)

    async def forget_exits(self, service: Service) -> None:
        """Let a Deployment replace the pods whose containers had exited. Delete or start those pods first."""
        name = _states.service_of(service.workload)
        for replica_set in await _states.sets_with_exits(self._client, self._namespace, self._project, name):
            with ignoring("NotFound"):
                await self._client.patch(
                    "replicasets", replica_set["metadata"]["name"], exits.patch({}), self._namespace
                )


def waves(names: Iterable[str], project: Project | None) -> Iterator[list[str]]:
    """Groups of services that can stop together, because none of the remaining services depends on them."""
    remaining = set(names)
    while remaining:
        needed = {other for name in remaining for other in project.dependencies(name)} if project else set()
        yield sorted(remaining - needed)
        remaining &= needed


def _is_stopped_by_user(workload: Document) -> bool:
    metadata = ObjectMeta.from_dict(workload["metadata"])
    return stopping.is_workload_stopped(metadata.annotations) and not scaledtozero.is_restarting(metadata)


def _mark_stopped(workload: Document, *, restarting: bool) -> None:
    """Keep a workload from creating pods. Of all workloads, only a Deployment gets a new generation for that."""
    metadata = workload["metadata"]
    annotations = metadata.setdefault("annotations", {})
    if not restarting:
        annotations.pop(scaledtozero.RESTARTING, None)
    elif not stopping.is_workload_stopped(annotations):
        annotations[scaledtozero.RESTARTING] = str(metadata.get("generation", 0) + (workload["kind"] == "Deployment"))
    annotations[STOPPED_WORKLOAD] = "true"


def _remove_pods(workload: Document, *, restarting: bool) -> None:
    """Change a workload so that it wants no pods. A Deployment records its replicas for `resume`."""
    metadata, spec = workload["metadata"], workload["spec"]
    annotations = metadata.setdefault("annotations", {})
    restarting = restarting and not _is_stopped_by_user(workload)
    annotations.pop(STOPPED_WORKLOAD, None)
    if not restarting:
        annotations.pop(scaledtozero.RESTARTING, None)
    if workload["kind"] in ("Job", "CronJob"):
        spec["suspend"] = True
    elif workload["kind"] == "DaemonSet":
        spec["template"]["spec"].setdefault("nodeSelector", {})[STOPPED] = "true"
    elif spec.get("replicas"):
        annotations[REPLICAS] = str(spec["replicas"])
        if restarting:
            annotations[scaledtozero.RESTARTING] = str(metadata.get("generation", 0) + 1)
        spec["replicas"] = 0
