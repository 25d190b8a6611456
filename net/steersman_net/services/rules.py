"""Translates Services and EndpointSlices into packet rules. Pure.

Each Service port has one nftables chain. Two maps select the chain: `services` by (address, protocol, port), and
`nodeports` by (protocol, port). A change of endpoints rewrites only that Service's chain. Creating or deleting a
Service changes only its own keys. Every change is one kernel transaction, so no packet sees a partial update.

    map services   10.96.0.7 . 6 . 80 : goto service-default/web/6/80-…
    chain service-default/web/6/80-…
        meta l4proto 6 dnat ip to numgen random mod 2 map { 0 : 10.244.1.5 . 8080, 1 : 10.244.2.9 . 8080 }

A Service without a usable endpoint has no key. The fixed rules (`fixedrules.py`) reject its traffic with a TCP reset or
an ICMP port-unreachable. Those rules cannot know the Service's external addresses, so these are added to the set
`refused`.

On every node, traffic to a load balancer address is checked against `loadBalancerSourceRanges` and then uses the same
rules. `announcements` handles which node has the address on the network.

With session affinity each endpoint has a chain and a set of the clients it serves; the kernel adds a client when it
picks the endpoint and forgets it after the affinity's time.

Host ports use rules of the same form, grouped by pod. Ports with a hostIP are in a separate map, `hostports`. Only
packets to the host are looked up there, because a pod may name any hostIP, even an address that its host does not have.

Protocols are written as numbers: a host may have no /etc/protocols.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Any

from steersman.types import EndpointSlice, Service
from steersman.types.apps import EndpointHints
from steersman.types.core import ContainerPort, ServicePort
from steersman_common.network.holders import held_ports
from steersman_common.network.ipfamilies import IPV4, IPV6, Family, canonical, family_of, parse_network
from steersman_common.network.serviceaddresses import balancer_addresses, is_proxied
from steersman_common.wellknown import HEADLESS_LABEL, SOURCE_RANGES
from steersman_net.ipam import gateway
from steersman_net.kernel.mesh import OUTBOUND
from steersman_net.kernel.ruleset import NO_RULES, PROTOCOLS, Element, Rule, Rules, unique_name
from steersman_net.kernel.servicesyntax import NFTABLES, Builder, Syntax, Target
from steersman_net.services import external
from steersman_net.view import NodeEndpoint

NO_HINTS = EndpointHints()

RewriteTargets = Callable[[ServicePort, list[Target]], list[Target]]


def rules_of(
    service: Service | None,
    slices: Iterable[EndpointSlice],
    *,
    node_name: str,
    pod_cidr: str,
    cluster_cidrs: Sequence[str],
    dns_ip: str,
    zone: str = "",
    syntax: Syntax | None = None,
    through: RewriteTargets = lambda _port, targets: targets,
    meshed: str = "",
    node_endpoints: Collection[NodeEndpoint] = (),
    external_addresses: Mapping[str, external.ExternalAddress] | None = None,
) -> Rules:
    """Return the rules of one Service, for the IP family of `pod_cidr`.

    Args:
        service: the Service, or None if it was deleted. Its slices then have no effect.
        slices: the Service's EndpointSlices.
        node_name: this node, for traffic policies that prefer or require local endpoints.
        pod_cidr: this node's range: its pods may be their own Service's client (hairpin).
        cluster_cidrs: all pod ranges. externalTrafficPolicy does not apply to clients in them or on this host.
        dns_ip: the address of the node's DNS server, which gets no Service rules.
        zone: this node's zone, for topology hints.
        syntax: the proxy mode whose rules to write; by default nftables.
        through: replaces a port's endpoints, for example with a userspace relay.
        meshed: the Service's mesh mode, or "". Clients in the cluster reach a meshed Service through this node's proxy.
        node_endpoints: where this node's own addresses act as its load balancer.
        external_addresses: the nodes' external addresses that this node translates.
    """
    if service is None or not is_proxied(service):
        return NO_RULES
    spec, family = service.spec, family_of(pod_cidr)
    if spec.cluster_ip and not family.first((spec.cluster_ip, *spec.cluster_ips)):
        return NO_RULES
    cluster_ips = cluster_addresses(service, dns_ip, family)
    proxy = Target(gateway(pod_cidr), OUTBOUND, local=True)
    external_ips = family.addresses(spec.external_ips)
    held = {address: held_ports(service, address) for address in family.select(balancer_addresses(service))}
    builder = Builder(
        service,
        affinity(service),
        ipaddress.ip_network(pod_cidr),
        source_ranges(service, family),
        syntax or NFTABLES[family],
    )
    proxied_slices = proxied(slices, family)
    for port in spec.ports:
        protocol = PROTOCOLS.get(port.protocol)
        if protocol is None or not (0 < port.port < 65536 and 0 <= port.node_port < 65536):
            continue
        external_targets = through(port, nearest(targets_of(port, proxied_slices, node_name), node_name, zone))
        internal_targets = through(port, reached_inside(service, port, proxied_slices, node_name, zone))
        if meshed and port.protocol == "TCP":
            builder.meshed_port(port, protocol, cluster_ips, internal_targets, proxy)
        else:
            builder.port(port, protocol, cluster_ips, internal_targets)
        on_node = [served for served in node_endpoints if (served.protocol, served.port) == (port.protocol, port.port)]
        inside_addresses = family.select(served.address for served in on_node if served.inside_only)
        builder.inside_port(port, protocol, inside_addresses, external_targets, cluster_cidrs)
        node_addresses = [served.address for served in on_node if not served.inside_only]
        node_addresses += external.balancer_addresses(service, port.protocol, port.port, external_addresses or {})
        balancers = [address for address, ports in held.items() if port in ports and address not in external_ips]
        if external_ips or balancers or node_addresses or port.node_port:
            local = None
            if spec.external_traffic_policy == "Local":
                local = through(port, targets_of(port, proxied_slices, node_name, here=True))
            builder.external_port(
                port,
                protocol,
                external_ips,
                balancers,
                external_targets,
                local,
                cluster_cidrs,
                family.select(node_addresses),
            )
    return builder.rules()


def strict_ports(slices: Iterable[EndpointSlice], pod_addresses: Mapping[str, str]) -> dict[Element, str]:
    """Return the elements that close a strict Service's ports on this node's pods, whether or not they are ready.

    A pod can have a family that its Service lacks, so `pod_addresses` maps each of its addresses to the one to close.
    """
    return {
        ("strict", f"{closed} . {PROTOCOLS['TCP']} . {port.port}"): ""
        for endpoint_slice in slices
        for endpoint in endpoint_slice.endpoints
        for address in endpoint.addresses[:1]
        if (closed := pod_addresses.get(canonical(address)))
        for port in endpoint_slice.ports
        if port.protocol == "TCP" and 0 < (port.port or 0) < 65536
    }


def proxied(slices: Iterable[EndpointSlice], family: Family = IPV4) -> list[EndpointSlice]:
    """Return a family's slices that are not headless."""
    return [
        endpoint_slice
        for endpoint_slice in slices
        if endpoint_slice.address_type == family.name and HEADLESS_LABEL not in endpoint_slice.metadata.labels
    ]


