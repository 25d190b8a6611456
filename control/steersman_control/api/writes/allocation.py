"""Allocates Service cluster IPs, node ports and the pod CIDRs of Nodes.

Each allocation is a key in the store, such as `/allocations/clusterips/10.96.0.7`. The transaction that writes the
owner creates the key, on condition that it does not exist. The transaction that deletes the owner removes it. So no
failure can leak a value or allocate it twice, and choosing a free value only has to be a good guess. Values that are
being committed are reserved in memory, so that concurrent requests do not choose the same value.

A requested address or port that cannot be given is refused with the field's path, as in Kubernetes.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

import msgspec

from steersman.document import Document
from steersman.errors import ApiError, Cause, invalid
from steersman_common.network.ipfamilies import IPV6, Network, canonical, family_of
from steersman_control.api.context import ApiContext
from steersman_control.api.writes import ipfamilies, namespace_defaults
from steersman_control.ca.node_keys import NodeKeys
from steersman_control.ca.users import node_revocation
from steersman_control.ranges import dualstack, podranges
from steersman_control.registry import Resource, decode_stored
from steersman_control.registry.kinds import services
from steersman_control.registry.kinds.ipaddresses import SERVICE_RANGES, service_ranges
from steersman_control.store.interface import Delete, Put

CLUSTER_IPS: Final = "/allocations/clusterips/"
NODE_PORTS: Final = "/allocations/nodeports/"
NODE_CIDRS: Final = "/allocations/nodecidrs/"

# The lowest addresses are left for Services that request a specific one (kubernetes .1, dns .10), unless all others are
# allocated (KEP-3070).
MIN_RESERVED, MAX_RESERVED, RESERVED_SHARE = 16, 256, 16
RESERVED_PORTS: Final = 86  # likewise the lowest node ports, 30000 to 30085 (KEP-3668)

# The resources that need the allocator. For namespaces, it adds the default objects.
ALLOCATING_RESOURCES: Final = frozenset(("services", "nodes", "namespaces", SERVICE_RANGES.qualified))

Op = Put | Delete


@dataclass(slots=True)
class Allocation:
    """The operations to commit with the owner, and the in-memory reservations to release afterwards.

    `starts` says where the search for each free value begins. A write keeps it for all its plans, so that it chooses
    the same values again, and validating webhooks are not asked about several.
    """

    ops: list[Op] = field(default_factory=list)
    reserved: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    starts: dict[str, float] = field(default_factory=dict)


NOTHING: Final = Allocation()  # for objects that allocate nothing


class Allocator:
    """Chooses free values, and tracks those that are being committed."""

    def __init__(self, context: ApiContext) -> None:
        self._context = context
        self._services = ipaddress.ip_network(context.network.service_cidr)
        self._cluster = ipaddress.ip_network(context.network.cluster_cidr)
        first_port, last_port = context.network.node_ports
        self._port_range = range(first_port, last_port + 1)
        self._reserved: set[str] = set()
        # For each pod range, the node CIDR to try first. It follows the newest, so that a search is short and a freed
        # CIDR is not reused at once.
        self._next_cidr: dict[Network, int] = {}

    def check_requested(self, resource: Resource, document: Document) -> None:
        """Reject a requested address that this cluster cannot allocate. Raises ApiError Invalid.

        Kubernetes allocates before it validates, so this refusal comes before those of validation.
        """
        if resource.qualified == "services":
            self._check_families(document, {})
            for key in _cluster_ips(document):
                self._check_range(key, document)

    def _families(self) -> list[str]:
        """Return the names of the cluster's IP families, the default first."""
        return [f"IPv{self._services.version}", *([IPV6.name] if dualstack.stored(self._context.store) else [])]

    def _check_families(self, document: Document, old: Document) -> None:
        if causes := ipfamilies.refusals(document.get("spec", {}), old.get("spec", {}), self._families()):
            raise invalid(document["kind"], document["metadata"].get("name", ""), causes)

    async def _check_service_cidr(self, document: Document, allocation: Allocation) -> None:
        """Refuse a ServiceCIDR that overlaps a pod range, and warn if the cluster lacks its IP family."""
        for network in service_ranges(document):
            if (family := f"IPv{network.version}") not in self._families():
                allocation.warnings.append(f"spec.cidrs: {network} has no effect: this cluster has no {family}")
            for pods in await self._pod_ranges(family):
                if network.overlaps(pods):
                    problem = f"overlaps the pod range {pods}: choose a range that neither pods nor hosts use"
                    raise _invalid_field(document, "spec.cidrs", f'Invalid value: "{network}": {problem}')

    async def _pod_ranges(self, family: str) -> list[Network]:
        ranges: list[Network] = [self._cluster, *(await podranges.added(self._context.store)).networks]
        if ipv6 := dualstack.stored(self._context.store):
            ranges.append(ipaddress.ip_network(ipv6.cluster_cidr))
        return [network for network in ranges if f"IPv{network.version}" == family]

    def _service_ranges(self, family: str) -> list[Network]:
        """Return a family's --service-cidr, and then the ranges of the other ServiceCIDRs that are not being deleted."""
        ranges = [self._services]
        if ipv6 := dualstack.stored(self._context.store):
            ranges.append(ipaddress.ip_network(ipv6.service_cidr))
        for kv in self._context.store.present(SERVICE_RANGES.prefix).kvs:
            document = decode_stored(kv.value)
            if "deletionTimestamp" not in document["metadata"]:  # earlier releases accepted an overlap
                ranges += [network for network in service_ranges(document) if not network.overlaps(self._cluster)]
        return [network for network in dict.fromkeys(ranges) if f"IPv{network.version}" == family]

    def release(self, allocation: Allocation) -> None:
        """Drop an allocation's in-memory reservations, once it is committed or abandoned."""
        self._reserved.difference_update(allocation.reserved)

    async def on_create(
        self, resource: Resource, document: Document, starts: dict[str, float], *, dry_run: bool = False
    ) -> Allocation:
        """Allocate a new object's values, and fill them in.

        Raises ApiError Invalid if a requested value is unavailable.
        """
        if dry_run and resource.qualified == "nodes" and not document.get("spec", {}).get("podCIDR"):
            return NOTHING  # in Kubernetes, a controller assigns the pod CIDR later
        return await self.on_update(resource, {}, document, starts)

    async def on_update(
        self, resource: Resource, old: Document, document: Document, starts: dict[str, float]
    ) -> Allocation:
        """Allocate the values that an update adds, and free those that it removes."""
        allocation = Allocation(starts=starts)
        try:
            if resource.qualified == "services":
                await self._service(old, document, allocation)
            elif resource.qualified == "nodes" and self._context.has_controllers:
                await self._node(old, document, allocation)
            elif resource is SERVICE_RANGES and old.get("spec") != document["spec"]:
                await self._check_service_cidr(document, allocation)
            elif resource.qualified == "namespaces" and not old:
                allocation.ops += namespace_defaults.operations(self._context, document["metadata"]["name"])
        except ApiError:
            self.release(allocation)
            raise
        return allocation

    def on_delete(self, resource: Resource, document: Document) -> list[Op]:
        """Return the operations that free an object's allocations. For a Node, they also revoke its certificates."""
        if resource.qualified == "services":
            return [Delete(key) for key in (*_cluster_ips(document), *_node_ports(document))]
        if resource.qualified == "nodes" and self._context.has_controllers:
            name, keys = document["metadata"]["name"], NodeKeys(self._context.store)
            revocation = node_revocation(name, keys.revocation_time(name, self._context.clock.now()))
            return [*map(Delete, _pod_cidrs(document)), revocation]
        return []

    # Services

    async def _service(self, old: Document, document: Document, allocation: Allocation) -> None:
        spec = document.setdefault("spec", {})
        before = {*_cluster_ips(old), *_node_ports(old)}
        if spec.get("type") == "ExternalName":
            spec.pop("clusterIP", None)
            spec.pop("clusterIPs", None)
        elif not ipfamilies.is_unchanged(spec, old.get("spec", {})):
            self._check_families(document, old)
            ipfamilies.fill(spec, self._families())
            if spec.get("clusterIP") == ipfamilies.HEADLESS:
                spec["clusterIPs"] = [ipfamilies.HEADLESS]
            else:
                await self._allocate_cluster_ips(document, before, allocation)
        await self._node_ports(old, document, allocation)
        after = {*_cluster_ips(document), *_node_ports(document)}
        allocation.ops += [Delete(key) for key in sorted(before - after)]

    async def _allocate_cluster_ips(self, document: Document, before: set[str], allocation: Allocation) -> None:
        spec, keys = document["spec"], _cluster_ips(document)
        for key in keys:
            if key not in before:
                await self._reserve_requested_ip(key, document, allocation)
        addresses = ipfamilies.cluster_ips(spec)
        for family in spec["ipFamilies"][len(keys) :]:
            key = await self._free_cluster_ip(document, family, allocation)
            self._reserve(key, document, allocation)
            addresses.append(key.removeprefix(CLUSTER_IPS))
        spec["clusterIP"], spec["clusterIPs"] = addresses[0], addresses

    async def _reserve_requested_ip(self, key: str, document: Document, allocation: Allocation) -> None:
        self._check_range(key, document)
        address = key.removeprefix(CLUSTER_IPS)
        if await self._is_allocated(key):
            raise _invalid_field(
                document,
                "spec.clusterIPs",
                f'Invalid value: ["{address}"]: failed to allocate IP {address}: provided IP is already allocated',
            )
        self._reserve(key, document, allocation)

    def _check_range(self, key: str, document: Document) -> None:
        text = key.removeprefix(CLUSTER_IPS)
        try:
            address = ipaddress.ip_address(text)
        except ValueError:
            return  # validation reports it, with the field's other errors
        ranges = self._service_ranges(family_of(text).name)
        if ranges and not any(address in network and address not in (network[0], network[-1]) for network in ranges):
            raise _invalid_field(
                document,
                "spec.clusterIPs",
                f'Invalid value: ["{text}"]: failed to allocate IP {text}: the provided IP ({text}) is not in the valid '
                f"range. The range of valid IPs is {', '.join(map(str, ranges))}",
            )

    async def _free_cluster_ip(self, document: Document, family: str, allocation: Allocation) -> str:
        ranges = self._service_ranges(family)
        for network in ranges:
            size = max(network.num_addresses - 2, 0)
            low = min(max(MIN_RESERVED, size // RESERVED_SHARE), MAX_RESERVED, size)
            for number in _search_order(low, size, self._start(allocation, str(network))):
                key = CLUSTER_IPS + str(network[1 + number])
                if not await self._is_allocated(key):
                    return key
        full = ", ".join(map(str, ranges))
        problem = (
            f"the Service CIDR {full} has no free addresses: delete a Service, or add a range with a ServiceCIDR object"
        )
        raise _invalid_field(document, "spec.clusterIPs", problem)

    async def _node_ports(self, old: Document, document: Document, allocation: Allocation) -> None:
        spec = document["spec"]
        if spec.get("type") not in ("NodePort", "LoadBalancer"):
            return
        before = set(_node_ports(old))
        for index, port in enumerate(_ports(document)):
            path, protocol = f"spec.ports[{index}].nodePort", port.get("protocol", "TCP")
            if not port.get("nodePort"):
                if spec["type"] == "LoadBalancer" and spec.get("allocateLoadBalancerNodePorts") is False:
                    continue
                # In a new Service, the protocols of one port number share a node port.
                group = [port] if old else [other for other in _ports(document) if other["port"] == port["port"]]
                port["nodePort"] = await self._shared_node_port(group, document, path, allocation)
            key = f"{NODE_PORTS}{protocol}-{port['nodePort']}"
            if key in before or key in allocation.reserved:
                continue
            if port["nodePort"] not in self._port_range:
                raise _invalid_field(
                    document,
                    path,
                    f"Invalid value: {port['nodePort']}: provided port is not in the valid range. "
                    f"The range of valid ports is {self._port_range.start}-{self._port_range.stop - 1}",
                )
            if await self._is_allocated(key):
                raise _invalid_field(
                    document, path, f"Invalid value: {port['nodePort']}: provided port is already allocated"
                )
            self._reserve(key, document, allocation)
        if services.has_health_check(spec):
            await self._health_check_port(spec, before, document, allocation)

    async def _health_check_port(
        self, spec: Document, before: set[str], document: Document, allocation: Allocation
    ) -> None:
        """Allocate the port at which every node reports to load balancers whether it has endpoints."""
        path = "spec.healthCheckNodePort"
        if not spec.get("healthCheckNodePort"):
            spec["healthCheckNodePort"] = await self._free_node_port(["TCP"], document, path, allocation)
        port = spec["healthCheckNodePort"]
        key = f"{NODE_PORTS}TCP-{port}"
        if key in before:
            return
        if key in allocation.reserved or await self._is_allocated(key):
            problem = f"failed to allocate requested HealthCheck NodePort {port}: provided port is already allocated"
            raise _invalid_field(document, path, f"Invalid value: {port}: {problem}")
        self._reserve(key, document, allocation)

    async def _shared_node_port(
        self, ports: list[Document], document: Document, path: str, allocation: Allocation
    ) -> int:
        """Return the node port that one of `ports` already has, or else one that is free for all their protocols."""
        for port in ports:
            if port.get("nodePort"):
                return int(port["nodePort"])
        return await self._free_node_port([port.get("protocol", "TCP") for port in ports], document, path, allocation)

    async def _free_node_port(self, protocols: list[str], document: Document, path: str, allocation: Allocation) -> int:
        size = len(self._port_range)
        for number in _search_order(min(RESERVED_PORTS, size), size, self._start(allocation, path)):
            port = self._port_range[number]
            taken = [await self._is_allocated(f"{NODE_PORTS}{protocol}-{port}") for protocol in protocols]
            if not any(taken):
                return port
        raise _invalid_field(document, path, "all node ports are allocated: delete a Service")

    def _start(self, allocation: Allocation, search: str) -> float:
        if search not in allocation.starts:
            allocation.starts[search] = self._context.entropy.jitter()
        return allocation.starts[search]

    # Nodes

    async def _node(self, old: Document, document: Document, allocation: Allocation) -> None:
        """Give a node one pod CIDR of each family. After the cluster became dual stack, any update adds the second."""
        spec, families, before = document.setdefault("spec", {}), self._families(), _pod_cidrs(old)
        if len(before) >= len(families):
            return
        cidrs = [spec["podCIDR"], *spec.get("podCIDRs", ())[1 : len(families)]] if spec.get("podCIDR") else []
        for cidr in cidrs[1:]:
            await self._check_ipv6_pod_cidr(cidr, document)
        cidrs += [await self._free_pod_cidr(document, family) for family in families[len(cidrs) :]]
        spec["podCIDR"], spec["podCIDRs"] = cidrs[0], cidrs
        for cidr in cidrs[len(before) :]:
            if await self._is_allocated(_cidr_key(cidr)):
                problem = f'Invalid value: "{cidr}": this range is already allocated to another node'
                raise _invalid_field(document, "spec.podCIDR", problem)
            self._reserve(_cidr_key(cidr), document, allocation)

    async def _check_ipv6_pod_cidr(self, cidr: str, document: Document) -> None:
        (pods,), network = await self._pod_ranges(IPV6.name), ipaddress.ip_network(cidr)
        prefix = dualstack.node_prefix(pods, self._context.network.node_cidr_mask)
        if not network.overlaps(pods) or network.prefixlen != prefix or str(network) != cidr:
            problem = f'Invalid value: "{cidr}": must be a /{prefix} of {pods}, in canonical form'
            raise _invalid_field(document, "spec.podCIDRs[1]", problem)

    async def _free_pod_cidr(self, document: Document, family: str) -> str:
        networks = await self._pod_ranges(family)
        prefix = dualstack.node_prefix(networks[0], self._context.network.node_cidr_mask)
        for network in networks:
            capacity = 1 << (prefix - network.prefixlen)
            for step in range(capacity):
                number = (self._next_cidr.get(network, 0) + step) % capacity
                cidr = f"{network[number << (network.max_prefixlen - prefix)]}/{prefix}"
                if not await self._is_allocated(_cidr_key(cidr)):
                    self._next_cidr[network] = number + 1
                    return cidr
        advice = "" if family == IPV6.name else "add an unused range with `steer cluster pod-range add CIDR`, or "
        problem = f"all /{prefix} ranges of {', '.join(map(str, networks))} are allocated: {advice}remove a node"
        raise _invalid_field(document, "spec.podCIDR", problem)

    # Both

    async def _is_allocated(self, key: str) -> bool:
        return key in self._reserved or await self._context.store.get(key) is not None

    def _reserve(self, key: str, document: Document, allocation: Allocation) -> None:
        metadata = document["metadata"]
        holder = {"kind": document["kind"], "name": metadata["name"], "uid": metadata.get("uid", "")}
        if metadata.get("namespace"):
            holder["namespace"] = metadata["namespace"]
        self._reserved.add(key)
        allocation.reserved.append(key)
        allocation.ops.append(Put(key, msgspec.json.encode(holder), expect=0))


def _search_order(low: int, size: int, start: float) -> Iterator[int]:
    """Yield the numbers below `size` in the order in which to try them.

    The numbers from `low` upwards come first, starting at the fraction `start` and wrapping around. The reserved
    numbers below `low` come last.
    """
    high = size - low
    offset = int(start * high)
    for step in range(high):
        yield low + (offset + step) % high
    yield from range(low)


def _cluster_ips(document: Document) -> list[str]:
    """Return the allocation keys of a Service's cluster IPs."""
    return [CLUSTER_IPS + (canonical(text) or text) for text in ipfamilies.cluster_ips(document.get("spec", {}))]


def _ports(document: Document) -> list[Document]:
    ports: list[Document] = document.get("spec", {}).get("ports") or []
    return ports


def _node_ports(document: Document) -> list[str]:
    """Return the allocation keys of a Service's node ports, including its health check port."""
    ports = [(port.get("protocol", "TCP"), port.get("nodePort")) for port in _ports(document)]
    ports.append(("TCP", document.get("spec", {}).get("healthCheckNodePort")))
    return sorted({f"{NODE_PORTS}{protocol}-{number}" for protocol, number in ports if number})


def _cidr_key(cidr: str) -> str:
    return NODE_CIDRS + cidr.replace("/", "-")


def _pod_cidrs(document: Document) -> list[str]:
    """Return the allocation keys of a Node's pod CIDRs."""
    spec = document.get("spec", {})
    return [_cidr_key(cidr) for cidr in (spec.get("podCIDR"), *spec.get("podCIDRs", ())[1:]) if cidr]


def _invalid_field(document: Document, path: str, message: str) -> ApiError:
    kind, name = document["kind"], document["metadata"].get("name", "")
    return invalid(kind, name, [Cause("FieldValueInvalid", message, path)])
