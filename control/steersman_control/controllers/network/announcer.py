"""Chooses the node that announces each load balancer address, and fails over when that node stops sending heartbeats.

Nodes read the choice from an annotation on the Services that use the address. A hash of the address and the node's name
spreads the addresses over the nodes. The chosen node keeps an address for as long as it can serve it.
A Service names one node for both of its addresses. So addresses that dual-stack Services connect form a group, which
is reconciled under its first address.

Failover happens long before a silent node counts as lost. To avoid a conflict, the new node first checks whether another
host still answers for the address (`net/steersman_net/services/announcements.py`).

With externalTrafficPolicy Local, a node with ready endpoints is chosen. A silent node keeps its addresses while it has the
only endpoints, or while its agent restarts as announced. If no node sends heartbeats, nothing changes, because the
leader's own network is then the likely fault.
"""

from __future__ import annotations

import datetime as dt
import hashlib
import ipaddress
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import NORMAL, Failure, Patch, Plan, RecordEvent, Result
from steersman.types import EndpointSlice, Node, Service
from steersman.types.apps import EndpointConditions
from steersman_common.annotations import ANNOUNCED_BY
from steersman_common.network.ipfamilies import IPV4
from steersman_common.nodes.nodelabels import EXCLUDED
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue
from steersman_control.controllers.network import metallb
from steersman_control.controllers.network.addresspool import AddressPool
from steersman_control.controllers.network.endpointslice import service_of
from steersman_control.controllers.network.loadbalancer import addresses, is_left_to_others
from steersman_control.controllers.nodes.nodelifecycle import (
    LEASE_S,
    REUNION_S,
    Heartbeats,
    heartbeat_period,
    restart_remaining_s,
)

NAME: Final = "announcer"
SILENT_S: Final = 2.2  # two missed heartbeats of a second each, plus a margin: under 3 s including the takeover
# The Service for `--api-address`, and its load balancer class.
API_SERVICE, API_CLASS = "kube-system/api-address", "steersman.io/api-address"


@dataclass(frozen=True, slots=True)
class View:
    """The first address of a group, the group's Services, and the nodes that could announce its addresses.

    Attributes:
        nodes: the seconds since the last heartbeat of each eligible node.
        serving: for each Service with externalTrafficPolicy Local, the nodes with ready endpoints.
        last_serving: the announcing nodes whose endpoints of those Services served when they were last heard of.
            A terminating pod counts only on a silent node.
        restarting: the announcing nodes whose agents restart as announced.
        deaf: the leader receives no heartbeats from any node.
        silent_s: the seconds without a heartbeat that trigger a failover. It grows with the heartbeat period.
    """

    address: str
    services: tuple[Service, ...]
    nodes: Mapping[str, float]
    serving: tuple[frozenset[str], ...] = ()
    deaf: bool = False
    silent_s: float = SILENT_S
    last_serving: frozenset[str] = frozenset()
    restarting: frozenset[str] = frozenset()


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001 - required by the Controller interface
    """Record the announcing node, and requeue for the time when its heartbeat would be overdue."""
    plan = Plan()
    if view.deaf:
        plan.again(SILENT_S)
        return plan.result()
    current = next((node for service in view.services if (node := service.metadata.annotations.get(ANNOUNCED_BY))), "")
    chosen = choose(view, current)
    if not chosen:
        plan.again(SILENT_S)
        return plan.result()
    plan.again(max(view.silent_s - view.nodes.get(chosen, 0.0), 0.0) + 0.01)
    for service in view.services:
        if service.metadata.annotations.get(ANNOUNCED_BY) == chosen:
            continue
        own = addresses(service)
        address = view.address if view.address in own else ", ".join(own)
        event = RecordEvent(reference(service), NORMAL, "nodeAssigned", f'announcing {address} from node "{chosen}"')
        patch = {"metadata": {"annotations": {ANNOUNCED_BY: chosen}}}
        plan.add(
            Patch.of(service, patch, done=event),
            f"{chosen} announces {address} for {service.key} (previously: {current or 'no node'})",
        )
    return plan.result()


