"""Serves configuration snapshots to Envoy. It is separate from `manager` so that Envoy's messages are imported lazily."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from steersman._files import write_atomically
from steersman.clock import Clock
from steersman.types.proxy import Backend, ProxyHost, ProxyPorts, Route
from steersman_common.network.destinations import remedy
from steersman_net.services.endpointslicecache import EndpointSliceCache
from steersman_net.view import NetworkView
from steersman_node.envoy import mesh, tracing
from steersman_node.envoy.availability import Availability
from steersman_node.envoy.basicauth import BasicAuthServer
from steersman_node.envoy.clusters import cluster_name
from steersman_node.envoy.configuration import Configuration, Inputs
from steersman_node.envoy.destinations import Destinations, origin_of
from steersman_node.envoy.gate import Gate
from steersman_node.envoy.mesh import Member
from steersman_node.envoy.owners import WarnOwner, ignore_warning, references
from steersman_node.envoy.resolver import Resolver
from steersman_node.envoy.resources import CLUSTERS, ENDPOINTS, LISTENERS, ROUTES, Snapshot
from steersman_node.envoy.routes import backends_of
from steersman_node.envoy.secrets import Pair, self_signed
from steersman_node.envoy.server import DiscoveryServer
from steersman_node.envoy.waiting import WaitingRequests
from steersman_node.host.isolation import in_thread
from steersman_node.state.assignments import Assignments

SOCKET: Final = "agent.sock"
REJECTED_RETRY_S: Final = 10.0  # the delay before resending a rejected listener, whose port may become free
RESOLVE_TIMEOUT_S: Final = 5.0  # how long a new agent waits for DNS, while Envoy keeps the addresses that it has
IPV6: Final = Path("/proc/net/if_inet6")


async def _no_envoy() -> int:
    raise OSError("Envoy is not running")


class ConfigurationServer:
    """The servers that Envoy calls, and the configuration that it is sent.

    Snapshots are built in a thread, because thousands of routes or dozens of RSA keys take seconds. The thread gets a
    copy of the objects, and has the `Configuration` to itself: rejections and answers about routes wait until it ends.

    Args:
        ports: returns the ports and hosts that this node serves.
        member: returns this node's mesh settings, or None.
        report: is called with the reason and message of a problem.
        outdated: is called when Envoy needs a new snapshot.
        joined: is called when Envoy starts or stops serving the mesh.
        warn_owner: records an event about the object that a route comes from.
        is_current: returns whether the Envoy with this name is the one that takes new connections.
        waiting: counts the requests that wait for a pod.
        wake: is called whenever a visitor's request starts to wait.
        envoy_memory: returns the bytes that Envoy has allocated.
    """

    def __init__(
        self,
        folder: Path,
        assignments: Assignments,
        ports: Callable[[], ProxyPorts | None],
        clock: Clock,
        report: Callable[[str, str], None],
        outdated: Callable[[], None],
        member: Callable[[], Member | None] = lambda: None,
        joined: Callable[[bool], None] = lambda _joined: None,
        warn_owner: WarnOwner = ignore_warning,
        is_current: Callable[[str], bool] = lambda _name: True,
        waiting: WaitingRequests | None = None,
        wake: Callable[[], None] = lambda: None,
        envoy_memory: Callable[[], Awaitable[int]] = _no_envoy,
    ) -> None:
        self._waiting = waiting or WaitingRequests()
        self._availability = Availability(clock, outdated)
        self._gate = Gate(self._availability, self._waiting, wake, clock, envoy_memory)
        self.server = DiscoveryServer(self._answered, is_current)
        self._ports = ports
        self._member = member
        self._joined = joined
        self._warn_owner = warn_owner
        self._listening: set[str] = set()  # the names of the active mesh listeners
        self._passwords = BasicAuthServer(assignments.secrets.get)
        self._folder = folder
        self._assignments = assignments
        self._report = report
        self._resolver = Resolver(outdated)
        self._forbidden: set[str] = set()  # the messages about addresses that the last snapshot left out
        self._outdated = outdated
        self._rejected_rules: dict[str, tuple[Sequence[Route], str]] = {}  # by key: the routes, and why
        self._rejected_clusters: dict[str, str] = {}
        self._slices = EndpointSliceCache()
        listen = "::" if IPV6.exists() and IPV6.read_text() else "0.0.0.0"
        self._publishing = asyncio.Lock()
        self._deferred: list[Callable[[], None]] | None = None  # a list while a snapshot is being built
        self._configuration = Configuration(
            _default_certificate(folder, clock), folder, partial(self._after_build, self._rule_rejected), listen
        )

    async def start(self) -> None:
        """Start the servers. Raises OSError, RuntimeError."""
        await self._passwords.start(self._folder)
        await self._snapshot()  # starts resolving the names
        await self._resolver.wait(RESOLVE_TIMEOUT_S)
        await self.server.start(self._folder / SOCKET, await self._snapshot())
        await self._gate.start(self._folder)

    async def stop(self) -> None:
        self._resolver.close()
        self._availability.close()
        await self._gate.stop()
        await self.server.stop()
        await self._passwords.stop()

    async def publish(self) -> None:
        """Send Envoy the current configuration."""
        async with self._publishing:
            self.server.publish(await self._snapshot())

    def rejection(self, route: Route) -> str:
        """Why Envoy rejected this version of a route, or one of its backends. Empty if it did not."""
        reasons = [reason for routes, reason in self._rejected_rules.values() if route in routes]
        reasons += [self._rejected_clusters.get(cluster_name(backend), "") for backend in backends_of(route)]
        return next(filter(None, reasons), "")

    def _rule_rejected(self, key: str, reason: str, routes: Sequence[Route]) -> None:
        self._rejected_rules[key] = routes, reason
        self._report_rejection(key, reason, routes)

    def _forget_changed_rules(self) -> None:
        if self._rejected_rules:
            current = {route for host in self._assignments.objects[ProxyHost.KIND].values() for route in host.routes}
            self._rejected_rules = {
                key: rule for key, rule in self._rejected_rules.items() if current.issuperset(rule[0])
            }

    def _report_rejection(self, names: str, reason: str, routes: Sequence[Route] = ()) -> None:
        message = f"Envoy rejected {names} and keeps the previous configuration: {reason}"
        self._report("ProxyRefused", message)
        for owner in references(routes):
            self._warn_owner(owner, "ProxyRefused", message)

    def _routes_to(self, cluster_names: Collection[str]) -> list[Route]:
        """Return the routes that use any of these clusters."""
        return [
            route
            for host in self._assignments.objects[ProxyHost.KIND].values()
            for route in host.routes
            if any(cluster_name(backend) in cluster_names for backend in backends_of(route))
        ]

    def _allowed_addresses(self, destinations: Destinations, backend: Backend, host: str, port: int) -> Iterator[str]:
        origin = origin_of(backend)
        for address in self._resolver.addresses(origin, host) or ():
            if refusal := destinations.refusal(backend, address, port):
                self._forbidden.add(
                    f"a route of namespace {origin} cannot reach {host}:{port}: {address} is {refusal}. {remedy(origin)}"
                )
            else:
                yield address

    def _answered(self, kind: str, sent: Mapping[str, str], reason: str) -> None:
        """Handle Envoy's ACK, or its NACK with a `reason`."""
        if kind == ROUTES:
            self._after_build(self._routes_answered, sent, reason)
            return
        if kind == ENDPOINTS and not reason:
            self._availability.acknowledged(sent)
        if kind == CLUSTERS:
            for name in sent:
                self._rejected_clusters.pop(name, None)
            self._rejected_clusters |= dict.fromkeys(sent if reason else (), reason)
        if kind == LISTENERS and not reason:
            accepted = sent.keys() & {mesh.IN, mesh.OUT}
            self._listening |= accepted
            if accepted and len(self._listening) == 2:
                self._joined(True)
        if reason:
            self._report_rejection(", ".join(sent), reason, self._routes_to(sent) if kind == CLUSTERS else ())
        if reason and kind == LISTENERS:
            asyncio.get_running_loop().call_later(REJECTED_RETRY_S, self.server.offer_again, kind, tuple(sent))

    def _routes_answered(self, sent: Mapping[str, str], reason: str) -> None:
        trials = self._configuration.trials
        needs_offer = [trials.answer(table, version, reason) for table, version in sent.items()]
        if any(needs_offer):
            self._outdated()

    def _after_build(self, function: Callable[..., None], *args: object) -> None:
        """Call a function on the event loop, as soon as no snapshot is being built."""
        if self._deferred is None:
            function(*args)
        else:
            self._deferred.append(partial(function, *args))

    async def _build(self, inputs: Inputs) -> Snapshot:
        """Build a snapshot. After a cancellation, calls stay deferred, because the thread may still be running."""
        self._deferred = []
        snapshot = await in_thread(self._configuration.snapshot, inputs)
        deferred, self._deferred = self._deferred, None
        for call in deferred:
            call()
        return snapshot

    async def _snapshot(self) -> Snapshot:
        objects = {kind: dict(by_key) for kind, by_key in self._assignments.objects.items()}
        self._slices.update(NetworkView(services=objects["Service"], endpoint_slices=objects["EndpointSlice"]))
        member = self._member()
        if member is None and self._listening:
            self._listening = set()
            self._joined(False)
        self._forget_changed_rules()
        reported, self._forbidden = self._forbidden, set()
        mesh_modes = member.modes if member is not None else {}
        ports = self._ports() or ProxyPorts()
        served = objects[ProxyHost.KIND] if ports.ports else {}  # routes in the mesh hold no requests
        phases = self._availability.update(served, objects["Service"], self._slices.slices, mesh_modes)
        verdicts = self._availability.verdicts()
        self._waiting.set_routes(self._availability.routes())
        snapshot = await self._build(
            Inputs(
                ports=ports,
                hosts=objects[ProxyHost.KIND],
                services=objects["Service"],
                slices=self._slices.slices,
                secrets=objects["Secret"],
                config_maps=objects["ConfigMap"],
                member=member,
                traces=tracing.collectors(objects["Service"].values(), objects["Namespace"]),
                resolve=partial(self._allowed_addresses, Destinations(objects)),
                phases=phases,
            )
        )
        self._availability.published(snapshot, verdicts)
        self._resolver.update()
        for message in sorted(self._forbidden - reported):
            self._report("BackendRefused", message)
        return snapshot


def _default_certificate(folder: Path, clock: Clock) -> Pair:
    """Return the proxy's self-signed certificate.

    It is stored on disk, because a new one would be a configuration change.
    """
    files = folder / "own.crt", folder / "own.key"
    if not all(file.exists() for file in files):
        pair = self_signed(clock.now())
        write_atomically(files[1], pair.key, 0o600)
        write_atomically(files[0], pair.chain)
    return Pair(files[0].read_bytes(), files[1].read_bytes())
