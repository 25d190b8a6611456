"""The lab's load balancer: connections to 127.0.0.1 are relayed to the members, from inside the lab.

It first listens on 127.0.0.1 in the machine's network namespace, and then enters the namespace of the lab's bridge (the
switch). A socket stays in the namespace in which it was created, so outside clients reach the API without a route to
the lab. The balancer also listens on the switch's addresses, for clients inside the lab.

Connections are distributed round-robin, skipping unreachable members. A dead member's connections are closed within
seconds, so that clients reconnect. A member is dead if its kernel does not answer retransmissions. A member that
answers but does not read is only slow. (TCP_USER_TIMEOUT would not tell the two apart.)

FILE maps each listening address to its members, as ["HOST:PORT", …]. It is reloaded when it is replaced, which affects
only new connections. An unreadable file is ignored.

    python -m steersman_lab.balancer NAMESPACE FILE
"""

from __future__ import annotations

import asyncio
import functools
import itertools
import json
import socket
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

from steersman._files import write_atomically
from steersman_node.host import mounts

# A running member's kernel answers within a millisecond. The second, longer timeout allows for a busy machine.
CONNECT_TIMEOUTS_S = (0.05, 1.0)
# A connection is closed after this many retransmissions (0.6 s). On one segment, a live kernel replies at once.
UNANSWERED = 2
RESET = 7  # the state TCP_CLOSE, which an event loop notices only when it reads or writes
CHECK_S = 0.25  # interval between checks for dead connections


class Relay(asyncio.Protocol):
    """One end of a relayed connection. It writes received data to the other end, with back-pressure.

    At most one read is buffered before the other end is connected. A half-closed connection continues in the other
    direction. Both ends are closed once both have received EOF.
    """

    def __init__(self) -> None:
        self.peer: Relay | None = None
        self.transport: asyncio.Transport | None = None
        self.done = False  # EOF was received
        self.early = b""  # data that arrived before the peer was connected

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.transport = transport
        sock = transport.get_extra_info("socket")
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 1)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 3)
        _relays.add(self)

    def join(self, peer: Relay) -> None:
        """Connect two relays, forward their buffered data, and resume reading on both."""
        self.peer, peer.peer = peer, self
        for end, other in ((self, peer), (peer, self)):
            if end.early and other.transport is not None:
                other.transport.write(end.early)
                end.early = b""
            if end.done and other.transport is not None:
                other.transport.write_eof()
            if end.transport is not None:
                end.transport.resume_reading()

    def data_received(self, data: bytes) -> None:
        if self.peer is None:
            assert self.transport is not None
            self.early = data
            self.transport.pause_reading()
        elif self.peer.transport is not None:
            self.peer.transport.write(data)

    def eof_received(self) -> bool:
        self.done = True
        peer = self.peer
        if peer is None:
            return True  # `join` forwards the EOF later
        if peer.transport is None or peer.done:
            return False  # closes this end after flushing; `connection_lost` then closes the peer
        peer.transport.write_eof()
        return True

    def dead(self) -> bool:
        """Whether the other kernel leaves retransmissions or window probes unanswered, or has reset the connection."""
        sock = self.transport.get_extra_info("socket") if self.transport is not None else None
        if sock is None:
            return False
        # struct tcp_info: state, ca_state, retransmits, probes, one byte each; an answer sets both counts to 0.
        state, _, retransmits, probes = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 4)
        return bool(state == RESET or max(retransmits, probes) >= UNANSWERED)

    def connection_lost(self, error: Exception | None) -> None:
        self.transport = None
        _relays.discard(self)
        if self.peer is not None and self.peer.transport is not None:
            self.peer.transport.close() if error is None else self.peer.transport.abort()

    def pause_writing(self) -> None:
        if self.peer is not None and self.peer.transport is not None:
            self.peer.transport.pause_reading()

    def resume_writing(self) -> None:
        if self.peer is not None and self.peer.transport is not None:
            self.peer.transport.resume_reading()


class ClientConnection(Relay):
    """A client's connection, relayed to the first member that accepts it. `turn` is the round-robin counter."""

    def __init__(self, members: Sequence[tuple[str, int]], turn: Iterator[int]) -> None:
        super().__init__()
        self._members = members
        self._turn = turn
        self._task: asyncio.Task[None] | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._task = asyncio.ensure_future(self._connect())

    def connection_lost(self, error: Exception | None) -> None:
        if self._task is not None:
            self._task.cancel()
        super().connection_lost(error)

    async def _connect(self) -> None:
        loop = asyncio.get_running_loop()
        first, members = next(self._turn), list(self._members)  # the list may change meanwhile
        for timeout, i in itertools.product(CONNECT_TIMEOUTS_S, range(len(members))):
            host, port = members[(first + i) % len(members)]
            backend = Relay()
            try:
                async with asyncio.timeout(timeout):
                    await loop.create_connection(lambda backend=backend: backend, host, port)  # type: ignore[misc]
            except (OSError, TimeoutError):
                continue
            finally:
                if self.transport is None and backend.transport is not None:  # the client disconnected meanwhile
                    backend.transport.abort()
            self.join(backend)
            return
        if self.transport is not None:
            self.transport.abort()


_relays: set[Relay] = set()


async def close_dead() -> None:
    """Abort dead connections, until cancelled."""
    while True:
        await asyncio.sleep(CHECK_S)
        for relay in [relay for relay in _relays if relay.dead()]:
            for end in (relay, relay.peer):  # the other end too: its remaining data has no reader
                if end is not None and end.transport is not None:
                    end.transport.abort()


def enter_network(namespace: str) -> None:
    """Move this thread into a named network namespace. Raises OSError."""
    mounts.enter(f"/run/netns/{namespace}")


Address = tuple[str, int]
Routes = dict[Address, list[Address]]


def read_routes(file: Path) -> Routes:
    """Return the members for each listen address. Raises OSError, ValueError."""
    document = json.loads(file.read_text())
    return {_address(address): [_address(member) for member in members] for address, members in document.items()}


def _address(text: str) -> Address:
    host, _, port = text.rpartition(":")
    return host.strip("[]"), int(port)


def write_routes(file: Path, routes: dict[str, list[str]]) -> None:
    """Replace the file atomically."""
    write_atomically(file, json.dumps(routes))


def refresh(file: Path, routes: Routes, seen: int) -> int:
    """Reload the routes if the file's modification time differs from `seen`. Return the next value for `seen`."""
    try:
        mtime = file.stat().st_mtime_ns
        if mtime != seen:
            for address, members in read_routes(file).items():
                if address in routes and members:
                    routes[address][:] = members
    except (OSError, ValueError):
        return seen
    return mtime


async def follow(file: Path, routes: Routes) -> None:
    """Reload the routes whenever the file changes, until cancelled."""
    seen = 0
    while True:
        seen = refresh(file, routes, seen)
        await asyncio.sleep(CHECK_S)


async def serve(namespace: str, file: Path) -> None:
    """Relay each route's address to its members, until cancelled."""
    routes = read_routes(file)
    outside = {address: socket.create_server(address, backlog=512) for address in routes if address[0] == "127.0.0.1"}
    enter_network(namespace)
    loop = asyncio.get_running_loop()
    for address, members in routes.items():
        sock = outside.get(address) or socket.create_server(address, backlog=512)
        await loop.create_server(functools.partial(ClientConnection, members, itertools.count()), sock=sock)
    await asyncio.gather(close_dead(), follow(file, routes))


def main() -> None:
    namespace, file = sys.argv[1:]
    asyncio.run(serve(namespace, Path(file)))


if __name__ == "__main__":
    main()