def choose(view: View, current: str) -> str:
    """Return the node that should announce the address, or "" to wait."""
    alive = _alive(view.nodes, view.silent_s)
    candidates = alive.intersection(*view.serving)
    if current in candidates:
        return current
    if current in alive and (not candidates or current in view.last_serving):
        return current  # a move would change nothing, or its agent has yet to report the pods
    if not candidates and current in view.last_serving:
        return ""  # perhaps only its agent is down, and another node would refuse every client
    if current in view.restarting and current not in alive:
        return ""  # it still answers for the address, and a move would reset the open connections
    return max(candidates or alive, key=lambda name: _weight(view.address, name), default="")


def _alive(silences: Mapping[str, float], silent_s: float) -> set[str]:
    return {name for name, silence in silences.items() if silence < silent_s}


def _weight(address: str, node: str) -> bytes:
    return hashlib.sha256(f"{address}/{node}".encode()).digest()


@dataclass(frozen=True, slots=True)
class Options:
    """The heartbeats and the address pool that the announcer needs.

    Attributes:
        heartbeats: the time of each node's last heartbeat.
        pool: the addresses to announce. Other addresses are left to other load balancers.
        lease: returns the nodes' lease duration, which bounds the time between their heartbeats.
    """

    heartbeats: Heartbeats
    pool: AddressPool
    lease: Callable[[], float] = lambda: LEASE_S


class _Group(NamedTuple):
    first_address: str
    addresses: set[str]
    services: tuple[Service, ...]


