"""Serves LoadBalancer Services at the nodes' own addresses, in a cluster without an address pool.

A port belongs to one Service on all nodes, and stays with the Service that has it. A Service gets those of its ports
that are free, and its condition `ServedByNodes` explains why the others are not served. The Service of the Ingress proxies
competes for ports in the same way, but gets no address: the proxies listen on the nodes already.

A Service that asks for a pool or an internal address stays pending, because the nodes' addresses may be public.

Addresses that another controller wrote are left alone. A status that was cleared is written again, unless that keeps
happening (`yielding`).

If a node has a public address, the nodes with only private ones do not serve, as in k3s: external-dns publishes every
address in the status. `loadBalancerIP` selects the node with that address. With externalTrafficPolicy Local, only nodes
with pods serve. A program that starts later on a node gets its port.
One that listens only on loopback does not conflict.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import NORMAL, WARNING, Failure, Patch, Plan, RecordEvent, Result
from steersman.types import EndpointSlice, Namespace, Node, Service
from steersman.types.core import LoadBalancerIngress, PortStatus, ServicePort
from steersman_common.annotations import AGENT_RESTARTED_AT
from steersman_common.components.services import CLASS, is_claimed_by_kube_vip
from steersman_common.foreign.values import ENABLE_LB, LB_POOL, disabled_nodes, other_address_key
from steersman_common.network import externaladdresses
from steersman_common.network.holders import holders_first
from steersman_common.network.ipfamilies import FAMILIES, canonical, families_of
from steersman_common.network.nodebalancer import (
    GATEWAY_MANAGER,
    NO_NODE,
    OTHER_ADDRESS,
    OTHER_CONTROLLER,
    PORT_CONFLICT,
    PROXY_SERVICE,
    RESERVED_PORTS,
    SERVED,
    SERVED_BY_NODES,
    PortsInUse,
    condition_of,
    port_name,
    reserved_web_ports,
)
from steersman_common.nodes.nodelabels import EXCLUDED
from steersman_common.settings import is_enabled
from steersman_common.wellknown import MANAGED_BY_LABEL
from steersman_control.controllers.framework import conditions
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue
from steersman_control.controllers.network import metallb
from steersman_control.controllers.network.endpointslice import service_of
from steersman_control.controllers.network.loadbalancer import ALL, Options, balanced, is_on_nodes
from steersman_control.controllers.network.yielding import YIELDED, Conflicts, ServiceConflicts, yield_condition
from steersman_control.controllers.nodes.nodelifecycle import restart_remaining_s

NAME: Final = "node-lb-controller"
# A cloud controller adds this finalizer before creating a load balancer.
CLOUD_FINALIZER: Final = "service.kubernetes.io/load-balancer-cleanup"
MAX_NODES: Final = 64  # per Service, because every node receives every Service's status
NAMED_NODES: Final = 3  # the most nodes that a message names
POOL_REMEDY: Final = "Give the cluster a pool with --load-balancer-addresses, or install a load balancer"
HAS_ADDRESS: Final = "True"  # the condition's status while at least one port is served


class Host(NamedTuple):
    """A node that may serve load balancers.

    `address` is its external address if it has one. `second_address` is its address of the other IP family. `pool` is
    the value of k3s's pool label. `public` has its addresses that are meant for clients outside.
    """

    name: str
    address: str
    ready: bool = True
    ports_in_use: frozenset[str] = frozenset()
    pool: str = ""
    second_address: str = ""
    public: frozenset[str] = frozenset()

    def addresses_for(self, service: Service) -> list[str]:
        """Return the node's addresses of a Service's families."""
        return [
            address for family in families_of(service) for address in family.select((self.address, self.second_address))
        ]


class PortUse(NamedTuple):
    """How the Service with this key uses a port on the nodes. `wording` has the placeholder `{service}`."""

    key: str
    wording: str


@dataclass(frozen=True, slots=True)
class View:
    """All Services that want an address, and the nodes.

    Attributes:
        enabled: the cluster has nodes but no pool, and its administrator allows the nodes' addresses.
        serving: for each Service with externalTrafficPolicy Local, the nodes with endpoints.
        taken: the ports that Services have on the nodes by other means.
        prefers_public: whether a status with public addresses leaves out the private ones.
        restarting: for each node that is not Ready, the seconds that remain of its agent's announced restart.
    """

    services: tuple[Service, ...]
    hosts: tuple[Host, ...]
    enabled: bool = True
    serving: Mapping[str, frozenset[str]] = field(default_factory=dict)
    taken: Mapping[str, PortUse] = field(default_factory=dict)
    prefers_public: bool = False
    conflicts: Conflicts = field(default_factory=Conflicts)
    restarting: Mapping[str, float] = field(default_factory=dict)


def reconcile(view: View, now: dt.datetime) -> Result:
    """Bring each Service's addresses, ports and condition up to date."""
    plan, managed = Plan(), []
    for service in sorted(view.services, key=lambda service: (service.metadata.creation_timestamp, service.key)):
        eligible = service.spec.type == "LoadBalancer" and service.spec.load_balancer_class in (None, CLASS)
        if not view.enabled or not eligible or _foreign_entries(_as_last_written(service, view)):
            _withdraw(service, plan)
        elif yield_condition(service, SERVED_BY_NODES) is not None or service.key in view.conflicts.reported:
            continue
        elif service.key in view.conflicts.yielded:
            _write(service, (), OTHER_CONTROLLER, YIELDED, now, plan)
        elif problem := other_address(service):
            _write(service, (), OTHER_ADDRESS, problem, now, plan)
        elif service.spec.load_balancer_class == CLASS or CLOUD_FINALIZER not in service.metadata.finalizers:
            managed.append(service)
        else:
            message = (
                f"another controller manages this Service: it added the finalizer {CLOUD_FINALIZER}. "
                f"To use the nodes' addresses instead, recreate the Service with loadBalancerClass {CLASS}"
            )
            _write(service, (), OTHER_CONTROLLER, message, now, plan)
    owners = _port_owners([_as_last_written(service, view) for service in managed])
    for service in managed:
        _serve(service, view, owners, now, plan)
    if view.restarting:
        plan.again(min(view.restarting.values()))
    return plan.result()


