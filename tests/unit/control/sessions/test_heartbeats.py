"""When each node was last heard from."""

from __future__ import annotations

import asyncio

from steersman.clock import ManualClock
from steersman_control.sessions.heartbeats import Heartbeats


def test_heartbeats_record_when_each_node_was_heard_from() -> None:
    clock = ManualClock()
    heartbeats = Heartbeats(clock)
    clock.advance(3)
    assert heartbeats.beat("node-1") == 0.0
    assert heartbeats.last("node-1") == 3
    assert heartbeats.last("node-2") is None
    clock.advance(2)
    assert heartbeats.beat("node-1") == 2.0


async def test_a_member_that_could_not_hear_calls_nobody_silent() -> None:
    """Its network was cut, or it did not get its turn: every node has a whole lease from when it hears again."""
    clock = ManualClock()
    heartbeats = Heartbeats(clock)
    heartbeats.beat("node-1")
    heartbeats.beat("node-2")
    clock.advance(60)
    assert heartbeats.deaf
    heartbeats.beat("node-1")
    assert not heartbeats.deaf
    assert heartbeats.last("node-2") == clock.monotonic()
    wake = asyncio.Event()
    watching = asyncio.ensure_future(heartbeats.watch(lambda _: wake.wait()))
    await asyncio.sleep(0)
    clock.advance(13)
    assert heartbeats.last("node-2") == clock.monotonic(), "it did not get its turn for 13 s"
    assert heartbeats.beat("node-1") == 0.0
    watching.cancel()


def test_the_nodes_of_a_silent_follower_get_one_lease_to_move_to_another_member() -> None:
    clock = ManualClock()
    heartbeats = Heartbeats(clock)
    for follower, node in (("control-2", "stranded"), ("control-3", "dead")):
        heartbeats.relayed(follower, 8.0)
        heartbeats.beat(node, follower)

    for _ in range(20):
        clock.advance(1)
        heartbeats.relayed("control-3", 8.0)

    assert (heartbeats.last("stranded"), heartbeats.last("dead")) == (8, 0)
    assert (heartbeats.is_relaying("control-2"), heartbeats.is_relaying("control-3")) == (False, True)


def test_only_nodes_that_are_deleted_and_long_silent_are_forgotten() -> None:
    clock = ManualClock()
    heartbeats = Heartbeats(clock)
    heartbeats.beat("deleted")
    heartbeats.beat("lost")
    clock.advance(3601)
    heartbeats.beat("joining")
    heartbeats.forget_deleted(lambda node: node == "lost")
    assert [node for node in ("deleted", "lost", "joining") if heartbeats.last(node) is None] == ["deleted"]
