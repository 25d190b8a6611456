"""Runs a member and a baseline server on loopback, and provides a minimal HTTPS client for them."""

from __future__ import annotations

import asyncio
import shutil
import socket
import ssl
import statistics
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Protocol

from bench.harness import CLOCK, cpu_s, rss_mb
from steersman_control.ca import files

CONNECTIONS = 16
START_S = 30.0


class Connection(asyncio.Protocol):
    """One keep-alive connection with one request at a time."""

    def __init__(self) -> None:
        self._transport: Any = None
        self._buffer = bytearray()
        self._need = -1  # the response's total length, or -1 until its headers have arrived
        self._head = 0  # the length of the response's headers
        self._waiting: asyncio.Future[tuple[int, bytes]] | None = None
        self.lines: asyncio.Queue[tuple[float, bytes]] | None = None

    @classmethod
    async def open(cls, port: int, tls: ssl.SSLContext) -> Connection:
        """Connect to the member on loopback."""
        _, connection = await asyncio.get_running_loop().create_connection(
            cls, "127.0.0.1", port, ssl=tls, server_hostname="127.0.0.1"
        )
        return connection

    def connection_made(self, transport: Any) -> None:
        self._transport = transport

    def connection_lost(self, exc: Exception | None) -> None:
        if self._waiting is not None and not self._waiting.done():
            self._waiting.set_exception(exc or ConnectionError("the server closed the connection"))

    def data_received(self, data: bytes) -> None:
        if self.lines is not None:
            self.lines.put_nowait((CLOCK.monotonic(), data))
            return
        self._buffer += data
        if self._need < 0:
            end = self._buffer.find(b"\r\n\r\n")
            if end < 0:
                return
            head = self._buffer[:end].lower()
            position = head.find(b"content-length: ")
            length = int(head[position + 16 :].split(b"\r", 1)[0]) if position >= 0 else 0
            if b"transfer-encoding: chunked" in head:
                self._read_chunks(end + 4)
                return
            self._head, self._need = end + 4, end + 4 + length
        if len(self._buffer) >= self._need:
            self._finish(bytes(memoryview(self._buffer)[self._head : self._need]), self._need)

    def _read_chunks(self, position: int) -> None:
        """Finish a chunked response, if all of it has arrived. Kubernetes sends larger bodies that way."""
        if not self._buffer.endswith(b"0\r\n\r\n"):  # parsing a long list again for each packet would be quadratic
            return
        chunks: list[bytearray] = []
        while (line_end := self._buffer.find(b"\r\n", position)) >= 0:
            size = int(self._buffer[position:line_end], 16)
            start = line_end + 2
            position = start + size + 2
            if position > len(self._buffer):
                return
            if not size:
                self._finish(b"".join(chunks), position)
                return
            chunks.append(self._buffer[start : start + size])

    def _finish(self, body: bytes, end: int) -> None:
        """Deliver the response that ends at this position of the buffer."""
        status = int(self._buffer[9:12])
        self._buffer, self._need = self._buffer[end:], -1
        waiting, self._waiting = self._waiting, None
        if waiting is not None and not waiting.done():
            waiting.set_result((status, body))

    def ask(self, request: bytes) -> Awaitable[tuple[int, bytes]]:
        """Send a request; await its status and body."""
        self._waiting = asyncio.get_running_loop().create_future()
        self._transport.write(request)
        return self._waiting

    async def expect(self, status: int, request: bytes) -> bytes:
        """Send a request, and return the response's body. Raises RuntimeError if it has another status."""
        actual_status, body = await self.ask(request)
        if actual_status != status:
            raise RuntimeError(f"{actual_status}: {body[:300]!r}")
        return body

    def follow(self, request: bytes) -> asyncio.Queue[tuple[float, bytes]]:
        """Send a streaming request. The received data goes to `lines`."""
        self.lines = asyncio.Queue()
        self._transport.write(request)
        return self.lines

    def close(self) -> None:
        self._transport.close()


def request_of(method: str, path: str, body: bytes = b"", content_type: str = "application/json") -> bytes:
    """Encode an HTTP/1.1 request as a Go client would."""
    kind = f"Content-Type: {content_type}\r\n" if body else ""
    head = (
        f"{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nUser-Agent: bench/v1\r\n"
        f"Content-Length: {len(body)}\r\nAccept: application/json\r\n{kind}\r\n"
    )
    return head.encode() + body


