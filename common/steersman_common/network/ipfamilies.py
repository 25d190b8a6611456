"""The two IP families, as a parameter for rules that apply to both. Pure.

Not every path uses both families. The hosts of a dual-stack cluster talk to each other over IPv4, and the proxies
connect to pods over their Service's first family.
"""

from __future__ import annotations

import ipaddress
import re
import socket
from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from steersman.types import Node, Service

Network = ipaddress.IPv4Network | ipaddress.IPv6Network

MODES: Final = ("ipv4", "dual", "ipv6")  # the values of --ip-family
IPV6_POD_RANGE, IPV6_SERVICE_RANGE = "fd00:10:244::/48", "fd00:10:96::/112"  # the defaults
PRIVATE_RANGES: Final = ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7")
DNS_OFFSET: Final = 10  # the index of the cluster DNS address in the Service range


@dataclass(frozen=True, slots=True, eq=False)
class Family:
    """An IP family. `name` is Kubernetes' spelling, and `ip`, `icmp` and `address_type` are nftables' keywords."""

    name: str
    socket_family: socket.AddressFamily
    bits: int
    header_bytes: int
    unspecified: str
    ip: str
    icmp: str
    address_type: str

    def select(self, texts: Iterable[str]) -> tuple[str, ...]:
        """Return the addresses or CIDRs of this family. They are not validated."""
        return tuple(text for text in texts if text and family_of(text) is self)

    def first(self, texts: Iterable[str]) -> str:
        """Return the first address or CIDR of this family, or ""."""
        return next(iter(self.select(texts)), "")

    def addresses(self, texts: Iterable[str]) -> list[str]:
        """Return the valid addresses of this family, in canonical form."""
        return list(filter(None, map(canonical, self.select(texts))))


IPV4: Final = Family("IPv4", socket.AF_INET, 32, 20, "0.0.0.0", "ip", "icmp", "ipv4_addr")
IPV6: Final = Family("IPv6", socket.AF_INET6, 128, 40, "::", "ip6", "icmpv6", "ipv6_addr")
FAMILIES: Final = (IPV4, IPV6)


def family_of(text: str) -> Family:
    """Return the family of an address or a CIDR."""
    return IPV6 if ":" in text else IPV4


def canonical(text: str) -> str:
    """Return an address as the kernel's tools print it, or "" if the text is not an address without a zone."""
    family = family_of(text).socket_family
    try:
        return socket.inet_ntop(family, socket.inet_pton(family, text))
    except (OSError, ValueError):
        return ""


def parse_network(cidr: str) -> Network:
    """Parse a CIDR, and drop its host bits and its zone, for which Python accepts any text. Raises ValueError."""
    return ipaddress.ip_network(re.sub(r"%[^/]*", "", cidr), strict=False)


def pod_cidrs(node: Node) -> tuple[str, ...]:
    """Return a node's pod CIDR of each family."""
    return tuple(cidr for cidr in (node.spec.pod_cidr, *node.spec.pod_cidrs[1:]) if cidr and "%" not in cidr)


def families_of(service: Service) -> tuple[Family, ...]:
    """Return a Service's families, the primary one first."""
    families = tuple(IPV6 if name == IPV6.name else IPV4 for name in service.spec.ip_families)
    return families or (family_of(service.spec.cluster_ip),)


def is_routed(pod_range: str) -> bool:
    """Whether pods keep their own address outside the cluster. This is so for a public IPv6 range."""
    return family_of(pod_range) is IPV6 and ipaddress.ip_network(pod_range).is_global


def is_private(address: str) -> bool:
    """Whether an address cannot be reached from the internet. Python's `is_private` omits 100.64.0.0/10."""
    ip = ipaddress.ip_address(address)
    return ip.is_loopback or ip.is_link_local or any(ip in ipaddress.ip_network(cidr) for cidr in PRIVATE_RANGES)


def host_port(host: str, port: int | str) -> str:
    """Join a host and a port, with an IPv6 address in brackets (RFC 3986)."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def host_of(address: str) -> str:
    """Return the host of HOST:PORT, without brackets."""
    return address.rpartition(":")[0].strip("[]")
