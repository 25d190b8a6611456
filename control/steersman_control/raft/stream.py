"""Messages between two members on a TLS connection of their own, each prefixed with its length.

A message on a gRPC stream passes between threads at each end, and one store write needs six such messages. Here the
event loop reads and writes them itself (ADR 020).

    client: GREETING    server: GREETING    both: TLS handshake    client: messages …    server: why it refuses, if it does

The greeting distinguishes these connections from gRPC connections, which share the port and begin with TLS. `Listener`
proxies gRPC connections unchanged.

Each end sends an empty keepalive message after an idle second, and closes the connection if it receives nothing for
`IDLE_TIMEOUT_S`.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
from asyncio import StreamReader, StreamWriter
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, NoReturn

from steersman_control.localsockets import nonblocking_socket
from steersman_control.raft.interface import TlsFiles

logger = logging.getLogger(__name__)

GREETING: Final = b"steersman-raft/1\n"
LENGTH_BYTES: Final = 4
IDLE_TIMEOUT_S: Final = 4  # counted in timer ticks, so that a pause of this process does not time out the peer
HANDSHAKE_S: Final = 10.0  # the timeout for a client's greeting and TLS handshake
LINGER_S: Final = 2.0  # the time that a rejected client gets to read the reason
CHUNK_BYTES: Final = 256 << 10
CLOSED: Final = "the connection was closed"


class Stream(asyncio.Protocol):
    """One end of a connection. Messages are sent and handled without a switch to another task.

    The owner must call `receive` or `refuse` at once, because data is buffered until then, and `close` in the end.

    Attributes:
        writable: clear while the send buffer is full.
    """

    def __init__(self, plain: StreamWriter) -> None:
        self.writable = asyncio.Event()
        self.writable.set()
        self._plain = plain  # closes the connection when it is garbage collected
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport
        self._timer: asyncio.TimerHandle
        self._buffer = bytearray()
        self._handle: Callable[[bytes], object] | None = None
        self._error: asyncio.Future[Exception] = self._loop.create_future()  # once it is done, input is discarded
        self._closed = asyncio.Event()
        self._silent_s = 0
        self._sent_since_tick = False

    async def start_tls(self, context: ssl.SSLContext, server_name: str | None = None) -> None:
        """Take over the connection, as the client if `server_name` is given. Raises OSError."""
        await self._plain.drain()
        transport = await self._loop.start_tls(
            self._plain.transport, self, context, server_side=server_name is None, server_hostname=server_name
        )
        if transport is None:
            raise ConnectionError(CLOSED)
        self._transport = transport
        self._timer = self._loop.call_later(1, self._tick)

    @property
    def common_names(self) -> list[str]:
        """The common names in the peer's certificate."""
        subject = self._transport.get_extra_info("peercert")["subject"]
        return [value for part in subject for name, value in part if name == "commonName"]

    async def receive(self, handle: Callable[[bytes], object]) -> NoReturn:
        """Call `handle` with each message. Raises its exception, or OSError when the connection ends."""
        self._handle = handle
        self.data_received(b"")
        raise await self._error

    def send(self, message: bytes) -> None:
        """Send a message. If the connection has ended, the message is dropped, and `receive` raises the reason."""
        if not self._transport.is_closing():
            self._sent_since_tick = True
            self._transport.write(len(message).to_bytes(LENGTH_BYTES) + message)

    async def refuse(self, reason: str) -> None:
        """Send the reason for a refusal and wait for the peer to close, because a reset would discard unread data."""
        self._fail(ConnectionError(reason))
        self.send(reason.encode())
        with suppress(TimeoutError):
            async with asyncio.timeout(LINGER_S):
                await self._closed.wait()

    def close(self) -> None:
        """Close the connection. Messages in flight may be lost."""
        self._timer.cancel()
        with suppress(AttributeError):  # asyncio raises this for a TLS transport that is already closed
            self._transport.abort()

    def data_received(self, data: bytes) -> None:
        self._silent_s = 0  # for a part of a message too, because a large one can take long on a slow link
        if self._error.done():
            return
        buffer = self._buffer
        buffer += data
        while buffer and self._handle is not None:
            end = LENGTH_BYTES + int.from_bytes(buffer[:LENGTH_BYTES])
            if len(buffer) < end:
                return
            message = bytes(memoryview(buffer)[LENGTH_BYTES:end])
            del buffer[:end]
            try:
                if message:
                    self._handle(message)
            except Exception as error:
                self._fail(error)
                return

    def connection_lost(self, exc: Exception | None) -> None:
        self._fail(exc or ConnectionError(CLOSED))
        self._closed.set()
        self.writable.set()

    def pause_writing(self) -> None:
        self.writable.clear()

    def resume_writing(self) -> None:
        self.writable.set()

    def _fail(self, error: Exception) -> None:
        if not self._error.done():
            self._error.set_result(error)

    def _tick(self) -> None:
        self._silent_s += 1
        if self._silent_s > IDLE_TIMEOUT_S:
            self._fail(ConnectionError(f"no data received for {IDLE_TIMEOUT_S} s"))
            self.close()
            return
        if not self._sent_since_tick:
            self.send(b"")
        self._sent_since_tick = False
        self._timer = self._loop.call_later(1, self._tick)