def other_address(service: Service) -> str | None:
    """Return why a Service must not get the nodes' addresses. A requested address decides by itself."""
    if service.spec.load_balancer_ip or CLOUD_FINALIZER in service.metadata.finalizers:
        return None
    if service.metadata.labels.get(MANAGED_BY_LABEL) == GATEWAY_MANAGER:
        return f"its Gateway asks for an address of its own, and the cluster has no address pool. {POOL_REMEDY}"
    if key := other_address_key(service.metadata.annotations):
        return (
            f"annotation {key} asks for another address than the nodes' own, and the cluster has no address pool. "
            f"{POOL_REMEDY}, or remove the annotation to serve it at every node's address"
        )
    return None


def _foreign_entries(service: Service) -> tuple[LoadBalancerIngress, ...]:
    """Return the load balancer entries in a Service's status that this controller did not write."""
    marked = condition_of(service) is not None
    entries = service.status.load_balancer.ingress
    return tuple(entry for entry in entries if not (marked and entry.ip_mode == "Proxy" and entry.ports))


def _as_last_written(service: Service, view: View) -> Service:
    """Return a Service with the addresses and the condition that somebody has just removed, so that it keeps its ports."""
    before = view.conflicts.overwritten.get(service.key)
    if before is None or _foreign_entries(before):
        return service
    is_removal = set(service.status.load_balancer.ingress) <= set(before.status.load_balancer.ingress)
    return replace(service, status=before.status) if is_removal else service


def _name(port: ServicePort | PortStatus) -> str:
    return port_name(port.port, port.protocol)


def _port_owners(services: list[Service]) -> dict[str, str]:
    """Map each port to the key of its Service.

    The current owner has priority, then the proxies' Service, then the oldest Service.
    """
    held = {
        (_name(port), service.key): 0
        for service in services
        for entry in service.status.load_balancer.ingress
        for port in entry.ports
    }
    services = sorted(services, key=lambda service: service.key != PROXY_SERVICE)
    requests = []
    for service in services:
        names = [_name(port) for port in service.spec.ports]
        if service.key == PROXY_SERVICE:
            names += reserved_web_ports(service)
        requests += [(name, service.key) for name in names]
    owners: dict[str, str] = {}
    for name, key in holders_first(requests, held.get):
        owners.setdefault(name, key)
    return owners