def cluster_addresses(service: Service, dns_ip: str, family: Family = IPV4) -> list[str]:
    """Return a Service's cluster IPs of a family, except the DNS server's."""
    spec = service.spec
    return [ip for ip in family.addresses(spec.cluster_ips or (spec.cluster_ip,)) if ip != dns_ip]


def reached_inside(
    service: Service, port: ServicePort, slices: Iterable[EndpointSlice], node_name: str, zone: str
) -> list[Target]:
    """Return the endpoints for cluster-internal traffic from this node."""
    if service.spec.internal_traffic_policy == "Local":
        return targets_of(port, slices, node_name, here=True)
    return nearest(targets_of(port, slices, node_name), node_name, zone)


def source_ranges(service: Service, family: Family = IPV4) -> tuple[str, ...] | None:
    """Return the disjoint ranges that may use a Service's load balancer, or None for all clients.

    If only ranges of the other family are listed, no client of this family is allowed.
    """
    configured = service.spec.load_balancer_source_ranges
    if not configured and (annotation := service.metadata.annotations.get(SOURCE_RANGES, "").strip()):
        configured = tuple(annotation.split(","))
    if not configured:
        return None
    networks: list[Any] = []
    for text in family.select(configured):
        try:
            networks.append(parse_network(text.strip()))
        except ValueError:
            continue
    ranges = tuple(str(network) for network in ipaddress.collapse_addresses(networks))
    return None if ranges == (f"{family.unspecified}/0",) else ranges


