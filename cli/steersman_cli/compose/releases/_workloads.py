"""Brings one service's workload to a release. The live object decides what must change, not an earlier record."""

from __future__ import annotations

import copy
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from steersman.client import AsyncClient
from steersman.clock import SystemClock, rfc3339_micro
from steersman.document import Document
from steersman_cli import sleeping
from steersman_cli.compose.conversion import _binds, scheduling
from steersman_cli.compose.conversion._services import written_volumes
from steersman_cli.compose.releases import _removal, _requests, _states
from steersman_cli.compose.releases._contents import RECORDED, Plan
from steersman_cli.compose.releases._objects import Objects
from steersman_cli.compose.releases._removal import Remover
from steersman_cli.compose.releases._states import STOPPED, Service
from steersman_common.notfound import ignoring
from steersman_common.pods.compose import CONFIG_HASH
from steersman_common.wellknown import RESTARTED_AT


@dataclass(frozen=True, slots=True)
class Outcome:
    """What has happened to a service.

    Attributes:
        is_renewed: it gets new containers.
        outdated: the UIDs of the pods that are being replaced although they have the release's hash.
    """

    summary: str
    has_written: bool = True
    is_renewed: bool = False
    outdated: set[str] = field(default_factory=set)


class Workloads:
    """Writes the workloads of one project."""

    def __init__(
        self, client: AsyncClient, objects: Objects, remover: Remover, namespace: str, say: Callable[[str], None]
    ) -> None:
        self._client = client
        self._objects = objects
        self._remover = remover
        self._namespace = namespace
        self._say = say
        self._autoscaled: set[str] | None = None

    async def resume(self, plan: Plan, old: Service) -> Outcome:
        """Start a service with the configuration that it has."""
        await self._remover.resume(old, plan.workload["spec"].get("replicas"))
        return Outcome("started", is_renewed=old.is_stopped and old.starts_with_new_pods)

    async def replace(
        self,
        plan: Plan,
        old: Service | None,
        annotations: Mapping[str, str],
        *,
        force: bool,
        keep: bool,
        stopped: bool,
        restart: bool = False,
    ) -> Outcome:
        """Give a service a release's workload. With `keep`, a running Job stays even if it differs.

        With `restart`, unchanged containers are restarted. Those of a `start-first` service are replaced instead.
        """
        if old is not None and restart and not force and not stopped:
            force = old.kind == "jobs" or scheduling.has_overlap(plan.workload) or not _requests.are_taken_by(old)
            if not force and plan.is_run_by(old):
                await self._remover.stop_service(old, restarting=True)
                old = (await self._remover.services()).get(_states.service_of(old.workload))
        if old is not None and old.kind == "jobs" and not force and _is_job_resumed(plan, old, keep=keep):
            return await self.resume(plan, old)
        if old is not None and not keep and not plan.is_run_by(old):
            self._report_dropped_volumes(old, plan.workload)
        if old is not None and old.kind == "jobs" and _is_job_kept(plan, old, force=force, keep=keep):
            return Outcome("is up to date", has_written=False)
        if old is not None and (old.kind == "jobs" or old.workload["kind"] != plan.workload["kind"]):
            await self._remover.delete(old.kind, old.name, wait=True)  # a Job is immutable
            old = None
        if old is None:
            await self._objects.write(_stopped(plan.workload) if stopped else plan.workload, None, annotations)
            return Outcome("started", is_renewed=True)
        return await self._update(plan, old, annotations, force=force, stopped=stopped)

    async def _update(
        self, plan: Plan, old: Service, annotations: Mapping[str, str], *, force: bool, stopped: bool
    ) -> Outcome:
        manifest = copy.deepcopy(plan.workload)
        config_hash = _states.config_hash(manifest)
        is_unchanged = _states.config_hash(old.workload) == config_hash
        # After a failed `start-first` update, the release's containers still run beside those of the workload.
        survivors = [each.pod for each in old.containers if not each.is_leaving and not each.pod.finished]
        has_stops = old.is_stopped_in_place or any(each.has_stop_request for each in old.containers)
        survivors = [
            pod for pod in survivors if pod.metadata.annotations.get(CONFIG_HASH) == config_hash and not has_stops
        ]
        before = old.workload["spec"]["template"]
        marks = (
            before["metadata"]["annotations"]
            if is_unchanged
            else next((pod.metadata.annotations for pod in survivors), {})
        )
        restarted_at = marks.get(RESTARTED_AT)
        has_exits = False
        live = old.workload
        if stopped and is_unchanged and old.is_stopped_in_place:
            return Outcome("stays stopped", has_written=False)
        if stopped or (force and not scheduling.has_overlap(manifest)) or (has_stops and (force or not is_unchanged)):
            await self._remover.halt(old, restarting=not stopped)
            live = await self._client.get(old.kind, old.name, self._namespace)
        elif is_unchanged and (force or RECORDED not in old.workload["metadata"].get("annotations", {})):
            restarted_at = rfc3339_micro(SystemClock().now())
        elif is_unchanged:
            has_exits = await self._remover.rerun_exited(old)
        if restarted_at:
            manifest["spec"]["template"]["metadata"]["annotations"][RESTARTED_AT] = restarted_at
        replicas = old.workload["spec"].get("replicas")
        if replicas and replicas != manifest["spec"]["replicas"] and await self._is_autoscaled(old):
            manifest["spec"]["replicas"] = replicas
        stored = await self._objects.write(_stopped(manifest) if stopped else manifest, live, annotations)
        if old.exited and not has_exits:
            await self._remover.forget_exits(old)
        if stopped:
            return Outcome("stays stopped")
        has_new_template = stored["spec"]["template"] != before
        if has_new_template and not is_unchanged and survivors and not force:
            return Outcome("keeps the containers that it still has")
        if has_new_template or force or has_exits or old.is_stopped:
            is_renewed = has_new_template or force or old.starts_with_new_pods
            outdated = {each.pod.uid for each in old.containers} if is_unchanged and has_new_template else set()
            return Outcome("started", is_renewed=is_renewed, outdated=outdated)
        if stored["spec"].get("replicas") != replicas:
            return Outcome(f"scaled to {stored['spec']['replicas']}")
        if stored["spec"] != old.workload["spec"]:
            return Outcome("has new settings, and keeps its containers")
        return Outcome("is up to date", has_written=False)

    async def _is_autoscaled(self, service: Service) -> bool:
        if self._autoscaled is None:
            self._autoscaled = set()
            with ignoring("Forbidden"):
                for autoscaler in (await self._client.list(sleeping.AUTOSCALERS, self._namespace)).items:
                    if (target := autoscaler["spec"]["scaleTargetRef"])["kind"] == "Deployment":
                        self._autoscaled.add(target["name"])
        return service.name in self._autoscaled

    def _report_dropped_volumes(self, old: Service, new: Document) -> None:
        """Say where the data of an anonymous volume stays if the new container no longer mounts it."""
        for name in sorted(_removal.claims_of([old.workload]) - _removal.claims_of([new])):
            claim = self._objects.live.get(("PersistentVolumeClaim", name))
            if claim and (path := claim["metadata"].get("annotations", {}).get(_binds.ANONYMOUS)):
                self._say(
                    f"Warning: service {_states.service_of(new)} no longer mounts its anonymous volume at {path}. "
                    f"The data stays in the claim {name}"
                )


