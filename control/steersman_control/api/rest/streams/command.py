"""exec and attach: a client's streams on one side, a stream to the agent on the other.

The client's side is a WebSocket with channels or a SPDY connection with streams; both look the same from here
(`CommandClient`). When the process ends, the client is sent its exit status. When the client closes or disconnects,
the agent gets the rest of its input and then `CLIENT_GONE` (see `steersman_node.agent.relay`). The slower side applies
backpressure.
"""

from __future__ import annotations

import asyncio
from typing import Final, Protocol

import msgspec
from aiohttp import WSMsgType, web

from steersman._streamframes import CLIENT_GONE
from steersman.document import Document
from steersman.errors import ApiError, unavailable
from steersman.v1.streams_pb2 import AttachStart, ExecStart, StreamFrame, TerminalSize
from steersman_common.process.cancellation import cancel_all
from steersman_control.api.rest.streams.channels import (
    ERROR,
    PROTOCOLS,
    STDERR,
    STDOUT,
    ChannelDecoder,
    Channels,
    SizeDecoder,
)
from steersman_control.api.rest.streams.connections import outlast_connection, requests_upgrade
from steersman_control.api.rest.streams.session import SpdySession, SpdyStream, accept_spdy
from steersman_control.api.rest.streams.websocket import ProtocolError, WebSocket
from steersman_control.transport.duplex import BROKEN, Duplex, refusal

SPDY_PROTOCOLS: Final = ("v4.channel.k8s.io", "v3.channel.k8s.io", "v2.channel.k8s.io", "channel.k8s.io")
CREATE_S: Final = 30.0  # how long a SPDY client may take to open all its streams
# The delay before the first message. Go's client fails on a message for a stream that it has not created yet.
GREETING_S: Final = 0.05
PING_S: Final = 5.0  # the interval between WebSocket pings, the same as in Kubernetes' clients
CLOSE_REPLY_S: Final = 2.0  # the longest time that a client's close waits for the delivery of its input

Start = ExecStart | AttachStart


class CommandClient(Protocol):
    """The client's side."""

    async def receive(self) -> StreamFrame | None:
        """Return the next input, resize or end-of-input frame, or None if the client has disconnected."""
        ...

    async def send(self, frame: StreamFrame) -> None:
        """Send output. It is discarded if the client is gone."""
        ...

    async def finish(self, status: Document) -> None:
        """Send the outcome."""
        ...

    async def close(self) -> None:
        """Stop receiving. Idempotent."""
        ...


def exit_status(code: int) -> Document:
    """Return the Status of a process that ended by itself."""
    if code == 0:
        return {"metadata": {}, "status": "Success"}
    return {
        "metadata": {},
        "status": "Failure",
        "message": f"command terminated with non-zero exit code: exit status {code}",
        "reason": "NonZeroExitCode",
        "details": {"causes": [{"reason": "ExitCode", "message": str(code)}]},
    }


def failure_status(error: ApiError) -> Document:
    """Return the Status of a command that could not be run."""
    document = error.to_document()
    if error.reason == "InternalError" and not error.message.startswith("Internal error occurred"):
        document["message"] = f"Internal error occurred: {error.message}"
    return document


async def relay(client: CommandClient, start: Start, duplex: Duplex) -> None:
    """Relay input and output until the command ends, or the client is gone and its input has been delivered."""
    outlives_client = isinstance(start, ExecStart) and start.outlives_client
    if outlives_client:
        await duplex.send(StreamFrame(resize=TerminalSize()))  # starts the command
    input_task = asyncio.create_task(_relay_input(client, duplex))
    output_task = asyncio.create_task(_relay_output(client, duplex))
    try:
        await asyncio.wait({input_task, output_task}, return_when=asyncio.FIRST_COMPLETED)
        if output_task.done():
            await client.finish(output_task.result())
        elif outlives_client or isinstance(start, AttachStart):
            await duplex.send(CLIENT_GONE)
            await asyncio.wait({output_task}, timeout=CLOSE_REPLY_S)
            await client.close()
            await output_task
    finally:
        await cancel_all(input_task, output_task)


