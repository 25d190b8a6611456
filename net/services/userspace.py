"""The proxy mode `userspace`: the agent itself relays connections to Services.

Every port of a Service has a listener on the bridge's address, and the table leads there instead of to the endpoints.
The kernel's modes are faster, keep clients' addresses and go on while the agent restarts: this one is for hosts
where they may not work.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import socket
from collections.abc import Iterable
from dataclasses import dataclass, field

from net.kernel.netns import NamespaceThread
from net.kernel.servicesyntax import Target
from net.services.datagrams import Address, Connect, Datagrams, connect, connected
from net.services.rules import affinity, targets_of
from steersman.types import EndpointSlice, Service
from steersman.types.core import ServicePort

CONNECT_S = 1.0  # an endpoint that does not answer by then is passed over
CHUNK = 1 << 16
IP_FREEBIND = 15  # missing in the socket module

Place = tuple[str, str, int]  # a Service's key, protocol and port


@dataclass(slots=True)
class Relay:
    """One port of a Service: its listener's port, and where clients are sent."""

    port: int
    endpoints: list[Address] = field(default_factory=list)
    sticky: dict[str, Address] | None = None  # the endpoint that each client has
    server: asyncio.Server | asyncio.DatagramTransport | None = None
    count: itertools.count[int] = field(default_factory=itertools.count)
    connect: Connect = connected

    def choices(self, client: str) -> list[Address]:
        """The endpoints in the order in which they are tried."""
        endpoints = self.endpoints
        held = (self.sticky or {}).get(client)
        if held in endpoints:
            return [held]
        first = next(self.count) % len(endpoints) if endpoints else 0
        return endpoints[first:] + endpoints[:first]

    def choose(self, client: str) -> Address | None:
        """Pick an endpoint for a datagram client."""
        found = next(iter(self.choices(client)), None)
        if found is not None and self.sticky is not None:
            self.sticky[client] = found
        return found

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Join a client's connection to one of an endpoint."""
        client = writer.get_extra_info("peername")[0]
        for endpoint in self.choices(client):
            try:
                async with asyncio.timeout(CONNECT_S):
                    channel = await self.connect(socket.SOCK_STREAM, endpoint)
            except (OSError, TimeoutError):
                continue
            if self.sticky is not None:
                self.sticky[client] = endpoint
            answers, requests = await asyncio.open_connection(sock=channel)
            with contextlib.closing(requests):
                await asyncio.gather(_pass_on(reader, requests), _pass_on(answers, writer))
            break
        writer.close()


async def _pass_on(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.suppress(OSError):
        while data := await reader.read(CHUNK):
            writer.write(data)
            await writer.drain()
        writer.write_eof()


class Userspace:
    """The relays of all Services, in the network namespace of `thread`."""

    def __init__(self, thread: NamespaceThread, address: str) -> None:
        self._thread = thread
        self._address = address
        self._relays: dict[Place, Relay] = {}

    async def prepare(self, key: str, service: Service | None, slices: Iterable[EndpointSlice]) -> None:
        """Listen on every port of a Service, and stop listening on those that it no longer has."""
        pieces, wanted = tuple(slices), set[Place]()
        for port in service.spec.ports if service is not None else ():
            place = key, port.protocol, port.port
            found = targets_of(port, pieces, "")
            if port.protocol not in ("TCP", "UDP") or not found:
                continue
            wanted.add(place)
            relay = self._relays.get(place) or await self._open(place)
            relay.endpoints = [(target.address, target.port) for target in found]
            if service is None or not affinity(service):
                relay.sticky = None
            elif relay.sticky is None:
                relay.sticky = {}
        for place in [place for place in self._relays if place[0] == key and place not in wanted]:
            self._close(self._relays.pop(place))

    def instead(self, key: str, port: ServicePort, targets: list[Target]) -> list[Target]:
        """The relay of a port in the place of its endpoints."""
        relay = self._relays.get((key, port.protocol, port.port))
        return [Target(self._address, relay.port, local=True)] if relay is not None else targets

    async def _open(self, place: Place) -> Relay:
        _, protocol, _ = place
        loop = asyncio.get_running_loop()
        channel = await self._thread.run(_listen, self._address, protocol)
        relay = self._relays[place] = Relay(channel.getsockname()[1], connect=self._connect)
        if protocol == "UDP":
            relay.server, _ = await loop.create_datagram_endpoint(
                lambda: Datagrams(relay.choose, lambda endpoint: endpoint in relay.endpoints, self._connect),
                sock=channel,
            )
        else:
            relay.server = await asyncio.start_server(relay.serve, sock=channel)
        return relay

    async def _connect(self, kind: int, endpoint: Address) -> socket.socket:
        """From the host's network namespace. Raises OSError."""
        kind |= socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC
        return await connect(await self._thread.run(socket.socket, socket.AF_INET, kind), endpoint)

    @staticmethod
    def _close(relay: Relay) -> None:
        if relay.server is not None:
            relay.server.close()

    def close(self) -> None:
        """End all."""
        for relay in self._relays.values():
            self._close(relay)
        self._relays.clear()


def _listen(address: str, protocol: str) -> socket.socket:
    kind = socket.SOCK_DGRAM if protocol == "UDP" else socket.SOCK_STREAM
    channel = socket.socket(socket.AF_INET, kind | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC)
    try:
        channel.setsockopt(socket.SOL_IP, IP_FREEBIND, 1)  # the bridge may come later
        channel.bind((address, 0))
    except OSError:
        channel.close()
        raise
    return channel