def _port_problem(service: Service, port: ServicePort, view: View, owners: Mapping[str, str]) -> str:
    name = _name(port)
    if port.port in RESERVED_PORTS:
        return f"port {name} is reserved for SSH and the cluster's own servers"
    if use := view.taken.get(name):
        return f"port {name} is {use.wording.format(service=_title(use.key, service))}"
    if owners[name] == service.key:
        return ""
    if owners[name] == PROXY_SERVICE:
        return f"port {name} is used by the proxies of Ingresses and Gateways, or reserved for their hosts"
    return f"port {name} is used by {_title(owners[name], service)}"


def _title(key: str, reader: Service) -> str:
    """Name a Service in the status and events of another. One team must not learn the names of another's Services."""
    is_visible = key.startswith(f"{reader.namespace}/") or reader.key == PROXY_SERVICE
    return f"Service {key}" if is_visible else "a Service in another namespace"


def _candidates(service: Service, view: View) -> list[Host]:
    """Return the nodes that should serve a Service.

    Nodes with endpoints are preferred, and then those that are Ready or restarting. If none is Ready, the listed ones
    stay, so that the Service keeps its ports. A silent node still serves, but its returning agent closes unlisted ports.
    """
    requested = canonical(service.spec.load_balancer_ip) or service.spec.load_balancer_ip
    hosts = [
        host
        for host in view.hosts
        if (host_addresses := host.addresses_for(service)) and requested in ("", *host_addresses)
    ]
    hosts = [host for host in hosts if service.metadata.labels.get(LB_POOL, "") in ("", host.pool)]
    if view.prefers_public:  # before readiness, so that an outage does not put private addresses into DNS
        with_pods = [host for host in hosts if host.name in view.serving.get(service.key, ())] or hosts
        public = [_without_private(host) for host in with_pods]
        hosts = [host for host in public if host.addresses_for(service)] or hosts
    hosts = [host for host in hosts if host.name in view.serving.get(service.key, ())] or hosts
    addresses = {entry.ip for entry in _as_last_written(service, view).status.load_balancer.ingress}
    # Nodes behind one router share an address, so prefer those whose addresses are all listed.
    listed = {host.name for host in hosts if addresses.issuperset(host.addresses_for(service))}
    listed = listed or {host.name for host in hosts if addresses.intersection(host.addresses_for(service))}
    wanted = {host.name for host in hosts if host.ready} or listed
    hosts = [host for host in hosts if host.name in wanted or host.name in view.restarting] or hosts
    # Over the limit, prefer the nodes that the status already lists.
    return sorted(sorted(hosts, key=lambda host: (host.name not in listed, host.name))[:MAX_NODES])


def _without_private(host: Host) -> Host:
    first, second = (address if address in host.public else "" for address in (host.address, host.second_address))
    return host._replace(address=first, second_address=second)


def _no_node_message(service: Service, view: View) -> str:
    addresses = [address for host in view.hosts for address in host.addresses_for(service)]
    if view.hosts and not addresses:
        return f"no node has an {families_of(service)[0].name} address"
    if service.spec.load_balancer_ip not in ("", *addresses):
        return f"{metallb.describe_request(service)} is not the address of a node, and the cluster has no address pool"
    if pool := service.metadata.labels.get(LB_POOL, ""):
        return f"no eligible node has the label {LB_POOL}={pool}"
    return f"the cluster has no node without the label {EXCLUDED} that {ENABLE_LB} allows"


def _serve(service: Service, view: View, owners: Mapping[str, str], now: dt.datetime, plan: Plan) -> None:
    problems = {port: _port_problem(service, port, view, owners) for port in service.spec.ports}
    granted = [port for port, problem in problems.items() if not problem]
    conflicts = list(filter(None, problems.values()))
    if service.key == PROXY_SERVICE:
        message = "; ".join(conflicts) or "the proxies listen on the nodes' addresses, so this Service needs none"
        _write(service, (), PORT_CONFLICT if conflicts else SERVED, message, now, plan)
        return
    hosts = _candidates(service, view)
    if not hosts:
        _write(service, (), NO_NODE, _no_node_message(service, view), now, plan)
        return
    conflicts += _host_conflicts(granted, hosts)
    free: dict[str, set[ServicePort]] = {}  # nodes behind one router share an address
    for host in hosts:
        for address in host.addresses_for(service):
            free.setdefault(address, set()).update(port for port in granted if _name(port) not in host.ports_in_use)
    entries = tuple(
        LoadBalancerIngress(
            ip=address, ip_mode="Proxy", ports=tuple(_status_of(port) for port in granted if port in ports)
        )
        for address, ports in free.items()
        if ports
    )
    message = "; ".join(conflicts) or "all ports are served at the nodes' own addresses"
    _write(service, entries, PORT_CONFLICT if conflicts else SERVED, message, now, plan)


