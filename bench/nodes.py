"""Checks whether many busy nodes cause late heartbeats, lost sessions, or the restart of an unrelated pod.

One member serves `HOLLOW` hollow nodes (`bench.hollow`), and a real node that runs the unrelated pod. A Deployment is
scaled up on the hollow nodes. Then the member is killed and restarted, so all agents reconnect at once. Finally, `MANY`
hollow nodes connect to three members at once, which must not cause a leader change.
"""

from __future__ import annotations

import asyncio
from typing import Final

from bench.crowd import POD_RANGE, bystander, count_lost_nodes, crowd_of, scaled
from bench.harness import Figure, at_most, running_lab
from steersman.client import AsyncClient
from steersman.types import Deployment
from steersman_lab import cluster, hosts
from steersman_lab.topology import Topology

HOLLOW: Final = 300
PODS: Final = 3_000
MANY: Final = 1_000
STEADY_S: Final = 20.0  # how long to watch for overload after all nodes have connected


async def _measure(topology: Topology) -> list[Figure]:
    async with AsyncClient.connect(topology.name) as client:
        container = await bystander(client, topology)
        async with crowd_of(topology, HOLLOW) as crowd:
            figures = [
                Figure(f"{HOLLOW} nodes begin their sessions", await crowd.connected(), "s"),
                Figure(f"{PODS} pods ready on them", await scaled(client, PODS), "s"),
            ]
            await crowd.ask()
            figures += [
                at_most("worst heartbeat meanwhile", crowd.worst_s, "s", 1.0),
                at_most("sessions lost meanwhile", crowd.lost, "", 0),
            ]
            hosts.kill(topology, topology.controls[0])
            cluster.start(topology, topology.controls[0])
            recovery_s, _ = await crowd.recovered()
            await asyncio.sleep(STEADY_S)
            ready_pods = (await client.get(Deployment, "load", "default")).status.ready_replicas
            return [
                *figures,
                Figure("the only member is killed: all sessions again", recovery_s, "s"),
                at_most("nodes that were called lost for it", await count_lost_nodes(client), "", 0),
                at_most("pods of the load that were lost", PODS - ready_pods, "", 0),
                at_most("restarts of a stranger's pod", int(await bystander(client, topology) != container), "", 0),
            ]


async def _connect_all_at_once(topology: Topology) -> list[Figure]:
    async with AsyncClient.connect(topology.name) as client:
        before = await client.cluster_status()
        async with crowd_of(topology, MANY) as crowd:
            connected = await crowd.connected()
            await crowd.ask()
            await asyncio.sleep(STEADY_S)
            report = await crowd.ask()
            after = await client.cluster_status()
    return [
        Figure(f"{MANY} nodes begin their sessions with one of three members", connected, "s"),
        at_most("elections meanwhile", after.term - before.term, "", 0),
        at_most("sessions lost after that", report["lost"], "", 0),
    ]


def run() -> list[Figure]:
    flags = (POD_RANGE,)
    with running_lab(1, 1, control_flags=flags) as topology:
        figures = asyncio.run(_measure(topology))
    with running_lab(3, 0, images=False, control_flags=flags) as topology:
        return [*figures, *asyncio.run(_connect_all_at_once(topology))]