@dataclass
class Server:
    """A server under measurement."""

    port: int
    tls: ssl.SSLContext
    process: subprocess.Popen[bytes]
    prefix: str = ""
    created: int = 0
    samples: dict[str, list[float]] = field(default_factory=dict)

    def note(self, metric: str, value: float) -> None:
        self.samples.setdefault(metric, []).append(value)

    def median(self, metric: str) -> float:
        return statistics.median(self.samples[metric])

    @property
    def memory(self) -> float:
        """Resident MiB."""
        return rss_mb(self.process.pid)

    @property
    def cpu_s(self) -> float:
        return cpu_s(self.process.pid)


class Endpoint(Protocol):
    """An HTTPS server on loopback."""

    port: int
    tls: ssl.SSLContext


async def run_load(
    server: Endpoint,
    total: int,
    make: Callable[[int], bytes],
    status: int,
    on_connected: Callable[[], None] = lambda: None,
) -> tuple[float, list[float]]:
    """Send `total` requests over CONNECTIONS connections. Return the requests per second, and each latency in ms."""
    connections = [await Connection.open(server.port, server.tls) for _ in range(CONNECTIONS)]
    on_connected()
    requests = iter([make(number) for number in range(total)])
    times: list[float] = []

    async def work(connection: Connection) -> None:
        for request in requests:
            begin = CLOCK.monotonic()
            await connection.expect(status, request)
            times.append((CLOCK.monotonic() - begin) * 1e3)

    begin = CLOCK.monotonic()
    await asyncio.gather(*(work(connection) for connection in connections))
    seconds = CLOCK.monotonic() - begin
    for connection in connections:
        connection.close()
    return total / seconds, sorted(times)


def _free_ports(count: int) -> list[int]:
    sockets = [socket.socket() for _ in range(count)]
    for sock in sockets:
        sock.bind(("127.0.0.1", 0))
    ports = [sock.getsockname()[1] for sock in sockets]
    for sock in sockets:
        sock.close()
    return ports


@asynccontextmanager
async def _running_server(
    argv: list[str], port: int, tls: ssl.SSLContext, log: Path, prefix: str
) -> AsyncIterator[Server]:
    with log.open("wb") as out:
        process = subprocess.Popen(argv, stdout=out, stderr=out)  # noqa: ASYNC220 - nothing else runs yet
    server = Server(port, tls, process, prefix)
    try:
        async with asyncio.timeout(START_S):
            while True:
                try:
                    connection = await Connection.open(port, tls)
                    status, _ = await connection.ask(request_of("GET", "/readyz"))
                    connection.close()
                    if status == 200:
                        break
                except OSError:
                    pass
                await asyncio.sleep(0.05)
        yield server
    except BaseException:
        print(log.read_text()[-2000:], file=sys.stderr)  # noqa: ASYNC240
        raise
    finally:
        process.terminate()
        process.wait(20)


@asynccontextmanager
async def member_and_floor() -> AsyncIterator[tuple[Server, Server]]:
    """Run an empty member and the baseline server, and remove both afterwards."""
    folder = Path(tempfile.mkdtemp(prefix="steersman-bench-"))
    try:
        files.create_ca(folder / "ca", CLOCK)
        files.create_member(folder / "member", folder / "ca", "bench-1", ["127.0.0.1"], CLOCK)
        files.create_user(folder, folder / "ca", "admin", ["system:masters"], CLOCK)
        tls = ssl.create_default_context(cafile=str(folder / "ca" / "ca.crt"))
        tls.load_cert_chain(str(folder / "admin.crt"), str(folder / "admin.key"))
        raft, grpc, rest, join, floor = _free_ports(5)
        member_argv = [
            sys.executable,
            *("-m", "steersman_control.main"),
            "run",
            *("--name", "bench-1"),
            *("--data-dir", str(folder / "data")),
            *("--pki-dir", str(folder / "member")),
            *("--raft-listen", f"127.0.0.1:{raft}"),
            *("--grpc-listen", f"127.0.0.1:{grpc}"),
            *("--rest-listen", f"127.0.0.1:{rest}"),
            *("--bootstrap-listen", f"127.0.0.1:{join}"),
        ]
        floor_argv = [sys.executable, "-m", "bench.rest_floor", str(floor), str(folder / "member")]
        async with (
            _running_server(member_argv, rest, tls, folder / "member.log", "member") as member,
            _running_server(floor_argv, floor, tls, folder / "floor.log", "floor") as bare,
        ):
            yield member, bare
    finally:
        shutil.rmtree(folder, ignore_errors=True)
