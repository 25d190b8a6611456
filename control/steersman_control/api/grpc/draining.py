"""Lets a stopping member finish the writes that it has accepted, and refuse later ones before they have any effect.

A client can safely send a refused write to another member. It cannot know the outcome of a write that was cut off.
"""

from __future__ import annotations

import asyncio
import logging
import math
from contextlib import suppress
from typing import Final

from steersman.clock import Clock
from steersman.errors import unavailable

log = logging.getLogger("control.api")

FINISH_S: Final = 5.0  # a stopping leader refuses all writes meanwhile, so one slow webhook must not hold it for long
QUIET_S: Final = 0.5
MAX_QUIET_WAIT_S: Final = 2.0


class Writes:
    """The writes in flight at a member. Each runs inside `with writes:`, which raises ApiError once the member stops."""

    def __init__(self, clock: Clock) -> None:
        self.stopping = False
        self._clock = clock
        self._running = 0
        self._finished = asyncio.Event()
        self._last_answer = -math.inf

    def __enter__(self) -> None:
        if self.stopping:
            self._last_answer = self._clock.monotonic()
            raise unavailable("this member is stopping; try again")
        self._running += 1

    def __exit__(self, *_: object) -> None:
        self._running -= 1
        self._last_answer = self._clock.monotonic()
        if self.stopping and not self._running:
            self._finished.set()

    async def finish(self) -> None:
        """Refuse new writes, and wait for those in flight."""
        self.stopping = True
        if self._running:
            try:
                async with asyncio.timeout(FINISH_S):
                    await self._finished.wait()
            except TimeoutError:
                log.warning("stopping although %d writes have not finished within %g s", self._running, FINISH_S)

    async def wait_until_quiet(self) -> None:
        """Wait until the clients that are writing have been refused, and have moved to another member.

        gRPC cancels a call that arrives while its port closes, and a client cannot tell that it had no effect.
        """
        with suppress(TimeoutError):
            async with asyncio.timeout(MAX_QUIET_WAIT_S):
                while (remaining_s := self._last_answer + QUIET_S - self._clock.monotonic()) > 0:
                    await asyncio.sleep(remaining_s)