async def _relay_input(client: CommandClient, duplex: Duplex) -> None:
    while (frame := await client.receive()) is not None:
        await duplex.send(frame)


async def _relay_output(client: CommandClient, duplex: Duplex) -> Document:
    """Relay output; return the outcome."""
    try:
        while (frame := await duplex.receive()) is not None:
            match frame.WhichOneof("frame"):
                case "stdout" | "stderr":
                    await client.send(frame)
                case "exit" if frame.exit.error:
                    message = f"error executing command in container: {frame.exit.error}"
                    return failure_status(ApiError("InternalError", message))
                case "exit":
                    return exit_status(frame.exit.code)
                case "refused":
                    return failure_status(refusal(frame.refused))
    except ApiError as error:
        return failure_status(error)
    return failure_status(unavailable(BROKEN))


# --- WebSocket ---------------------------------------------------------------------------------------------------------


class SocketClient:
    """A client that speaks one of the channel protocols."""

    def __init__(self, websocket: WebSocket, start: Start) -> None:
        self._websocket = websocket
        self._channels = Channels(websocket.protocol)
        self._decoder = ChannelDecoder(self._channels)
        self._start = start
        self._waiting: list[StreamFrame] = []
        self._greeted = False

    async def greet(self, after_s: float = 0.0) -> None:
        """Send an empty message, only once, so that the client knows that the streams are established."""
        if after_s:
            await asyncio.sleep(after_s)
        if not self._greeted:
            self._greeted = True
            channel = STDOUT if self._start.stdout else STDERR if self._start.stderr else ERROR
            await self._send(channel, b"")

    async def receive(self) -> StreamFrame | None:
        while not self._waiting:
            piece = await self._websocket.receive()
            if piece is None:
                return None
            try:
                frames = self._decoder.frames(piece)
            except ProtocolError as error:
                await self._websocket.fail(error)
                return None
            self._waiting = [frame for frame in frames if _accepted(frame, self._start)]
        return self._waiting.pop(0)

    async def send(self, frame: StreamFrame) -> None:
        await self.greet()
        if frame.HasField("stdout") and self._start.stdout:
            await self._send(STDOUT, frame.stdout)
        elif frame.HasField("stderr") and self._start.stderr:
            await self._send(STDERR, frame.stderr)

    async def finish(self, status: Document) -> None:
        await self.greet()
        if self._channels.sends_status:
            await self._send(ERROR, msgspec.json.encode(status))
        elif status["status"] != "Success":
            await self._send(ERROR, status["message"].encode())

    async def close(self) -> None:
        await self._websocket.close()

    async def ping(self) -> None:
        """Send pings and unsolicited pongs until cancelled.

        kubectl gives up after a minute without a pong. Its own pings wait behind its input, which takes longer than
        that on a slow link to the node, or if the command reads slowly. Clients of older versions than its v5 get
        nothing then. They may have closed their socket to end the input, and a ping would make them discard the rest.
        """
        while True:
            await asyncio.sleep(PING_S)
            if self._channels.closes or not self._websocket.backlogged:
                await self._websocket.send_control(WSMsgType.PING)
                await self._websocket.send_control(WSMsgType.PONG)

    async def _send(self, channel: int, data: bytes) -> None:
        await self._websocket.send(self._channels.encode(channel, data))


def _accepted(frame: StreamFrame, start: Start) -> bool:
    """Ignore input for a command that takes none, and terminal sizes if there is no terminal."""
    return start.tty if frame.WhichOneof("frame") == "resize" else start.stdin


# --- SPDY --------------------------------------------------------------------------------------------------------------


