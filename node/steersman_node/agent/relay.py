"""Copies data between a client's stream and a command, an attached container or a connection to a pod's port.

A stream can end in three ways:

- The container's side ends, and the client is told.
- The client has closed. Its member sends the rest of its input, and then a frame with `client_gone`. The agent delivers
  that input and ends it. A command keeps running, and its output is discarded.
- The stream breaks or is cancelled. A command is killed without seeing the end of its input, unless it was started with
  `outlives_client`. For such a command, this is the same as `client_gone`.
"""

from __future__ import annotations

import asyncio
import fcntl
import socket
import termios
from collections.abc import AsyncIterator, Coroutine
from contextlib import asynccontextmanager, suppress
from typing import Any

import grpc.aio

from steersman._streamframes import FRAME_BYTES, FrameQueue, let_fill
from steersman.v1 import streams_pb2
from steersman_common.process.cancellation import cancel_all, is_cancelled
from steersman_node.runtime.interface import Attachment, ExecProcess, Stream

# How long to wait for the initial terminal size. kubectl sends it immediately, and some clients never do.
FIRST_SIZE_S = 0.25
# How long a command or server gets to finish its input before the stream ends. Some clients close to end an upload, and
# then check its result at once.
SETTLE_S = 1.0
DISCARD_PAUSE_S = 0.02  # after each discarded frame, so that an abandoned `yes` cannot keep the agent busy

Frame = streams_pb2.StreamFrame


class Peer:
    """The client's side of a stream.

    A dedicated task reads it, because cancelling a read would cancel the whole call.
    """

    def __init__(self, call: Any) -> None:
        self._call = call
        self._frames = FrameQueue()  # never closed, because `gone` signals the end
        self._peeked: Frame | None = None  # looked at, but not received yet
        self._writing = asyncio.Lock()
        self._wants_output = True
        self.gone = asyncio.Event()  # the other side has ended its half, or the connection broke
        self.reader = asyncio.create_task(self._read())

    async def _read(self) -> None:
        try:
            while (frame := await self._call.read()) is not grpc.aio.EOF:
                if frame.client_gone:
                    self._wants_output = False
                await self._frames.put(frame)
        except (grpc.aio.AioRpcError, asyncio.CancelledError):  # gRPC raises the latter when its channel is closed
            if is_cancelled():
                raise
        finally:
            self.gone.set()
        await self._frames.put(Frame(client_gone=True))

    async def send(self, frame: Frame) -> None:
        async with self._writing:
            await self._call.write(frame)

    async def offer(self, frame: Frame) -> None:
        """Send a frame, or discard it if the client is gone."""
        if not self._wants_output:
            await asyncio.sleep(DISCARD_PAUSE_S)
            return
        try:
            await self.send(frame)
        except (grpc.aio.AioRpcError, asyncio.InvalidStateError, asyncio.CancelledError):
            if is_cancelled():
                raise
            self._wants_output = False

    async def receive(self) -> Frame:
        """Return the next frame. The last one has `client_gone`, also if the stream broke."""
        peeked, self._peeked = self._peeked, None
        frame = peeked if peeked is not None else await self._frames.get()
        assert frame is not None
        return frame

    async def first_size(self) -> tuple[int, int] | None:
        """Return the width and height of the other side's terminal, if it sends them before anything else."""
        with suppress(TimeoutError):
            async with asyncio.timeout(FIRST_SIZE_S):
                frame = await self.receive()
            if frame.WhichOneof("frame") == "resize":
                return frame.resize.width, frame.resize.height
            self._peeked = frame
        return None

    async def stop_sending(self) -> None:
        """End the agent's half of the stream. Idempotent."""
        self._wants_output = False
        async with self._writing:
            if not self._call.done():
                with suppress(grpc.aio.AioRpcError):
                    await self._call.done_writing()

    async def finish(self) -> None:
        """Stop sending, and wait until the client has read everything or has disconnected.

        There is no timeout, because ending the call would discard data that a slow client has not read yet.
        """
        await self.stop_sending()
        async with _running(self._discard()):
            await self.gone.wait()

    async def _discard(self) -> None:
        """Discard further input, so that it does not block the reader."""
        while True:
            await self._frames.get()


