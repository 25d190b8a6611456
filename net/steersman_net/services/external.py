"""Lets pods and the host reach the cluster at its nodes' external addresses, without hairpin NAT in a router. Pure.

The client's own node translates the address, for these ports only:

    load balancer ports, node ports   the Service's rules, as for any client in the cluster
    Ingress proxies, host ports       the same port at that node's bridge address, so the tunnel carries the connection
    the API                           the member's own address

All other packets really go to the external address: those of SSH, WireGuard and the members' gRPC ports, and those for
whatever else a router forwards. If nodes share an address, a port goes to this node if it has the port, and otherwise
to the first Ready node that has it.

Egress policies see a Service's endpoint, as always. For the other ports they see the external address, because the
bridge address means nothing to a policy's author.

A `hostPort` counts only without a `hostIP`. The node's condition `ExternalPorts` lists at most 256 ports. A node's own
processes need a route that covers the address, such as a default route.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from steersman.types import EndpointSlice, Node, Service
from steersman_common.network.externaladdresses import MAX_PORTS, ExternalPorts
from steersman_common.network.ipfamilies import Family, canonical, family_of
from steersman_common.network.nodebalancer import RESERVED_PORTS, condition_of
from steersman_common.network.podencryption import WIREGUARD_PORTS
from steersman_net.ipam import gateway
from steersman_net.kernel.ruleset import NO_RULES, PROTOCOLS, Element, Rule, Rules, unique_name
from steersman_net.plan import Peer

UNTRANSLATED_PORTS: Final = RESERVED_PORTS | frozenset(WIREGUARD_PORTS)
TO_LOCAL_HOST_PORT: Final = "meta l4proto . th dport vmap @nodeports"  # a packet is translated only once


class ExternalNode(NamedTuple):
    """A node with an external address. `bridge` and `internal` are its other addresses of the same family."""

    address: str
    bridge: str
    internal: str
    ports: tuple[tuple[int, int], ...]  # protocol and number
    is_ready: bool


class ExternalAddress(NamedTuple):
    """Where the ports of one external address lead.

    Attributes:
        ports: the address that serves each (protocol, port).
        local: the bridge address of this node, if the external address is its own.
    """

    ports: Mapping[tuple[int, int], str]
    local: str = ""


def node_of(node: Node, peer: Peer) -> ExternalNode | None:
    """Return a node's external address and ports, or None if it has no such address in a family of its pods."""
    address = next((canonical(entry.address) for entry in node.status.addresses if entry.type == "ExternalIP"), "")
    family = family_of(address)
    if not address or not peer.cidr(family):
        return None
    published = ExternalPorts.of(node)
    ports = tuple(_parse(published.ports[:MAX_PORTS] if published else ()))
    internal = family.first((peer.address, peer.second_address))
    return ExternalNode(address, gateway(peer.cidr(family)), internal, ports, node.ready)


def _parse(names: Iterable[str]) -> Iterator[tuple[int, int]]:
    for name in names:
        digits, _, protocol = name.partition("/")
        number = int(digits) if digits.isdecimal() and len(digits) <= 5 else 0
        if protocol in PROTOCOLS and 0 < number < 65536 and number not in UNTRANSLATED_PORTS:
            yield PROTOCOLS[protocol], number


def addresses_of(
    nodes: Mapping[str, ExternalNode],
    node_name: str,
    internal_addresses: frozenset[str],
    api_ports: Mapping[str, int],
    *,
    reaches_members: bool,
) -> dict[str, ExternalAddress]:
    """Return the addresses to translate.

    Args:
        nodes: the nodes that have an external address, by name.
        node_name: this node.
        internal_addresses: all nodes' own addresses, which need no translation.
        api_ports: the API's port by each member's address.
        reaches_members: whether this node uses the members' own addresses. If not, it needs their external ones.
    """
    ports: dict[str, dict[tuple[int, int], str]] = {}
    for name in sorted(nodes, key=lambda name: (name != node_name, not nodes[name].is_ready, name)):
        node = nodes[name]
        if node.address in internal_addresses:
            continue
        served = ports.setdefault(node.address, {})
        if node.internal in api_ports and (reaches_members or name == node_name):
            served.setdefault((PROTOCOLS["TCP"], api_ports[node.internal]), node.internal)
        for port in node.ports:
            served.setdefault(port, node.bridge)
    own = nodes.get(node_name)
    return {
        address: ExternalAddress(served, own.bridge if own and own.address == address else "")
        for address, served in ports.items()
    }


def api_ports_of(slices: Sequence[EndpointSlice]) -> dict[str, int]:
    """Return the API's port by each member's address, given the slices of the Service `kubernetes`."""
    return {
        canonical(address): port.port
        for endpoint_slice in slices
        for port in endpoint_slice.ports
        if port.port and 0 < port.port < 65536
        for endpoint in endpoint_slice.endpoints
        for address in endpoint.addresses[:1]
    }


def balancer_addresses(
    service: Service, protocol: str, port: int, addresses: Mapping[str, ExternalAddress]
) -> list[str]:
    """Return the other nodes' external addresses at which a Service has a port. This node decides about its own."""
    if not addresses or condition_of(service) is None or port in UNTRANSLATED_PORTS:
        return []
    return [
        address
        for entry in service.status.load_balancer.ingress
        if (address := canonical(entry.ip)) in addresses
        and not addresses[address].local
        and any((served.protocol, served.port) == (protocol, port) for served in entry.ports)
    ]


def owner(address: str) -> str:
    return f"external address {address}"


def rules(address: str, external: ExternalAddress | None, family: Family) -> Rules:
    """Return an address's nftables rules, except those of Services. `fixedrules.py` has the chain `external`."""
    if external is None:
        return NO_RULES
    chains: dict[str, tuple[Rule, ...]] = {}
    elements: dict[Element, str] = {("externals", address): ""}
    for (protocol, port), target in external.ports.items():
        chain = unique_name("external", address, target)
        translate = f"dnat {family.ip} to {target}"
        chains[chain] = (TO_LOCAL_HOST_PORT, translate) if target == external.local else (translate,)
        elements["externalports", f"{address} . {protocol} . {port}"] = ""
        elements["externaltargets", f"{address} . {protocol} . {port}"] = f"goto {chain}"
    return Rules(chains, elements=elements)
