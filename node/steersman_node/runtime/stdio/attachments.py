"""Attaches clients to a container's output and standard input.

A container with `stdin` has a third FIFO. The shim reads it and also holds it open for writing, so the process sees no
EOF when a client disconnects or the agent exits. As in Kubernetes, a client's EOF only detaches that client. With
`stdin_once`, the first client's EOF closes the container's input instead (CloseIO).

The log writer (`logs`) sends each client a copy of all output from the time it attached. With `stdin_once`, the first
client also gets the earlier output. A client that is attached `from_start` gets everything.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Self

from steersman_node.host.isolation import in_thread
from steersman_node.runtime.client import Containerd
from steersman_node.runtime.interface import FirstClient, NotFound, Stream
from steersman_node.runtime.stdio.inputs import Stdin
from steersman_node.runtime.stdio.logs import LogWriter, Tap

STDIN_ONCE_FILE = "stdin-once"  # marker beside the FIFO, so that a restarted agent knows the setting
DETACH_DELAY_S = 1.0  # after a client's EOF, output continues for this long, so that its last line gets a reply


def make_input(home: Path, *, once: bool) -> None:
    """Make the FIFO of a container's input. Raises OSError."""
    with contextlib.suppress(FileExistsError):
        os.mkfifo(home / "stdin", 0o600)
    if once:
        (home / STDIN_ONCE_FILE).touch()


async def attach(client: Containerd, container_id: str, home: Path, tap: Tap, *, stdin: bool) -> Attached:
    """Attach a client that gets the output of `tap`. Raises NotFound."""
    input_ = Stdin(client, container_id)
    try:
        files = await in_thread(os.listdir, home)
        if stdin and "stdin" in files:
            await input_.open_on_disk(home / "stdin")
    except BaseException as error:
        tap.close()
        if isinstance(error, FileNotFoundError):
            raise NotFound(f"container {container_id} not found") from error
        raise
    return Attached(tap, input_, once=STDIN_ONCE_FILE in files, tty="stderr" not in files)


@contextlib.asynccontextmanager
async def from_start(
    client: Containerd, container_id: str, home: Path, logs: LogWriter, first: FirstClient | None
) -> AsyncIterator[None]:
    """Attach a client, if there is one, to the container that the block starts."""
    tap = logs.tap(container_id) if first is not None else None
    if first is None or tap is None:
        yield
        return
    attached = await attach(client, container_id, home, tap, stdin=first.stdin)
    is_taken = False
    try:
        yield
        if not first.attachment.done():  # otherwise the client has left
            first.attachment.set_result(attached)
            is_taken = True
    finally:
        if not is_taken:
            await attached.close()


class Attached:
    """One client's attachment to a container (`interface.Attachment`)."""

    def __init__(self, tap: Tap, input_: Stdin, *, once: bool, tty: bool) -> None:
        self._tap = tap
        self._input = input_
        self._once = once
        self.tty = tty

    def output(self) -> AsyncIterator[tuple[Stream, bytes]]:
        return self._tap.output()

    async def write(self, data: bytes) -> None:
        await self._input.write(data)

    async def close_stdin(self) -> None:
        if self._once and not self.tty:  # a terminal has no end of input
            await self._input.end()
        elif self._input.close():
            asyncio.get_running_loop().call_later(DETACH_DELAY_S, self._tap.feed, None)

    async def resize(self, width: int, height: int) -> None:
        if self.tty:
            await self._input.resize(width, height)

    async def close(self) -> None:
        self._tap.close()
        await self.close_stdin()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *error: object) -> None:
        await self.close()
