"""Tries a migration plan in a simulation of the target cluster, with the real admission checks and scheduler.

The simulated volumes can be mounted on any node. Each real volume then goes to the node where its pod was scheduled.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from steersman._mergepatch import merge_patch
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.simulation import simulate
from steersman.types import Node
from steersman_cli.migration.inventory import CLAIM, key, name, namespace, pod_template, uid
from steersman_cli.migration.plan import Level, Plan
from steersman_common.backups.savedobjects import core_kind, is_history
from steersman_common.volumes.builder import Settings, build_volume, request_of
from steersman_storage.backup.restoring.writer import ObjectWriter, with_warnings
from steersman_storage.volumes.companions import ClaimUsers
from steersman_storage.volumes.orphaned import VolumeError
from steersman_storage.volumes.placement import NodeFinder, ready_node

ON_ANY_NODE = Settings(parent="/simulated", is_shared=True)
NO_NODE = Node.from_dict({"metadata": {"name": ""}})
REFUSALS = ("Invalid", "BadRequest", "Forbidden", "NotFound", "MethodNotAllowed", "RequestEntityTooLarge")


class _Recorder:
    """Turns the warnings and refusals of the API into findings."""

    def __init__(self, plan: Plan) -> None:
        self._plan = plan
        self.warnings: list[str] = []

    @contextmanager
    def attempt(self, document: Document) -> Iterator[None]:
        self.warnings.clear()
        try:
            yield
        except ApiError as error:
            if error.reason not in REFUSALS:
                raise
            level = Level.BLOCKER if core_kind(document) in (CLAIM, "PersistentVolume", "Namespace") else Level.PROBLEM
            self._plan.drop(level, document, f"this cluster refuses it: {error.message}")
        if is_history(document):
            return
        for warning in self.warnings:
            self._plan.note(Level.WARNING, document, warning)


async def rehearse(client: AsyncClient, plan: Plan) -> None:
    """Add the simulation's findings to a plan, and choose the nodes of its copies. Raises ApiError, VolumeError."""
    async with simulate(client) as simulation:
        recorder = _Recorder(plan)
        reporting = with_warnings(simulation.client, lambda _document, warning: recorder.warnings.append(warning))
        writer = ObjectWriter(reporting, recorder.warnings.append)
        foundations, others = plan.stages()
        await writer.write_all(foundations, {}, recorder.attempt)
        await simulation.pause(1)  # wait for the default ServiceAccounts
        for entry in plan.copies:
            if not entry.is_done and uid(entry.claim) in plan.objects:
                with recorder.attempt(entry.claim):
                    await writer.create(
                        merge_patch(entry.claim, {"spec": {"volumeName": f"migrated-{uid(entry.claim)}"}})
                    )
                    claim = await simulation.client.get(CLAIM, name(entry.claim), namespace(entry.claim))
                    volume_name = claim["spec"].get("volumeName") or f"migrated-{uid(claim)}"
                    await simulation.client.create(build_volume(volume_name, request_of(claim), ON_ANY_NODE, NO_NODE))
        await writer.write_all(others, plan.objects, recorder.attempt, with_status=True)
        forecast = await simulation.foretell()
        pods = [pod for chosen in plan.namespaces for pod in (await simulation.client.list("pods", chosen)).items]
    for pod in (*forecast.pending, *(refused for refused in forecast.refused if refused.kind == "Pod")):
        subject = re.sub(r"\.[^/]{0,253}/", "/", pod.workload) or f"pod/{pod.name}"
        if pod.namespace in plan.namespaces:
            plan.note(Level.PROBLEM, f"{pod.namespace}/{subject}", f"a pod would not start: {pod.reason}")
    await choose_nodes(client, plan, pods)


async def choose_nodes(client: AsyncClient, plan: Plan, pods: Sequence[Document]) -> None:
    """Choose the node for each copied claim, given the simulation's pods. Raises ApiError, VolumeError.

    Local volumes that are mounted together share a node. The simulation has not tried stopped workloads and CronJobs,
    and may have spread the pods of one claim. The real scheduler is asked about those.
    """
    workloads = [
        document for document in plan.objects.values() if pod_template(document) and core_kind(document) != "Pod"
    ]
    users = ClaimUsers(pods, workloads)
    finder = NodeFinder(client, plan.target.of_kind("Node"), [], users)
    local_claims = {key(entry.claim) for entry in plan.copies if not entry.settings.is_shared}
    shared_claims = [{key(entry.claim)} for entry in plan.copies if entry.settings.is_shared]
    for group in (*users.groups(local_claims), *shared_claims):
        copies = [entry for entry in plan.copies if key(entry.claim) in group]
        node = next((entry.node for entry in copies if entry.node), plan.options.node)
        simulated = [pod["spec"].get("nodeName") for pod in users.all_of(group)]
        if len(set(simulated)) == 1 and simulated[0] and node in ("", simulated[0]):
            node = simulated[0]
        elif not all(entry.is_done for entry in copies):
            fit = await finder.fit(group, needs_btrfs=any(entry.settings.is_replicated for entry in copies))
            candidates = fit.nodes or finder.last_resorts(group)
            if not node and not candidates:
                raise VolumeError("no node is Ready: see `steer get nodes`")
            node = node or min(candidates, key=lambda name: name not in simulated)
            if group <= local_claims and (warning := fit.warning(group, node)):
                level = Level.WARNING if fit.doubt or plan.options.node else Level.PROBLEM
                plan.note(level, copies[0].claim, warning)
        for entry in copies:
            entry.node = entry.node or ready_node(finder.nodes, node).name
        if group <= local_claims:
            finder.place(group, node)