async def connect(address: str, name: str, tls: TlsFiles) -> Stream:
    """A stream to the member `name` at host:port. Raises OSError."""
    host, port = _split(address)
    context = _context(ssl.PROTOCOL_TLS_CLIENT, tls)
    reader, writer = await asyncio.open_connection(host, port, limit=CHUNK_BYTES)
    try:
        writer.write(GREETING)
        if not await _is_greeted(reader):
            raise ConnectionError(f"{name} did not answer the greeting")
        stream = Stream(writer)
        await stream.start_tls(context, name)
    except BaseException:
        writer.transport.abort()
        raise
    return stream


async def _is_greeted(reader: StreamReader, prefix: bytes = b"") -> bool:
    try:
        return prefix + await reader.readexactly(len(GREETING) - len(prefix)) == GREETING
    except (asyncio.IncompleteReadError, ConnectionResetError):
        return False


class Listener:
    """A member's Raft port.

    Args:
        serve: reads a stream until it ends or is refused.
        grpc_socket: the Unix socket of the server that gRPC's connections are passed on to.
    """

    def __init__(self, tls: TlsFiles, serve: Callable[[Stream], Awaitable[None]], grpc_socket: str) -> None:
        self._tls = tls
        self._serve = serve
        self._grpc_socket = grpc_socket
        self._server: asyncio.Server | None = None
        self._connections: set[asyncio.Task[None]] = set()

    async def start(self, address: str) -> None:
        """Listen on host:port. Raises OSError."""
        host, port = _split(address)
        everywhere = host in ("", "::")  # both IPv4 and IPv6
        self._server = await asyncio.start_server(
            self._on_connection, None if everywhere else host, port, reuse_address=True, limit=CHUNK_BYTES
        )

    async def stop(self) -> None:
        """Stop listening, and close all connections."""
        if self._server is not None:
            self._server.close()
        for task in self._connections:
            task.cancel()
        await asyncio.gather(*self._connections, return_exceptions=True)

    def _on_connection(self, reader: StreamReader, writer: StreamWriter) -> None:
        task = asyncio.create_task(self._connection(reader, writer))
        self._connections.add(task)
        task.add_done_callback(self._connections.discard)
        task.add_done_callback(lambda _: writer.transport.abort())

    async def _connection(self, reader: StreamReader, writer: StreamWriter) -> None:
        try:
            async with asyncio.timeout(HANDSHAKE_S):
                first = await reader.read(1)
            if first == GREETING[:1]:
                await self._greet(first, reader, writer)
            elif first:
                await self._proxy_to_grpc(first, reader, writer)
        except OSError as error:
            logger.debug("a connection to the Raft port ended: %s", error)
        except Exception:
            logger.exception("a connection to the Raft port failed")

    async def _greet(self, first: bytes, reader: StreamReader, writer: StreamWriter) -> None:
        async with asyncio.timeout(HANDSHAKE_S):
            if not await _is_greeted(reader, first):
                return
            context = _context(ssl.PROTOCOL_TLS_SERVER, self._tls)
            writer.write(GREETING)
            stream = Stream(writer)
            await stream.start_tls(context)
        try:
            await self._serve(stream)
        finally:
            stream.close()

    async def _proxy_to_grpc(self, first: bytes, reader: StreamReader, writer: StreamWriter) -> None:
        inner = nonblocking_socket()
        try:
            inner.connect(self._grpc_socket)
        except OSError as error:
            inner.close()
            logger.warning("cannot pass a connection on the Raft port to gRPC: %s", error)
            return
        inner_reader, inner_writer = await asyncio.open_unix_connection(sock=inner, limit=CHUNK_BYTES)
        inner_writer.write(first)
        try:
            await asyncio.gather(_copy(reader, inner_writer), _copy(inner_reader, writer))
        finally:
            inner_writer.transport.abort()


async def _copy(reader: StreamReader, writer: StreamWriter) -> None:
    with suppress(OSError):
        while (data := await reader.read(CHUNK_BYTES)) and not writer.is_closing():
            writer.write(data)
            await writer.drain()
    writer.close()


def _context(side: ssl._SSLMethod, tls: TlsFiles) -> ssl.SSLContext:
    """Build a TLS context from the current files, so that renewal needs no restart. Raises OSError."""
    context = ssl.SSLContext(side)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_verify_locations(tls.ca)
    context.load_cert_chain(tls.certificate, tls.key)
    return context


def _split(address: str) -> tuple[str, int]:
    host, _, port = address.rpartition(":")
    if not port.isdecimal():
        raise OSError(f"{address!r} is not host:port")
    return host.strip("[]"), int(port)
