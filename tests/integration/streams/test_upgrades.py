"""exec, logs and port forwarding over WebSocket and SPDY, on real sockets. The container is simulated in memory."""

from __future__ import annotations

import asyncio
import json
import socket
import struct
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import aiohttp
import pytest
from aiohttp import web

from steersman.errors import ApiError, unavailable
from steersman.v1.streams_pb2 import ExecStart, ExitStatus, StreamFrame
from steersman_control.api.rest import responses
from steersman_control.api.rest.streams import portforward, spdy
from steersman_control.api.rest.streams.command import serve_command
from steersman_control.api.rest.streams.log import serve_log
from steersman_control.api.rest.streams.portforward import TUNNEL, serve_port_forward
from steersman_control.api.rest.streams.tcp import keepalive
from steersman_control.api.tunnel import Pump
from tests.integration.streams import frames
from tests.support.patience import PATIENCE_S

ALL_STREAMS = ExecStart(stdin=True, stdout=True, stderr=True)
STDIN = bytes([0])  # the first byte of a WebSocket message names its channel
CLOSE_STDIN = bytes([255]) + STDIN


class Echo:
    """A container that echoes its input. It reads only while `reading` is set."""

    def __init__(self) -> None:
        self.frames: asyncio.Queue[StreamFrame] = asyncio.Queue(16)
        self.reading = asyncio.Event()
        self.reading.set()
        self.closed = asyncio.Event()
        self.taken = 0

    async def send(self, frame: StreamFrame) -> None:
        await self.reading.wait()
        match frame.WhichOneof("frame"):
            case "stdin":
                self.taken += len(frame.stdin)
                await self.frames.put(StreamFrame(stdout=frame.stdin))
            case "close_stdin":
                await self.frames.put(StreamFrame(stderr=b"bye"))
                await self.frames.put(StreamFrame(exit=ExitStatus(code=3)))

    async def receive(self) -> StreamFrame:
        return await self.frames.get()

    async def close(self) -> None:
        self.closed.set()


class Served:
    """A server of streams, each with an `Echo` behind it."""

    def __init__(self) -> None:
        self.containers: list[Echo] = []
        self.port = 0
        self.reading = True

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        web_request: Any = request
        try:
            if request.path == "/exec":
                duplex = self.new_container()
                try:
                    async with keepalive(request):
                        return await serve_command(web_request, ALL_STREAMS, duplex)
                finally:
                    await duplex.close()
            if request.path == "/log":
                duplex = self.new_container()
                for line in (b"one\n", b"two\n"):
                    await duplex.frames.put(StreamFrame(stdout=line))
                await duplex.frames.put(StreamFrame(exit=ExitStatus()))
                return await serve_log(web_request, duplex)
            return await serve_port_forward(web_request, self.dial)
        except ApiError as error:
            return responses.of_error(error).response()

    def new_container(self) -> Echo:
        duplex = Echo()
        if not self.reading:
            duplex.reading.clear()
        self.containers.append(duplex)
        return duplex

    async def dial(self, port: int) -> Echo:
        if port == 9:
            raise unavailable("connection refused")
        return self.new_container()

    @asynccontextmanager
    async def running(self) -> AsyncIterator[Served]:
        def request(message: Any, payload: Any, protocol: Any, writer: Any, task: Any) -> web.Request:
            return web.Request(message, payload, protocol, writer, task, asyncio.get_running_loop())

        server = web.Server(self.handle, request_factory=request, handler_cancellation=True)
        listener = await asyncio.get_running_loop().create_server(server, "127.0.0.1", 0)
        self.port = listener.sockets[0].getsockname()[1]
        try:
            yield self
        finally:
            listener.close()
            await server.shutdown(1.0)


@pytest.fixture
async def served() -> AsyncIterator[Served]:
    async with Served().running() as one:
        yield one


@asynccontextmanager
async def websocket(served: Served, path: str, *protocols: str) -> AsyncIterator[aiohttp.ClientWebSocketResponse]:
    async with (
        aiohttp.ClientSession() as session,
        session.ws_connect(f"http://127.0.0.1:{served.port}{path}", protocols=protocols) as socket,
    ):
        yield socket


async def messages(socket: aiohttp.ClientWebSocketResponse) -> dict[int, bytes]:
    """Return all data until the connection closes, by channel."""
    received: dict[int, bytearray] = defaultdict(bytearray)
    async with asyncio.timeout(PATIENCE_S):
        async for message in socket:
            assert len(message.data) <= 1 + (32 << 10)  # Kubernetes sends no larger messages
            received[message.data[0]] += message.data[1:]
    return {channel: bytes(data) for channel, data in received.items()}


