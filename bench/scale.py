"""Measures how a cluster's costs grow with its size, up to Kubernetes' own size limit.

All nodes are hollow (`bench.hollow`), except for one real node that runs an unrelated pod. CPU and memory are measured
on the leader. With three members, the run ends by cutting the leader's power. To measure other sizes, give them as
MEMBERSxNODESxPODS: `STEERSMAN_SCALE=1x100x1000,3x1000x10000`.
"""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import AsyncIterator
from dataclasses import replace
from statistics import median
from typing import Final, NamedTuple

from bench.crowd import IMAGE, POD_RANGE, Crowd, bystander, count_lost_nodes, crowd_of, scaled
from bench.harness import CLOCK, Figure, at_most, cpu_s, rss_mb, running_lab
from steersman.client import AsyncClient
from steersman.types import Pod
from steersman_control.controllers.nodes.nodelifecycle import LEASE_S
from steersman_control.sessions.lease import lease_for
from steersman_lab import hosts
from steersman_lab.topology import Topology

SIZES: Final = "1x100x1000,1x100x10000,1x1000x10000,3x5000x150000"
CONCURRENT_CONNECTS: Final = 250  # nodes that connect at the same time
REST_S: Final = 6.0
CREATES, CLIENTS = 1_600, 16
ADDED_PODS: Final = 9  # replicas that are added one at a time
ASK_EVERY_S: Final = 0.1


class Size(NamedTuple):
    members: int
    nodes: int
    pods: int

    @property
    def lease_s(self) -> float:
        """The lease that the leader chooses."""
        return lease_for(self.nodes + 1, LEASE_S)


async def _create(client: AsyncClient, name: str) -> float:
    began = CLOCK.monotonic()
    await client.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"a": "b" * 180}})
    return CLOCK.monotonic() - began


async def _create_ms(client: AsyncClient, leader: int) -> float:
    """Return the leader's CPU milliseconds per ConfigMap created through the SDK. `leader` is its PID."""
    used = cpu_s(leader)
    for first in range(0, CREATES, CLIENTS):
        await asyncio.gather(*(_create(client, f"floor-{first + number}") for number in range(CLIENTS)))
    return (cpu_s(leader) - used) / CREATES * 1e3


async def _at_rest(leader: int) -> float:
    """Return the idle leader's CPU usage in cores, after a pause for earlier work to finish."""
    await asyncio.sleep(REST_S / 2)
    used = cpu_s(leader)
    await asyncio.sleep(REST_S)
    return (cpu_s(leader) - used) / REST_S


async def _revision(client: AsyncClient) -> int:
    return (await client.list("namespaces")).revision


async def _measure_added_replica(client: AsyncClient, leader: int, pods: int) -> list[Figure]:
    """Measure the writes and the CPU time for adding one replica. The leader's idle CPU usage is subtracted."""
    idle_cores, costs, writes, alone = await _at_rest(leader), [], [], []
    for more in range(1, ADDED_PODS + 1):
        revision, used = await _revision(client), cpu_s(leader)
        seconds = await scaled(client, pods + more, every_s=0.4)
        costs.append(cpu_s(leader) - used - idle_cores * seconds)
        writes.append(await _revision(client) - revision)
        used = cpu_s(leader)
        seconds = await _create(client, f"alone-{more}")
        alone.append(cpu_s(leader) - used - idle_cores * seconds)
    cost_ms = median(costs) * 1e3
    return [
        Figure(
            "one more replica: CPU", cost_ms, "ms", "one ConfigMap alone", median(alone) * 1e3, "≤ 5 ms", cost_ms <= 5
        ),
        Figure("one more replica: writes", min(writes), ""),
    ]


async def _bound_s(client: AsyncClient, name: str) -> float:
    """Create a pod, and return the seconds until it is bound to a node."""
    began, spec = CLOCK.monotonic(), {"nodeSelector": {"hollow": "true"}, "containers": [{"name": "c", "image": IMAGE}]}
    await client.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})
    while not (await client.get(Pod, name, "default")).spec.node_name:
        await asyncio.sleep(0.005)
    return CLOCK.monotonic() - began