def targets_of(
    port: ServicePort, slices: Iterable[EndpointSlice], node_name: str, *, here: bool = False
) -> list[Target]:
    """Return a port's ready endpoints, sorted and unique. `here` limits them to this node.

    If none is ready, return the serving endpoints. These are terminating (KEP-1669), so that the end of a rollout loses
    no connection, or on an unresponsive node, where perhaps only the agent is down.
    """
    ready: set[Target] = set()
    serving: set[Target] = set()
    for endpoint_slice in slices:
        family = IPV6 if endpoint_slice.address_type == IPV6.name else IPV4
        numbers = {
            number
            for target in endpoint_slice.ports
            if (target.name, target.protocol) == (port.name, port.protocol)
            and 0 < (number := target.port or port.port) < 65536
        }
        for endpoint in endpoint_slice.endpoints:
            if here and endpoint.node_name != node_name:
                continue
            target_set = ready if endpoint.conditions.ready is not False else serving
            if target_set is serving and not endpoint.conditions.serving:
                continue
            hints = endpoint.hints or NO_HINTS
            zones, nodes = (
                frozenset(hint.name for hint in hints.for_zones),
                frozenset(hint.name for hint in hints.for_nodes),
            )
            target_set.update(
                Target(address, number, endpoint.node_name == node_name, zones, nodes)
                for address in family.addresses(endpoint.addresses[:1])  # consumers use only the first
                for number in numbers
            )
    # Several slices may list an endpoint, and a mirrored slice has no hints. Of these copies, the last one is kept.
    copies = sorted(ready or serving, key=lambda target: (sorted(target.nodes), sorted(target.zones), target.local))
    unique = {(target.address, target.port): target for target in copies}
    return sorted(unique.values(), key=lambda target: (ipaddress.ip_address(target.address), target.port))


def nearest(targets: list[Target], node_name: str, zone: str) -> list[Target]:
    """Filter endpoints by node hints, or else by zone hints. Hints apply only if every endpoint has them."""
    for place, hints in (
        (node_name, [target.nodes for target in targets]),
        (zone, [target.zones for target in targets]),
    ):
        if place and all(hints) and any(place in places for places in hints):
            return [target for target, places in zip(targets, hints, strict=True) if place in places]
    return targets


def host_port_rules(pod_uid: str, address: str, ports: Iterable[ContainerPort]) -> Rules:
    """Return the rules for a pod's host ports. The source IP is preserved, because replies pass this host anyway."""
    chains: dict[str, tuple[Rule, ...]] = {}
    elements: dict[Element, str] = {}
    targets, family = set(), family_of(address)
    syntax = NFTABLES[family]
    for port in ports:
        protocol, host_ip = PROTOCOLS.get(port.protocol), canonical(port.host_ip or family.unspecified)
        if protocol is None or not port.host_port or not family.first([host_ip]):
            continue
        chain = unique_name("hostport", pod_uid, host_ip, protocol, port.host_port)
        chains[chain] = (
            syntax.keep_source,
            *syntax.route(protocol, [Target(address, port.container_port, local=True)]),
        )
        if host_ip == family.unspecified:
            elements["nodeports", f"{protocol} . {port.host_port}"] = f"goto {chain}"
            elements["podports", f"{protocol} . {port.host_port}"] = ""
        else:
            elements["hostports", f"{host_ip} . {protocol} . {port.host_port}"] = f"goto {chain}"
        elements["hairpin", f"{address} . {address}"] = ""
        targets.add((protocol, address, port.container_port))
    return Rules(chains, {}, elements, frozenset(targets))


def affinity(service: Service) -> int:
    """Seconds that a client stays with its endpoint; 0 without session affinity."""
    if service.spec.session_affinity != "ClientIP":
        return 0
    config = service.spec.session_affinity_config
    return config.client_ip.timeout_seconds if config and config.client_ip else 10800
