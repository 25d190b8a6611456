"""Connects this terminal to a container's streams: input, output and window size."""

from __future__ import annotations

import asyncio
import os
import signal
import stat
import sys
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext

from steersman._streamframes import FRAME_BYTES, send_input
from steersman.streams import ended
from steersman.transport import Duplex
from steersman.v1 import streams_pb2 as pb

_SIZE_POLL_S = 0.25  # Windows has no signal for a resized window

if sys.platform == "win32":
    from steersman_cli.framework.windows_console import raw_mode as _raw_mode
    from steersman_cli.framework.windows_console import read_input as _read_input

else:

    @contextmanager
    def _raw_mode() -> Iterator[None]:
        import termios  # noqa: PLC0415 - only a terminal needs these
        import tty  # noqa: PLC0415

        before = termios.tcgetattr(sys.stdin)
        tty.setraw(sys.stdin)
        try:
            yield
        finally:
            termios.tcsetattr(sys.stdin, termios.TCSADRAIN, before)

    async def _read_input(size: int) -> bytes:
        """Read the next bytes of standard input. The result is empty at EOF.

        The descriptor stays blocking: a terminal shares that setting with standard output, and with the user's shell.
        """
        descriptor = sys.stdin.fileno()
        mode = os.fstat(descriptor).st_mode
        if not (stat.S_ISFIFO(mode) or stat.S_ISSOCK(mode) or os.isatty(descriptor)):
            return await asyncio.to_thread(sys.stdin.buffer.read, size)  # files and /dev/null cannot be waited for
        loop, readable = asyncio.get_running_loop(), asyncio.Event()
        loop.add_reader(descriptor, readable.set)
        try:
            await readable.wait()
        finally:
            loop.remove_reader(descriptor)
        return os.read(descriptor, size)


async def _send_sizes(duplex: Duplex) -> None:
    """Send the terminal's size now and whenever it changes."""
    resized = asyncio.Event()
    on_windows = sys.platform == "win32"
    if sys.platform != "win32":
        asyncio.get_running_loop().add_signal_handler(signal.SIGWINCH, resized.set)
    sent = None
    while True:
        try:
            size = os.get_terminal_size((sys.stdout if on_windows else sys.stdin).fileno())
        except OSError:  # on Windows only the output has a size, and it is redirected
            return
        if size != sent:
            await duplex.send(pb.StreamFrame(resize=pb.TerminalSize(width=size.columns, height=size.lines)))
            sent = size
        await (asyncio.sleep(_SIZE_POLL_S) if on_windows else resized.wait())
        resized.clear()


async def run_stream(duplex: Duplex, *, stdin: bool, terminal: bool) -> int:
    """Relay the streams; return the command's exit code."""
    senders: list[asyncio.Task[None]] = []
    on_terminal = terminal and sys.stdin.isatty()
    try:
        with _raw_mode() if on_terminal and stdin else nullcontext():
            if on_terminal:
                senders.append(asyncio.create_task(_send_sizes(duplex)))
            if stdin:
                senders.append(asyncio.create_task(send_input(lambda: _read_input(FRAME_BYTES), duplex.send)))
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
        for sender in senders:
            sender.cancel()
        duplex.cancel()
