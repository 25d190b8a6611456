"""Port forwarding. Each of a client's connections gets its own stream to the pod's agent.

With SPDY, either raw or inside a WebSocket (`SPDY/3.1+portforward.k8s.io`), the client opens an error stream and a data
stream for each connection. The two streams share a `requestid` and name the `port`.

With a plain WebSocket (`v4.channel.k8s.io`), the URL names the ports, and each port has one connection. The port at
index i uses channel 2i for data and channel 2i+1 for errors. Both channels begin with the port as two little-endian
bytes.

A connection's error is reported on its own error stream, and does not affect other connections. When the client closes,
each connection delivers the rest of its input before it ends.

A connection whose client has closed its sending half may still be waiting for a response. It is closed after one to two
minutes without output, and in Kubernetes after a second.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Final

from aiohttp import web

from steersman._streamframes import CLIENT_GONE, FrameQueue
from steersman.errors import ApiError, bad_request
from steersman.v1.streams_pb2 import StreamFrame
from steersman_common.process.cancellation import cancel_all
from steersman_control.api.rest.streams.channels import ChannelDecoder, Channels, input_frames
from steersman_control.api.rest.streams.connections import outlast_connection, requests_upgrade, subprotocols
from steersman_control.api.rest.streams.session import ByteStream, SpdySession, SpdyStream, accept_spdy
from steersman_control.api.rest.streams.websocket import ProtocolError, WebSocket
from steersman_control.transport.duplex import BROKEN, Duplex

SPDY_PROTOCOL: Final = "portforward.k8s.io"
TUNNEL: Final = "SPDY/3.1+portforward.k8s.io"
CHANNEL_PROTOCOLS: Final = ("v4.channel.k8s.io", "v4.base64.channel.k8s.io", "channel.k8s.io", "base64.channel.k8s.io")
MAX_UNPAIRED_STREAMS: Final = 512  # streams that wait for their other half; more are refused
# After the client has half-closed a connection, a period of this length without output closes it. kubectl does not
# report whether that client is still reading.
HALF_CLOSED_S: Final = 60.0
DELIVERY_S: Final = 60.0  # how long a pod may take to accept the rest of the input of a client that is gone
MAX_PORTS: Final = 64  # per plain WebSocket, because a channel number must fit in one byte

Dial = Callable[[int], Awaitable[Duplex]]  # raises ApiError


async def serve_port_forward(request: web.Request, dial: Dial) -> web.StreamResponse:
    """Upgrade a request and serve its connections. Raises ApiError when it cannot be upgraded."""
    if not requests_upgrade(request, "websocket"):
        _, response, transport = await accept_spdy(request, (SPDY_PROTOCOL,))
        work = _serve_spdy(transport, dial)
    elif TUNNEL in subprotocols(request):
        response, websocket = await WebSocket.accept(request, (TUNNEL,))
        work = _serve_spdy(websocket, dial)
    else:
        ports = _ports(request)
        response, websocket = await WebSocket.accept(request, CHANNEL_PROTOCOLS)
        work = _serve_channels(websocket, ports, dial)
    await outlast_connection(request, work, DELIVERY_S)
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
        if connections:
            await asyncio.wait(connections)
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
                    await data.abandoned.wait()
            if data.abandoned.is_set() or not wrote.is_set():
                return

    return await _relay(duplex, relay_input(), write)


async def _relay(duplex: Duplex, relay_input: Awaitable[None], write: Callable[[bytes], Awaitable[None]]) -> str:
    """Run both directions until the pod has closed, or has the input of a client that is gone.

    `relay_input` returns when the client is gone.
    """
    input_task = asyncio.ensure_future(relay_input)
    output_task = asyncio.ensure_future(_relay_output(duplex, write))
    try:
        await asyncio.wait({input_task, output_task}, return_when=asyncio.FIRST_COMPLETED)
        if output_task.done():
            return output_task.result()
        with suppress(TimeoutError):
            async with asyncio.timeout(DELIVERY_S):
                await duplex.send(CLIENT_GONE)
                await output_task
        return ""
    finally:
        await cancel_all(input_task, output_task)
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


async def _serve_channels(websocket: WebSocket, ports: list[int], dial: Dial) -> None:
    channels = Channels(websocket.protocol)
    inputs = {2 * index: FrameQueue() for index in range(len(ports))}  # by data channel

    async def send(channel: int, data: bytes) -> None:
        await websocket.send(channels.encode(channel, data))

    async def connection(channel: int, port: int) -> None:
        await send(channel, port.to_bytes(2, "little"))
        await send(channel + 1, port.to_bytes(2, "little"))
        try:
            duplex = await dial(port)
        except ApiError as refusal:
            problem = refusal.message
        else:
            problem = await _relay(duplex, inputs[channel].forward(duplex.send), partial(send, channel))
        inputs[channel].close()
        if problem:
            await send(channel + 1, problem.encode())

    async def read() -> None:
        decoder = ChannelDecoder(channels)
        try:
            while (piece := await websocket.receive()) is not None:
                channel, data = decoder.decode(piece)
                if channel in inputs:
                    for frame in input_frames(data):
                        await inputs[channel].put(frame)
        except ProtocolError as error:
            await websocket.fail(error)
        for queue in inputs.values():
            queue.close()

    tasks = [asyncio.create_task(connection(2 * index, port)) for index, port in enumerate(ports)]
    reading = asyncio.create_task(read())
    try:
        await asyncio.gather(*tasks)
    finally:
        await cancel_all(*tasks, reading)
    await websocket.close()
