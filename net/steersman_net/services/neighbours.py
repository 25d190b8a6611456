"""Asks the node's network segment who has an address, and announces an address: ARP for IPv4, NDP for IPv6."""

from __future__ import annotations

import fcntl
import os
import socket
import struct
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, Protocol

from steersman_common.network.ipfamilies import IPV4, Family

ETH_P_ARP: Final = 0x0806
SIOCGIFHWADDR: Final = 0x8927
REQUEST, REPLY = 1, 2
BROADCAST, ZERO_MAC = b"\xff" * 6, b"\0" * 6

SOLICITATION, ADVERTISEMENT = 135, 136
SOURCE_MAC, TARGET_MAC = 1, 2  # NDP options
OVERRIDE: Final = 0x20  # makes neighbours replace the MAC address that they have cached
ICMP6_FILTER: Final = 1
ALL_NODES: Final = "ff02::1"
SOLICITED_NODES: Final = socket.inet_pton(socket.AF_INET6, "ff02::1:ff00:0")[:13]
RAW: Final = socket.SOCK_RAW | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK


class Segment(Protocol):
    """The neighbour protocol of one family on one interface. All methods raise OSError."""

    channel: socket.socket

    def probe(self, address: str) -> None: ...

    def announce(self, address: str) -> None: ...

    def receive(self) -> str:
        """Read one message. Return the address that another host claims in it, or ""."""
        ...


def open_segment(interface: str, family: Family) -> Segment:
    """Open a socket in the calling thread's network namespace. Raises OSError."""
    with socket.socket(socket.AF_PACKET, RAW) as link:
        link.bind((interface, ETH_P_ARP))
        mac = link.getsockname()[4]
        if family is IPV4:
            return _Arp(link.dup(), mac, frozenset(_own_macs(link)))
    with socket.socket(socket.AF_INET6, RAW, socket.IPPROTO_ICMPV6) as icmp:
        blocked = [0xFFFFFFFF] * 8
        blocked[ADVERTISEMENT // 32] ^= 1 << ADVERTISEMENT % 32
        icmp.setsockopt(socket.IPPROTO_ICMPV6, ICMP6_FILTER, struct.pack("=8I", *blocked))
        icmp.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, interface.encode())
        icmp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)  # RFC 4861 discards any other limit
        icmp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_LOOP, 0)
        return _Ndp(icmp.dup(), mac)


def _own_macs(channel: socket.socket) -> Iterator[bytes]:
    for _, name in socket.if_nameindex():
        with suppress(OSError):  # the interface was removed just now
            yield fcntl.ioctl(channel, SIOCGIFHWADDR, struct.pack("40s", os.fsencode(name)))[18:24]


def message(operation: int, mac: bytes, sender: str, target: str) -> bytes:
    """Return a broadcast Ethernet frame with an ARP message."""
    ethernet = BROADCAST + mac + struct.pack(">H", ETH_P_ARP)
    header = struct.pack(">HHBBH", 1, 0x0800, 6, 4, operation)
    return ethernet + header + mac + socket.inet_aton(sender) + ZERO_MAC + socket.inet_aton(target)


def holder(frame: bytes) -> tuple[str, bytes]:
    """Return the address that an ARP message claims, and the claimant's MAC; "" for any other message."""
    if len(frame) < 42 or frame[12:20] != struct.pack(">HHHBB", ETH_P_ARP, 1, 0x0800, 6, 4):
        return "", b""
    return socket.inet_ntoa(frame[28:32]), frame[22:28]


@dataclass(slots=True)
class _Arp:
    channel: socket.socket
    mac: bytes
    own_macs: frozenset[bytes]  # a host's other interfaces on the same segment answer its probes too

    def probe(self, address: str) -> None:
        self.channel.send(message(REQUEST, self.mac, IPV4.unspecified, address))  # RFC 5227

    def announce(self, address: str) -> None:
        for operation in (REQUEST, REPLY):
            self.channel.send(message(operation, self.mac, address, address))

    def receive(self) -> str:
        address, mac = holder(self.channel.recv(2048))
        return address if mac not in self.own_macs else ""


@dataclass(slots=True)
class _Ndp:
    channel: socket.socket
    mac: bytes

    def probe(self, address: str) -> None:
        group = socket.inet_ntop(socket.AF_INET6, SOLICITED_NODES + socket.inet_pton(socket.AF_INET6, address)[13:])
        self._send(SOLICITATION, 0, address, SOURCE_MAC, group)

    def announce(self, address: str) -> None:
        self._send(ADVERTISEMENT, OVERRIDE, address, TARGET_MAC, ALL_NODES)

    def receive(self) -> str:
        target = self.channel.recv(2048)[8:24]
        return socket.inet_ntop(socket.AF_INET6, target) if len(target) == 16 else ""

    def _send(self, kind: int, flags: int, address: str, option: int, group: str) -> None:
        target = socket.inet_pton(socket.AF_INET6, address)
        # The kernel fills in the checksum.
        self.channel.sendto(struct.pack("B3xB3x16sBB6s", kind, flags, target, option, 1, self.mac), (group, 0))
