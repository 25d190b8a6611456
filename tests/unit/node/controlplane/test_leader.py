"""How an agent finds the member that leads, with hosts that are off, slow or wrong."""

from __future__ import annotations

from typing import Any

import grpc
import pytest

from steersman.clock import ManualClock, SeededEntropy
from steersman_node.controlplane.leader import MAX_PAUSE_S, NEXT_S, POLL_S, REDIAL_S, UNREACHABLE_S, Search

READY = grpc.ChannelConnectivity.READY
CONNECTING = grpc.ChannelConnectivity.CONNECTING
FAILED = grpc.ChannelConnectivity.TRANSIENT_FAILURE
MEMBERS = ("a", "b", "c")


class Channel:
    """A connection whose state the test decides: ready, or failed, `after` seconds."""

    def __init__(self, clock: ManualClock, after: float, then: grpc.ChannelConnectivity) -> None:
        self._clock, self._at, self._then = clock, clock.monotonic() + after, then
        self.closed = False

    def get_state(self, *, try_to_connect: bool) -> grpc.ChannelConnectivity:
        assert try_to_connect
        return self._then if self._clock.monotonic() >= self._at else CONNECTING

    async def close(self) -> None:
        self.closed = True


class Network:
    """Hosts by how long they take to answer, and how they do."""

    def __init__(self, **hosts: tuple[float, grpc.ChannelConnectivity]) -> None:
        self.clock = ManualClock()
        self.hosts = hosts
        self.dialled: list[tuple[str, Channel]] = []
        self.search = Search(self._connect, Channel.close, self.clock, SeededEntropy(1), self._sleep)  # type: ignore[arg-type]

    def _connect(self, address: str) -> Channel:
        channel = Channel(self.clock, *self.hosts[address])
        self.dialled.append((address, channel))
        return channel

    async def _sleep(self, seconds: float) -> None:
        self.clock.advance(seconds)

    async def next(self) -> str:
        found: Any = await self.search.next(MEMBERS)
        return str(found[0])


async def test_a_host_that_is_off_costs_a_moment():
    network = Network(a=(1e9, READY), b=(0.0, READY), c=(0.0, READY))
    began = network.clock.monotonic()
    assert await network.next() == "b"
    assert network.clock.monotonic() - began <= NEXT_S + POLL_S
    network.search.refused("b", "")
    assert await network.next() == "c"
    network.search.refused("c", "a")  # says b's successor, from before the host went off
    assert await network.next() == "b"
    assert network.clock.monotonic() - began <= NEXT_S + 0.1


async def test_a_host_that_refuses_is_noticed_at_once_and_the_next_is_dialled():
    network = Network(a=(0.0, FAILED), b=(0.0, READY), c=(0.0, READY))
    began = network.clock.monotonic()
    assert await network.next() == "a"
    network.search.refused("a", "")
    assert await network.next() == "b"
    assert network.clock.monotonic() == began


async def test_a_leader_that_is_slow_to_connect_is_waited_for_while_the_others_answer():
    network = Network(a=(0.0, READY), b=(1.5, READY), c=(0.0, READY))
    tried = []
    while (found := await network.next()) != "b":
        tried.append(found)
        network.search.refused(found, "b")
    assert [address for address, _ in network.dialled] == ["a", "b", "c"]  # each once
    assert len(tried) < 20


async def test_who_is_named_goes_first_also_when_nobody_knew_it():
    network = Network(a=(0.0, READY), b=(0.0, READY), c=(0.0, READY), new=(0.0, READY))
    assert await network.next() == "a"
    network.search.refused("a", "new")
    assert await network.next() == "new"


async def test_members_that_refuse_are_left_alone_longer_and_longer():
    network = Network(a=(0.0, READY), b=(0.0, READY), c=(0.0, READY))
    began, attempts = network.clock.monotonic(), 0
    while network.clock.monotonic() < began + 60 * MAX_PAUSE_S:
        network.search.refused(await network.next(), "")
        attempts += 1
    assert 3 * 60 <= attempts <= 3 * 140


async def test_a_session_closes_the_other_connections_and_its_end_its_own():
    network = Network(a=(1e9, READY), b=(0.0, READY), c=(0.0, READY))
    assert await network.next() == "b"
    await network.search.close_others("b")
    assert [(address, channel.closed) for address, channel in network.dialled] == [("a", True), ("b", False)]
    await network.search.end("c")
    assert network.dialled[1][1].closed
    assert await network.next() == "c"


async def test_a_leader_that_does_not_answer_is_reported_as_unreachable():
    network = Network(a=(5.0, READY), b=(0.0, READY), c=(0.0, READY))
    network.search.refused(await network.next(), "a")
    assert network.search.unreachable_leader("b") == ""
    network.clock.advance(UNREACHABLE_S)
    assert network.search.unreachable_leader("b") == "a"
    network.clock.advance(5.0)
    assert network.search.unreachable_leader("b") == ""


@pytest.mark.parametrize(("connect_s", "expected_s"), [(0.003, REDIAL_S), (0.4, 15.0)], ids=["small", "large"])
async def test_only_a_small_cluster_redials_before_the_kernels_next_attempt(connect_s, expected_s):
    network = Network(a=(15.0, READY), b=(0.0, FAILED))
    began = network.clock.monotonic()
    await network.search.next(["a", "b"], connect_s)
    network.hosts["a"] = (0.0, READY)
    await network.search.next(["a"], connect_s)
    assert network.clock.monotonic() - began == pytest.approx(expected_s, abs=0.1)
    await network.search.end()
    assert all(channel.closed for _, channel in network.dialled)


async def test_redialling_does_not_interrupt_a_slow_handshake():
    network = Network(a=(3 * REDIAL_S, READY))
    assert await network.search.next(["a"], 0.003) == network.dialled[0]
