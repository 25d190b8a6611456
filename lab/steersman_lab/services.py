"""Publishes a lab's load balancers and node ports on this machine, on loopback addresses reserved for the lab.

The control plane gives LoadBalancer Services addresses in 127/8 (`Topology.balancer_addresses`). This process listens
on them in the machine's network namespace. It forwards each connection to a ready endpoint from inside the lab's
switch, where it adds routes to the pods. Pods therefore see the switch as their client.

Node ports and the nodes' Ingress proxies are published in the same way, on the lab's first address. A hostNetwork pod
can ask to be published on localhost (`steersman_lab.hostnetwork`).

This process watches Services like any client, and keeps its last configuration while the control plane is unavailable.
If another process on this machine uses a port, it records an event on the Service and retries.

    python -m steersman_lab.services NAME
"""

from __future__ import annotations

import asyncio
import ipaddress
import itertools
import logging
import socket
import sys
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, Final

from steersman._reconciliation.events import EventRecorder, reference
from steersman.cache import Cache
from steersman.client import AsyncClient
from steersman.clock import SystemClock
from steersman.errors import ApiError
from steersman.transport import GrpcTransport
from steersman.types import EndpointSlice, Node, Pod, Service
from steersman_common.annotations import PUBLISH_ON_LOCALHOST
from steersman_common.network.holders import held_ports
from steersman_common.network.ipfamilies import families_of, family_of, pod_cidrs
from steersman_common.process import logs
from steersman_common.wellknown import SERVICE_NAME_LABEL
from steersman_control.ingress import proxyservice
from steersman_lab import cluster, hostnetwork, network
from steersman_lab.balancer import ClientConnection, close_dead, enter_network
from steersman_lab.topology import GRPC_PORT, LOCALHOST, Topology
from steersman_net.services.datagrams import Datagrams
from steersman_net.services.rules import proxied, source_ranges, targets_of

log = logging.getLogger("lab.services")

BATCH_WINDOW_S: Final = 0.02  # changes come in bursts
BIND_RETRY_S: Final = 2.0  # delay before retrying a port that was in use
MEMBERS_S: Final = 30.0  # interval between refreshes of the list of members

Address = tuple[str, int]


@dataclass(frozen=True, slots=True)
class Listener:
    """An address and port to listen on, on this machine; the protocol is TCP or UDP."""

    address: str
    port: int
    protocol: str


@dataclass(frozen=True, slots=True)
class Backends:
    """Where a listener's connections go.

    Attributes:
        service: key of the Service, or of the hostNetwork pod.
        endpoints: the addresses among which connections are distributed.
        sticky: whether all connections go to the same endpoint, for session affinity.
        sources: the client ranges that are allowed, or None to allow all.
    """

    service: str
    endpoints: tuple[Address, ...]
    sticky: bool = False
    sources: tuple[str, ...] | None = None

    def admits(self, client: str) -> bool:
        address = ipaddress.ip_address(client)
        return self.sources is None or any(address in ipaddress.ip_network(cidr) for cidr in self.sources)


def listeners(
    services: Iterable[Service], slices: Iterable[EndpointSlice], topology: Topology
) -> dict[Listener, Backends]:
    """Return the listeners to open, with their backends. In a port conflict, the first Service by name wins."""
    slices_by_service: dict[str, list[EndpointSlice]] = {}
    for endpoint_slice in slices:
        slices_by_service.setdefault(
            f"{endpoint_slice.namespace}/{endpoint_slice.metadata.labels.get(SERVICE_NAME_LABEL)}", []
        ).append(endpoint_slice)
    by_listener: dict[Listener, Backends] = {}
    for service in sorted(services, key=lambda service: service.key):
        if service.spec.type not in ("LoadBalancer", "NodePort"):
            continue
        balancers = [ingress.ip for ingress in service.status.load_balancer.ingress if topology.is_balancer(ingress.ip)]
        if service.key == proxyservice.KEY:  # also publish Ingresses at the node port address, which is predictable
            balancers.append(topology.node_port_address)
        held = {address: held_ports(service, address) for address in balancers}
        sticky = service.spec.session_affinity == "ClientIP"
        service_slices = proxied(slices_by_service.get(service.key, ()), families_of(service)[0])
        for port in service.spec.ports:
            if port.protocol not in ("TCP", "UDP"):
                continue
            endpoints = tuple((target.address, target.port) for target in targets_of(port, service_slices, ""))
            backends = Backends(service.key, endpoints, sticky)
            if port.node_port:
                by_listener.setdefault(Listener(topology.node_port_address, port.node_port, port.protocol), backends)
            for address in (address for address in balancers if port in held[address]):
                by_listener.setdefault(
                    Listener(address, port.port, port.protocol), replace(backends, sources=source_ranges(service))
                )
    return by_listener


# --- open listeners --------------------------------------------------------------------------------------------------


class Connection(ClientConnection):
    """A client's TCP connection."""

    def __init__(self, backends: Backends, turn: Callable[[], int]) -> None:
        super().__init__(backends.endpoints, iter(turn, None))
        self._backends = backends

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        if self._backends.endpoints and self._backends.admits(transport.get_extra_info("peername")[0]):
            super().connection_made(transport)
        elif isinstance(transport, asyncio.Transport):
            transport.abort()


