"""Port forwarding. Each of a client's connections gets its own stream to the pod's agent.

With SPDY, either raw or inside a WebSocket (`SPDY/3.1+portforward.k8s.io`), the client opens an error stream and a data
stream for each connection. The two streams share a `requestid` and name the `port`.

With a plain WebSocket (`v4.channel.k8s.io`), the URL names the ports, and each port has one connection. The port at
index i uses channel 2i for data and channel 2i+1 for errors. Both channels begin with the port as two little-endian
bytes.

A connection's error is reported on its own error stream, and does not affect other connections.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, Final

from aiohttp import WSMsgType, web

from control.api.rest.streams.channels import ChannelError, input_frames
from control.api.rest.streams.command import accept_spdy
from control.api.rest.streams.connections import (
    ChannelWriter,
    WebSocketConnection,
    accept_websocket,
    requests_upgrade,
    subprotocols,
)
from control.api.rest.streams.session import ByteStream, SpdySession, SpdyStream
from control.transport.duplex import BROKEN, Duplex
from steersman.errors import ApiError, bad_request
from steersman.v1.streams_pb2 import StreamFrame
from steersman_common.cancellation import cancel_all

SPDY_PROTOCOL: Final = "portforward.k8s.io"
TUNNEL: Final = "SPDY/3.1+portforward.k8s.io"
CHANNEL_PROTOCOLS: Final = ("v4.channel.k8s.io", "v4.base64.channel.k8s.io", "channel.k8s.io", "base64.channel.k8s.io")
MAX_UNPAIRED_STREAMS: Final = 512  # streams that wait for their other half; more are refused
MAX_QUEUED_MESSAGES: Final = 16  # messages of one channel that wait for its connection
# After the client has half-closed a connection, a period of this length without output closes it. kubectl does not
# report whether that client is still reading.
HALF_CLOSED_S: Final = 60.0
MAX_PORTS: Final = 64  # per plain WebSocket, because a channel number must fit in one byte

Dial = Callable[[int], Awaitable[Duplex]]  # raises ApiError


async def serve_port_forward(request: web.Request, dial: Dial) -> web.StreamResponse:
    """Upgrade a request and serve its connections. Raises ApiError when it cannot be upgraded."""
    if requests_upgrade(request, "websocket"):
        if TUNNEL in subprotocols(request):
            websocket = await accept_websocket(request, (TUNNEL,))
            await _serve_spdy(WebSocketConnection(request, websocket), dial)
            return websocket
        ports = _ports(request)
        websocket = await accept_websocket(request, CHANNEL_PROTOCOLS)
        await _serve_channels(websocket, ChannelWriter(request, websocket), ports, dial)
        return websocket
    _, response, transport = await accept_spdy(request, (SPDY_PROTOCOL,))
    await _serve_spdy(transport, dial)
    return response


# --- SPDY --------------------------------------------------------------------------------------------------------------


async def _serve_spdy(transport: ByteStream, dial: Dial) -> None:
    session = SpdySession(transport)
    reader = asyncio.create_task(session.run())
    unpaired: dict[str, SpdyStream] = {}
    connections: set[asyncio.Task[None]] = set()
    try:
        while (stream := await session.accept()) is not None:
            kind = stream.headers.get("streamtype", "")
            if kind not in ("data", "error") or len(unpaired) >= MAX_UNPAIRED_STREAMS:
                await stream.cancel()
                continue
            # Without a request ID, pair a data stream with the error stream that the client opened just before it.
            number = stream.number if kind == "error" else stream.number - 2
            request_id = stream.headers.get("requestid") or str(number)
            other = unpaired.pop(request_id, None)
            if other is None or other.headers.get("streamtype") == kind:
                unpaired[request_id] = stream
                continue
            data, error = (stream, other) if kind == "data" else (other, stream)
            task = asyncio.create_task(_connection(session, data, error, dial))
            connections.add(task)
            task.add_done_callback(connections.discard)
        await asyncio.wait({reader, *connections}, return_when=asyncio.FIRST_COMPLETED)
    finally:
        await cancel_all(*connections)
        await session.close(reader)


async def _connection(session: SpdySession, data: SpdyStream, error: SpdyStream, dial: Dial) -> None:
    try:
        problem = await _forward_stream(data, dial)
        if problem:
            await error.write(problem.encode())
        await error.end()
        await data.end()
    finally:
        session.drop(data.number)
        session.drop(error.number)


async def _forward_stream(data: SpdyStream, dial: Dial) -> str:
    """Relay one connection; return its error, if any."""
    port = data.headers.get("port", "")
    if not port.isdecimal() or not 0 < int(port) < 65536:
        return f"unable to parse {port!r} as a port"
    try:
        duplex = await dial(int(port))
    except ApiError as refusal:
        return refusal.message
    wrote = asyncio.Event()

    async def write(chunk: bytes) -> None:
        wrote.set()
        await data.write(chunk)

    async def relay_input() -> None:
        while chunk := await data.read():
            await duplex.send(StreamFrame(stdin=chunk))
        await duplex.send(StreamFrame(close_stdin=True))
        while True:
            wrote.clear()
            with suppress(TimeoutError):
                async with asyncio.timeout(HALF_CLOSED_S):
                    await data.reset.wait()
            if data.reset.is_set() or not wrote.is_set():
                return

    return await _relay(duplex, relay_input(), write)


async def _relay(duplex: Duplex, relay_input: Awaitable[None], write: Callable[[bytes], Awaitable[None]]) -> str:
    """Run both directions until the pod has closed, or `relay_input` returns because the client gave up."""
    tasks = [asyncio.ensure_future(relay_input), asyncio.ensure_future(_relay_output(duplex, write))]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return str(tasks[1].result()) if tasks[1].done() else ""
    finally:
        await cancel_all(*tasks)
        await duplex.close()


async def _relay_output(duplex: Duplex, write: Callable[[bytes], Awaitable[None]]) -> str:
    """Relay the pod's data; return the error, if any."""
    try:
        while (frame := await duplex.receive()) is not None:
            match frame.WhichOneof("frame"):
                case "stdout":
                    await write(frame.stdout)
                case "exit":
                    return ""
                case "refused":
                    return str(frame.refused.message)
    except ApiError as error:
        return error.message
    return BROKEN