async def send_request(
    served: Served, method: str, path: str, headers: dict[str, str]
) -> tuple[bytes, asyncio.StreamReader, asyncio.StreamWriter]:
    """Send a request on a new connection. Return the head of the response, and the connection."""
    reader, writer = await asyncio.open_connection("127.0.0.1", served.port)
    header_lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    writer.write(f"{method} {path} HTTP/1.1\r\nHost: x\r\n{header_lines}\r\n".encode())
    return await reader.readuntil(b"\r\n\r\n"), reader, writer


async def raw_websocket(served: Served) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Start an exec over a WebSocket whose frames the test writes itself."""
    _, reader, writer = await send_request(served, "GET", "/exec", frames.websocket_handshake("v4.channel.k8s.io"))
    return reader, writer


class SpdyPeer:
    """A SPDY client on a real connection."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer
        self._streams = frames.SpdyStreams()

    @classmethod
    async def upgrade(cls, served: Served, path: str, protocol: str) -> SpdyPeer:
        head, reader, writer = await send_request(
            served, "POST", path, frames.spdy_handshake(protocol) | {"Content-Length": "0"}
        )
        assert b" 101 " in head.split(b"\r\n")[0]
        assert f"X-Stream-Protocol-Version: {protocol}".encode() in head
        return cls(reader, writer)

    def open(self, number: int, **headers: str) -> None:
        self.writer.write(self._streams.open(number, **headers))

    def data(self, number: int, payload: bytes, flags: int = 0) -> None:
        self.writer.write(frames.spdy_data(number, payload, flags))

    async def until_ended(self, *numbers: int) -> dict[int, bytes]:
        """The data of streams, until all of them have ended."""
        received = dict.fromkeys(numbers, b"")
        left = set(numbers)
        async with asyncio.timeout(PATIENCE_S):
            while left:
                head = await self.reader.readexactly(8)
                payload = await self.reader.readexactly(int.from_bytes(head[5:], "big"))
                if head[0] & 0x80:
                    continue
                number = int.from_bytes(head[:4], "big")
                received[number] = received.get(number, b"") + payload
                if head[4] & spdy.FIN:
                    left.discard(number)
        return received


async def test_exec_over_websocket_streams_input_and_output_and_reports_the_exit_code(served: Served) -> None:
    async with websocket(served, "/exec", "v5.channel.k8s.io", "v4.channel.k8s.io") as socket:
        assert socket.protocol == "v5.channel.k8s.io"
        await socket.send_bytes(STDIN + b"x" * 12_000_000)
        await socket.send_bytes(CLOSE_STDIN)
        received = await messages(socket)
    assert (len(received[1]), received[2]) == (12_000_000, b"bye")
    assert json.loads(received[3])["details"]["causes"] == [{"reason": "ExitCode", "message": "3"}]
    await served.containers[0].closed.wait()


@pytest.mark.parametrize(
    ("protocols", "expected"), [((), b"one\n"), (("binary.k8s.io",), b"one\n"), (("base64.binary.k8s.io",), "b25lCg==")]
)
async def test_logs_over_websocket_are_encoded_for_the_subprotocol(
    served: Served, protocols: tuple[str, ...], expected: bytes | str
) -> None:
    async with websocket(served, "/log", *protocols) as messages_in, asyncio.timeout(PATIENCE_S):
        received = [message.data async for message in messages_in]
    assert received[0] == expected
    assert (len(received), messages_in.close_code) == (2, 1000)


async def test_the_body_of_a_response_to_head_is_not_forwarded() -> None:
    duplex, (ours, theirs) = Echo(), socket.socketpair()
    for piece in (b"HTTP/1.1 200 OK\r\n", b"A: b\r\n\r\nbody"):
        await duplex.frames.put(StreamFrame(stdout=piece))
    for end in (ours, theirs):
        end.setblocking(False)
    reader, writer = await asyncio.open_connection(sock=ours)
    async with asyncio.timeout(PATIENCE_S):
        await Pump(duplex, head_only=True).run(theirs)
        assert await reader.read() == b"HTTP/1.1 200 OK\r\nA: b\r\n\r\n"
    writer.close()


async def test_exec_over_spdy_streams_input_and_output_and_reports_the_exit_code(served: Served) -> None:
    peer = await SpdyPeer.upgrade(served, "/exec", "v4.channel.k8s.io")
    for number, kind in ((1, "error"), (3, "stdin"), (5, "stdout"), (7, "stderr")):
        peer.open(number, streamType=kind)
    ending = asyncio.create_task(peer.until_ended(1, 5, 7))
    for _ in range(60):
        peer.data(3, b"x" * 50_000)
        await peer.writer.drain()
    peer.data(3, b"", spdy.FIN)
    received = await ending
    peer.writer.close()
    assert (len(received[5]), received[7]) == (3_000_000, b"bye")
    assert json.loads(received[1])["reason"] == "NonZeroExitCode"
    await served.containers[0].closed.wait()