async def relay_command(process: ExecProcess, peer: Peer, start: streams_pb2.ExecStart) -> None:
    """Relay until the command has exited, or must be killed."""

    async def send_output_and_exit_code() -> None:
        await _drain(process, peer)
        await peer.offer(Frame(exit=streams_pb2.ExitStatus(code=await process.wait())))

    async with (
        _running(send_output_and_exit_code()) as output,
        _running(_feed(process, peer)) as feeding,
        _running(peer.gone.wait()) as broken,
    ):
        if not start.outlives_client:
            await _first(output, feeding, broken)
            return
        await _first(output, feeding)
        if start.stdin and not start.tty and not output.done():  # this would hang up a terminal, and end its command
            await process.close_stdin()
            await asyncio.wait({output}, timeout=SETTLE_S)
        if not output.done():
            await peer.stop_sending()
        await output


async def relay_attachment(attached: Attachment, peer: Peer, start: streams_pb2.AttachStart) -> None:
    """Relay until the container's output has ended, or the client is gone."""
    async with (
        _running(_drain(attached, peer, stdout=start.stdout, stderr=start.stderr)) as output,
        _running(_feed(attached, peer)) as feeding,
    ):
        await _first(output, feeding)


async def relay_connection(sock: socket.socket, peer: Peer) -> None:
    """Relay until the pod has closed the connection, or has received all data of a client that is gone."""
    connection = _Connection(sock)
    async with (
        _running(_drain(connection, peer)) as output,
        _running(_feed(connection, peer)) as feeding,
        _running(peer.gone.wait()) as broken,
    ):
        await _first(output, feeding, broken)
        if output.done() or broken.done():
            return
        await connection.close_stdin()
        # Output that reaches a closed socket resets the connection, which discards the input that is not yet sent.
        while not (await asyncio.wait({output, broken}, timeout=SETTLE_S, return_when=asyncio.FIRST_COMPLETED))[0]:
            if not connection.has_unsent_input():
                return


@asynccontextmanager
async def _running(work: Coroutine[Any, Any, Any]) -> AsyncIterator[asyncio.Task[Any]]:
    task = asyncio.create_task(work)
    try:
        yield task
    finally:
        await cancel_all(task)


async def _first(*tasks: asyncio.Task[Any]) -> None:
    """Wait until one of the tasks has ended, and raise its exception, if any."""
    done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    for task in done:
        task.result()


async def _feed(streams: Attachment | _Connection, peer: Peer) -> None:
    """Forward the client's input and terminal resizes until it is gone."""
    while not (frame := await peer.receive()).client_gone:
        match frame.WhichOneof("frame"):
            case "stdin":
                await streams.write(frame.stdin)
            case "close_stdin":
                await streams.close_stdin()
            case "resize":
                await streams.resize(frame.resize.width, frame.resize.height)


async def _drain(streams: Attachment | _Connection, peer: Peer, *, stdout: bool = True, stderr: bool = True) -> None:
    """Forward the output to the client until the output ends."""
    enabled = {"stdout": stdout, "stderr": stderr}
    async for stream, data in streams.output():
        if enabled[stream]:
            await peer.offer(Frame(stdout=data) if stream == "stdout" else Frame(stderr=data))


class _Connection:
    """Gives a connection to a pod's port the interface of an attachment. The kernel does the buffering."""

    def __init__(self, sock: socket.socket) -> None:
        self._sock = sock
        self._loop = asyncio.get_running_loop()

    async def output(self) -> AsyncIterator[tuple[Stream, bytes]]:
        with suppress(ConnectionError):  # treat a reset like a close
            while data := await self._loop.sock_recv(self._sock, FRAME_BYTES):
                yield "stdout", data
                await let_fill(len(data))

    async def write(self, data: bytes) -> None:
        with suppress(ConnectionError):  # the pod has stopped reading, but its output is still relayed
            await self._loop.sock_sendall(self._sock, data)

    async def close_stdin(self) -> None:
        with suppress(OSError):
            self._sock.shutdown(socket.SHUT_WR)

    async def resize(self, width: int, height: int) -> None:
        """Do nothing, because a network connection has no terminal to resize."""

    def has_unsent_input(self) -> bool:
        return any(fcntl.ioctl(self._sock, termios.TIOCOUTQ, bytes(4)))
