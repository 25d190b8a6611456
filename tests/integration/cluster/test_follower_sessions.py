"""Agents whose sessions are with followers, while members die."""

from __future__ import annotations

import asyncio
import signal

import pytest

from bench.crowd import count_lost_nodes, scaled
from bench.hollow import HollowNode
from bench.hollowsession import HollowSession, Record
from steersman.clock import SystemClock, SystemEntropy
from steersman.v1 import node_pb2, node_pb2_grpc
from steersman_control.ca.files import PkiFolder
from steersman_node.controlplane.credentials import new_key
from tests.support.patience import PATIENCE_S

pytestmark = pytest.mark.release

NAMES = ("control-1", "control-2", "control-3")
FLAGS = ("--follower-sessions-from", "0", "--node-lease", "60s")
ELECTION_TICKS = 80  # 4 s: on a busy machine, an unplanned election would move the sessions that the test counts


async def test_sessions_outlive_the_leader_and_move_when_their_follower_dies(world, monkeypatch) -> None:
    monkeypatch.setattr(
        "steersman_node.controlplane.session.SILENT_HEARTBEATS", 60
    )  # agents must outwait a slow election

    def start(name: str) -> None:
        world.member(name).start("--initial-cluster", world.initial(*NAMES), *FLAGS, election_ticks=ELECTION_TICKS)

    def serving(name: str) -> int:
        return world.member(name).text().count("opened a session")

    async def followers_serve() -> bool:  # the leader may change while the members start
        leader = await world.led(*NAMES)
        async with world.client(leader) as client:  # agents are redirected only to announced addresses
            if not all(member.grpc_address for member in (await client.cluster_status()).members):
                return False
        return all(f"member {name} serves node" in world.member(leader).text() for name in NAMES if name != leader)

    for name in NAMES:
        start(name)
    await world.until(followers_serve)
    leader = await world.led(*NAMES)
    followers = [name for name in NAMES if name != leader]
    clock, record = SystemClock(), Record()
    authority = PkiFolder(world.member(leader).pki).authority(clock)
    HollowSession.dialling = asyncio.Semaphore(8)
    known = [world.member(leader).grpc]
    nodes = [HollowNode(f"node-{number}", known, authority, record, clock, SystemEntropy()) for number in range(8)]
    tasks = [asyncio.create_task(node.run()) for node in nodes]
    try:
        await world.until(lambda: all(node.connected for node in nodes))
        assert [serving(name) for name in (leader, *followers)] == [0, 4, 4]
        renewal = node_pb2.RenewRequest(csr_pem=new_key("node-0")[1])
        renewed = await node_pb2_grpc.NodeGatewayStub(nodes[0].control.channel).Renew(renewal, timeout=PATIENCE_S)
        assert renewed.certificate_pem

        world.member(leader).end(signal.SIGKILL)
        await world.until(lambda: any("is the leader in term" in world.member(name).text() for name in followers))
        second = await world.led(*followers)
        async with world.client(second) as client:
            await scaled(client, 8)
            assert record.lost == 0

            start(leader)
            await world.led(*NAMES)
            await world.until(lambda: record.handed_over == 4 and all(node.connected for node in nodes))
            assert not record.losses
            (victim,) = set(followers) - {second}
            assert serving(second) == 4, "the new leader has handed its sessions over, and has begun no others"

            at_victim = serving(victim)
            world.member(victim).end(signal.SIGKILL)
            await world.until(lambda: record.lost == at_victim and all(node.connected for node in nodes))
            await scaled(client, 16)
            assert await count_lost_nodes(client) == 0
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