class OpenListener:
    """An open listener and its current backends."""

    def __init__(self, backends: Backends) -> None:
        self.backends = backends
        self._count = itertools.count()
        self._close: Callable[[], None] = lambda: None

    def turn(self) -> int:
        """Return the round-robin counter that selects the first endpoint to try. It is 0 for sticky backends."""
        return 0 if self.backends.sticky else next(self._count)

    def _endpoint(self, client: str) -> Address | None:
        endpoints = self.backends.endpoints
        return endpoints[self.turn() % len(endpoints)] if endpoints and self.backends.admits(client) else None

    def _remains(self, endpoint: Address) -> bool:
        return endpoint in self.backends.endpoints

    async def open(self, sock: socket.socket) -> None:
        """Serve a socket."""
        loop = asyncio.get_running_loop()
        if sock.type == socket.SOCK_DGRAM:
            transport, _ = await loop.create_datagram_endpoint(
                lambda: Datagrams(self._endpoint, self._remains), sock=sock
            )
            self._close = transport.close
        else:
            server = await loop.create_server(lambda: Connection(self.backends, self.turn), sock=sock)
            self._close = server.close

    def close(self) -> None:
        """Accept no new clients; existing TCP connections go on."""
        self._close()


# --- the process --------------------------------------------------------------------------------------------------------


class ListenerManager:
    """Keeps open the listeners that `listeners` returns."""

    def __init__(self, machine: ThreadPoolExecutor, on_bind_error: Callable[[Listener, Backends, str], None]) -> None:
        self._machine = machine  # a thread in the machine's own network namespace
        self._on_bind_error = on_bind_error
        self._open: dict[Listener, OpenListener] = {}

    async def follow(self, desired: Mapping[Listener, Backends]) -> bool:
        """Open, update and close listeners to match `desired`. Return False if a listener could not be opened."""
        for listener in [listener for listener in self._open if listener not in desired]:
            self._open.pop(listener).close()
        complete = True
        for listener, backends in desired.items():
            if listener in self._open:
                self._open[listener].backends = backends
                continue
            try:
                sock = await asyncio.get_running_loop().run_in_executor(self._machine, _listen, listener)
            except OSError as error:
                self._on_bind_error(listener, backends, error.strerror or str(error))
                complete = False
                continue
            self._open[listener] = OpenListener(backends)
            await self._open[listener].open(sock)
            log.info("forwarding %s:%d/%s to %s", listener.address, listener.port, listener.protocol, backends.service)
        return complete


def _listen(listener: Listener) -> socket.socket:
    kind = socket.SOCK_DGRAM if listener.protocol == "UDP" else socket.SOCK_STREAM
    sock = socket.socket(socket.AF_INET, kind | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC)
    try:
        if kind == socket.SOCK_STREAM:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.bind((listener.address, listener.port))
    except OSError:
        sock.close()
        raise
    return sock


async def serve(name: str) -> None:
    """Follow a lab's Services until cancelled."""
    topology = cluster.load(name)
    machine = ThreadPoolExecutor(max_workers=1)
    machine.submit(int).result()  # the thread starts here, and stays in this namespace
    enter_network(topology.switch)
    members = tuple(control.at(GRPC_PORT) for control in topology.controls)
    config = replace(cluster.access(topology), members=members)
    transport = GrpcTransport.from_config(config, connect_timeout_s=cluster.CONNECT_TIMEOUT_S)
    async with AsyncClient(transport) as client, asyncio.TaskGroup() as group:
        recorder = EventRecorder(client, "lab", SystemClock())
        services, slices, nodes = Cache(client, Service), Cache(client, EndpointSlice), Cache(client, Node)
        pods = Cache(client, Pod, labels=f"{PUBLISH_ON_LOCALHOST}=true")
        caches: tuple[Cache[Any], ...] = (services, slices, nodes, pods)
        changed = asyncio.Event()

        def on_bind_error(listener: Listener, backends: Backends, reason: str) -> None:
            endpoint = f"{listener.address}:{listener.port}"
            text = f"Cannot publish this Service at {endpoint}: {reason} on this machine. Free the port, or use a different one"
            namespace, name = backends.service.split("/")
            if (owner := services.get(namespace, name) or pods.get(namespace, name)) is not None:
                recorder.record(reference(owner), "Warning", "PortTaken", text)

        for cache in caches:
            cache.subscribe(lambda *_: changed.set())
            group.create_task(cache.run())
        group.create_task(recorder.run())
        group.create_task(close_dead())
        group.create_task(_follow_members(client))
        for cache in caches:
            await cache.synced()
        manager = ListenerManager(machine, on_bind_error)
        routes: dict[str, str] = {}  # pod CIDR -> node address
        while True:
            changed.clear()
            desired_routes = {
                cidr: address
                for node in nodes.list()
                for cidr in pod_cidrs(node)
                if (address := family_of(cidr).first(node.internal_ips))
            }
            if desired_routes != routes:
                await asyncio.to_thread(network.route, topology, desired_routes, routes)
                routes = desired_routes
            desired = listeners(services.list(), slices.list(), topology)
            for pod in pods.list():
                for port, protocol in await asyncio.to_thread(hostnetwork.listening_ports, topology, pod):
                    backends = Backends(pod.key, ((pod.status.host_ip, port),))
                    desired.setdefault(Listener(LOCALHOST, port, protocol), backends)
            complete = await manager.follow(desired)
            try:
                async with asyncio.timeout(hostnetwork.POLL_S if pods.list() else None if complete else BIND_RETRY_S):
                    await changed.wait()
                await asyncio.sleep(BATCH_WINDOW_S)
            except TimeoutError:
                continue


async def _follow_members(client: AsyncClient) -> None:
    while True:
        with suppress(ApiError):
            await client.sync_members()
        await asyncio.sleep(MEMBERS_S)


def main() -> None:
    logs.setup("INFO")
    (name,) = sys.argv[1:]
    asyncio.run(serve(name))


if __name__ == "__main__":
    main()
