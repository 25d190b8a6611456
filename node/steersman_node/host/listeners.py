"""Parses the kernel's tables of listening sockets."""

from __future__ import annotations

import sys
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final, NamedTuple

WAITING: Final = {"tcp": "0A", "udp": "07"}  # the states in /proc/net of a listening and of an unconnected socket


class Listener(NamedTuple):
    protocol: str
    address: IPv4Address | IPv6Address
    port: int
    inode: int
    pid: int = 0  # 0: not known
    program: str = ""
    uid: int = 0

    def covers(self, address: str) -> bool:
        """Return whether this socket prevents another program from binding `address`."""
        return self.address.is_unspecified or address in ("", "0.0.0.0", "::", str(self.address))


def parse(protocol: str, table: str) -> list[Listener]:
    """The listening sockets of a table such as /proc/net/tcp, whose addresses are 32-bit words in the CPU's byte order."""
    listeners = []
    for line in table.splitlines()[1:]:
        fields = line.split()
        if fields[3] == WAITING[protocol]:
            words, _, port = fields[1].partition(":")
            address = ip_address(
                b"".join(int(words[at : at + 8], 16).to_bytes(4, sys.byteorder) for at in range(0, len(words), 8))
            )
            listeners.append(
                Listener(
                    protocol,
                    getattr(address, "ipv4_mapped", None) or address,
                    int(port, 16),
                    int(fields[9]),
                    uid=int(fields[7]),
                )
            )
    return listeners