async def _growing(
    client: AsyncClient, crowd: Crowd, leader: int, size: Size, create_ms: float
) -> AsyncIterator[Figure]:
    """Yield the measurements taken while the nodes connect and the pods scale up."""
    yield at_most("all sessions up", await crowd.connected(), "s", max(2, size.nodes / 100))
    yield Figure("worst heartbeat while they came", crowd.worst_s, "s")
    yield Figure("longest stall of the simulated nodes meanwhile", crowd.late_s, "s")
    yield at_most("nodes called lost meanwhile", await count_lost_nodes(client), "", 0)
    crowd.worst_s = 0.0
    idle_cores = await _at_rest(leader)
    yield at_most("nodes at rest: CPU", 100 * idle_cores, "% core", max(5, 0.015 * size.nodes))
    used, scaling = cpu_s(leader), asyncio.create_task(scaled(client, size.pods))
    waits: list[float] = []
    while not scaling.done():
        waits.append(await _create(client, f"meanwhile-{len(waits)}"))
        await asyncio.wait((scaling,), timeout=ASK_EVERY_S)
    seconds = await scaling
    pod_ms = (cpu_s(leader) - used - idle_cores * seconds) / size.pods * 1e3
    yield at_most("all pods ready", seconds, "s", max(20, size.pods / 500))
    yield at_most("CPU a pod", pod_ms, "ms", 1.5, beside="a ConfigMap", beside_value=create_ms)
    yield at_most("a stranger's writes meanwhile, p99", sorted(waits)[int(0.99 * len(waits))], "s", 1)
    for figure in await _measure_added_replica(client, leader, size.pods):
        yield figure
    yield at_most(
        "a new pod is bound, at worst", max([await _bound_s(client, f"new-{n}") for n in range(ADDED_PODS)]), "s", 1
    )
    yield at_most("memory, at most", rss_mb(leader, peak=True), "MB", 4_096)
    await crowd.ask()
    yield at_most("worst heartbeat since", crowd.worst_s, "s", 1)
    yield at_most("sessions lost", crowd.lost, "", 0)
    if size.members > 1:
        yield Figure("sessions that the leader handed over to followers", crowd.handed_over, "")
        yield at_most("the longest handover", crowd.handover_s, "s", size.lease_s / 2)


async def _figures(topology: Topology, size: Size) -> AsyncIterator[Figure]:
    async with AsyncClient.connect(topology.name) as client:
        container, before = await bystander(client, topology), await client.cluster_status()
        host = topology.host(before.leader)
        leader = hosts.services(topology, host)["control"]
        create_ms = await _create_ms(client, leader)
        async with crowd_of(topology, size.nodes, at_once=CONCURRENT_CONNECTS, known=[host]) as crowd:
            async for figure in _growing(client, crowd, leader, size, create_ms):
                yield figure
            if size.members > 1:
                status = await client.cluster_status()
                yield at_most("elections", status.term - before.term, "", 0)
                hosts.kill(topology, topology.host(status.leader))
                seconds, lost = await crowd.recovered()
                yield Figure("the leader is killed: all heartbeats are answered again", seconds, "s")
                yield Figure("the leader is killed: sessions lost", lost, "")
                await asyncio.sleep(size.lease_s)
            yield at_most("nodes called lost", await count_lost_nodes(client), "", 0)
            yield at_most("restarts of the bystander", int(await bystander(client, topology) != container), "", 0)


async def _measure(topology: Topology, size: Size, smaller: dict[str, float]) -> list[Figure]:
    """Return the figures for one size. `smaller` holds the previous size's values, and is updated in place."""
    rows = []
    async for figure in _figures(topology, size):
        row = replace(figure, what=f"{size.nodes:,} nodes, {size.pods:,} pods: {figure.what}")
        if not figure.beside and smaller.get(figure.what):
            row = replace(row, beside="the size before", beside_value=smaller[figure.what])
        smaller[figure.what] = figure.value
        print(f"  {row.what}: {row.value:.2f} {row.unit}", file=sys.stderr, flush=True)
        rows.append(row)
    return rows


def run() -> list[Figure]:
    figures: list[Figure] = []
    smaller: dict[str, float] = {}
    for text in os.environ.get("STEERSMAN_SCALE", SIZES).split(","):
        size = Size(*map(int, text.split("x")))
        with running_lab(size.members, 1, control_flags=(POD_RANGE,)) as topology:
            figures += asyncio.run(_measure(topology, size, smaller))
    return figures
