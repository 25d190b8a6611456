"""Repeats a read with its conditional write while others write the same object."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, TypeVar

from steersman._client.watches import Backoff
from steersman.clock import Entropy, SystemEntropy
from steersman.errors import ApiError
from steersman.transport import DEFAULT_TIMEOUT_S

T = TypeVar("T")

IMMEDIATE_ATTEMPTS: Final = 5  # a controller's status writes come in short bursts; further attempts wait


class ConflictRetries:
    """Decides whether and when a failed write is tried again."""

    def __init__(self, timeout: float, entropy: Entropy) -> None:
        self._loop = asyncio.get_running_loop()
        self._deadline = self._loop.time() + timeout
        self._backoff = Backoff(entropy)
        self._conflicts = 0

    async def wait_or_raise(self, error: ApiError) -> None:
        """Return when the next attempt is due. Raise `error` if it is no conflict, or the timeout has passed."""
        if error.reason != "Conflict" or self._loop.time() >= self._deadline:
            raise error
        self._conflicts += 1
        if self._conflicts >= IMMEDIATE_ATTEMPTS:
            await self._backoff.pause()


async def retry_on_conflict(attempt: Callable[[], Awaitable[T]], timeout: float = DEFAULT_TIMEOUT_S) -> T:
    """Call `attempt` until it does not raise ApiError `Conflict`, or `timeout` seconds have passed."""
    retries = ConflictRetries(timeout, SystemEntropy())
    while True:
        try:
            return await attempt()
        except ApiError as error:
            await retries.wait_or_raise(error)
