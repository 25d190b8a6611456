"""Forwards queries for names outside the cluster to the host's nameservers.

Nameservers are asked in order. One that fails a query is health-checked with a query for the root zone, because the
failure may be the fault of the name. One that fails the check as well is down: it is skipped, and checked again while
queries keep coming. So a dead nameserver delays only the first few queries.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable, Sequence
from typing import Any

from dnslib import DNSRecord

from steersman_common.transport.tls import client_context
from steersman_net.dns.messages import HEADER
from steersman_net.dns.records import NOTIMP, REFUSED, SERVFAIL

log = logging.getLogger(__name__)

PORT = 53
TIMEOUT_S = 2.0  # for one nameserver; a stub resolver gives up after 5
# The timeout while all nameservers are down. A recovered nameserver can answer in this time, and clients otherwise fail
# quickly.
DOWN_TIMEOUT_S = 0.3
CHECK_PERIOD_S = 0.5  # the minimum interval between health checks of a nameserver
MAX_IN_FLIGHT = 256  # queries in flight; more are refused, so that a dead nameserver cannot use up the sockets
TRY_NEXT = (SERVFAIL, NOTIMP, REFUSED)  # response codes after which glibc asks the next nameserver, too

Server = str | tuple[str, int]  # an address, or an address with its own port


class Upstream:
    """Forwards queries with failover. `nameservers` returns the current addresses, in order of preference.

    A `tls_name` turns on DNS over TLS. It is the name in the servers' certificates, or "" for their addresses.
    """

    def __init__(
        self,
        nameservers: Callable[[], Sequence[Server]],
        port: int = PORT,
        *,
        force_tcp: bool = False,
        tls_name: str | None = None,
    ) -> None:
        self._tls = None if tls_name is None else client_context()
        self._tls_name = tls_name or None
        self._force_tcp = force_tcp or tls_name is not None
        self._nameservers = nameservers
        self._port = port
        self._asking = asyncio.Semaphore(MAX_IN_FLIGHT)
        self.down: set[Server] = set()
        self._checks: dict[Server, asyncio.Task[None]] = {}

    def __bool__(self) -> bool:
        return bool(self._nameservers())

    @property
    def busy(self) -> bool:
        return self._asking.locked()

    def close(self) -> None:
        """Cancel the health checks."""
        for check in self._checks.values():
            check.cancel()

    async def ask(self, query: bytes, *, stream: bool) -> bytes | None:
        """The first useful response, else the last error response; None when no nameserver responds."""
        nameservers = self._nameservers()
        self.down.intersection_update(nameservers)
        for nameserver in self.down:
            self._check_soon(nameserver)
        healthy = [nameserver for nameserver in nameservers if nameserver not in self.down]
        error_response = None
        async with self._asking:
            for nameserver in healthy or nameservers:
                timeout_s = TIMEOUT_S if healthy else DOWN_TIMEOUT_S
                response = await self._exchange(query, nameserver, timeout_s, stream=stream)
                if response is None:
                    self._check_soon(nameserver)
                elif response[3] & 0xF in TRY_NEXT:
                    error_response = response
                else:
                    return response
        return error_response

    def _check_soon(self, nameserver: Server) -> None:
        if nameserver not in self._checks:
            self._checks[nameserver] = asyncio.create_task(self._check(nameserver))

    async def _check(self, nameserver: Server) -> None:
        try:
            query = bytes(DNSRecord.question(".", "NS").pack())
            if await self._exchange(query, nameserver, TIMEOUT_S, stream=False) is not None:
                self.down.discard(nameserver)
            elif nameserver not in self.down:
                log.warning("the upstream nameserver %s is not responding", nameserver)
                self.down.add(nameserver)
            await asyncio.sleep(CHECK_PERIOD_S)
        finally:
            del self._checks[nameserver]

    async def _exchange(self, query: bytes, nameserver: Server, timeout_s: float, *, stream: bool) -> bytes | None:
        address, port = (nameserver, self._port) if isinstance(nameserver, str) else nameserver
        ask = self._ask_by_stream if stream or self._force_tcp else self._ask_by_datagram
        try:
            async with asyncio.timeout(timeout_s):
                return await ask(query, address, port)
        except (TimeoutError, OSError, asyncio.IncompleteReadError):
            return None

    async def _socket(self, family: int, kind: int) -> socket.socket:
        """Return a new non-blocking socket. Raises OSError."""
        return socket.socket(family, kind | socket.SOCK_NONBLOCK)

    async def _ask_by_datagram(self, query: bytes, nameserver: str, port: int) -> bytes:
        """Send a UDP query. Each query gets a new socket, because the source port guards against forged responses."""
        loop = asyncio.get_running_loop()
        family, address = _socket_address(nameserver, port)
        with await self._socket(family, socket.SOCK_DGRAM) as channel:
            channel.connect(address)
            await loop.sock_sendall(channel, query)
            while True:
                response = await loop.sock_recv(channel, 65535)
                if len(response) >= HEADER and response[:2] == query[:2] and response[2] & 0x80:
                    return response

    async def _ask_by_stream(self, query: bytes, nameserver: str, port: int) -> bytes:
        family, address = _socket_address(nameserver, port)
        tls_name = (self._tls_name or nameserver) if self._tls else None
        channel = await self._socket(family, socket.SOCK_STREAM)
        try:
            await asyncio.get_running_loop().sock_connect(channel, address)
            reader, writer = await asyncio.open_connection(sock=channel, ssl=self._tls, server_hostname=tls_name)
        except BaseException:
            channel.close()
            raise
        try:
            writer.write(len(query).to_bytes(2, "big") + query)
            length = int.from_bytes(await reader.readexactly(2), "big")
            if length < HEADER:
                raise OSError(f"{nameserver} sent a DNS message of {length} bytes")
            return await reader.readexactly(length)
        finally:
            writer.close()


def _socket_address(nameserver: str, port: int) -> tuple[int, tuple[Any, ...]]:
    """Return the family and the socket address, with the interface of one such as fe80::1%eth0. Nothing is looked up."""
    family, *_, address = socket.getaddrinfo(nameserver, port, flags=socket.AI_NUMERICHOST)[0]
    return family, address
