"""Finds the leader among the known members.

Members are dialled one after the other, but connect side by side: the next is dialled when one failed, or has no connection
within `NEXT_S` (as RFC 8305 has it for addresses). So a host that is off costs a moment of the node's lease instead of a whole
time-out, and one that is only slow is waited for all the same. Once its connection has succeeded or failed, a member is
asked for a session. One that refused is asked again after a jittered back-off, and the others are tried meanwhile.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

import grpc
import grpc.aio

from steersman.clock import Clock, Entropy

NEXT_S: Final = 0.2  # a connection inside a network takes milliseconds
POLL_S: Final = 0.02  # between two checks of the connections
FIRST_PAUSE_S: Final = 0.05  # a leader change takes about a second: the first rounds may be quick
MAX_PAUSE_S: Final = 1.0  # several such must fit into a node's lease

CONNECTING: Final = (grpc.ChannelConnectivity.IDLE, grpc.ChannelConnectivity.CONNECTING)

Connect = Callable[[str], grpc.aio.Channel]


@dataclass(slots=True)
class _DialledMember:
    """A member that was dialled. `due`: when it may be asked (again), `pause`: how long it is left alone after that."""

    channel: grpc.aio.Channel
    due: float
    pause: float = FIRST_PAUSE_S

    @property
    def is_settled(self) -> bool:
        """Whether it is known if it can be reached; a failed connection is tried again meanwhile."""
        return self.channel.get_state(try_to_connect=True) not in CONNECTING


class Search:
    """One search after the other; each begins without any connection.

    Args:
        connect: makes a channel to an address, which need not connect at once.
    """

    def __init__(
        self,
        connect: Connect,
        clock: Clock,
        entropy: Entropy,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    ) -> None:
        self._connect = connect
        self._clock = clock
        self._entropy = entropy
        self._sleep = sleep
        self._lines: dict[str, _DialledMember] = {}
        self._leader = ""  # according to a member
        self._next_dial = 0.0
        self.redial = False  # set when the open channels have an outdated certificate

    async def next(self, members: Sequence[str], connect_s: float = 0.0) -> tuple[str, grpc.aio.Channel]:
        """The member to ask for a session, and its channel; the reported leader comes first.

        `connect_s`: how long a connection is expected to take, where many agents dial at once.
        """
        while True:
            if self.redial:
                self.redial = False
                await self.end(self._leader)
            now = self._clock.monotonic()
            for address in dict.fromkeys((self._leader, *members) if self._leader else members):
                line = self._lines.get(address)
                if line is None:
                    if now < self._next_dial and address != self._leader:
                        continue
                    line = self._lines[address] = _DialledMember(self._connect(address), now)
                    self._next_dial = now + max(NEXT_S, connect_s)
                if now >= line.due and line.is_settled:
                    return address, line.channel
            await self._sleep(POLL_S)

    def refused(self, address: str, leader: str, retry_after: float = 0.0) -> None:
        """The member refused the session; `leader`: the leader according to that member, "" if it knows none.

        A leader that has too much to do says after how many seconds to ask again.
        """
        now, line = self._clock.monotonic(), self._lines[address]
        pause = max(line.pause, retry_after)
        line.due = now + pause * (0.5 + self._entropy.jitter() / 2)
        if leader in self._lines:  # until that one may be asked again, this one would only name it again
            line.due = max(line.due, self._lines[leader].due)
        line.pause = min(MAX_PAUSE_S, 2 * line.pause)
        self._next_dial = now
        self._leader = leader

    async def found(self, address: str) -> None:
        """There is a session: the other connections are closed."""
        others = [self._lines.pop(other) for other in list(self._lines) if other != address]
        for line in others:
            await _close(line)

    async def end(self, leader: str = "") -> None:
        """The session is over, or the search was stopped; `leader`: the member to dial first next time."""
        self._leader, self._next_dial = leader, 0.0
        while self._lines:
            await _close(self._lines.popitem()[1])


async def _close(line: _DialledMember) -> None:
    with suppress(Exception):
        await line.channel.close()
