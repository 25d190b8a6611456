"""The state of a client's TCP connection, as the kernel reports it.

A slow client, such as a stopped terminal, is waited for without a time limit, but a lost client must be detected. A
client whose host is gone sends nothing, so `keepalive` ends a connection whose retransmissions or window probes stay
unanswered. (TCP_USER_TIMEOUT won't do: it also ends connections to slow clients.)
"""

from __future__ import annotations

import asyncio
import fcntl
import socket
import termios
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Any, Final, NamedTuple, Protocol

from steersman_common.process.cancellation import cancel_all

MAX_RETRANSMISSIONS: Final = 8  # the kernel doubles the delay each time, so this takes almost a minute
RESET: Final = 7  # the TCP_CLOSE state, which an event loop does not notice unless it reads or writes
HUNG_UP: Final = (RESET, 8)  # and TCP_CLOSE_WAIT
TCP_STATE_POLL_S: Final = 5.0  # the interval between checks of a connection's TCP state
BYTES_ACKED: Final = slice(120, 128)  # the position of tcpi_bytes_acked in struct tcp_info
KEEPALIVE: Final = {
    "TCP_KEEPIDLE": 30,  # seconds
    "TCP_KEEPALIVE": 30,  # the same option on macOS
    "TCP_KEEPINTVL": 10,  # seconds
    "TCP_KEEPCNT": 3,  # tries
}


class HasTransport(Protocol):
    """A request, or an HTTP/2 connection."""

    @property
    def transport(self) -> Any: ...


class TcpInfo(NamedTuple):
    """The first bytes of struct tcp_info. An answer from the peer sets both counts to 0."""

    state: int = 0
    congestion_state: int = 0
    retransmits: int = 0
    probes: int = 0


def socket_of(transport: asyncio.BaseTransport | None) -> socket.socket | None:
    sock = transport.get_extra_info("socket") if transport is not None else None
    return sock if sock is not None and sock.family in (socket.AF_INET, socket.AF_INET6) else None


def _tcp_info(sock: socket.socket) -> TcpInfo:
    if not hasattr(socket, "TCP_INFO"):  # macOS, where only the kernel's own time limits apply
        return TcpInfo()
    try:
        return TcpInfo(*sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 4))
    except (OSError, ValueError):  # the socket is closed, which TLS reports later
        return TcpInfo(state=RESET)


def has_hung_up(sock: socket.socket) -> bool:
    return _tcp_info(sock).state in HUNG_UP


def has_unsent_output(sock: socket.socket) -> bool:
    try:
        return _tcp_info(sock).state != RESET and any(fcntl.ioctl(sock.fileno(), termios.TIOCOUTQ, bytes(4)))
    except (OSError, ValueError):  # macOS, or a closed socket
        return False


class ReadProgress:
    """Tells a slow client from one that has stopped reading.

    The event loop cannot: the kernel buffers megabytes, and accepts another write only when a third of them is sent.
    """

    __slots__ = ("_acknowledged",)

    def __init__(self) -> None:
        self._acknowledged = b""

    def is_catching_up(self, transport: asyncio.BaseTransport | None) -> bool:
        """Return whether output waits for the client, and the client has received some since the last call."""
        sock = socket_of(transport)
        if sock is None or not hasattr(socket, "TCP_INFO") or not has_unsent_output(sock):
            return False
        previous = self._acknowledged
        self._acknowledged = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, BYTES_ACKED.stop)[BYTES_ACKED]
        return self._acknowledged != previous


@asynccontextmanager
async def keepalive(request: HasTransport) -> AsyncIterator[None]:
    """While this runs, end the request's connection when its client's host stops responding."""
    transport = request.transport
    sock = socket_of(transport)
    if sock is None:
        yield
        return
    with suppress(OSError):  # macOS refuses options for a connection that has just been reset
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option, value in KEEPALIVE.items():
            if hasattr(socket, option):
                sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, option), value)
    monitor = asyncio.create_task(_abort_when_dead(transport, sock))
    try:
        yield
    finally:
        await cancel_all(monitor)


async def _abort_when_dead(transport: Any, sock: socket.socket) -> None:
    was_reset = False
    while True:
        await asyncio.sleep(TCP_STATE_POLL_S)
        if transport.is_closing():
            return
        info = _tcp_info(sock)
        if was_reset or max(info.retransmits, info.probes) >= MAX_RETRANSMISSIONS:
            transport.abort()
        elif info.state == RESET:
            was_reset = True
            transport.resume_reading()  # the input before the reset can still be read
