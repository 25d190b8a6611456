"""Moves the bytes of exec, attach and port forwarding in large frames.

A gRPC message costs each process about as much CPU time as copying and encrypting 100 KiB. A bulk transfer is therefore
cheap only if its frames are large, while a keystroke must be sent at once. So a sender sends whatever it has, and after
a frame that looks like part of a bulk transfer, it pauses briefly to let the next frame fill.
"""

from __future__ import annotations

import asyncio
import sys
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from steersman.v1.streams_pb2 import StreamFrame

# The cause in a stream's error while the pod or its container is starting normally, so a retry can succeed.
POD_STARTING: Final = "PodStarting"

FRAME_BYTES: Final = 512 << 10  # larger frames save little CPU time, and delay the member's other requests
BULK_BYTES: Final = 16 << 10  # smaller frames are taken as interactive, and cause no pause
FILL_S: Final = 0.001  # the shortest timer of the event loop
MAX_QUEUED_FRAMES: Final = 4  # consecutive input counts as one frame
MAX_QUEUED_OUTPUT: Final = 2  # frames, each of which may be full

CLIENT_GONE: Final = StreamFrame(close_stdin=True, client_gone=True)  # the last frame of a client that has closed

Send = Callable[[StreamFrame], Awaitable[None]]


def enlarge_pipe(fd: int) -> None:
    """Let a pipe or FIFO hold a whole frame. The kernel allocates the memory only while it has data."""
    if sys.platform == "linux":
        import fcntl  # noqa: PLC0415 - Windows has no such module

        with suppress(OSError):  # beyond the host's limit for pipes: the transfer is only slower
            fcntl.fcntl(fd, fcntl.F_SETPIPE_SZ, FRAME_BYTES)


async def let_fill(sent_bytes: int) -> None:
    """Call this between two frames, with the size of the first."""
    if BULK_BYTES <= sent_bytes < FRAME_BYTES:
        await asyncio.sleep(FILL_S)


class FrameQueue:
    """A bounded queue of frames between two tasks. Consecutive stdin frames are merged into one frame.

    The queue is small, so a slow receiver slows the sender down. Reading a frame's data copies it, so input is read
    once, and output is not read at all.
    """

    def __init__(self) -> None:
        self._entries: deque[StreamFrame | list[bytes]] = deque()  # a list is consecutive input
        self._input_bytes = 0
        self._taken_bytes = 0  # the size of the input in the last frame that `get` returned
        self._closed = False
        self._filled = asyncio.Event()
        self._emptied = asyncio.Event()

    async def put(self, frame: StreamFrame) -> None:
        """Add a frame as soon as there is room. A closed queue discards it."""
        limit = MAX_QUEUED_OUTPUT if frame.HasField("stdout") else MAX_QUEUED_FRAMES
        while not self._closed and (self._input_bytes >= FRAME_BYTES or len(self._entries) >= limit):
            self._emptied.clear()
            await self._emptied.wait()
        if self._closed:
            return
        if not frame.HasField("stdin"):
            self._entries.append(frame)
        elif data := frame.stdin:
            self._input_bytes += len(data)
            if self._entries and isinstance(pieces := self._entries[-1], list):
                pieces.append(data)
            else:
                self._entries.append([data])
        else:
            return
        self._filled.set()

    async def get(self) -> StreamFrame | None:
        """The next frame, or None when the queue is closed and empty."""
        while not self._entries:
            if self._closed:
                return None
            self._filled.clear()
            await self._filled.wait()
        entry = self._entries.popleft()
        self._emptied.set()
        self._taken_bytes = 0
        if not isinstance(entry, list):
            return entry
        data = b"".join(entry)
        self._taken_bytes = len(data)
        self._input_bytes -= len(data)
        return StreamFrame(stdin=data)

    async def forward(self, send: Send) -> None:
        """Send all frames until the queue is closed and empty. If sending fails, the queue is closed."""
        try:
            while (frame := await self.get()) is not None:
                await send(frame)
                await let_fill(self._taken_bytes)
        finally:
            self.close()

    def close(self) -> None:
        """Accept no more frames. The queued frames can still be taken."""
        self._closed = True
        self._filled.set()
        self._emptied.set()


async def send_input(read: Callable[[], Awaitable[bytes]], send: Send) -> None:
    """Send what `read` returns, in frames as large as possible, and then `close_stdin`. Raises what `send` raises.

    The input ends when `read` returns nothing or raises OSError, as for a closed terminal or a reset connection.
    """
    queue = FrameQueue()
    sending = asyncio.create_task(queue.forward(send))
    try:
        with suppress(OSError):
            while not sending.done() and (data := await read()):
                await queue.put(StreamFrame(stdin=data))
        await queue.put(StreamFrame(close_stdin=True))
        queue.close()
        await sending
    finally:
        sending.cancel()
        await asyncio.gather(sending, return_exceptions=True)
