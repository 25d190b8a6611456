"""Makes a local TCP socket send an ACK to its peer, like a keepalive probe that its program did not ask for.

An established socket answers any SYN with a challenge ACK, and is otherwise unaffected (RFC 5961, section 4). A peer that
knows the connection ignores the ACK. Any other peer answers with a reset, which the program sees as ECONNRESET. This
needs no sequence numbers, and unlike SOCK_DESTROY no optional part of the kernel.
"""

from __future__ import annotations

import socket
import struct

from steersman_common.network.ipfamilies import IPV4, family_of
from steersman_net.kernel.conntrack import TCP, Target

SYN_ACK = 0x12  # conntrack would take a bare SYN for a new connection, and might translate its port
HEADER_WORDS = 5  # of TCP and IPv4 headers without options
HOP_LIMIT = 1


def send(client: Target, server: Target) -> None:
    """Challenge the socket of `client`, which is in the calling thread's network namespace. Raises OSError."""
    _, address, _ = client
    with socket.socket(family_of(address).socket_family, socket.SOCK_RAW, socket.IPPROTO_RAW) as channel:
        channel.sendto(_packet(client, server), socket.MSG_DONTWAIT, (address, 0))


def _packet(client: Target, server: Target) -> bytes:
    """Build a SYN-ACK from the server to the client."""
    _, source, source_port = server
    _, destination, destination_port = client
    family = family_of(source)
    addresses = socket.inet_pton(family.socket_family, source) + socket.inet_pton(family.socket_family, destination)
    size = 4 * HEADER_WORDS
    start = struct.pack(">HH8xBB2x", source_port, destination_port, HEADER_WORDS << 4, SYN_ACK)
    segment = start + struct.pack(">H2x", _checksum(addresses + struct.pack(">HH", TCP, size) + start))
    if family is IPV4:  # the kernel fills in the length and the checksum
        header = struct.pack(">B7xBB2x", 4 << 4 | HEADER_WORDS, HOP_LIMIT, TCP)
    else:
        header = struct.pack(">B3xHBB", 6 << 4, size, TCP, HOP_LIMIT)
    return header + addresses + segment


def _checksum(data: bytes) -> int:
    """The Internet checksum. The ones' complement sum of 16-bit words is their value modulo 0xFFFF."""
    return -int.from_bytes(data, "big") % 0xFFFF
