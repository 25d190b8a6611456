"""Predicts what draining a node would do to the applications, by draining it in a simulation of the cluster."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.simulation import Simulation, simulate
from steersman.types import Node, Pod
from steersman_cli.commands.admin.drain import partition_pods, remove_pod
from steersman_cli.commands.admin.reboots import marks
from steersman_cli.commands.admin.reboots.workloads import Workload, read_workloads, scheduling_problem
from steersman_common.pods import stopping


@dataclass(frozen=True, slots=True)
class Allowed:
    """The losses that the owner accepts. The names are those of the playbook's variables."""

    delete_emptydir_data: bool = False
    force: bool = False


@dataclass(slots=True)
class Effects:
    """What a drain would do, as one line for each pod or workload.

    Attributes:
        deleted_data: pods whose temporary volumes are deleted.
        unreplaced: pods that nothing replaces.
        blocked: pods that can never be evicted.
        outages: workloads that are down or lack replicas for a while.
    """

    deleted_data: list[str] = field(default_factory=list)
    unreplaced: list[str] = field(default_factory=list)
    blocked: list[str] = field(default_factory=list)
    outages: list[str] = field(default_factory=list)

    def obstacles(self, allowed: Allowed) -> list[str]:
        """Return the reasons not to drain, each with its way out."""
        lines = list(self.blocked)
        if not allowed.delete_emptydir_data:
            lines += [f"{line}. To allow that, pass -e delete_emptydir_data=true" for line in self.deleted_data]
        if not allowed.force:
            lines += [f"{line}. To allow that, pass -e force=true" for line in self.unreplaced]
        return lines

    def announcements(self) -> list[str]:
        return [*self.deleted_data, *self.unreplaced, *self.outages]


async def pods_to_evict(client: AsyncClient, node: str) -> list[Pod]:
    """Return the pods that a drain evicts, except finished ones. A reboot does not harm those, and they have logs."""
    to_evict, _ = await _partition(client, node)
    return to_evict


async def _partition(client: AsyncClient, node: str) -> tuple[list[Pod], list[Pod]]:
    """Return the pods to evict, and those that stay because an eviction would only delete their containers' files."""
    pods = await client.list(Pod, "", fields=f"spec.nodeName={node}")
    evictable, _, _, _ = partition_pods([pod for pod in pods if not pod.finished])
    others = [other for other in await client.list(Node) if other.name != node]
    can_move = any(other.ready and not other.spec.unschedulable for other in others)
    to_evict: list[Pod] = []
    staying: list[Pod] = []
    for pod in evictable:
        is_kept = stopping.takes_requests(pod) and not pod.deleting
        stays = is_kept and (stopping.is_stopped(pod) or (not can_move and pod.spec.restart_policy == "Always"))
        (staying if stays else to_evict).append(pod)
    return to_evict, staying


def temporary_data(pod: Pod) -> list[str]:
    """Return the names of the volumes that are deleted with a pod."""
    return [volume.name for volume in pod.spec.volumes if volume.empty_dir is not None or volume.ephemeral is not None]


def losses(pods: Iterable[Pod]) -> Effects:
    """Return the effects that the pods' own fields show."""
    effects = Effects()
    for pod in pods:
        if pod.deleting:
            continue
        if volumes := temporary_data(pod):
            effects.deleted_data.append(f"pod {pod.key} loses the data of its temporary volume {', '.join(volumes)}")
        if pod.metadata.controller is None:
            effects.unreplaced.append(f"pod {pod.key} has no controller, so nothing replaces it")
    return effects


async def predict(client: AsyncClient, node: Document, nodes: Sequence[Document]) -> Effects:
    """Predict a node's turn. Raises ApiError."""
    name = node["metadata"]["name"]
    pods, staying = await _partition(client, name)
    effects = losses(pods)
    effects.outages += [f"pod {pod.key} is down until {name} is back" for pod in staying if pod.ready]
    if not pods:
        return effects
    async with simulate(client) as copy:
        for other in filter(marks.is_unfinished, nodes):  # its turn will be over by then
            await marks.change_node(copy.client, other["metadata"]["name"], marks.release)
        await copy.foretell()
        await _drain_copy(copy, name, effects, stays_cordoned=marks.is_cordoned_by_owner(node))
    return effects


async def _drain_copy(copy: Simulation, node: str, effects: Effects, *, stays_cordoned: bool) -> None:
    before = await read_workloads(copy.client)
    await marks.change_node(copy.client, node, lambda document: marks.begin(document, {}, ()))
    pods = await pods_to_evict(copy.client, node)
    for pod in pods:
        try:
            await remove_pod(copy.client, pod)
        except ApiError as error:
            effects.blocked.append(
                f"pod {pod.key} cannot be evicted: {error.message.rstrip('.')}. Add a replica or relax the budget, "
                "or delete the pod yourself"
            )
    forecast = await copy.foretell()
    stopped = {f"{thing.namespace}/{thing.name}" for thing in forecast.removed if thing.kind == "Pod"}
    for pod in pods:
        owner = pod.metadata.controller
        if owner is not None and owner.kind == "Job" and pod.key in stopped:
            effects.unreplaced.append(f"pod {pod.key} is not replaced, because its Job {owner.name} has no retry left")
    for workload, after in _affected(before, await read_workloads(copy.client), node):
        homeless = [pod for pod in after.pods if scheduling_problem(pod)]
        if stays_cordoned and homeless and after.ready < workload.ready:
            effects.unreplaced.append(
                f"{workload} has a pod that no other node can run, so nothing replaces it until you uncordon {node}"
            )
        elif outage := describe_outage(workload, after, node):
            effects.outages.append(outage)


def _affected(
    before: Mapping[str, Workload], after: Mapping[str, Workload], node: str
) -> Iterator[tuple[Workload, Workload]]:
    for key, workload in before.items():
        if workload.kind != "DaemonSet" and key in after and any(pod.ready for pod in workload.pods_on(node)):
            yield workload, after[key]


def describe_outage(before: Workload, after: Workload, node: str) -> str:
    """Say how a workload suffers from a node's turn, or return "". `after` is its state once the node is drained."""
    elsewhere = sum(pod.ready and pod.spec.node_name != node for pod in after.pods)
    if elsewhere < min(before.ready, before.desired):
        state = f"has only {elsewhere} of {before.desired} replicas" if elsewhere else "is down"
        problem = next(filter(None, map(scheduling_problem, after.pods)), "")
        reason = f" ({problem.partition(' preemption:')[0].rstrip('.')})" if problem else ""
        return f"{before} {state} until {node} is back, because no other node can run its pod{reason}"
    if before.binding_claim:
        return f"{before} is down while it moves, because its replicas share the claim {before.binding_claim}"
    if before.ready == 1:
        return f"{before} is down while it moves, because it has only one ready replica"
    return ""
