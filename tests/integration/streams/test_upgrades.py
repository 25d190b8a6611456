"""exec and port-forward over real sockets, with a container's side in memory: both upgrades, slow, vanished and hostile
clients.
"""

from __future__ import annotations

import asyncio
import json
import socket
import zlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import aiohttp
import pytest
from aiohttp import web

from control.api.rest import responses
from control.api.rest.streams import portforward, spdy
from control.api.rest.streams.command import serve_command
from control.api.rest.streams.log import serve_log
from control.api.rest.streams.portforward import TUNNEL, serve_port_forward
from control.api.rest.streams.spdy import header_block
from control.api.rest.streams.spdy_dictionary import DICTIONARY
from control.api.tunnel import Pump
from steersman.errors import ApiError, unavailable
from steersman.v1.streams_pb2 import ExecStart, ExitStatus, StreamFrame
from tests.support.patience import PATIENCE_S

ALL_STREAMS = ExecStart(stdin=True, stdout=True, stderr=True)


class Echo:
    """A container's side that answers its input; `taking` off, it takes none."""

    def __init__(self) -> None:
        self.frames: asyncio.Queue[StreamFrame] = asyncio.Queue(16)
        self.taking = asyncio.Event()
        self.taking.set()
        self.closed = asyncio.Event()
        self.taken = 0

    async def send(self, frame: StreamFrame) -> None:
        await self.taking.wait()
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
        self.duplexes: list[Echo] = []
        self.port = 0
        self.taking = True

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        web_request: Any = request
        try:
            if request.path == "/exec":
                duplex = self.made()
                try:
                    return await serve_command(web_request, ALL_STREAMS, duplex)
                finally:
                    await duplex.close()
            if request.path == "/log":
                duplex = self.made()
                for line in (b"one\n", b"two\n"):
                    await duplex.frames.put(StreamFrame(stdout=line))
                await duplex.frames.put(StreamFrame(exit=ExitStatus()))
                return await serve_log(web_request, duplex)
            return await serve_port_forward(web_request, self.dial)
        except ApiError as error:
            return responses.of_error(error).response()

    def made(self) -> Echo:
        duplex = Echo()
        if not self.taking:
            duplex.taking.clear()
        self.duplexes.append(duplex)
        return duplex

    async def dial(self, port: int) -> Echo:
        if port == 9:
            raise unavailable("connection refused")
        return self.made()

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
    """All that comes until the end, by channel."""
    found: dict[int, bytes] = {}
    async with asyncio.timeout(PATIENCE_S):
        async for message in socket:
            assert len(message.data) <= 1 + (32 << 10)  # Kubernetes sends no larger messages
            found[message.data[0]] = found.get(message.data[0], b"") + message.data[1:]
    return found


