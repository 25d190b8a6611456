"""Chooses the address ranges of a new cluster, and checks a cluster's ranges against this host's networks."""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import ip_interface
from typing import Final

import msgspec

from steersman_common import strictpath
from steersman_common.network.ipfamilies import DNS_OFFSET, Network, parse_network
from steersman_installer import overlaps, units
from steersman_installer.flags import Flags
from steersman_installer.host import Host
from steersman_installer.settings import address_plan
from steersman_node.checks import addresses
from steersman_node.checks.addresses import Route
from steersman_node.pods.checkpoint import NetworkRecord

POD_FLAG, SERVICE_FLAG = "--cluster-cidr", "--service-cidr"
NAMES: Final = {POD_FLAG: "pod range", SERVICE_FLAG: "Service range"}


def by_flag(member: Flags) -> dict[str, list[str]]:
    """Return the pod ranges and the Service ranges that a member's flags stand for. Raises InstallError."""
    plan = address_plan(member)
    ranges = {POD_FLAG: [plan["cluster_cidr"]], SERVICE_FLAG: [plan["service_cidr"]]}
    if ipv6 := plan.get("dual_stack"):
        ranges[POD_FLAG].append(ipv6.cluster_cidr)
        ranges[SERVICE_FLAG].append(ipv6.service_cidr)
    return ranges


def installed(host: Host) -> Flags:
    """Return flags with the ranges of the cluster that this host runs in."""
    if member := units.installed_flags(host.layout, units.MEMBER):
        return member
    path = host.layout.agent_data / "network.json"
    if not strictpath.exists(path):
        return Flags()
    network = msgspec.json.decode(path.read_bytes(), type=NetworkRecord)
    return Flags.of(cluster_cidr=network.cluster_cidr, service_cidr=network.service_cidr)


def choose(host: Host, given: Flags) -> Flags:
    """Return flags that replace the default ranges which this host's networks overlap. Stated ranges stay."""
    try:
        ranges = {flag: list(map(parse_network, cidrs)) for flag, cidrs in by_flag(given).items()}
    except ValueError:  # the member's own validation reports it
        return Flags()
    stated = given.names | ({SERVICE_FLAG} if "--dns-ip" in given.names else set())
    routes = addresses.foreign(addresses.read() or ())
    routes += [Route(ip_interface(entry.address).network, "") for entry in overlaps.read()]
    chosen = Flags()
    for flag, networks in ranges.items():
        if flag in stated:
            continue
        defaults = list(networks)
        for index, default in enumerate(defaults):
            taken = [*ranges[POD_FLAG], *ranges[SERVICE_FLAG]]
            networks[index] = _replace_if_used(host, NAMES[flag], default, routes, taken)
        if networks != defaults:
            chosen += Flags.parse([f"{flag}={','.join(map(str, networks))}"])
    if SERVICE_FLAG in chosen.names:
        chosen += Flags.of(dns_ip=ranges[SERVICE_FLAG][0][DNS_OFFSET])
    return chosen


def _replace_if_used(
    host: Host, name: str, default: Network, routes: Sequence[Route], taken: Sequence[Network]
) -> Network:
    route = next((route for route in routes if route.network.overlaps(default)), None)
    if route is None:
        return default
    if default.version == 4:
        free: Network | None = addresses.free_range(routes, taken)
    else:
        free = addresses.free_ipv6_range(routes, taken, default.prefixlen)
    if free is None:
        return default
    host.progress(f"the {name} is {free}, because the default {default} overlaps this host's network {route.network}")
    return free


def problems(member: Flags, address: str, members: Sequence[str], *, runs_pods: bool) -> list[str]:
    """Return the overlaps that would cut this host off, each with its fix. `members` are the members' addresses."""
    fix = "use another network for this host, or other ranges for a new cluster"
    reasons = overlaps.problems(by_flag(member), address, members, runs_pods=runs_pods)
    return [f"the cluster's {reason}: {fix}" for reason in reasons]
