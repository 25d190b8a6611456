"""The addresses that ExternalName Services and `auth-url` may not name. Pure.

Envoy runs on the host's network. A pod cannot reach the host's loopback, so a route must not reach it either.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

# An annotation of a Namespace: CIDRs that its routes may reach although they are forbidden.
ALLOWED_CIDRS: Final = "steersman.io/proxy-allowed-cidrs"
OWN_LISTENERS: Final = ("127.0.0.1:80", "127.0.0.1:443")  # the proxy sends an auth-url with $host to its own listeners
THIS_NETWORK: Final = ipaddress.ip_network("0.0.0.0/8")  # Linux connects 0.0.0.0 to the loopback
METADATA_SERVICES: Final = frozenset(map(ipaddress.ip_address, ("fd00:ec2::254", "100.100.100.200")))  # AWS, Alibaba

Address = ipaddress.IPv4Address | ipaddress.IPv6Address


def parse(text: str) -> Address | None:
    """Parse an IP address, or return None for a host name. An IPv4-mapped IPv6 address is returned as IPv4."""
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        return None
    return address.ipv4_mapped or address if isinstance(address, ipaddress.IPv6Address) else address


def special_purpose(address: Address) -> str:
    """Describe a forbidden address, such as "a loopback address". Return "" for an ordinary address."""
    if address.is_loopback or address.is_unspecified or address in THIS_NETWORK:
        return "a loopback address"
    if address.is_link_local or address in METADATA_SERVICES:
        return "a link-local or cloud metadata address"
    return "a multicast address" if address.is_multicast else ""


def is_exempt(address: Address, namespace_annotations: Mapping[str, str]) -> bool:
    """Whether an administrator lets a namespace's routes reach an address."""
    for cidr in namespace_annotations.get(ALLOWED_CIDRS, "").replace(",", " ").split():
        with suppress(ValueError):  # the API has already warned about an invalid CIDR
            if address in ipaddress.ip_network(cidr, strict=False):
                return True
    return False


def remedy(namespace: str) -> str:
    return f"An administrator can allow it in the annotation {ALLOWED_CIDRS} of namespace {namespace}"