class SpdyClient:
    """A client with a SPDY stream for each of the channels, each named by its header `streamtype`."""

    def __init__(self, reader: asyncio.Task[None], streams: dict[str, SpdyStream], protocol: str, *, tty: bool) -> None:
        self._streams = streams
        self._tty = tty
        self._protocol = protocol
        self._frames: asyncio.Queue[StreamFrame | None] = asyncio.Queue(1)
        pumps = {"stdin": self._stdin, "resize": self._resize}
        self._tasks = [asyncio.create_task(pump()) for name, pump in pumps.items() if name in streams]
        self._tasks.append(asyncio.create_task(self._end_after({reader, *self._tasks})))

    async def receive(self) -> StreamFrame | None:
        return await self._frames.get()

    async def send(self, frame: StreamFrame) -> None:
        kind = frame.WhichOneof("frame")
        if kind in self._streams:
            await self._streams[kind].write(frame.stdout if kind == "stdout" else frame.stderr)

    async def finish(self, status: Document) -> None:
        error = self._streams.get("error")
        if error is not None:
            if self._protocol.startswith("v4"):
                await error.write(msgspec.json.encode(status))
            elif status["status"] != "Success":
                await error.write(status["message"].encode())
        for stream in self._streams.values():
            await stream.end()

    async def _stdin(self) -> None:
        stream = self._streams["stdin"]
        while data := await stream.read():
            await self._frames.put(StreamFrame(stdin=data))
        if not (self._tty and stream.abandoned.is_set()):  # a client that leaves does not hang up its terminal
            await self._frames.put(StreamFrame(close_stdin=True))

    async def _resize(self) -> None:
        sizes = SizeDecoder()
        while data := await self._streams["resize"].read():
            for frame in sizes.frames(data):
                await self._frames.put(frame)

    async def _end_after(self, tasks: set[asyncio.Task[None]]) -> None:
        await asyncio.wait(tasks)
        await self._frames.put(None)

    async def close(self) -> None:
        await cancel_all(*self._tasks)


async def _accept_streams(session: SpdySession, expected: set[str]) -> dict[str, SpdyStream]:
    """Wait until the client has opened the expected streams. Raises ConnectionError, TimeoutError."""
    streams: dict[str, SpdyStream] = {}
    async with asyncio.timeout(CREATE_S):
        while not expected <= streams.keys():
            stream = await session.accept()
            if stream is None:
                raise ConnectionResetError("the client disconnected before opening its streams")
            kind = stream.headers.get("streamtype", "")
            if kind in expected:
                streams[kind] = stream
            else:
                await stream.cancel()
    return streams


def expected_streams(start: Start, protocol: str) -> set[str]:
    """Return the stream types that a SPDY client opens for this command and protocol version."""
    expected = {"error"}
    expected |= {name for name in ("stdin", "stdout", "stderr") if getattr(start, name)}
    if start.tty and protocol.startswith(("v3", "v4")):
        expected.add("resize")
    return expected


# --- both --------------------------------------------------------------------------------------------------------------


async def serve_command(request: web.Request, start: Start, duplex: Duplex) -> web.StreamResponse:
    """Upgrade a request, and relay it over `duplex`. Raises ApiError if the request cannot be upgraded."""
    if requests_upgrade(request, "websocket"):
        response, websocket = await WebSocket.accept(request, PROTOCOLS)
        work = _serve_websocket(websocket, start, duplex)
    else:
        protocol, response, transport = await accept_spdy(request, SPDY_PROTOCOLS)
        work = _serve_spdy(SpdySession(transport), protocol, start, duplex)
    kills = isinstance(start, ExecStart) and not start.outlives_client
    await outlast_connection(request, work, 0 if kills else None)
    return response


async def _serve_websocket(websocket: WebSocket, start: Start, duplex: Duplex) -> None:
    client = SocketClient(websocket, start)
    background = (asyncio.create_task(client.greet(GREETING_S)), asyncio.create_task(client.ping()))
    try:
        await relay(client, start, duplex)
    finally:
        await cancel_all(*background)
    await client.close()


async def _serve_spdy(session: SpdySession, protocol: str, start: Start, duplex: Duplex) -> None:
    reader = asyncio.create_task(session.run())
    try:
        streams = await _accept_streams(session, expected_streams(start, protocol))
        client = SpdyClient(reader, streams, protocol, tty=start.tty)
        try:
            await relay(client, start, duplex)
        finally:
            await client.close()
    except (ConnectionError, TimeoutError):
        pass
    finally:
        await session.close(reader)
