"""The IPv6 ranges of a dual-stack cluster. They are stored under one key, which is written once.

When a running cluster gains them, its agents reconnect, and each Node gets its second pod CIDR when it registers.
"""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import IPv6Network
from typing import Final

import msgspec

from steersman_common.network.ipfamilies import IPV6_POD_RANGE, IPV6_SERVICE_RANGE, Network
from steersman_control.store.interface import Put, Store

KEY: Final = "/cluster/dual-stack"
USABLE: Final = IPv6Network("2000::/3"), IPv6Network("fc00::/7")  # global unicast and unique local addresses
POD_PREFIXES, SERVICE_PREFIXES = range(40, 105), range(64, 125)


class Ipv6Ranges(msgspec.Struct, frozen=True):
    """The ranges for pods and for Services."""

    cluster_cidr: str = IPV6_POD_RANGE
    service_cidr: str = IPV6_SERVICE_RANGE

    def __str__(self) -> str:
        return f"{self.cluster_cidr} for pods and {self.service_cidr} for Services"

    def creation(self) -> Put:
        """Return a write that fails if the cluster is dual stack already."""
        return Put(KEY, msgspec.json.encode(self), expect=0)

    def check_unused(self, used: Iterable[tuple[str, Network]]) -> None:
        """Raise ValueError if a range overlaps a network in `used`, which holds (description, network) pairs."""
        for description, network in used:
            for cidr in (self.cluster_cidr, self.service_cidr):
                if network.overlaps(IPv6Network(cidr)):
                    raise ValueError(f"{cidr} overlaps {description}: choose an unused range")


def stored(store: Store) -> Ipv6Ranges | None:
    """Return the ranges, or None if the cluster has one family."""
    entry = store.peek(KEY)
    return msgspec.json.decode(entry.value, type=Ipv6Ranges) if entry is not None else None


def parse(cluster_cidr: str, service_cidr: str) -> Ipv6Ranges:
    """Validate the ranges. An empty text selects the default. Raises ValueError."""
    pods = _range("--cluster-cidr", cluster_cidr, IPV6_POD_RANGE, POD_PREFIXES)
    services = _range("--service-cidr", service_cidr, IPV6_SERVICE_RANGE, SERVICE_PREFIXES)
    if pods.overlaps(services):
        raise ValueError(f"--cluster-cidr {pods} and --service-cidr {services} overlap: choose disjoint ranges")
    return Ipv6Ranges(str(pods), str(services))


def _range(flag: str, text: str, default: str, prefixes: range) -> IPv6Network:
    try:
        network = IPv6Network(text or default)
    except ValueError as error:
        raise ValueError(f"{flag} {text!r} is not an IPv6 range such as {default}: {error}") from None
    if "%" in text or not any(map(network.subnet_of, USABLE)):
        raise ValueError(f"{flag} {text!r} must be a part of fd00::/8, or a public range")
    if network.prefixlen not in prefixes:
        raise ValueError(f"{flag} {network} must have a prefix length from {prefixes[0]} to {prefixes[-1]}")
    return network


def node_prefix(network: Network, ipv4_mask: int) -> int:
    """Return the prefix length of each node's part of a pod range. An IPv6 range holds at least 256 nodes."""
    if network.version == 4:
        return ipv4_mask
    return 64 if network.prefixlen <= 56 else min(network.prefixlen + 16, 112)
