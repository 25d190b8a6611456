"""The node lease follows the cluster's size, and no agent ever holds a longer lease than a leader assumes."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from steersman_control.sessions import lease
from steersman_control.sessions.coordinator import Coordinator
from steersman_control.sessions.lease import NodeLease, lease_for
from steersman_control.store.interface import StoreFullError
from tests.unit.control.sessions.plane import Agent, Plane, coordinator, running_plane, sessions


@pytest.fixture
async def plane(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Plane]:
    monkeypatch.setattr(lease, "HEARTBEATS_PER_S", 0.5)  # 8 seconds for each node
    async with running_plane() as plane:
        yield plane


async def new_leader(plane: Plane) -> Coordinator:
    plane.lease = NodeLease(plane.store, 8.0)
    await plane.lease.load()
    leader = coordinator(plane)
    await leader.adapt_lease()
    return leader


@pytest.mark.parametrize(
    ("nodes", "minimum_s", "lease_s"),
    [(0, 8, 8), (399, 8, 8), (400, 8, 16), (1000, 8, 40), (5000, 8, 120), (3, 4, 4), (5000, 300, 300)],
)
def test_the_lease_for_a_cluster_size(nodes: int, minimum_s: float, lease_s: float) -> None:
    assert lease_for(nodes, minimum_s) == lease_s


async def test_running_sessions_get_a_longer_lease(plane: Plane) -> None:
    leader = await new_leader(plane)
    agent = Agent(plane, sessions(plane, leader), "a")
    assert (await agent.receive("welcome")).lease_seconds == 8
    await plane.create("Node", "b")

    await leader.adapt_lease()

    assert (await agent.heartbeat()).lease_seconds == plane.lease.assumed_s == 16


async def test_a_new_leader_assumes_the_long_lease_until_every_node_has_confirmed_a_shorter_one(plane: Plane) -> None:
    for name in "abc":
        await plane.create("Node", name)
    await new_leader(plane)
    await plane.client.delete("v1/Node", "c")
    await plane.caught_up()

    leader = await new_leader(plane)
    await Agent(plane, sessions(plane, leader), "a").heartbeat()
    await leader.adapt_lease()
    assert plane.lease.assumed_s == 24, "b may be partitioned, with the previous leader's lease"
    late = Agent(plane, sessions(plane, leader), "b")
    assert (await late.receive("welcome")).lease_seconds == 16
    await leader.adapt_lease()
    assert plane.lease.assumed_s == 24, "the Welcome may have been lost"
    await late.heartbeat()
    await leader.adapt_lease()
    assert plane.lease.assumed_s == 16


async def test_a_lease_that_cannot_be_stored_is_not_granted(plane: Plane, monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(_transactions: object) -> None:
        raise StoreFullError("full")

    for name in "ab":
        await plane.create("Node", name)
    monkeypatch.setattr(plane.store, "commit", refuse)

    leader = await new_leader(plane)

    assert (await Agent(plane, sessions(plane, leader), "a").receive("welcome")).lease_seconds == 8
