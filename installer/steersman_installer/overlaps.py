"""Finds the overlaps between a cluster's address ranges and a host's networks that would cut the host off.

A node routes the pod range into the pod network, and refuses packets to unused addresses of the Service range. So
neither range may cover the host's own subnets, its gateways or the members. Other overlaps, as with Docker's networks
or with a VPN's routes, only hide some machines from the pods. `steersman_node.checks.addresses` warns about those.

The playbooks run this file before Steersman is installed, so it uses only the standard library of Python 3.9.

usage: overlaps.py PLAN, where PLAN is JSON with the arguments of `problems`
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from ipaddress import ip_address, ip_interface, ip_network
from typing import Any, NamedTuple

# The interfaces of containers and virtual machines, including those that another Kubernetes has left behind.
LOCAL_BRIDGE = re.compile(
    r"docker|br-[0-9a-f]{12}|virbr|podman|lx[cd]br|incusbr|st-|cni|flannel|kube-|cilium|vxlan\.calico|tunl|weave"
)
BROAD_PREFIX = 8  # a subnet such as 10.0.0.0/8 is mostly empty


class Dependency(NamedTuple):
    """An address that the host must keep reaching. `address` has a prefix length if its subnet is needed too."""

    address: str
    description: str


def _list(*arguments: str) -> list[dict[str, Any]]:
    """The output of `ip`, which is empty while iproute2 is missing."""
    environment = {"PATH": os.environ.get("PATH", os.defpath) + ":/usr/sbin:/sbin"}
    with suppress(OSError):
        done = subprocess.run(["ip", "-json", *arguments], capture_output=True, env=environment, check=False)
        return list(json.loads(done.stdout or "[]"))
    return []


def read() -> list[Dependency]:
    """Return this host's addresses and gateways."""
    return list(parse(_list("address"), _list("route", "show", "table", "all")))


def parse(links: Sequence[Mapping[str, Any]], routes: Sequence[Mapping[str, Any]]) -> Iterator[Dependency]:
    for link in links:
        if LOCAL_BRIDGE.match(link["ifname"]):
            continue
        for entry in link["addr_info"]:
            address = f"{entry['local']}/{entry['prefixlen']}"
            yield Dependency(address, f"its subnet {ip_interface(address).network} on {link['ifname']}")
    for route in routes:
        for hop in route.get("nexthops", [route]):
            if "gateway" in hop and (route["dst"] == "default" or not LOCAL_BRIDGE.match(hop.get("dev", ""))):
                yield Dependency(hop["gateway"], f"its gateway {hop['gateway']}")


def problems(
    ranges: Mapping[str, Sequence[str]], address: str, members: Sequence[str], *, runs_pods: bool
) -> list[str]:
    """Describe each range that would cut this host off. `ranges` has the CIDRs of each setting, by its name.

    A host without pods gets no routes, but the nodes must be able to reach it.
    """
    members = [member for member in members if member != address and _is_ip(member)]
    dependencies = read() if runs_pods else []
    dependencies.append(Dependency(address, f"its address {address}"))
    dependencies += [Dependency(member, f"the member at {member}") for member in members]
    descriptions = []
    for name, cidrs in ranges.items():
        for cidr in cidrs:
            lost = [entry.description for entry in dependencies if _cuts_off(cidr, entry.address, members)]
            if lost:
                descriptions.append(f"{name} {cidr} overlaps {lost[0]}, which the pod network would cut off")
    return descriptions


def _is_ip(text: str) -> bool:
    with suppress(ValueError):
        return bool(ip_address(text))
    return False


def _cuts_off(cidr: str, address: str, members: Sequence[str]) -> bool:
    cluster_range, own = ip_network(cidr, strict=False), ip_interface(address)
    if own.ip in cluster_range:
        return True
    # Otherwise the range is at most a part of the subnet. That is usual with IPv6. If a member is in the subnet, the
    # cluster has already taken that part.
    if own.version == 6 or own.network.prefixlen <= BROAD_PREFIX:
        return False
    return own.network.overlaps(cluster_range) and not any(ip_address(member) in own.network for member in members)


def main(argument: str) -> None:
    if reasons := problems(**json.loads(argument)):
        sys.exit(f"{'; '.join(reasons)}. Choose another range for a new cluster, or move that network")


if __name__ == "__main__":
    main(sys.argv[1])