class SpdyPeer:
    """A SPDY client on a real connection."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer
        self._deflate = zlib.compressobj(zdict=DICTIONARY)

    @classmethod
    async def upgrade(cls, served: Served, path: str, protocol: str) -> SpdyPeer:
        reader, writer = await asyncio.open_connection("127.0.0.1", served.port)
        writer.write(
            f"POST {path} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\n"
            f"X-Stream-Protocol-Version: {protocol}\r\nContent-Length: 0\r\n\r\n".encode()
        )
        head = await reader.readuntil(b"\r\n\r\n")
        assert b" 101 " in head.split(b"\r\n")[0]
        assert f"X-Stream-Protocol-Version: {protocol}".encode() in head
        return cls(reader, writer)

    def open(self, number: int, **headers: str) -> None:
        block = self._deflate.compress(header_block(headers.items())) + self._deflate.flush(zlib.Z_SYNC_FLUSH)
        body = number.to_bytes(4, "big") + bytes(6) + block
        self.writer.write(b"\x80\x03\x00\x01\x00" + len(body).to_bytes(3, "big") + body)

    def data(self, number: int, payload: bytes, flags: int = 0) -> None:
        self.writer.write(number.to_bytes(4, "big") + bytes((flags,)) + len(payload).to_bytes(3, "big") + payload)

    async def until_ended(self, *numbers: int) -> dict[int, bytes]:
        """The data of streams, until all of them have ended."""
        found = dict.fromkeys(numbers, b"")
        left = set(numbers)
        async with asyncio.timeout(PATIENCE_S):
            while left:
                head = await self.reader.readexactly(8)
                payload = await self.reader.readexactly(int.from_bytes(head[5:], "big"))
                if head[0] & 0x80:
                    continue
                number = int.from_bytes(head[:4], "big")
                found[number] = found.get(number, b"") + payload
                if head[4] & spdy.FIN:
                    left.discard(number)
        return found


async def test_exec_over_websocket_carries_both_ways_and_reports_how_it_ended(served: Served) -> None:
    async with websocket(served, "/exec", "v5.channel.k8s.io", "v4.channel.k8s.io") as socket:
        assert socket.protocol == "v5.channel.k8s.io"
        await socket.send_bytes(b"\x00" + b"x" * 3_000_000)
        await socket.send_bytes(b"\xff\x00")
        found = await messages(socket)
    assert (len(found[1]), found[2]) == (3_000_000, b"bye")
    assert json.loads(found[3])["details"]["causes"] == [{"reason": "ExitCode", "message": "3"}]
    await served.duplexes[0].closed.wait()


@pytest.mark.parametrize(
    ("protocols", "expected"), [((), b"one\n"), (("binary.k8s.io",), b"one\n"), (("base64.binary.k8s.io",), "b25lCg==")]
)
async def test_a_log_comes_in_messages_to_who_asks_by_websocket(
    served: Served, protocols: tuple[str, ...], expected: bytes | str
) -> None:
    async with websocket(served, "/log", *protocols) as messages_in, asyncio.timeout(PATIENCE_S):
        found = [message.data async for message in messages_in]
    assert found[0] == expected
    assert (len(found), messages_in.close_code) == (2, 1000)


async def test_a_body_that_follows_an_answer_to_head_is_kept_back() -> None:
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


async def test_exec_over_spdy_carries_both_ways_and_reports_how_it_ended(served: Served) -> None:
    peer = await SpdyPeer.upgrade(served, "/exec", "v4.channel.k8s.io")
    for number, kind in ((1, "error"), (3, "stdin"), (5, "stdout"), (7, "stderr")):
        peer.open(number, streamType=kind)
    ending = asyncio.create_task(peer.until_ended(1, 5, 7))
    for _ in range(60):
        peer.data(3, b"x" * 50_000)
        await peer.writer.drain()
    peer.data(3, b"", spdy.FIN)
    found = await ending
    peer.writer.close()
    assert (len(found[5]), found[7]) == (3_000_000, b"bye")
    assert json.loads(found[1])["reason"] == "NonZeroExitCode"
    await served.duplexes[0].closed.wait()


async def test_a_client_gets_pongs_while_its_pings_wait_behind_its_input(
    served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("control.api.rest.streams.command.PING_S", 0.01)
    served.taking = False
    async with (
        asyncio.timeout(PATIENCE_S),
        aiohttp.ClientSession() as session,
        session.ws_connect(f"http://127.0.0.1:{served.port}/exec", autoping=False) as socket,
    ):
        await socket.send_bytes(b"\x00input")
        await socket.ping()
        while (await socket.receive()).type is not aiohttp.WSMsgType.PONG:
            pass
        served.duplexes[0].taking.set()


@pytest.mark.parametrize("spoken", ["websocket", "spdy"])
async def test_a_client_that_vanishes_while_its_input_is_not_taken_leaves_nothing_behind(
    served: Served, spoken: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("control.api.rest.streams.session.PING_S", 0.05)
    monkeypatch.setattr("control.api.rest.streams.command.PING_S", 0.05)
    served.taking = False
    if spoken == "spdy":
        peer = await SpdyPeer.upgrade(served, "/exec", "v4.channel.k8s.io")
        for number, kind in ((1, "error"), (3, "stdin"), (5, "stdout"), (7, "stderr")):
            peer.open(number, streamType=kind)
        writer = peer.writer
    else:
        reader, writer = await asyncio.open_connection("127.0.0.1", served.port)
        writer.write(
            b"GET /exec HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
            b"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Protocol: v4.channel.k8s.io\r\n\r\n"
        )
        await reader.readuntil(b"\r\n\r\n")
    sent = 0

    async def fill() -> None:
        nonlocal sent
        while sent < 200 << 20:
            if spoken == "spdy":
                peer.data(3, b"\x00" * 60_000)
            else:
                writer.write(b"\x82\xfe" + (60_000).to_bytes(2, "big") + bytes(4) + b"\x00" * 60_000)
            sent += 60_000
            async with asyncio.timeout(0.5):
                await writer.drain()

    with pytest.raises(TimeoutError):  # the server stops reading: it does not hold what nobody takes
        await fill()
    assert sent < 50 << 20
    writer.transport.abort()
    async with asyncio.timeout(PATIENCE_S):
        await served.duplexes[0].closed.wait()


async def test_connections_over_spdy_are_apart_and_an_error_touches_its_own_only(served: Served) -> None:
    peer = await SpdyPeer.upgrade(served, "/portforward", "portforward.k8s.io")
    for number, request, port in ((1, "0", "80"), (5, "1", "9"), (9, "2", "81")):
        peer.open(number, streamType="error", port=port, requestID=request)
        peer.open(number + 2, streamType="data", port=port, requestID=request)
    peer.data(3, b"one")
    peer.data(11, b"two")
    for number in (3, 11):
        peer.data(number, b"", spdy.FIN)
    found = await peer.until_ended(3, 5, 7, 11)
    peer.writer.close()
    assert (found[3], found[11]) == (b"one", b"two")
    assert found[5] == b"connection refused"


@pytest.mark.parametrize("resets", [True, False], ids=["after a reset", "after some time"])
async def test_a_half_closed_connection_is_closed_in_the_pod(resets: bool, served: Served, monkeypatch) -> None:
    monkeypatch.setattr(portforward, "HALF_CLOSED_S", 3600 if resets else 0)
    half_closed = asyncio.Event()

    async def keeps_sending(_self: Echo, frame: StreamFrame) -> None:
        if frame.close_stdin:
            half_closed.set()

    monkeypatch.setattr(Echo, "send", keeps_sending)
    peer = await SpdyPeer.upgrade(served, "/portforward", "portforward.k8s.io")
    peer.open(1, streamType="error", port="80", requestID="0")
    peer.open(3, streamType="data", port="80", requestID="0")
    async with asyncio.timeout(PATIENCE_S):
        peer.data(3, b"", spdy.FIN)
        await half_closed.wait()
        if resets:
            assert not served.duplexes[0].closed.is_set()
            peer.writer.write(b"\x80\x03\x00\x03\x00\x00\x00\x08" + (3).to_bytes(4) + spdy.CANCEL.to_bytes(4))

        await served.duplexes[0].closed.wait()
    assert await peer.until_ended(1) == {1: b""}
    peer.writer.close()


async def test_port_forward_tunnels_spdy_through_a_websocket(served: Served) -> None:
    deflate = zlib.compressobj(zdict=DICTIONARY)

    def opened(number: int, kind: str) -> bytes:
        words = header_block({"streamType": kind, "port": "80", "requestID": "0"}.items())
        body = number.to_bytes(4, "big") + bytes(6) + deflate.compress(words) + deflate.flush(zlib.Z_SYNC_FLUSH)
        return b"\x80\x03\x00\x01\x00" + len(body).to_bytes(3, "big") + body

    async with websocket(served, "/portforward", TUNNEL) as socket:
        assert socket.protocol == TUNNEL
        await socket.send_bytes(
            opened(1, "error") + opened(3, "data") + (3).to_bytes(4, "big") + b"\x00\x00\x00\x05hello"
        )
        seen = b""
        async with asyncio.timeout(PATIENCE_S):
            while (3).to_bytes(4, "big") + b"\x00\x00\x00\x05hello" not in seen:
                seen += await socket.receive_bytes()


async def test_port_forward_over_channels_names_each_port_first(served: Served) -> None:
    async with websocket(served, "/portforward?ports=80&ports=9", "v4.channel.k8s.io") as socket:
        found: dict[int, bytes] = {}
        await socket.send_bytes(b"\x00hello")
        async with asyncio.timeout(PATIENCE_S):
            while found.get(0, b"")[2:] != b"hello" or len(found.get(3, b"")) < 3:
                data = await socket.receive_bytes()
                found[data[0]] = found.get(data[0], b"") + data[1:]
    assert [int.from_bytes(found[channel][:2], "little") for channel in range(4)] == [80, 80, 9, 9]
    assert found[3][2:] == b"connection refused"


@pytest.mark.parametrize(
    ("path", "headers", "status", "words"),
    [
        ("/exec", {}, 400, "a WebSocket or SPDY/3.1 connection is required"),
        ("/exec", {"Connection": "Upgrade", "Upgrade": "h2c"}, 400, "unable to upgrade"),
        ("/exec", {"Connection": "Upgrade", "Upgrade": "SPDY/3.1", "X-Stream-Protocol-Version": "v9"}, 403, "v9"),
        (
            "/exec",
            {
                "Connection": "Upgrade",
                "Upgrade": "websocket",
                "Sec-WebSocket-Version": "13",
                "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAA==",
                "Sec-WebSocket-Protocol": "chat",
            },
            400,
            "client supports the subprotocols",
        ),
        (
            "/portforward?ports=x",
            {
                "Connection": "Upgrade",
                "Upgrade": "websocket",
                "Sec-WebSocket-Version": "13",
                "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAA==",
                "Sec-WebSocket-Protocol": "v4.channel.k8s.io",
            },
            400,
            "is not a port",
        ),
    ],
)
async def test_requests_that_cannot_be_upgraded_are_refused_in_words(
    served: Served, path: str, headers: dict[str, str], status: int, words: str
) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", served.port)
    header_lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    writer.write(f"GET {path} HTTP/1.1\r\nHost: x\r\n{header_lines}\r\n".encode())
    head = await reader.readuntil(b"\r\n\r\n")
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
        b"\x82\x80\x00\x00\x00\x00",  # no channel
        b"\xf2\x80\x00\x00\x00\x00",  # reserved bits
        b"\x82\xff\x7f\xff\xff\xff\xff\xff\xff\xff\x00\x00\x00\x00",  # a length beyond reason
        b"\x83\x80\x00\x00\x00\x00",  # an unknown opcode
    ],
)
async def test_hostile_websocket_frames_end_the_stream_and_nothing_else(served: Served, frame: bytes) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", served.port)
    writer.write(
        b"GET /exec HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
        b"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Protocol: v4.channel.k8s.io\r\n\r\n"
    )
    await reader.readuntil(b"\r\n\r\n")
    writer.write(frame)
    async with asyncio.timeout(PATIENCE_S):
        await served.duplexes[0].closed.wait()
        await reader.read()
    writer.close()
    async with websocket(served, "/exec", "v5.channel.k8s.io") as socket:
        await socket.send_bytes(b"\xff\x00")
        assert (await messages(socket))[2] == b"bye"


async def test_a_hostile_spdy_frame_is_answered_with_a_goaway(served: Served) -> None:
    peer = await SpdyPeer.upgrade(served, "/exec", "v4.channel.k8s.io")
    peer.writer.write(b"\x80\x03\x00\x06\x00\x00\x00\x00")  # a ping without its number
    async with asyncio.timeout(PATIENCE_S):
        assert b"\x80\x03\x00\x07" in await peer.reader.read()
        await served.duplexes[0].closed.wait()
    peer.writer.close()