def _status_of(port: ServicePort) -> PortStatus:
    return PortStatus(port=port.port, protocol=port.protocol)


def _host_conflicts(ports: Iterable[ServicePort], hosts: list[Host]) -> Iterator[str]:
    for port in ports:
        if names := [host.name for host in hosts if _name(port) in host.ports_in_use]:
            more = f" and {len(names) - NAMED_NODES} more" if len(names) > NAMED_NODES else ""
            node_names = ", ".join(names[:NAMED_NODES]) + more
            yield f"port {_name(port)} is used by another program or a pod's hostPort on {node_names}"


def _write(
    service: Service, entries: tuple[LoadBalancerIngress, ...], reason: str, message: str, now: dt.datetime, plan: Plan
) -> None:
    status = HAS_ADDRESS if entries else "False"
    condition = conditions.build(service.status.conditions, SERVED_BY_NODES, status, reason, message, now)
    condition_changed = condition != condition_of(service)
    if not condition_changed and entries == service.status.load_balancer.ingress:
        return
    severity = NORMAL if reason in (SERVED, OTHER_CONTROLLER) else WARNING
    event = RecordEvent(reference(service), severity, reason, message) if condition_changed else None
    documents = conditions.documents(conditions.put(service.status.conditions, condition))
    plan.add(_patch(service, entries, documents, event), f"{service.key}: {message}")


def _withdraw(service: Service, plan: Plan) -> None:
    if condition_of(service) is not None:
        documents = conditions.documents(conditions.drop(service.status.conditions, SERVED_BY_NODES))
        plan.add(_patch(service, _foreign_entries(service), documents, None), f"the nodes stop serving {service.key}")


def _patch(
    service: Service,
    entries: tuple[LoadBalancerIngress, ...],
    condition_documents: list[dict[str, Any]],
    event: RecordEvent | None,
) -> Patch:
    status: dict[str, Any] = {"conditions": condition_documents or None}
    if entries != service.status.load_balancer.ingress:
        status["loadBalancer"] = {"ingress": [entry.to_dict() for entry in entries] or None}
    return Patch.of(service, {"status": status}, subresource="status", done=event, if_unchanged=True)


def taken_ports(services: Iterable[Service], nodes: Iterable[Node]) -> dict[str, PortUse]:
    """Return the ports that are used on the nodes, as a NodePort or through `externalIPs`."""
    addresses = {address.address for node in nodes for address in node.status.addresses}
    taken = {}
    for service in services:
        as_node_port = PortUse(service.key, "a node port of {service}")
        taken[port_name(service.spec.health_check_node_port, "TCP")] = as_node_port
        for port in service.spec.ports:
            taken[port_name(port.node_port, port.protocol)] = as_node_port
            if addresses.intersection(map(canonical, service.spec.external_ips)):
                taken[_name(port)] = PortUse(service.key, "used by {service}, whose externalIPs name a node")
    return taken


def serving_nodes(slices: Iterable[EndpointSlice]) -> frozenset[str]:
    """Return the nodes with serving endpoints.

    Terminating pods count, because clients still use their node's address.
    """
    return frozenset(
        endpoint.node_name
        for endpoint_slice in slices
        for endpoint in endpoint_slice.endpoints
        if endpoint.node_name and (endpoint.conditions.ready is not False or endpoint.conditions.serving)
    )


def _host(node: Node | None) -> Host | None:
    if node is None or node.deleting or not node.internal_ip or EXCLUDED in node.metadata.labels:
        return None
    external = [address.address for address in node.status.addresses if address.type == "ExternalIP"]
    first, *second = filter(None, (family.first((*external, *node.internal_ips)) for family in FAMILIES))
    in_use = PortsInUse.of(node)
    return Host(
        node.name,
        first,
        node.ready,
        frozenset(in_use.ports if in_use else ()),
        node.metadata.labels.get(LB_POOL, ""),
        second[0] if second else "",
        externaladdresses.public_addresses(node.status.addresses),
    )