async def test_a_slow_client_that_pings_gets_all_output(served: Served, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("steersman_control.api.rest.streams.websocket.CLOSE_S", 0)
    _, reader, writer = await send_request(served, "GET", "/exec", frames.websocket_handshake("v5.channel.k8s.io"))
    ping = frames.websocket_frame(opcode=aiohttp.WSMsgType.PING)
    writer.write(ping + frames.websocket_frame(STDIN + bytes(2_000_000)) + frames.websocket_frame(CLOSE_STDIN))
    received = bytearray()
    async with asyncio.timeout(PATIENCE_S):
        while len(received) < 1_900_000:
            received += await reader.readexactly(16 << 10)
            writer.write(ping)
            await asyncio.sleep(0.001)
        await reader.readexactly(2_000_000 - len(received))
    writer.close()


async def test_a_client_gets_pongs_while_its_pings_wait_behind_its_input(
    served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("steersman_control.api.rest.streams.command.PING_S", 0.01)
    served.reading = False
    async with (
        asyncio.timeout(PATIENCE_S),
        aiohttp.ClientSession() as session,
        session.ws_connect(
            f"http://127.0.0.1:{served.port}/exec", protocols=["v5.channel.k8s.io"], autoping=False
        ) as socket,
    ):
        await socket.send_bytes(STDIN + b"input")
        await socket.ping()
        while (await socket.receive()).type is not aiohttp.WSMsgType.PONG:
            pass
        served.containers[0].reading.set()


@pytest.mark.parametrize("protocol", ["websocket", "spdy"])
async def test_an_exec_is_closed_if_its_client_disconnects_under_backpressure(
    served: Served, protocol: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("steersman_control.api.rest.streams.tcp.TCP_STATE_POLL_S", 0.05)
    served.reading = False
    if protocol == "spdy":
        peer = await SpdyPeer.upgrade(served, "/exec", "v4.channel.k8s.io")
        for number, kind in ((1, "error"), (3, "stdin"), (5, "stdout"), (7, "stderr")):
            peer.open(number, streamType=kind)
        writer = peer.writer
    else:
        _, writer = await raw_websocket(served)
    sent = 0

    async def fill() -> None:
        nonlocal sent
        while sent < 200 << 20:
            if protocol == "spdy":
                peer.data(3, b"\x00" * 60_000)
            else:
                writer.write(frames.websocket_frame(STDIN + bytes(60_000 - 1)))
            sent += 60_000
            async with asyncio.timeout(0.5):
                await writer.drain()

    with pytest.raises(TimeoutError):  # the server stops reading instead of buffering the input
        await fill()
    assert sent < 50 << 20
    writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    writer.transport.abort()
    async with asyncio.timeout(PATIENCE_S):
        await served.containers[0].closed.wait()


async def test_a_refused_port_does_not_affect_other_spdy_connections(served: Served) -> None:
    peer = await SpdyPeer.upgrade(served, "/portforward", "portforward.k8s.io")
    for number, request, port in ((1, "0", "80"), (5, "1", "9"), (9, "2", "81")):
        peer.open(number, streamType="error", port=port, requestID=request)
        peer.open(number + 2, streamType="data", port=port, requestID=request)
    peer.data(3, b"one")
    peer.data(11, b"two")
    for number in (3, 11):
        peer.data(number, b"", spdy.FIN)
    received = await peer.until_ended(3, 5, 7, 11)
    peer.writer.close()
    assert (received[3], received[11]) == (b"one", b"two")
    assert received[5] == b"connection refused"


@pytest.mark.parametrize("resets", [True, False], ids=["after a reset", "after some time"])
async def test_a_half_closed_connection_is_closed_in_the_pod(resets: bool, served: Served, monkeypatch) -> None:
    monkeypatch.setattr(portforward, "HALF_CLOSED_S", 3600 if resets else 0)
    half_closed = asyncio.Event()

    async def keeps_sending(self: Echo, frame: StreamFrame) -> None:
        if frame.close_stdin:
            half_closed.set()
        if frame.client_gone:
            await self.frames.put(StreamFrame(exit=ExitStatus()))

    monkeypatch.setattr(Echo, "send", keeps_sending)
    peer = await SpdyPeer.upgrade(served, "/portforward", "portforward.k8s.io")
    peer.open(1, streamType="error", port="80", requestID="0")
    peer.open(3, streamType="data", port="80", requestID="0")
    async with asyncio.timeout(PATIENCE_S):
        peer.data(3, b"", spdy.FIN)
        await half_closed.wait()
        if resets:
            assert not served.containers[0].closed.is_set()
            peer.writer.write(frames.spdy_control(spdy.RST_STREAM, (3).to_bytes(4) + spdy.CANCEL.to_bytes(4)))

        await served.containers[0].closed.wait()
    assert await peer.until_ended(1) == {1: b""}
    peer.writer.close()


async def test_port_forward_tunnels_spdy_through_a_websocket(served: Served) -> None:
    streams = frames.SpdyStreams()
    open_error = streams.open(1, streamType="error", port="80", requestID="0")
    open_data = streams.open(3, streamType="data", port="80", requestID="0")
    hello = frames.spdy_data(3, b"hello")
    async with websocket(served, "/portforward", TUNNEL) as socket:
        assert socket.protocol == TUNNEL
        await socket.send_bytes(open_error + open_data + hello)
        seen = b""
        async with asyncio.timeout(PATIENCE_S):
            while hello not in seen:
                seen += await socket.receive_bytes()


async def test_port_forward_over_channels_names_each_port_first(served: Served) -> None:
    async with websocket(served, "/portforward?ports=80&ports=9", "v4.channel.k8s.io") as socket:
        received: dict[int, bytes] = {}
        await socket.send_bytes(b"\x00hello")
        async with asyncio.timeout(PATIENCE_S):
            while received.get(0, b"")[2:] != b"hello" or len(received.get(3, b"")) < 3:
                data = await socket.receive_bytes()
                received[data[0]] = received.get(data[0], b"") + data[1:]
    assert [int.from_bytes(received[channel][:2], "little") for channel in range(4)] == [80, 80, 9, 9]
    assert received[3][2:] == b"connection refused"


@pytest.mark.parametrize(
    ("path", "headers", "status", "words"),
    [
        ("/exec", {}, 400, "a WebSocket or SPDY/3.1 connection is required"),
        ("/exec", {"Connection": "Upgrade", "Upgrade": "h2c"}, 400, "unable to upgrade"),
        ("/exec", frames.spdy_handshake("v9"), 403, "v9"),
        ("/exec", frames.websocket_handshake("chat"), 400, "client supports the subprotocols"),
        ("/portforward?ports=x", frames.websocket_handshake("v4.channel.k8s.io"), 400, "is not a port"),
    ],
)
async def test_an_invalid_upgrade_request_gets_a_status_with_the_cause(
    served: Served, path: str, headers: dict[str, str], status: int, words: str
) -> None:
    head, reader, writer = await send_request(served, "GET", path, headers)
    length = int(
        next(line for line in head.lower().split(b"\r\n") if line.startswith(b"content-length")).split(b":")[1]
    )
    body = json.loads(await reader.readexactly(length))
    writer.close()
    assert int(head.split()[1]) == status
    assert words in body["message"]
    assert body["kind"] == "Status"


@pytest.mark.parametrize(
    "frame",
    [
        pytest.param(frames.websocket_frame(flags=frames.FINAL | frames.RESERVED_BITS), id="reserved bits"),
        pytest.param(frames.websocket_frame(opcode=aiohttp.WSMsgType.PING, length=1 << 62), id="huge ping"),
        pytest.param(frames.websocket_frame(opcode=frames.UNKNOWN_OPCODE), id="unknown opcode"),
    ],
)
async def test_a_malformed_websocket_frame_closes_only_its_own_stream(served: Served, frame: bytes) -> None:
    reader, writer = await raw_websocket(served)
    writer.write(frame)
    async with asyncio.timeout(PATIENCE_S):
        await served.containers[0].closed.wait()
        await reader.read()
    writer.close()
    async with websocket(served, "/exec", "v5.channel.k8s.io") as socket:
        await socket.send_bytes(CLOSE_STDIN)
        assert (await messages(socket))[2] == b"bye"


async def test_a_malformed_spdy_frame_gets_a_goaway(served: Served) -> None:
    peer = await SpdyPeer.upgrade(served, "/exec", "v4.channel.k8s.io")
    peer.writer.write(frames.spdy_control(spdy.PING, b""))  # a ping without its number
    async with asyncio.timeout(PATIENCE_S):
        assert frames.spdy_control_prefix(spdy.GOAWAY) in await peer.reader.read()
        await served.containers[0].closed.wait()
    peer.writer.close()
