"""The proxy mode `userspace`: the agent itself relays connections to Services.

Each Service port has a listener on the bridge's address, and the rules route traffic to that listener. Use this mode
only on hosts where the kernel modes do not work. They are faster, preserve the source IP, and keep working while the
agent restarts.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import socket
from collections.abc import Iterable
from dataclasses import dataclass, field

from steersman.types import EndpointSlice, Service
from steersman.types.core import ServicePort
from steersman_net.kernel.netns import NamespaceThread
from steersman_net.kernel.servicesyntax import Target
from steersman_net.services.datagrams import Address, Connect, Datagrams, connect, connected
from steersman_net.services.rules import affinity, targets_of

CONNECT_TIMEOUT_S = 1.0  # then the next endpoint is tried
CHUNK = 1 << 16
MAX_STICKY_CLIENTS = 65_535  # for each port; above this, the client that connected longest ago loses its affinity
IP_FREEBIND = 15  # missing in the socket module

RelayKey = tuple[str, str, int]  # a Service's key, protocol and port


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
        """Return the endpoints in the order in which they are tried."""
        endpoints = self.endpoints
        previous = (self.sticky or {}).get(client)
        if previous in endpoints:
            return [previous]
        first = next(self.count) % len(endpoints) if endpoints else 0
        return endpoints[first:] + endpoints[:first]

    def choose(self, client: str) -> Address | None:
        """Pick an endpoint for a datagram client."""
        endpoint = next(iter(self.choices(client)), None)
        if endpoint is not None:
            self._remember(client, endpoint)
        return endpoint

    def _remember(self, client: str, endpoint: Address) -> None:
        if self.sticky is not None:
            self.sticky.pop(client, None)
            self.sticky[client] = endpoint
            if len(self.sticky) > MAX_STICKY_CLIENTS:
                del self.sticky[next(iter(self.sticky))]

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Relay a TCP connection to the first endpoint that accepts it."""
        client = writer.get_extra_info("peername")[0]
        for endpoint in self.choices(client):
            try:
                async with asyncio.timeout(CONNECT_TIMEOUT_S):
                    channel = await self.connect(socket.SOCK_STREAM, endpoint)
            except (OSError, TimeoutError):
                continue
            self._remember(client, endpoint)
            answers, requests = await asyncio.open_connection(sock=channel)
            with contextlib.closing(requests):
                await asyncio.gather(_copy(reader, requests), _copy(answers, writer))
            break
        writer.close()


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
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
        self._relays: dict[RelayKey, Relay] = {}

    async def prepare(self, key: str, service: Service | None, slices: Iterable[EndpointSlice]) -> None:
        """Listen on every port of a Service, and stop listening on those that it no longer has."""
        all_slices, desired = tuple(slices), set[RelayKey]()
        if service is not None:
            for port in service.spec.ports:
                relay_key = key, port.protocol, port.port
                targets = targets_of(port, all_slices, "")
                if port.protocol not in ("TCP", "UDP") or not targets:
                    continue
                desired.add(relay_key)
                relay = self._relays.get(relay_key) or await self._open(relay_key)
                relay.endpoints = [(target.address, target.port) for target in targets]
                if not affinity(service):
                    relay.sticky = None
                elif relay.sticky is None:
                    relay.sticky = {}
        for relay_key in [relay_key for relay_key in self._relays if relay_key[0] == key and relay_key not in desired]:
            self._close(self._relays.pop(relay_key))

    def instead(self, key: str, port: ServicePort, targets: list[Target]) -> list[Target]:
        """Return a port's relay as its only target, or `targets` if the port has no relay."""
        relay = self._relays.get((key, port.protocol, port.port))
        return [Target(self._address, relay.port, local=True)] if relay is not None else targets

    async def _open(self, relay_key: RelayKey) -> Relay:
        _, protocol, _ = relay_key
        loop = asyncio.get_running_loop()
        channel = await self._thread.run(_listen, self._address, protocol)
        relay = self._relays[relay_key] = Relay(channel.getsockname()[1], connect=self._connect)
        if protocol == "UDP":
            relay.server, _ = await loop.create_datagram_endpoint(
                lambda: Datagrams(relay.choose, lambda endpoint: endpoint in relay.endpoints, self._connect),
                sock=channel,
            )
        else:
            relay.server = await asyncio.start_server(relay.serve, sock=channel)
        return relay

    async def _connect(self, kind: int, endpoint: Address) -> socket.socket:
        """Connect from the host's network namespace. Raises OSError."""
        kind |= socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC
        return await connect(await self._thread.run(socket.socket, socket.AF_INET, kind), endpoint)

    @staticmethod
    def _close(relay: Relay) -> None:
        if relay.server is not None:
            relay.server.close()

    def close(self) -> None:
        """Close all relays."""
        for relay in self._relays.values():
            self._close(relay)
        self._relays.clear()


def _listen(address: str, protocol: str) -> socket.socket:
    kind = socket.SOCK_DGRAM if protocol == "UDP" else socket.SOCK_STREAM
    channel = socket.socket(socket.AF_INET, kind | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC)
    try:
        channel.setsockopt(socket.SOL_IP, IP_FREEBIND, 1)  # the bridge may not exist yet
        channel.bind((address, 0))
    except OSError:
        channel.close()
        raise
    return channel
