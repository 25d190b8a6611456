"""A stream to a container on this terminal: input, output, its size."""

from __future__ import annotations

import asyncio
import os
import signal
import stat
import sys
import termios
import tty
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from steersman.streams import ended
from steersman.transport import Duplex
from steersman.v1 import streams_pb2 as pb

CHUNK = 32 << 10


@asynccontextmanager
async def _raw_terminal(enabled: bool) -> AsyncIterator[None]:
    if not enabled or not sys.stdin.isatty():
        yield
        return
    before = termios.tcgetattr(sys.stdin)
    tty.setraw(sys.stdin)
    try:
        yield
    finally:
        termios.tcsetattr(sys.stdin, termios.TCSADRAIN, before)


async def _send_input(duplex: Duplex) -> None:
    """Pass standard input on until it ends; plain files and /dev/null cannot be waited for, and are read in a
    thread.
    """
    mode = os.fstat(sys.stdin.fileno()).st_mode
    if stat.S_ISFIFO(mode) or stat.S_ISSOCK(mode) or os.isatty(sys.stdin.fileno()):
        reader = asyncio.StreamReader()
        await asyncio.get_running_loop().connect_read_pipe(
            lambda: asyncio.StreamReaderProtocol(reader), os.fdopen(os.dup(sys.stdin.fileno()), "rb", 0)
        )
        while data := await reader.read(CHUNK):
            await duplex.send(pb.StreamFrame(stdin=data))
    else:
        while data := await asyncio.to_thread(sys.stdin.buffer.read, CHUNK):
            await duplex.send(pb.StreamFrame(stdin=data))
    await duplex.send(pb.StreamFrame(close_stdin=True))


async def run_stream(duplex: Duplex, *, stdin: bool, terminal: bool) -> int:
    """Relay the streams; return the command's exit code."""
    loop = asyncio.get_running_loop()
    sender: asyncio.Task[None] | None = None
    pending: set[asyncio.Task[None]] = set()

    def resized() -> None:
        size = os.get_terminal_size(sys.stdin.fileno())
        task = loop.create_task(
            duplex.send(pb.StreamFrame(resize=pb.TerminalSize(width=size.columns, height=size.lines)))
        )
        pending.add(task)
        task.add_done_callback(pending.discard)

    try:
        async with _raw_terminal(terminal and stdin):
            if terminal and sys.stdin.isatty():
                resized()
                loop.add_signal_handler(signal.SIGWINCH, resized)
            if stdin:
                sender = loop.create_task(_send_input(duplex))
            while (frame := await duplex.receive()) is not None:
                match frame.WhichOneof("frame"):
                    case "stdout":
                        sys.stdout.buffer.write(frame.stdout)
                        sys.stdout.buffer.flush()
                    case "stderr":
                        sys.stderr.buffer.write(frame.stderr)
                        sys.stderr.buffer.flush()
                    case _:
                        return ended(frame)
            return ended(None)
    finally:
        if sender is not None:
            sender.cancel()
        for task in pending:
            task.cancel()
        duplex.cancel()