def _inputs(node: Node | None) -> object:
    """Return everything about a node that can change a Service's addresses."""
    return node and (
        _host(node),
        node.metadata.labels.get(ENABLE_LB),
        node.metadata.annotations.get(AGENT_RESTARTED_AT),
    )


def _marked(service: Service) -> tuple[str, ...]:
    """Index the Services that need an address or still have this controller's condition."""
    return (ALL,) if balanced(service) or condition_of(service) is not None else ()


def _uses_node_ports(service: Service) -> tuple[str, ...]:
    return (ALL,) if service.spec.external_ips or service.spec.type in ("NodePort", "LoadBalancer") else ()


class NodeBalancerController(Controller[str, View]):
    """Reconciles all LoadBalancer Services when one of them, a node or the cluster's setting changes."""

    name = NAME
    options = Options
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext, options: Options) -> None:
        self._services = context.cache(Service, on_nodes=_marked, node_ports=_uses_node_ports)
        self._slices = context.cache(EndpointSlice, service=service_of)
        self._nodes = context.cache(Node)
        self._namespaces = context.cache(Namespace)
        self._metallb = metallb.Requests(context)
        self._pool, self._clock = options.pool, context.clock
        self._conflicts = ServiceConflicts(self._services, SERVED_BY_NODES, context.clock)

    def _is_enabled(self) -> bool:
        return not self._pool and is_on_nodes(self._namespaces)

    def watch(self, enqueue: Enqueue) -> None:
        def service_changed(old: Service | None, new: Service | None) -> None:
            if any(_marked(service) or _uses_node_ports(service) for service in filter(None, (old, new))):
                enqueue(ALL, self._services.change_revision)

        def slice_changed(old: EndpointSlice | None, new: EndpointSlice | None) -> None:
            for key in service_of(new or old):  # type: ignore[arg-type]
                service = self._services.get(*key.split("/"))
                if service is not None and service.spec.external_traffic_policy == "Local" and condition_of(service):
                    enqueue(ALL, self._slices.change_revision)

        def node_changed(old: Node | None, new: Node | None) -> None:
            if self._is_enabled() and _inputs(old) != _inputs(new):
                enqueue(ALL, self._nodes.change_revision)

        self._services.subscribe(service_changed)
        self._slices.subscribe(slice_changed)
        self._nodes.subscribe(node_changed)
        self._metallb.subscribe(lambda cause: enqueue(ALL, cause))  # includes every change of kube-system

    def note_result(self, result: Result) -> None:
        self._conflicts.note_writes(result)

    async def observe(self, key: str, failure: Failure | None) -> View | None:  # noqa: ARG002
        services = tuple(map(self._resolve, self._services.by_index("on_nodes", key)))
        nodes = self._nodes.list() if services and self._is_enabled() else []
        if not nodes:
            return View(services, (), enabled=False)
        serving = {
            service.key: serving_nodes(self._slices.by_index("service", service.key))
            for service in services
            if service.spec.external_traffic_policy == "Local"
        }
        taken = taken_ports(self._services.by_index("node_ports", key), nodes)
        disabled = disabled_nodes({node.name: node.metadata.labels for node in nodes})
        hosts = tuple(host for host in filter(None, map(_host, nodes)) if host.name not in disabled)
        prefers_public = is_enabled(self._namespaces.get("", "kube-system"), externaladdresses.ENABLED)
        conflicts = self._conflicts.observe(services)
        remaining = {node.name: restart_remaining_s(node, self._clock.now()) for node in nodes if not node.ready}
        restarting = {name: seconds for name, seconds in remaining.items() if seconds > 0}
        return View(
            services,
            hosts,
            serving=serving,
            taken=taken,
            prefers_public=prefers_public,
            conflicts=conflicts,
            restarting=restarting,
        )

    def _resolve(self, service: Service) -> Service:
        if service.key == PROXY_SERVICE:
            return service  # it gets no address, and keeps its ports whatever the switch says
        if is_claimed_by_kube_vip(service, self._metallb.switch):
            return metallb.left_to_others(service)
        return self._metallb.resolve(service)
