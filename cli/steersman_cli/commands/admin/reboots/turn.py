"""One host's turn: its drain, its withdrawal just before the reboot, and its return. Each step can be repeated.

`steer drain` evicts all pods at once, which takes down a workload without a disruption budget if its replicas share
the node. Here each workload loses one pod at a time, and the next only when it has recovered.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

import click

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.types import Node, Pod, Service
from steersman_cli.commands.admin.drain import remove_pod
from steersman_cli.commands.admin.reboots import marks
from steersman_cli.commands.admin.reboots.effects import pods_to_evict
from steersman_cli.commands.admin.reboots.workloads import Workload, read_workloads
from steersman_cli.framework.output import print_line
from steersman_common.annotations import ANNOUNCED_BY
from steersman_common.cluster.voters import unhealthy_voters
from steersman_common.nodes.nodelabels import EXCLUDED
from steersman_common.text.shell import shell_command

POLL_S: Final = 1.0
UNAVAILABLE: Final = ("ServiceUnavailable", "Timeout")  # while the only member reboots, or a leader is elected


async def wait_until_solved(client: AsyncClient, find_problem: Callable[[], Awaitable[str]], timeout_s: float) -> None:
    """Poll until there is no problem. Raises ClickException with the last problem."""
    problem = "the cluster did not answer"
    with suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            while True:
                try:
                    problem = await find_problem()
                except ApiError as error:
                    if error.reason not in UNAVAILABLE:
                        raise
                    problem = error.message
                if not problem:
                    return
                if not await client.pause(POLL_S):
                    break  # in a simulation, nothing changes any more
    raise click.ClickException(f"after {timeout_s:g} s, {problem}")


async def members_problem(client: AsyncClient) -> str:
    """Return why the quorum might not survive a member's reboot, or ""."""
    members = await client.members()
    unhealthy = unhealthy_voters(members)
    if not unhealthy and members.well == members.voters:
        return ""
    return f"the member {' and '.join(unhealthy) or 'of etcd'} is not healthy: see `steer cluster members`"


async def drain(client: AsyncClient, name: str, timeout_s: float) -> None:
    """Cordon a node and evict its pods. If that fails, undo the cordon, so that evicted pods can run again."""
    workloads = [workload for workload in (await read_workloads(client)).values() if workload.pods_on(name)]
    ready = {workload.key: workload.ready for workload in workloads}
    deployments = [workload.key for workload in workloads if workload.kind == "Deployment"]
    node = await marks.change_node(client, name, partial(marks.begin, ready=ready, deployments=deployments))
    try:
        await _evict_in_turns(client, name, marks.ready_before(node), timeout_s)
    except (ApiError, click.ClickException):
        await marks.change_node(client, name, marks.release)
        raise
    print_line(f"node/{name} drained")


async def _evict_in_turns(client: AsyncClient, node: str, ready_before: Mapping[str, int], timeout_s: float) -> None:
    """Evict one pod of each workload in every round. A pod that starts on the cordoned node tolerates that, and stays."""
    remaining = await pods_to_evict(client, node)
    evicted = {key: count for key, count in ready_before.items() if "/DaemonSet/" not in key}
    while True:
        await wait_until_solved(client, partial(_recovery_problem, client, node, evicted, is_cordoned=True), timeout_s)
        if not remaining:
            return
        batch = next_round(remaining, list((await read_workloads(client)).values()))
        outcomes = await asyncio.gather(*(evict(client, pod, timeout_s) for pod in batch), return_exceptions=True)
        for outcome in outcomes:
            if outcome is not None:
                raise outcome
        remaining = [pod for pod in remaining if pod not in batch]


def next_round(remaining: Sequence[Pod], workloads: Sequence[Workload]) -> list[Pod]:
    """Choose one pod of each workload, and all other pods. Replicas that a claim binds together must leave together."""
    workload_of = {pod.uid: workload for workload in workloads for pod in workload.pods}
    chosen = []
    seen = set()
    for pod in sorted(remaining, key=lambda pod: pod.ready):
        workload = workload_of.get(pod.uid)
        if workload is None or workload.binding_claim:
            chosen.append(pod)
        elif workload.key not in seen:
            seen.add(workload.key)
            chosen.append(pod)
    return chosen


async def evict(client: AsyncClient, pod: Pod, timeout_s: float) -> None:
    try:
        async with asyncio.timeout(timeout_s):
            await remove_pod(client, pod)
    except TimeoutError:
        why = shell_command("steer why node/{}", pod.spec.node_name)
        raise click.ClickException(
            f"after {timeout_s:g} s, a disruption budget still protects pod {pod.key}, or the pod does not stop: "
            f"see `{why}`"
        ) from None
    print_line(f"pod {pod.key} evicted")


async def _recovery_problem(
    client: AsyncClient, node: str, ready_before: Mapping[str, int], *, is_cordoned: bool
) -> str:
    workloads = await read_workloads(client)
    for key, count in ready_before.items():
        workload = workloads.get(key)
        if workload is not None and not workload.has_recovered(count, is_cordoned=is_cordoned):
            forget = shell_command("steer annotate node {} {}", node, f"{marks.WAITS_FOR}-")
            return (
                f"{workload} has {workload.ready} ready pods, and had {count} before: see `{workload.why}`. "
                f"To continue without them, run `{forget}` before you repeat the playbook"
            )
    return ""


async def withdraw(client: AsyncClient, name: str, timeout_s: float) -> None:
    """Move a node's load balancer addresses to other nodes. Otherwise they would move only once it is silent."""
    await marks.change_node(client, name, marks.exclude_from_load_balancers)

    async def problem() -> str:
        if not any(node.ready and EXCLUDED not in node.metadata.labels for node in await client.list(Node)):
            return ""
        for service in await client.list(Service, ""):
            if service.metadata.annotations.get(ANNOUNCED_BY) == name and service.spec.type == "LoadBalancer":
                return f"{name} still announces the address of the Service {service.key}"
        return ""

    try:
        await wait_until_solved(client, problem, timeout_s)
    except click.ClickException as error:
        print_line(f"{error.message}, which is unreachable for a few seconds")


async def finish(client: AsyncClient, name: str, boot_id: str, timeout_s: float) -> None:
    """Wait until a node is Ready after this boot, undo the playbook's cordon, and wait for the node's workloads."""

    async def problem() -> str:
        node = await client.get(Node, name)
        # After a quick reboot, the Node is still Ready from before.
        if node.ready and node.status.node_info.boot_id == boot_id:
            return ""
        return f"{name} is not Ready since its reboot: see `{shell_command('steer why node/{}', name)}`"

    await wait_until_solved(client, problem, timeout_s)
    node: Document = await marks.change_node(client, name, marks.release)
    is_cordoned = bool(node.get("spec", {}).get("unschedulable"))
    recovery = partial(_recovery_problem, client, name, marks.ready_before(node), is_cordoned=is_cordoned)
    await wait_until_solved(client, recovery, timeout_s)
    await marks.change_node(client, name, marks.end_turn)
    print_line(
        f"node/{name} stays cordoned, because someone else cordoned it" if is_cordoned else f"node/{name} is back"
    )