class Announcer(Controller[str, View]):
    """Reconciles an address when its Services, their endpoints or the nodes change, or a heartbeat is overdue."""

    name = NAME
    options = Options
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext, options: Options) -> None:
        self._services = context.cache(Service, announced=self._announced)
        self._slices = context.cache(EndpointSlice, service=service_of)
        self._nodes = context.cache(Node)
        self._metallb = metallb.Requests(context)
        self._heartbeats, self._pool, self._clock = options.heartbeats, options.pool, context.clock
        self._lease = options.lease
        self._started_at = self._clock.monotonic()

    def _announced(self, service: Service) -> tuple[str, ...]:
        """Index a Service by the addresses that nodes announce for it."""
        if service.spec.type != "LoadBalancer" or is_left_to_others(service):
            return ()
        if service.key == API_SERVICE:
            return addresses(service)
        return tuple(ip for ip in addresses(service) if ip in self._pool and not ipaddress.ip_address(ip).is_loopback)

    def _group(self, address: str) -> _Group:
        """Return the addresses that one node must announce together with this one, and their Services."""
        found = {address}
        unvisited = [address]
        services: dict[str, Service] = {}
        while unvisited:
            for service in self._services.by_index("announced", unvisited.pop()):
                services[service.key] = service
                new_addresses = set(self._announced(service)) - found
                unvisited += sorted(new_addresses)
                found |= new_addresses
        return _Group(min(IPV4.select(found) or found), found, tuple(services.values()))

    def _keys(self, services: Iterable[Service | None]) -> set[str]:
        """Return the first address of each group that has an address of these Services."""
        announced = {address for service in services if service is not None for address in self._announced(service)}
        keys = set()
        while announced:
            group = self._group(announced.pop())
            keys.add(group.first_address)
            announced -= group.addresses  # visit a large group only once
        return keys

    def watch(self, enqueue: Enqueue) -> None:
        def service_changed(old: Service | None, new: Service | None) -> None:
            for address in self._keys((old, new)):
                enqueue(address, self._services.change_revision)

        def slice_changed(old: EndpointSlice | None, new: EndpointSlice | None) -> None:
            for namespaced_name in service_of(new or old):  # type: ignore[arg-type]
                service = self._services.get(*namespaced_name.split("/"))
                if service is not None and service.spec.external_traffic_policy == "Local":
                    for address in self._keys((service,)):
                        enqueue(address, self._slices.change_revision)

        def enqueue_all(cause: int) -> None:
            for address in self._keys(self._services.list()):
                enqueue(address, cause)

        def node_changed(old: Node | None, new: Node | None) -> None:
            if old is not None and new is not None and _is_eligible(old) == _is_eligible(new):
                return
            enqueue_all(self._nodes.change_revision)

        self._metallb.subscribe(enqueue_all)
        self._services.subscribe(service_changed)
        self._slices.subscribe(slice_changed)
        self._nodes.subscribe(node_changed)

    async def observe(self, key: str, failure: Failure | None) -> View | None:  # noqa: ARG002
        first_address, _, services = self._group(key)
        services = tuple(service for service in services if not self._metallb.has_given_up(service))
        if not services or key != first_address:
            return None
        now, nodes = self._clock.monotonic(), self._nodes.list()
        # Give the nodes time to reconnect to a new leader before they count as silent.
        listening_since = self._started_at + len(nodes) * REUNION_S
        silences = {}
        for node in nodes:
            if _is_eligible(node):
                last_heartbeat = self._heartbeats.last(node.name) or 0.0
                silences[node.name] = max(
                    now - (last_heartbeat if last_heartbeat >= self._started_at else listening_since), 0.0
                )
        local = [service for service in services if service.spec.external_traffic_policy == "Local"]
        serving = tuple(map(self._serving_nodes, local))
        names = {service.metadata.annotations.get(ANNOUNCED_BY) for service in services}
        announcers = [node for node in nodes if node.name in names and _is_wanted(node)]
        silent_s = SILENT_S * heartbeat_period(len(nodes), self._lease())
        alive = _alive(silences, silent_s)
        last_serving = [self._last_serving_nodes(service, alive) for service in local]
        kept = frozenset(node.name for node in announcers).intersection(*last_serving) if local else frozenset()
        restarting = frozenset(node.name for node in announcers if restart_remaining_s(node, self._clock.now()) > 0)
        if any(service.key == API_SERVICE for service in services):
            serving += (self._control_hosts(nodes),)
            restarting = frozenset()  # if the host has really failed, the owner needs the API to withdraw that
        return View(key, services, silences, serving, self._heartbeats.deaf, silent_s, kept, restarting)

    def _control_hosts(self, nodes: Iterable[Node]) -> frozenset[str]:
        """Return the nodes that also run a member. They are preferred for the API's address, which is on their network."""
        slices = self._slices.by_index("service", API_SERVICE)
        members = {
            address
            for endpoint_slice in slices
            for endpoint in endpoint_slice.endpoints
            for address in endpoint.addresses
        }
        return frozenset(node.name for node in nodes if node.internal_ip in members)

    def _serving_nodes(self, service: Service) -> frozenset[str]:
        """Return the nodes with ready endpoints."""
        return frozenset(node for node, conditions in self._endpoints(service) if conditions.ready is not False)

    def _last_serving_nodes(self, service: Service, alive: set[str]) -> frozenset[str]:
        """Return the nodes whose endpoints serve. Those of a silent node are not ready, but still marked as serving.

        A terminating pod does not count on a live node, which would otherwise keep the address until the pod is gone.
        """
        return self._serving_nodes(service).union(
            node
            for node, conditions in self._endpoints(service)
            if conditions.serving and not (conditions.terminating and node in alive)
        )

    def _endpoints(self, service: Service) -> list[tuple[str, EndpointConditions]]:
        return [
            (endpoint.node_name, endpoint.conditions)
            for endpoint_slice in self._slices.by_index("service", service.key)
            for endpoint in endpoint_slice.endpoints
            if endpoint.node_name
        ]


def _is_eligible(node: Node) -> bool:
    """Whether a node may announce addresses at all."""
    return node.ready and _is_wanted(node)


def _is_wanted(node: Node) -> bool:
    return not node.deleting and bool(node.internal_ip) and EXCLUDED not in node.metadata.labels
