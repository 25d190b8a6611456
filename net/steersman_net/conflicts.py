"""Decides what the pod network leaves out, so that the host keeps the routes of other programs. Pure.

A foreign route of the main table conflicts with one of ours in three ways:

- It has the same destination, whatever its metric, and is no placeholder.
- Our range has its gateway or its source address. So ours would cut the host off its own network.
- It is a part of a node's pod range. Both routes work, but the pods in that part are lost.

In the first two cases, the route that came first stays. Ours is not added, and neither is a bridge address in its range.
But ours is never withdrawn, because running pods need it. Any other wider route, such as 10.0.0.0/8 into a VPN, is normal.

The DNS address is left out only if it is a gateway: all pods of the node would lose DNS.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Sequence
from dataclasses import dataclass, replace
from ipaddress import ip_address, ip_network
from typing import Any, Final

from steersman_common.text.shell import shell_command
from steersman_net.diagnosis import Problem
from steersman_net.plan import OWN_LINKS, Address, ForeignRoute, Item, Items, Route
from steersman_net.view import HostNetwork

REASON: Final = "RouteConflict"


@dataclass(frozen=True, slots=True)
class Conflict:
    """A route of the plan, and the foreign route in its way. `is_partial` means that the foreign one is a part of it."""

    route: Route
    foreign: ForeignRoute
    is_service_range: bool = False
    is_partial: bool = False


def find(host: HostNetwork, planned: Items, foreign_routes: Sequence[ForeignRoute]) -> list[Conflict]:
    """Return the conflicts of the planned routes, at most one for each."""
    service_ranges = [host.service_cidr, *([host.dual_stack.service_cidr] if host.dual_stack else [])]
    pod_ranges = [*host.cluster_cidrs, *([host.dual_stack.cluster_cidr] if host.dual_stack else [])]
    services = [ip_network(cidr, strict=False) for cidr in service_ranges]
    ranges = [*services, *(ip_network(cidr, strict=False) for cidr in pod_ranges)]
    suspects = [foreign for foreign in foreign_routes if any(_touches(foreign, network) for network in ranges)]
    conflicts = []
    for route in planned.values() if suspects else ():
        if isinstance(route, Route):
            is_service_range = ip_network(route.destination) in services
            if conflict := next(_conflicts_of(route, suspects, host.dns_ip, is_service_range=is_service_range), None):
                conflicts.append(conflict)
    return conflicts


def _touches(foreign: ForeignRoute, network: Any) -> bool:
    return _is_inside(foreign, network) or any(address in network for address in _needed_addresses(foreign))


def _is_inside(foreign: ForeignRoute, network: Any) -> bool:
    destination = ip_network(foreign.destination)
    return destination.version == network.version and destination.subnet_of(network)


def _needed_addresses(foreign: ForeignRoute) -> list[Any]:
    """Return the gateway and the source of a route. An administrator's route through a pod needs our own."""
    if foreign.link in OWN_LINKS:
        return []
    return [ip_address(address) for address in (foreign.gateway, foreign.source) if address]


def _conflicts_of(
    route: Route, suspects: Sequence[ForeignRoute], dns_ip: str, *, is_service_range: bool
) -> Iterator[Conflict]:
    """Yield a route's conflicts, the most serious first."""
    network = ip_network(route.destination)
    suspects = [other for other in suspects if not (other.is_placeholder and other.destination == route.destination)]
    inside = [foreign for foreign in suspects if _is_inside(foreign, network)]
    for foreign in inside:
        if foreign.destination == route.destination:
            yield Conflict(route, foreign, is_service_range)
    for foreign in suspects:
        for address in _needed_addresses(foreign):
            has_own_route = any(address in ip_network(part.destination) for part in inside)
            if address in network and (not has_own_route or foreign.gateway == str(address) == dns_ip):
                yield Conflict(route, foreign, is_service_range)
    if route.link and not is_service_range:
        yield from (Conflict(route, foreign, is_partial=True) for foreign in inside if foreign.link not in OWN_LINKS)


def without_conflicts(
    planned: Items,
    conflicts: Sequence[Conflict],
    foreign_routes: Sequence[ForeignRoute],
    present: Container[tuple[str, ...]],
) -> Items:
    """Return the plan without the items that must yield. `present` has the keys of our items in the kernel."""
    if not conflicts:
        return planned
    yielded = [conflict for conflict in conflicts if not conflict.is_partial and conflict.route.key not in present]
    lost_ranges = [ip_network(conflict.route.destination) for conflict in yielded if conflict.route.link]
    parts = [ip_network(conflict.foreign.destination) for conflict in conflicts if conflict.is_partial]
    gateways = {foreign.gateway for foreign in foreign_routes if foreign.link not in OWN_LINKS}

    def must_yield(item: Address) -> bool:
        is_new = item.key not in present
        if item.listening:
            return is_new and item.address in gateways
        return any(ip_address(item.address) in network for network in (*lost_ranges, *(parts if is_new else ())))

    addresses = [item for item in planned.values() if isinstance(item, Address) and must_yield(item)]
    left_out = {item.key for item in addresses} | {conflict.route.key for conflict in yielded}
    lost_sources = {item.address for item in addresses}

    def adjusted(item: Item) -> Item:
        return replace(item, source="") if isinstance(item, Route) and item.source in lost_sources else item

    return {key: adjusted(item) for key, item in planned.items() if key not in left_out}


def problem(conflicts: Sequence[Conflict], present: Container[tuple[str, ...]]) -> Problem | None:
    """Return the first conflict with its effect and its fix, for the node's condition."""
    if not conflicts:
        return None
    conflict = conflicts[0]
    route, foreign = conflict.route, conflict.foreign
    name = "Service range" if conflict.is_service_range else "pod range"
    cause = f"the host's route to {foreign} conflicts with the {name} {route.destination}: "
    if conflict.is_partial:
        cause += f"this node cannot reach the pods in {foreign.destination}"
    elif route.key in present:
        cause += "both routes exist, and this node can use only one of them"
    elif conflict.is_service_range:
        cause += "cluster IPs hide the machines that have the same addresses"
    elif route.link:
        cause += "this node cannot reach the pods in that range"
    else:
        cause += "packets for a node without WireGuard keys can leave unencrypted"
    if len(conflicts) > 1:
        cause += f" ({len(conflicts)} of the cluster's routes have conflicts)"
    return Problem(REASON, cause, _fix(conflict))


def _fix(conflict: Conflict) -> str:
    foreign = conflict.foreign
    otherwise = "give that network other addresses, or recreate the cluster with another " + (
        "--service-cidr" if conflict.is_service_range else "--cluster-cidr"
    )
    if not foreign.has_carrier and foreign.link not in OWN_LINKS:
        command = shell_command("ip link delete {}", foreign.link)
        return (
            f"{foreign.link} has no carrier. If an earlier network plug-in left it behind, run `{command}` on the node. "
            f"Otherwise {otherwise}"
        )
    if not _is_inside(foreign, ip_network(conflict.route.destination)):
        return otherwise
    command = shell_command("ip route delete {}", foreign.destination)
    if foreign.link:
        command = shell_command("ip route delete {} dev {}", foreign.destination, foreign.link)
    return f"if nothing needs that route, run `{command}` on the node. Otherwise {otherwise}"
