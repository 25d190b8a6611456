"""Lists, adds and removes the ranges from which nodes get their pod CIDRs. The leader serves these calls.

The allocator uses a new range at once (`control.api.writes.allocation`). Agents receive it within seconds, with a new
session (`control.sessions.sessions`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Network, summarize_address_range
from typing import Final

import msgspec

from control import podranges
from control.api.authorization import Access, require
from control.api.context import ApiContext
from control.api.errors import from_store
from control.controllers.network.addresspool import AddressPool
from control.identity import Caller
from control.registry import decode_stored
from control.registry.kinds.ipaddresses import SERVICE_RANGES, ipv4_range
from control.store.interface import Cause, Conflicted, Put, StoreError, Txn
from steersman.errors import ApiError, bad_request, not_found
from steersman.types import Node
from steersman.v1 import cluster_pb2 as pb

RESOURCE: Final = "podranges"
UNUSABLE: Final = tuple(map(IPv4Network, ("0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3")))
MAX_NAMED_NODES: Final = 5  # in an error message

_node = msgspec.json.Decoder(Node)


class PodRangeHandlers:
    """The `Cluster` calls for pod ranges, as `(request, caller) -> response`.

    Args:
        pool: the addresses for LoadBalancer Services.
        api_addresses: returns the addresses at which the API is served, each with or without a port.
        outdated_nodes: returns the connected nodes whose agents know only `--cluster-cidr`.
    """

    def __init__(
        self,
        context: ApiContext,
        pool: AddressPool,
        api_addresses: Callable[[], Iterable[str]],
        outdated_nodes: Callable[[], Sequence[str]],
    ) -> None:
        self._context = context
        self._pool = pool
        self._api_addresses = api_addresses
        self._outdated_nodes = outdated_nodes
        self._first = IPv4Network(context.network.cluster_cidr)

    async def list(self, _request: pb.ListPodRangesRequest, caller: Caller) -> pb.PodRanges:
        """All ranges, and how much of each is allocated."""
        return self._response((await self._read(caller, "list")).networks)

    async def add(self, request: pb.PodRangeRequest, caller: Caller) -> pb.PodRanges:
        """Add a range. Adding an existing range changes nothing."""
        added = await self._read(caller, "create")
        network, mask = _parse(request.cidr), self._context.network.node_cidr_mask
        if network in (self._first, *added.networks):
            return self._response(added.networks)
        if network.prefixlen > mask:
            raise bad_request(f"{network} is too small: each node needs a /{mask} (--node-cidr-mask)")
        for description, used in self._used_addresses(added.networks):
            if network.overlaps(used):
                raise bad_request(f"{network} overlaps {description}: choose an unused range")
        if outdated := self._outdated_nodes():
            raise bad_request(f"the agents of these nodes support only one pod range: {_names(outdated)}. Upgrade them")
        networks = (*added.networks, network)
        await self._write(added.replaced_by(networks), caller)
        return self._response(networks)

    async def remove(self, request: pb.PodRangeRequest, caller: Caller) -> pb.PodRanges:
        """Remove an added range that no node uses."""
        added = await self._read(caller, "delete")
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

    async def _read(self, caller: Caller, verb: str) -> podranges.AddedRanges:
        require(self._context.authorizer, caller, Access(verb, "cluster", RESOURCE))
        try:
            await self._context.barrier.wait()
            return await podranges.added(self._context.store)
        except StoreError as error:
            raise from_store(error) from None

    async def _write(self, put: Put, caller: Caller) -> None:
        try:
            (result,) = await self._context.store.commit([Txn((put,), Cause(0, f"user:{caller.user}"))])
        except StoreError as error:
            raise from_store(error) from None
        if isinstance(result, Conflicted):
            raise ApiError("Conflict", "the pod ranges were changed at the same time: try again")

    def _used_addresses(self, added: Sequence[IPv4Network]) -> Iterator[tuple[str, IPv4Network]]:
        """The addresses that a new range must avoid, each with its description."""
        services = IPv4Network(self._context.network.service_cidr)
        yield from ((f"the reserved range {network}", network) for network in UNUSABLE)
        yield from ((f"the pod range {network}", network) for network in (self._first, *added))
        yield f"the Service range {services}", services
        for stored in self._context.store.present(SERVICE_RANGES.prefix).kvs:
            if (network := ipv4_range(decode_stored(stored.value))) is not None:
                yield f"the Service range {network}", network
        for first, last in self._pool.ranges:
            for network in summarize_address_range(IPv4Address(first), IPv4Address(last)):
                yield f"--load-balancer-addresses {self._pool.text}", network
        hosts = [("the API", address.partition(":")[0]) for address in self._api_addresses()]
        hosts += [(f"node {node.name}", node.internal_ip) for node in self._nodes()]
        for owner, address in hosts:
            with suppress(ValueError):  # a host name, or no address
                yield f"the address {address} of {owner}", IPv4Network(address)

    def _nodes(self) -> Sequence[Node]:
        prefix = self._context.registry.find(kind="Node").prefix
        return [_node.decode(stored.value) for stored in self._context.store.present(prefix).kvs]

    def _response(self, added: Sequence[IPv4Network]) -> pb.PodRanges:
        nodes, mask = self._nodes(), self._context.network.node_cidr_mask
        return pb.PodRanges(
            ranges=[
                pb.PodRange(
                    cidr=str(network), nodes=len(_nodes_in(network, nodes)), capacity=1 << (mask - network.prefixlen)
                )
                for network in (self._first, *added)
            ]
        )


def _parse(cidr: str) -> IPv4Network:
    try:
        return IPv4Network(cidr)
    except ValueError as error:
        raise bad_request(f"{cidr!r} is not an IPv4 range such as 10.245.0.0/16: {error}") from None


def _nodes_in(network: IPv4Network, nodes: Iterable[Node]) -> Sequence[str]:
    """The names of the nodes whose pod CIDR is in a range."""
    with_ipv4 = (node for node in nodes if "." in node.spec.pod_cidr and ":" not in node.spec.pod_cidr)
    return [node.name for node in with_ipv4 if network.overlaps(IPv4Network(node.spec.pod_cidr, strict=False))]


def _names(nodes: Sequence[str]) -> str:
    more = len(nodes) - MAX_NAMED_NODES
    return ", ".join(nodes[:MAX_NAMED_NODES]) + (f" and {more} more" if more > 0 else "")
