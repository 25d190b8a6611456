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

from dnslib import DNSRecord

from net.dns.messages import HEADER
from net.dns.records import NOTIMP, REFUSED, SERVFAIL

log = logging.getLogger(__name__)

PORT = 53
TIMEOUT_S = 2.0  # for one nameserver; a stub resolver gives up after 5
# The timeout while all nameservers are down. A recovered nameserver can answer in this time, and clients otherwise fail
# quickly.
DOWN_TIMEOUT_S = 0.3
CHECK_PERIOD_S = 0.5  # the minimum interval between health checks of a nameserver
MAX_IN_FLIGHT = 256  # queries in flight; more are refused, so that a dead nameserver cannot use up the sockets
TRY_NEXT = (SERVFAIL, NOTIMP, REFUSED)  # response codes after which glibc asks the next nameserver, too


class Upstream:
    """Forwards queries with failover. `nameservers` returns the current addresses, in order of preference."""

    def __init__(self, nameservers: Callable[[], Sequence[str]], port: int = PORT) -> None:
        self._nameservers = nameservers
        self._port = port
        self._asking = asyncio.Semaphore(MAX_IN_FLIGHT)
        self.down: set[str] = set()
        self._checks: dict[str, asyncio.Task[None]] = {}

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

    def _check_soon(self, nameserver: str) -> None:
        if nameserver not in self._checks:
            self._checks[nameserver] = asyncio.create_task(self._check(nameserver))

    async def _check(self, nameserver: str) -> None:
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

    async def _exchange(self, query: bytes, nameserver: str, timeout_s: float, *, stream: bool) -> bytes | None:
        try:
            async with asyncio.timeout(timeout_s):
                return await (self._ask_by_stream if stream else self._ask_by_datagram)(query, nameserver)
        except (TimeoutError, OSError, asyncio.IncompleteReadError):
            return None

    async def _ask_by_datagram(self, query: bytes, nameserver: str) -> bytes:
        """A socket of its own for each query: the source port is the guard against forged responses."""
        loop = asyncio.get_running_loop()
        # This looks nothing up. It finds the address family, and the interface of an address such as fe80::1%eth0.
        family, *_, address = socket.getaddrinfo(nameserver, self._port, flags=socket.AI_NUMERICHOST)[0]
        with socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as channel:
            channel.connect(address)
            await loop.sock_sendall(channel, query)
            while True:
                response = await loop.sock_recv(channel, 65535)
                if len(response) >= HEADER and response[:2] == query[:2] and response[2] & 0x80:
                    return response

    async def _ask_by_stream(self, query: bytes, nameserver: str) -> bytes:
        reader, writer = await asyncio.open_connection(nameserver, self._port)
        try:
            writer.write(len(query).to_bytes(2, "big") + query)
            length = int.from_bytes(await reader.readexactly(2), "big")
            if length < HEADER:
                raise OSError(f"{nameserver} sent a DNS message of {length} bytes")
            return await reader.readexactly(length)
        finally:
            writer.close()
