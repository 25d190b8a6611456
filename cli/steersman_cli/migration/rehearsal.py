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
from steersman_cli.migration.inventory import CLAIM, claims_of, key, name, namespace, pod_template, uid
from steersman_cli.migration.plan import Level, Plan
from steersman_common.backups.savedobjects import core_kind, is_history
from steersman_common.volumes.builder import Settings, build_volume, request_of
from steersman_storage.backup.writer import ObjectWriter, with_warnings
from steersman_storage.volumes import placement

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
    choose_nodes(plan, pods)


def choose_nodes(plan: Plan, pods: Sequence[Document]) -> None:
    """Choose the node for each copied claim. Local volumes that are mounted together share a node. Raises VolumeError."""
    nodes = {name(node): Node.from_dict(node) for node in plan.target.of_kind("Node")}
    users = [*pods, *filter(pod_template, plan.objects.values())]
    local_claims = {key(entry.claim) for entry in plan.copies if not entry.settings.is_shared}
    groups = [{key(entry.claim)} for entry in plan.copies]
    for mounted in filter(None, (claims_of(user) & local_claims for user in users)):
        merged = mounted.union(*(group for group in groups if group & mounted))
        groups = [merged, *(group for group in groups if not group & mounted)]
    for group in groups:
        copies = [entry for entry in plan.copies if key(entry.claim) in group]
        specs = [pod_template(user)["spec"] for user in users if claims_of(user) & group]
        node = next((entry.node for entry in copies if entry.node), plan.options.node) or _best_node(specs, nodes)
        for entry in copies:
            entry.node = entry.node or placement.ready_node(nodes, node).name
            if not all(_matches(spec, nodes[node]) for spec in specs if node in nodes and group <= local_claims):
                plan.note(
                    Level.PROBLEM,
                    entry.claim,
                    f"goes to {node}, which does not match its pods' nodeSelector. Label a node",
                )


def _matches(pod_spec: Document, node: Node) -> bool:
    return bool(pod_spec.get("nodeSelector", {}).items() <= node.metadata.labels.items())


def _best_node(pod_specs: Sequence[Document], nodes: dict[str, Node]) -> str:
    constrained_first = sorted(pod_specs, key=lambda spec: "affinity" not in spec)
    scheduled: list[str] = [spec["nodeName"] for spec in constrained_first if spec.get("nodeName") in nodes]
    candidates = scheduled or placement.schedulable(nodes)
    ready = [node.name for node in nodes.values() if node.ready]
    return next(
        (node for node in (*candidates, *ready) if all(_matches(spec, nodes[node]) for spec in pod_specs)),
        candidates[0],
    )
