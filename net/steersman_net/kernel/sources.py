"""The rules that let only nodes, and the ranges that an administrator allows, send into the pod network. Pure.

There are two ways in. One is a plain route to the pod or Service range, which no node needs, because nodes use the tunnel.
The other is the tunnel's UDP port. The first is checked before destination NAT, so node ports, host ports, load balancers
and replies to masqueraded connections are not affected: at that point, they still have an address of the host.

If a router changes the source addresses of nodes, the translated addresses must be allowed too. `0.0.0.0/0,::/0` allows
every host. NetworkPolicies still apply, and removing a range closes no open connection. `nft list chain ip steersman
outsiders` counts the dropped packets.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from steersman_common.network.ipfamilies import Family
from steersman_net.kernel.ruleset import Rule, Rules, any_link, any_range
from steersman_net.plan import BRIDGE, OWN_LINKS, VNI, VXLAN_PORT
from steersman_net.view import HostNetwork

OWNER: Final = "the allowed sources"
ALLOWED: Final = "allowed-sources"  # the chain that returns for the allowed ranges, so that later rules still apply
OUTSIDERS: Final = "outsiders"  # the chain that counts and drops all others
_FROM_OUTSIDE: Final = "iifname != " + any_link(("lo", *OWN_LINKS))
_OUR_VXLAN: Final = f"udp dport {VXLAN_PORT} @th,96,24 {VNI}"  # another overlay on the host may share the port


def routed(host: HostNetwork) -> tuple[Rule, ...]:
    """Return the last rules before destination NAT, for the first packet of a connection."""
    ranges = (any_range(host.cluster_cidrs), host.service_cidr, "@clusterips")
    return (
        f'iifname "{BRIDGE}" accept',
        "fib daddr . iif type local accept",  # even if the host's network overlaps the cluster's ranges
        *(f"{_FROM_OUTSIDE} {host.family.ip} daddr {addresses} jump {ALLOWED}" for addresses in ranges),
    )


def tunnelled(host: HostNetwork) -> tuple[Rule, ...]:
    """Return the rules for packets to the tunnel's port."""
    from_node = f"{host.family.ip} saddr @nodes {host.family.ip} daddr {host.host_ip}"
    return (f"{_OUR_VXLAN} {from_node} accept", f"{_OUR_VXLAN} jump {ALLOWED}") if host.carries_tunnel else ()


def forged_tunnel(host: HostNetwork) -> Rule:
    """Drop a pod's or a client's own VXLAN packets, to which masquerading would give the address of this node."""
    return f"{_OUR_VXLAN} {host.family.ip} daddr @nodes drop"


def forged_pod(host: HostNetwork) -> Rule:
    """Drop a node port's client that has a pod's address, and so would get that pod's rights in NetworkPolicies."""
    pods, ip = any_range(host.cluster_cidrs), host.family.ip
    return f'iifname != "{BRIDGE}" {_FROM_OUTSIDE} {ip} saddr {pods} {ip} daddr {pods} jump {ALLOWED}'


def rules(family: Family, node_addresses: Iterable[str], allowed_ranges: Iterable[str]) -> Rules:
    """Return the rules that depend on the nodes' addresses and the allowed ranges."""
    allowed = (f"{family.ip} saddr {network} return" for network in family.select(allowed_ranges))
    return Rules(
        {ALLOWED: (*allowed, f"goto {OUTSIDERS}")},
        elements={("nodes", address): "" for address in family.select(node_addresses)},
    )
