"""Finds the node's IPv6 address, and whether the host can run an IPv6 pod network.

`--node-ipv6 auto` prefers a public address, and follows a change of the provider's prefix. Ingresses list the address,
unless they use one from a pool.
"""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from ipaddress import IPv6Address
from pathlib import Path
from typing import Final

from steersman_net.kernel import sysctls

AUTO: Final = "auto"  # the value of --node-ipv6 that detects the address
UNSTABLE: Final = 0x01 | 0x08 | 0x20 | 0x40  # address flags: temporary, duplicate, deprecated, tentative
GLOBAL_SCOPE: Final = "00"
PROC: Final = Path("/proc/thread-self/net")


def obstacle(proxy_mode: str) -> str:
    """Return why this node cannot give pods IPv6 addresses, and the fix; "" if it can."""
    if proxy_mode != "nftables":
        return f"the proxy mode {proxy_mode} does not support IPv6; restart the agent with --proxy-mode nftables"
    if sysctls.read("ipv6/conf/all/forwarding") is None:
        return "the kernel has no IPv6; remove ipv6.disable=1 from its command line, and reboot"
    return ""


def detect(underlay: str, current: str) -> str:
    """Return the node's IPv6 address, or "". It is on the interface `underlay`, or on one with a default route."""
    with suppress(OSError):
        routes = map(str.split, (PROC / "ipv6_route").read_text().splitlines())
        uplinks = {route[-1] for route in routes if route[1] == "00"} - {"lo"}
        listing = (PROC / "if_inet6").read_text()
        return choose(listing, {underlay}, current) or choose(listing, uplinks, current)
    return ""


def choose(listing: str, interfaces: Collection[str], current: str) -> str:
    """Choose a stable address from /proc/net/if_inet6. Public addresses come first, and then the current one."""
    candidates = [
        IPv6Address(int(digits, 16))
        for digits, _, _, scope, flags, interface in map(str.split, listing.splitlines())
        if interface in interfaces and scope == GLOBAL_SCOPE and not int(flags, 16) & UNSTABLE
    ]
    candidates.sort(key=lambda address: (not address.is_global, str(address) != current, address))
    return str(candidates[0]) if candidates else ""
