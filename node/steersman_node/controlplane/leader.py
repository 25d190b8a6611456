"""Finds the leader among the known members of the control plane.

Connection attempts are staggered, as in RFC 8305: the next member is dialled when the previous one has failed or has not
connected within `NEXT_S`. So a dead host costs only a moment of the node's lease, and a slow host can still succeed.
A member is asked for a session once its connection has succeeded or failed. A member that refuses is asked again after a
jittered back-off, and the others are tried meanwhile.

The kernel doubles the time between its attempts to connect, so the end of a long cut would be noticed seconds late. A
member that has not answered is therefore also dialled anew every `REDIAL_S`. The first attempt continues beside that,
because it may only be slow. In a large cluster, that is the usual reason, and more handshakes would make it worse.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Final

import grpc
import grpc.aio

from steersman.clock import Clock, Entropy

NEXT_S: Final = 0.2  # a connection inside a network takes milliseconds
POLL_S: Final = 0.02  # the interval at which the connections' states are polled
FIRST_PAUSE_S: Final = 0.05  # a leader change takes about a second: the first rounds may be quick
MAX_PAUSE_S: Final = 1.0  # several retries must fit into a node's lease
REDIAL_S: Final = 1.0
CROWDED_S: Final = 0.1  # the expected connection time in a cluster of 100 nodes
UNREACHABLE_S: Final = 1.0  # after this long without a connection to the leader, a follower is asked to serve instead

CONNECTING: Final = (grpc.ChannelConnectivity.IDLE, grpc.ChannelConnectivity.CONNECTING)

Connect = Callable[[str], grpc.aio.Channel]


@dataclass(slots=True)
class _DialledMember:
    """A dialled member. `due` is when it may be asked next, and `pause` is its next back-off."""

    channel: grpc.aio.Channel
    due: float
    redialled: float
    pause: float = FIRST_PAUSE_S
    second_channel: grpc.aio.Channel | None = None
    leader: str = ""  # the leader that it has named in every answer since `named_at`
    named_at: float = 0.0

    @property
    def is_settled(self) -> bool:
        """Whether the connection attempt has succeeded or failed. Asking also triggers a reconnection."""
        return self.channel.get_state(try_to_connect=True) not in CONNECTING


class Search:
    """The search for a member that accepts a session. Each search starts without connections.

    Args:
        connect: makes a channel to an address, which need not connect at once.
        release: closes a channel, once no stream uses it.
    """

    def __init__(
        self,
        connect: Connect,
        release: Callable[[grpc.aio.Channel], Awaitable[None]],
        clock: Clock,
        entropy: Entropy,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    ) -> None:
        self._connect = connect
        self._release = release
        self._clock = clock
        self._entropy = entropy
        self._sleep = sleep
        self._dialled: dict[str, _DialledMember] = {}
        self._leader = ""  # the leader's address, as reported by a member
        self._next_dial = 0.0
        self.redial = False  # set when the open channels have an outdated certificate

    def unreachable_leader(self, address: str) -> str:
        """Return the leader that the member at `address` keeps naming if the agent cannot connect to it, or else ""."""
        member = self._dialled[address]
        leader = self._dialled.get(member.leader)
        if leader is None or _is_connected(leader.channel):
            return ""
        return member.leader if self._clock.monotonic() - member.named_at >= UNREACHABLE_S else ""

    async def next(self, members: Sequence[str], connect_s: float = 0.0) -> tuple[str, grpc.aio.Channel]:
        """Return the member to ask for a session, and its channel; the reported leader comes first.

        `connect_s` is the expected connection time when many agents dial at once, or 0 if that is unknown.
        """
        while True:
            if self.redial:
                self.redial = False
                await self.end(self._leader)
            now = self._clock.monotonic()
            for address in dict.fromkeys((self._leader, *members) if self._leader else members):
                member = self._dialled.get(address)
                if member is None:
                    if now < self._next_dial and address != self._leader:
                        continue
                    member = self._dialled[address] = _DialledMember(self._connect(address), now, now)
                    self._next_dial = now + max(NEXT_S, connect_s)
                if 0 < connect_s < CROWDED_S and not _is_connected(member.channel):
                    await self._redial(address, member, now)
                if now >= member.due and member.is_settled:
                    return address, member.channel
            await self._sleep(POLL_S)

    async def _redial(self, address: str, member: _DialledMember, now: float) -> None:
        """Use the second connection if it has succeeded, or replace it if that is due."""
        second = member.second_channel
        if second is not None and _is_connected(second):
            first = member.channel
            member.channel, member.second_channel = second, None
            member.due = now
            await self._release(first)
        elif now - member.redialled >= REDIAL_S:
            member.second_channel, member.redialled = self._connect(address), now
            if second is not None:
                await self._release(second)

    def refused(self, address: str, leader: str, retry_after: float = 0.0) -> None:
        """Record that a member refused the session. `leader` is the leader that it named, or "".

        `retry_after` is the delay in seconds that an overloaded leader requested.
        """
        now, member = self._clock.monotonic(), self._dialled[address]
        pause = max(member.pause, retry_after)
        member.due = now + pause * (0.5 + self._entropy.jitter() / 2)
        if leader in self._dialled:  # asking this member before the leader is due would only repeat the redirect
            member.due = max(member.due, self._dialled[leader].due)
        member.pause = min(MAX_PAUSE_S, 2 * member.pause)
        self._next_dial = now
        self._leader = leader
        if leader != member.leader:
            member.leader, member.named_at = leader, now

    async def close_others(self, address: str) -> None:
        """Close all connections except the one that has a session."""
        others = [self._dialled.pop(other) for other in list(self._dialled) if other != address]
        for member in others:
            await self._close(member)

    async def end(self, leader: str = "") -> None:
        """Close all connections. `leader` is the member to dial first in the next search."""
        self._leader, self._next_dial = leader, 0.0
        while self._dialled:
            await self._close(self._dialled.popitem()[1])

    async def _close(self, member: _DialledMember) -> None:
        await self._release(member.channel)
        if member.second_channel is not None:
            await self._release(member.second_channel)


def _is_connected(channel: grpc.aio.Channel) -> bool:
    return channel.get_state(try_to_connect=True) is grpc.ChannelConnectivity.READY
