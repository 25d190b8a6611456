"""Lists, adds and removes the ranges from which nodes get their pod CIDRs. The leader serves these calls.

The allocator uses a new range at once (`steersman_control.api.writes.allocation`). Agents receive it within seconds, with a new
session (`steersman_control.sessions.sessions`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from ipaddress import IPv4Network, ip_address, ip_network, summarize_address_range
from typing import Final

import msgspec

from steersman.errors import ApiError, bad_request, not_found
from steersman.types import Node
from steersman.v1 import cluster_pb2 as pb
from steersman_common.network.ipfamilies import Network, host_of, pod_cidrs
from steersman_control.api.context import ApiContext
from steersman_control.api.errors import as_api_errors
from steersman_control.ca.identity import Caller
from steersman_control.controllers.network.addresspool import AddressPool
from steersman_control.ranges import dualstack, podranges
from steersman_control.registry import decode_stored
from steersman_control.registry.kinds.ipaddresses import SERVICE_RANGES, service_ranges
from steersman_control.store.interface import Cause, Conflicted, Put, Txn

RESOURCE: Final = "podranges"
UNUSABLE: Final = tuple(map(IPv4Network, ("0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3")))
MAX_NAMED_NODES: Final = 5  # the most nodes that an error message lists

_node = msgspec.json.Decoder(Node)


class PodRangeHandlers:
    """The `Cluster` calls for pod ranges, as `(request, caller) -> response`.

    Args:
        pool: the addresses for LoadBalancer Services.
        api_addresses: returns the addresses at which the API is served, each with or without a port.
        ipv6_obstacles: returns why each connected node cannot use IPv6, or "" if it can.
    """

    def __init__(
        self,
        context: ApiContext,
        pool: AddressPool,
        api_addresses: Callable[[], Iterable[str]],
        ipv6_obstacles: Callable[[], Mapping[str, str]] = dict,
    ) -> None:
        self._ipv6_obstacles = ipv6_obstacles
        self._context = context
        self._pool = pool
        self._api_addresses = api_addresses
        self._first = ip_network(context.network.cluster_cidr)

    async def list(self, _request: pb.ListPodRangesRequest, _caller: Caller) -> pb.PodRanges:
        """All ranges, and how much of each is allocated."""
        return self._response((await self._read()).networks)

    async def add(self, request: pb.PodRangeRequest, caller: Caller) -> pb.PodRanges:
        """Add a range. Adding an existing range changes nothing."""
        added = await self._read()
        if self._first.version == 6 or ":" in request.cidr:
            raise bad_request(
                "only IPv4 ranges can be added, to a cluster that has IPv4. "
                "`steer cluster enable-ipv6` makes such a cluster dual stack"
            )
        network, mask = _parse(request.cidr), self._context.network.node_cidr_mask
        if network in (self._first, *added.networks):
            return self._response(added.networks)
        if network.prefixlen > mask:
            raise bad_request(f"{network} is too small: each node needs a /{mask} (--node-cidr-mask)")
        for description, used in self._used_addresses(added.networks):
            if network.overlaps(used):
                raise bad_request(f"{network} overlaps {description}: choose an unused range")
        networks = (*added.networks, network)
        await self._write(added.replaced_by(networks), caller)
        return self._response(networks)

    async def remove(self, request: pb.PodRangeRequest, caller: Caller) -> pb.PodRanges:
        """Remove an added range that no node uses."""
        added = await self._read()
        network = _parse(request.cidr)
        if network == self._first:
            raise bad_request(f"{network} is the cluster's --cluster-cidr, which cannot be removed")
        if network not in added.networks:
            raise not_found(RESOURCE, str(network))
        if users := _nodes_in(network, self._nodes()):
            raise bad_request(f"these nodes have their pods in {network}: {_names(users)}. Remove the nodes first")
        networks = tuple(other for other in added.networks if other != network)
        await self._write(added.replaced_by(networks), caller)
        return self._response(networks)

    async def enable_ipv6(self, request: pb.Ipv6Ranges, caller: Caller) -> pb.Ipv6Ranges:
        """Make the cluster dual stack. Repeating the call changes nothing."""
        await self._read()
        if self._first.version == 6:
            raise bad_request("this cluster is IPv6 only, and cannot become dual stack")
        current = dualstack.stored(self._context.store)
        defaults = current or dualstack.Ipv6Ranges()
        try:
            ranges = dualstack.parse(
                request.cluster_cidr or defaults.cluster_cidr, request.service_cidr or defaults.service_cidr
            )
            if current is None:
                ranges.check_unused(used for used in self._used_addresses(()) if str(used[1]) != ranges.service_cidr)
        except ValueError as error:
            raise bad_request(str(error)) from None
        if current is None:
            self._check_nodes_for_ipv6()
            await self._write(ranges.creation(), caller)
        elif ranges != current:
            raise bad_request(f"the cluster already uses {current}, which cannot be changed")
        return pb.Ipv6Ranges(cluster_cidr=ranges.cluster_cidr, service_cidr=ranges.service_cidr)

    def _check_nodes_for_ipv6(self) -> None:
        obstacles, nodes = self._ipv6_obstacles(), dict[str, list[str]]()
        for node in self._nodes():
            if obstacle := obstacles.get(node.name, "the agent is not connected; start it, or delete the node"):
                nodes.setdefault(obstacle, []).append(node.name)
        if nodes:
            reasons = ". ".join(f"{_names(names)}: {obstacle}" for obstacle, names in nodes.items())
            raise bad_request(f"some nodes cannot use IPv6, so nothing was changed. {reasons}")

    async def _read(self) -> podranges.AddedRanges:
        """Return the added ranges after a read barrier. Raises ApiError."""
        with as_api_errors():
            await self._context.barrier.wait()
            return await podranges.added(self._context.store)

    async def _write(self, put: Put, caller: Caller) -> None:
        with as_api_errors():
            (result,) = await self._context.store.commit([Txn((put,), Cause(0, f"user:{caller.user}"))])
        if isinstance(result, Conflicted):
            raise ApiError("Conflict", "the pod ranges were changed at the same time: try again")

    def _used_addresses(self, added: Sequence[IPv4Network]) -> Iterator[tuple[str, Network]]:
        """The addresses that a new range must avoid, each with its description."""
        services = ip_network(self._context.network.service_cidr)
        yield from ((f"the reserved range {network}", network) for network in UNUSABLE)
        yield from ((f"the pod range {network}", network) for network in (self._first, *added))
        yield f"the Service range {services}", services
        for stored in self._context.store.present(SERVICE_RANGES.prefix).kvs:
            for network in service_ranges(decode_stored(stored.value)):
                yield f"the Service range {network}", network
        for first, last in self._pool.ranges:
            for network in summarize_address_range(ip_address(first), ip_address(last)):
                yield f"--load-balancer-addresses {self._pool.text}", network
        hosts = [("the API", host_of(address) or address) for address in self._api_addresses()]
        hosts += [(f"node {node.name}", address) for node in self._nodes() for address in node.internal_ips]
        for owner, address in hosts:
            with suppress(ValueError):  # a host name, or no address
                yield f"the address {address} of {owner}", ip_network(address)

    def _nodes(self) -> Sequence[Node]:
        prefix = self._context.registry.find(kind="Node").prefix
        return [_node.decode(stored.value) for stored in self._context.store.present(prefix).kvs]

    def _response(self, added: Sequence[IPv4Network]) -> pb.PodRanges:
        nodes, mask = self._nodes(), self._context.network.node_cidr_mask
        ipv6 = dualstack.stored(self._context.store)
        return pb.PodRanges(
            ranges=[
                pb.PodRange(
                    cidr=str(network),
                    nodes=len(_nodes_in(network, nodes)),
                    capacity=1 << (dualstack.node_prefix(network, mask) - network.prefixlen),
                )
                for network in (self._first, *added, *([ip_network(ipv6.cluster_cidr)] if ipv6 else []))
            ]
        )


def _parse(cidr: str) -> IPv4Network:
    try:
        return IPv4Network(cidr)
    except ValueError as error:
        raise bad_request(f"{cidr!r} is not an IPv4 range such as 10.245.0.0/16: {error}") from None


def _nodes_in(network: Network, nodes: Iterable[Node]) -> Sequence[str]:
    """The names of the nodes whose pod CIDR is in a range."""
    return [
        node.name for node in nodes if any(network.overlaps(ip_network(cidr, strict=False)) for cidr in pod_cidrs(node))
    ]


def _names(nodes: Sequence[str]) -> str:
    more = len(nodes) - MAX_NAMED_NODES
    return ", ".join(nodes[:MAX_NAMED_NODES]) + (f" and {more} more" if more > 0 else "")
