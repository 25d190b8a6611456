"""Checks whether the cluster's address ranges overlap a route of this machine, such as to a LAN, a VPN or Docker."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Sequence
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import Final, NamedTuple

from steersman_common.checks.findings import Finding, ok, skipped, warning
from steersman_common.network.ipfamilies import Network
from steersman_net.plan import OWN_LINKS, ROUTE_PROTOCOL

CHECK: Final = "addresses"
SHORTEST_PREFIX: Final = 8  # shorter routes are default routes: VPNs set 0.0.0.0/1 and 128.0.0.0/1


class Route(NamedTuple):
    network: Network
    interface: str


class Range(NamedTuple):
    """An address range of the cluster. `fix` tells the user how to change it."""

    name: str
    network: Network
    fix: str


def read() -> list[Route] | None:
    """Return the host's routes, or None if `ip` fails. All routing tables are read, because VPNs often add a table."""
    try:
        listed = subprocess.run(["ip", "-json", "route", "show", "table", "all"], capture_output=True, check=True)
        return [
            Route(ip_network(route["dst"], strict=False), route.get("dev") or route["nexthops"][0]["dev"])
            for route in json.loads(listed.stdout or "[]")
            if route["dst"] != "default"
            and route.get("type", "unicast") == "unicast"
            and route.get("protocol") != str(ROUTE_PROTOCOL)
            and route.keys() & {"dev", "nexthops"}
        ]
    except (OSError, subprocess.CalledProcessError, ValueError, KeyError):
        return None


def foreign(routes: Sequence[Route]) -> list[Route]:
    """Leave out the pod network's own routes, and default routes."""
    return [
        route for route in routes if route.interface not in OWN_LINKS and route.network.prefixlen >= SHORTEST_PREFIX
    ]


def judge(routes: Sequence[Route] | None, ranges: Sequence[Range]) -> list[Finding]:
    if routes is None:
        return [skipped(CHECK, "cannot list this machine's routes with `ip route`")]
    other_routes = foreign(routes)
    findings = []
    for cluster_range in ranges:
        route = next((route for route in other_routes if route.network.overlaps(cluster_range.network)), None)
        if route is not None:
            shadowed = max(route.network, cluster_range.network, key=lambda network: network.prefixlen)
            message = (
                f"{cluster_range.name} {cluster_range.network} overlaps the route to {route.network} on {route.interface}: "
                f"pods cannot reach machines in {shadowed}"
            )
            findings.append(warning(CHECK, message, cluster_range.fix))
    return findings or [
        ok(CHECK, f"no route overlaps {', '.join(str(cluster_range.network) for cluster_range in ranges)}")
    ]


def free_range(routes: Sequence[Route], taken: Sequence[Network]) -> IPv4Network | None:
    """A /16 to recommend, which overlaps neither a route nor a range that is `taken`."""
    used = [*taken, *(route.network for route in routes if route.network.prefixlen >= SHORTEST_PREFIX)]
    pools = map(IPv4Network, ("10.128.0.0/9", "172.24.0.0/13", "100.64.0.0/10", "198.18.0.0/15"))
    candidates = (candidate for pool in pools for candidate in pool.subnets(new_prefix=16))
    return next((candidate for candidate in candidates if not any(map(candidate.overlaps, used))), None)


def free_ipv6_range(routes: Sequence[Route], taken: Sequence[Network], prefix: int) -> IPv6Network | None:
    """A range of unique local addresses, like `free_range`."""
    used = [*taken, *(route.network for route in routes if route.network.prefixlen >= SHORTEST_PREFIX)]
    candidates = (IPv6Network(f"fd{number:02x}:10::/{prefix}") for number in range(1, 256))
    return next((candidate for candidate in candidates if not any(map(candidate.overlaps, used))), None)
