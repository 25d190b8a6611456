"""Spreads the Deployments that the drains have moved, because the last node to be rebooted has none of their pods.

A pod is evicted only if its Deployment is complete, and if its replacement lands on an emptier node in a simulation.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from functools import partial

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.simulation import simulate
from steersman.types import Deployment, Node, Pod
from steersman_cli.commands.admin.drain import remove_pod
from steersman_cli.commands.admin.reboots import marks
from steersman_cli.commands.admin.reboots.effects import Allowed, losses
from steersman_cli.commands.admin.reboots.turn import evict, wait_until_solved
from steersman_cli.commands.admin.reboots.workloads import Workload, read_workloads
from steersman_cli.framework.output import print_line


async def spread(client: AsyncClient, allowed: Allowed, timeout_s: float) -> None:
    """Spread the Deployments that the Nodes record as moved, and then remove those records."""
    nodes = [node for node in await client.list("v1/Node") if marks.moved(node)]
    for key in sorted(set().union(*map(marks.moved, nodes))):
        await _spread_deployment(client, key, allowed, timeout_s)
    for node in nodes:
        await marks.change_node(client, node["metadata"]["name"], marks.forget_moves)


async def _spread_deployment(client: AsyncClient, key: str, allowed: Allowed, timeout_s: float) -> None:
    nodes = [node.name for node in await client.list(Node) if node.ready and not node.spec.unschedulable]
    while (before := await _read(client, key)) and (pod := surplus_pod(before, nodes)):
        if reason := await _reason_to_stay(client, before, pod, allowed):
            print_line(f"{before} was not spread further, because {reason}")
            return
        await evict(client, pod, timeout_s)
        await wait_until_solved(client, partial(_replacement_problem, client, before), timeout_s)
        after = await _read(client, key)
        if after is None or crowding(after) >= crowding(before):
            print_line(f"{before} was not spread further, because the scheduler chose no emptier node")
            return


def _pods_by_node(workload: Workload) -> Counter[str]:
    return Counter(pod.spec.node_name for pod in workload.pods)


def crowding(workload: Workload) -> int:
    """Return a number that falls exactly when a pod moves to a node that had at least two pods fewer."""
    return sum(count**2 for count in _pods_by_node(workload).values())


def surplus_pod(workload: Workload, nodes: Collection[str]) -> Pod | None:
    """Return a pod of the fullest of the nodes, if another of them has at least two pods fewer."""
    counts = _pods_by_node(workload)
    fullest = max(nodes, key=lambda node: counts[node], default="")
    if workload.binding_claim or all(counts[fullest] - counts[node] < 2 for node in nodes):
        return None
    return workload.pods_on(fullest)[0]


async def _reason_to_stay(client: AsyncClient, workload: Workload, pod: Pod, allowed: Allowed) -> str:
    status = (await client.get(Deployment, workload.name, workload.namespace)).status
    if not workload.ready == len(workload.pods) == workload.desired == status.updated_replicas:
        return f"not all its pods are ready and up to date: see `{workload.why}`"
    if losses([pod]).obstacles(allowed):
        return "its pods would lose the data of their temporary volumes"
    async with simulate(client) as copy:
        try:
            await remove_pod(copy.client, pod)
        except ApiError as error:
            return f"pod {pod.name} cannot be evicted: {error.message}"
        await copy.foretell()
        after = await _read(copy.client, workload.key)
    if after is None or after.ready < workload.ready or crowding(after) >= crowding(workload):
        return "the scheduler would choose no emptier node"
    return ""


async def _replacement_problem(client: AsyncClient, before: Workload) -> str:
    workload = await _read(client, before.key)
    if workload is None or workload.has_recovered(before.ready, is_cordoned=False):
        return ""
    return f"the new pod of {workload} is not ready: see `{workload.why}`"


async def _read(client: AsyncClient, key: str) -> Workload | None:
    return (await read_workloads(client, key.partition("/")[0])).get(key)