def overlap_s(workload: Document) -> float:
    """Return how much longer an update takes because each old container waits for its successor's `monitor`."""
    return float(workload["spec"].get("minReadySeconds", 0) * workload["spec"].get("replicas", 1))


def competes(first: Document, second: Document) -> bool:
    """Whether two long-running workloads write to the same volume, or may need the same ports of a node."""
    if "Job" in (first["kind"], second["kind"]):
        return False
    templates = [workload["spec"]["template"] for workload in (first, second)]
    shared_volumes = written_volumes(templates[0]) & written_volumes(templates[1])
    return bool(shared_volumes) or all(template["spec"].get("hostNetwork") for template in templates)


def _is_job_resumed(plan: Plan, old: Service, *, keep: bool) -> bool:
    """Whether a Job that was stopped in place runs again, with its files."""
    is_whole = bool(old.current) and all(each.has_stop_request and each.starts_in_place for each in old.current)
    return is_whole and (keep or _is_same_job(plan, old))


def _is_same_job(plan: Plan, old: Service) -> bool:
    return plan.is_run_by(old) and old.workload["spec"]["parallelism"] == plan.workload["spec"]["parallelism"]


def _is_job_kept(plan: Plan, old: Service, *, force: bool, keep: bool) -> bool:
    """A finished Job runs again, as an exited container does with Docker."""
    if not old.current or any(container.state != "running" for container in old.current):
        return False
    if force and not plan.is_migration:
        return False
    return keep or _is_same_job(plan, old)


def _stopped(workload: Document) -> Document:
    workload = copy.deepcopy(workload)
    if workload["kind"] == "Deployment":
        workload["spec"]["replicas"] = 0
    elif workload["kind"] == "Job":
        workload["spec"]["suspend"] = True
    else:
        workload["spec"]["template"]["spec"]["nodeSelector"] = {STOPPED: "true"}
    return workload
