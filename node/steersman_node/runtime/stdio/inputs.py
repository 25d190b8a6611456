"""The standard input of a process in a container: data, end of file, and terminal size.

The shim copies a FIFO to the process's standard input. The agent writes to that FIFO for exec (`execs`) and attach
(`attachments`).
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import threading
from pathlib import Path
from typing import Any

import grpc.aio

from steersman._streamframes import FILL_S, enlarge_pipe
from steersman_node.host.isolation import in_thread
from steersman_node.runtime.client import CALL_S, Containerd
from steersman_node.runtime.containerd import tasks_pb2

SHIM_POLL_S = 0.005


class Stdin:
    """Writes to one process's stdin FIFO. `exec_id` is "" for the main process. Writes are ignored unless it is open."""

    def __init__(self, client: Containerd, container_id: str, exec_id: str = "") -> None:
        self._client = client
        self._process = {"container_id": container_id, "exec_id": exec_id}
        self._fd = -1
        self._is_on_disk = False
        self.reader: asyncio.Future[Any] | None = None  # done when the process has exited and will read no more

    def open(self, fifo: Path) -> None:
        """Open the input's FIFO for writing. Raises OSError."""
        # O_RDWR, so that opening does not block and writing does not fail before the shim has opened the FIFO.
        self._fd = os.open(fifo, os.O_RDWR | os.O_NONBLOCK | os.O_CLOEXEC)
        enlarge_pipe(self._fd)

    async def open_on_disk(self, fifo: Path) -> None:
        """Open a FIFO whose inode is on a disk, so that opening, writing and closing need threads. Raises OSError."""
        self._is_on_disk = True
        opening = asyncio.ensure_future(in_thread(self.open, fifo))
        try:
            await asyncio.shield(opening)
        except asyncio.CancelledError:
            opening.add_done_callback(lambda _: self.close())
            raise

    async def open_after_shim(self, fifo: Path) -> None:
        """Open the FIFO once the shim has opened it for reading, unless the process exits first. Raises OSError.

        The shim opens it in the background, even after Start has returned. If the input ended before that, its data
        would be lost, and the process would never see EOF.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + CALL_S
        while not (self.reader and self.reader.done()):
            try:
                with os.fdopen(os.open(fifo, os.O_WRONLY | os.O_NONBLOCK | os.O_CLOEXEC), "wb"):
                    self.open(fifo)
                    return
            except OSError as error:
                if error.errno != errno.ENXIO:  # which means that there is no reader
                    raise
            if loop.time() > deadline:
                raise TimeoutError(f"the container's shim did not open the standard input within {CALL_S:.0f} s")
            await asyncio.sleep(SHIM_POLL_S)

    async def write(self, data: bytes) -> None:
        """Write data as fast as the process reads it. Data is dropped once the process has exited."""
        view = memoryview(data)
        while view and self._fd >= 0:
            try:
                view = view[await self._write_some(view) :]
            except BlockingIOError:
                await self._writable()
                await asyncio.sleep(FILL_S)  # the pipe is still nearly full: let the shim make room for a large write
            except OSError:
                return

    async def _write_some(self, data: memoryview) -> int:
        if self._is_on_disk:  # the thread gets its own descriptor, because ours can be closed meanwhile
            return await in_thread(_write_and_close, os.dup(self._fd), data)
        return os.write(self._fd, data)

    async def _writable(self) -> None:
        """Wait until the pipe is writable or the process exits.

        Without a `reader`, only cancellation ends a blocked wait.
        """
        loop = asyncio.get_running_loop()
        ready: asyncio.Future[None] = loop.create_future()
        fd = self._fd
        if fd < 0:
            return
        loop.add_writer(fd, _set_ready, ready)
        try:
            await asyncio.wait(
                {ready} if self.reader is None else {ready, self.reader}, return_when=asyncio.FIRST_COMPLETED
            )
            if not ready.done():
                await self.end()
        finally:
            loop.remove_writer(fd)

    def close(self) -> bool:
        """Stop writing; the process does not see EOF. Returns whether there was something to close."""
        fd, self._fd = self._fd, -1
        if fd >= 0 and self._is_on_disk:
            threading.Thread(target=os.close, args=(fd,), daemon=True).start()
        elif fd >= 0:
            os.close(fd)
        return fd >= 0

    async def end(self) -> None:
        """Stop writing, and let the process see EOF."""
        # The shim copies until its end closes, and then sends EOF. It is asked to close only when all is copied.
        if self.close():
            await asyncio.shield(self._close_in_shim())  # no later call would repeat it

    async def _close_in_shim(self) -> None:
        request = tasks_pb2.CloseIORequest(**self._process, stdin=True)
        with contextlib.suppress(grpc.aio.AioRpcError):
            await self._client.tasks.CloseIO(request, metadata=self._client.metadata, timeout=CALL_S)

    async def resize(self, width: int, height: int) -> None:
        """Set the size of a process's terminal, in characters."""
        request = tasks_pb2.ResizePtyRequest(**self._process, width=width, height=height)
        with contextlib.suppress(grpc.aio.AioRpcError):  # the process may have exited
            await self._client.tasks.ResizePty(request, metadata=self._client.metadata, timeout=CALL_S)


def _write_and_close(fd: int, data: memoryview) -> int:
    try:
        return os.write(fd, data)
    finally:
        os.close(fd)


def _set_ready(ready: asyncio.Future[None]) -> None:
    if not ready.done():
        ready.set_result(None)
