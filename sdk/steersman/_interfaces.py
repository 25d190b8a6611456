"""Lists a Linux host's addresses, and finds the successor of an address that the host has lost.

Nothing here uses netlink, which a member's sandbox forbids.
"""

from __future__ import annotations

import array
import socket
import struct
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from ipaddress import IPv4Interface, IPv6Interface, ip_address, ip_network
from pathlib import Path
from typing import Final

import msgspec

PROC: Final = Path("/proc/thread-self/net")
OWN_PREFIX: Final = "st-"  # of the pod network's interfaces
SIOCGIFCONF, SIOCGIFNETMASK = 0x8912, 0x891B
IFCONF, IFREQ_BYTES = struct.Struct("iP"), struct.calcsize("16sLLHBBB0L")
UNSTABLE: Final = 0x01 | 0x08 | 0x20 | 0x40  # IPv6 address flags: temporary, duplicate, deprecated, tentative


class HostAddress(msgspec.Struct, frozen=True):
    """An address of this host. `is_uplink` means that its interface has a default route."""

    ip: str
    interface: str
    network: str
    is_uplink: bool = False
    is_stable: bool = True

    def is_neighbour(self, ip: str) -> bool:
        return ip_address(ip) in ip_network(self.network)


def read() -> list[HostAddress]:
    """Return the addresses in the calling thread's network namespace, except the pod network's. Raises OSError."""
    uplinks = {(4, route[0]) for route in _table("route") if route[7] == "00000000"}
    uplinks |= {(6, route[-1]) for route in _table("ipv6_route") if route[1] == "00"}
    addresses: list[tuple[str, IPv4Interface | IPv6Interface, int]] = [(*entry, 0) for entry in _ipv4_addresses()]
    for digits, _, prefix, _, flags, name in _table("if_inet6"):
        addresses.append((name, IPv6Interface((int(digits, 16), int(prefix, 16))), int(flags, 16)))
    return [
        HostAddress(
            str(address.ip),
            name,
            str(address.network),
            is_uplink=name != "lo" and (address.version, name) in uplinks,
            is_stable=not (bits & UNSTABLE or address.ip.is_link_local),
        )
        for name, address, bits in addresses
        if not (name.startswith(OWN_PREFIX) or address.ip.is_loopback)
    ]


def _table(name: str) -> list[list[str]]:
    try:
        return [line.split() for line in (PROC / name).read_text(errors="replace").splitlines()]
    except FileNotFoundError:  # the kernel has no IPv6
        return []


def _ipv4_addresses() -> Iterator[tuple[str, IPv4Interface]]:
    """See netdevice(7)."""
    if sys.platform != "linux":
        return
    import fcntl  # noqa: PLC0415 - Windows has none

    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as channel:
        size, _ = IFCONF.unpack(fcntl.ioctl(channel, SIOCGIFCONF, IFCONF.pack(0, 0)))
        buffer = array.array("B", bytes(size + IFREQ_BYTES))
        size, _ = IFCONF.unpack(fcntl.ioctl(channel, SIOCGIFCONF, IFCONF.pack(size, buffer.buffer_info()[0])))
        for offset in range(0, size, IFREQ_BYTES):
            request = buffer[offset : offset + IFREQ_BYTES].tobytes()
            label = request[:16].partition(b"\0")[0].decode(errors="replace")
            if label.startswith(OWN_PREFIX):
                continue
            with suppress(OSError):  # the address was removed just now
                mask = socket.inet_ntoa(fcntl.ioctl(channel, SIOCGIFNETMASK, request)[20:24])
                yield label.partition(":")[0], IPv4Interface((request[20:24], mask))


def find(ip: str, addresses: Sequence[HostAddress]) -> HostAddress | None:
    return next((address for address in addresses if address.ip == ip), None)


def successor(last: HostAddress, addresses: Sequence[HostAddress]) -> HostAddress | None:
    """Return `last` as the host has it now, or else the address that replaces it. None if there is no clear choice.

    The replacement is in the same subnet or on the same interface. An address on the default route may also move with
    that route, as from Ethernet to Wi-Fi. So a cluster on a private network or a VPN never moves to the public network.
    """
    if unchanged := find(last.ip, addresses):
        return unchanged

    def likeness(address: HostAddress) -> tuple[bool, ...]:
        return address.network == last.network, address.interface == last.interface, address.is_uplink & last.is_uplink

    candidates = [address for address in addresses if address.is_stable and _kind(address) == _kind(last)]
    best = max(map(likeness, candidates), default=())
    chosen = [address for address in candidates if likeness(address) == best]
    return chosen[0] if any(best) and len(chosen) == 1 else None


def _kind(address: HostAddress) -> tuple[object, ...]:
    """The properties that a replacement must share. An address without a subnet is usually a virtual IP."""
    network = ip_network(address.network)
    return network.version, network.num_addresses == 1, ip_address(address.ip).is_global


def with_host(endpoint: str, old: str, new: str) -> str:
    """Replace the IP address in HOST, HOST:PORT or https://HOST:PORT if it is `old`."""
    scheme, slashes, rest = endpoint.rpartition("//")
    host, _, port = rest.rpartition(":")
    if host.strip("[]") == old:
        return f"{scheme}{slashes}{f'[{new}]' if ':' in new else new}:{port}"
    return new if endpoint == old else endpoint
