"""Batches the messages of many sessions, because gRPC's overhead per message far exceeds the payload's cost."""

from __future__ import annotations

import asyncio
from collections import deque
from contextlib import suppress
from typing import Final, Generic, TypeVar

from google.protobuf.message import Message

GATHER_S: Final = 0.005  # how long the first message of a batch waits for others
BATCH_BYTES: Final = 1 << 20
IDLE_S: Final = 0.25  # how long `take` waits for a message

M = TypeVar("M", bound=Message)


class Batches(Generic[M]):
    """A queue that is read in batches."""

    def __init__(self) -> None:
        self._waiting: deque[M] = deque()
        self._ready = asyncio.Event()

    def put(self, message: M) -> None:
        self._waiting.append(message)
        self._ready.set()

    async def take(self) -> list[M]:
        """The next batch, or an empty one after `IDLE_S`."""
        if not self._waiting:
            self._ready.clear()
            with suppress(TimeoutError):
                async with asyncio.timeout(IDLE_S):
                    await self._ready.wait()
            if self._waiting:
                await asyncio.sleep(GATHER_S)
        batch: list[M] = []
        size = 0
        while self._waiting and size < BATCH_BYTES:
            batch.append(self._waiting.popleft())
            size += batch[-1].ByteSize()
        return batch