# --- plain WebSocket ---------------------------------------------------------------------------------------------------


def _ports(request: web.Request) -> list[int]:
    words = [word for value in request.query.getall("ports", []) for word in value.split(",")]
    if not words:
        raise bad_request('query parameter "ports" is required')
    if len(words) > MAX_PORTS:
        raise bad_request(f"at most {MAX_PORTS} ports can be forwarded, not {len(words)}")
    for word in words:
        if not (word.isascii() and word.isdecimal() and len(word) < 6 and 0 < int(word) < 65536):
            raise bad_request(f'query parameter "ports" cannot be parsed: {word!r} is not a port')
    return [int(word) for word in words]


async def _serve_channels(
    websocket: web.WebSocketResponse, writer: ChannelWriter, ports: list[int], dial: Dial
) -> None:
    queues = {index: asyncio.Queue[bytes](MAX_QUEUED_MESSAGES) for index in range(len(ports))}  # of the open ports

    async def connection(index: int, port: int) -> None:
        async def relay_input() -> None:
            while True:
                for frame in input_frames(await queues[index].get()):
                    await duplex.send(frame)

        for channel in (2 * index, 2 * index + 1):
            await writer.send(channel, port.to_bytes(2, "little"))
        try:
            duplex = await dial(port)
        except ApiError as refusal:
            problem = refusal.message
        else:
            problem = await _relay(duplex, relay_input(), lambda data: writer.send(2 * index, data))
        if (queue := queues.pop(index)).full():
            queue.get_nowait()  # `read` may be waiting for space
        if problem:
            await writer.send(2 * index + 1, problem.encode())

    async def read() -> None:
        while (message := await websocket.receive()).type in (WSMsgType.BINARY, WSMsgType.TEXT):
            channel, data = writer.channels.decode(message.data)
            if channel % 2 == 0 and channel // 2 in queues:
                await queues[channel // 2].put(data)

    tasks = [asyncio.create_task(connection(index, port)) for index, port in enumerate(ports)]
    reading = asyncio.create_task(read())
    try:
        done: asyncio.Future[Any] = asyncio.gather(*tasks)
        await asyncio.wait({reading, done}, return_when=asyncio.FIRST_COMPLETED)
        if reading.done() and isinstance(problem := reading.exception(), ChannelError):
            await websocket.close(code=1002, message=str(problem).encode()[:120])
    finally:
        await cancel_all(*tasks, reading)
        with suppress(ConnectionError):
            await websocket.close()
