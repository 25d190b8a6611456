"""Deletes stale conntrack entries: those that point at a removed endpoint of a Service or a host port.

A connection's first packet decides its NAT, and later packets follow the conntrack entry. A UDP client that keeps
sending from one port (a resolver, a metrics sender) would therefore follow a dead endpoint for ever. A flow that began
while its Service had no endpoints would never be translated. Both kinds of entries are deleted, so that the next packet
is translated again.

Established TCP connections stay, because a terminating endpoint may finish them. Unanswered TCP connections are
deleted, so that the client's next SYN goes elsewhere. `steersman_net.apiconnections` handles those to a lost member.

The kernel walks its whole table for every query, which takes about 10 ms for 262,144 buckets even with few entries. All
endpoints of a protocol therefore share one query. The kernel filters by protocol, and for TCP returns only translated,
unanswered entries. Each stale entry is then deleted by its key.

`end` closes connections that a NetworkPolicy now forbids. A TCP entry gets a mark, and our nftables rules then answer
the next packet from either side with a reset. The entry must stay, or replies would count as new connections. Entries
of other protocols are deleted.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass

from steersman_common.cluster.relocation import is_own_address
from steersman_common.network.ipfamilies import IPV4, IPV6, Family, family_of
from steersman_net.kernel import netlink
from steersman_net.kernel.netlink import NESTED, NLM_F_ACK, NLM_F_DUMP, attribute

NETLINK_NETFILTER = 12
NEW, GET, DELETE = 1 << 8, 1 << 8 | 1, 1 << 8 | 2  # NFNL_SUBSYS_CTNETLINK: IPCTNL_MSG_CT_NEW, GET, DELETE
CTA_TUPLE_ORIG, CTA_TUPLE_REPLY, CTA_STATUS, CTA_FILTER, CTA_STATUS_MASK = 1, 2, 3, 25, 26
CTA_MARK, CTA_MARK_MASK = 8, 21
CTA_TUPLE_IP, CTA_TUPLE_PROTO = 1, 2
CTA_IP_SRC, CTA_IP_DST = {IPV4: 1, IPV6: 3}, {IPV4: 2, IPV6: 4}
CTA_PROTO_NUM, CTA_PROTO_SRC_PORT, CTA_PROTO_DST_PORT = 1, 2, 3
CTA_FILTER_ORIG_FLAGS, CTA_FILTER_REPLY_FLAGS = 1, 2
CTA_PROTOINFO, CTA_PROTOINFO_TCP, CTA_PROTOINFO_TCP_STATE = 4, 1, 1
ESTABLISHED = b"\x03"  # TCP_CONNTRACK_ESTABLISHED
MATCH_DESTINATION, MATCH_PROTOCOL = 1 << 1, 1 << 3
SEEN_REPLY, TRANSLATED = 1 << 1, 1 << 5  # IPS_SEEN_REPLY, IPS_DST_NAT
TCP, UDP, SCTP = 6, 17, 132
FORBIDDEN = 0x4000  # bit of a connection's mark
TO_EXTERNAL = (
    0x10000000  # another bit: egress policies have allowed its original destination, a node's external address
)
FROM_VIRTUAL_ADDRESS = 0x08000000  # another bit: its source is translated to its Compose service's address
TIMEOUT_S = 5.0  # for one read; the table may hold a million entries

Target = tuple[int, str, int]  # protocol number, address, port
NO_TARGET: Target = (0, "", 0)
ANY_PORT = 0  # as a target's port: the endpoint of a virtual address
# As a target's port: a client whose source is translated to a virtual address. What its server sends to that address
# and port counts as a reply, and so would follow a dead client for ever.
AS_CLIENT = -1


@dataclass(frozen=True, slots=True)
class Entry:
    """A connection: the address that its client sends to, the endpoint that replies, and the client."""

    destination: Target
    endpoint: Target
    key: bytes
    client: Target = NO_TARGET
    mark: int = 0


def forget(
    family: Family, gone: Collection[Target], opened: Collection[Target] = (), served: Collection[Target] = ()
) -> int:
    """Delete entries, in the calling thread's network namespace.

    Args:
        family: the IP family whose entries are checked.
        gone: removed endpoints. Entries that are translated to them are deleted.
        opened: destinations that are served from now on ("" is any address of this host). Their entries are deleted
            unless the endpoint is in `served`. Not for TCP, whose clients reconnect by themselves.
        served: all endpoints of these protocols.

    Returns:
        how many were deleted.

    Raises:
        OSError: the kernel refused, or is older than the filter (Linux 5.8).
    """
    deleted = 0
    with _open() as channel:
        for protocol in sorted({protocol for protocol, _, _ in (*gone, *opened)}):
            channel.send(question(protocol, family))
            stale = [entry for entry in entries(_read_dump(channel), family) if _is_stale(entry, gone, opened, served)]
            for entry in stale:
                _change_entry(channel, deletion(entry.key, family))
            deleted += len(stale)
    return deleted


def flows(family: Family) -> list[Entry]:
    """Return all tracked connections of the calling thread's network namespace. Raises OSError."""
    connections: list[Entry] = []
    with _open() as channel:
        for protocol in (TCP, UDP, SCTP):
            channel.send(question(protocol, family, unanswered=False))
            connections += entries(_read_dump(channel), family)
    return connections


def established(address: str) -> list[Entry]:
    """Return the established TCP connections whose clients send to this address. Raises OSError."""
    family = family_of(address)
    packed = socket.inet_pton(family.socket_family, address)
    flow = attribute(CTA_TUPLE_IP | NESTED, attribute(CTA_IP_DST[family], packed))
    flow += attribute(CTA_TUPLE_PROTO | NESTED, attribute(CTA_PROTO_NUM, bytes([TCP])))
    # Some kernels invert the filter's comparison of IPv6 addresses.
    match = MATCH_PROTOCOL | MATCH_DESTINATION if family is IPV4 else MATCH_PROTOCOL
    flags = attribute(CTA_FILTER_ORIG_FLAGS, struct.pack("=I", match))
    body = attribute(CTA_TUPLE_ORIG | NESTED, flow) + attribute(CTA_FILTER | NESTED, flags)
    with _open() as channel:
        channel.send(_message(family, GET, NLM_F_DUMP, body))
        answers = (answer for answer in _read_dump(channel) if packed in answer and _is_established(answer))
        return [entry for entry in entries(answers, family) if entry.destination[1] == address]


def _is_established(answer: bytes) -> bool:
    for kind in (CTA_PROTOINFO, CTA_PROTOINFO_TCP, CTA_PROTOINFO_TCP_STATE):
        answer = dict(netlink.attributes(answer)).get(kind, b"")
    return answer == ESTABLISHED


def delete(entry: Entry) -> None:
    """Delete one entry. Raises OSError."""
    with _open() as channel:
        _change_entry(channel, deletion(entry.key, family_of(entry.destination[1])))


def end(family: Family, forbidden: Collection[Entry]) -> int:
    """End connections and return their number. Raises OSError."""
    with _open() as channel:
        for entry in forbidden:
            _change_entry(
                channel, marking(entry.key, family) if entry.endpoint[0] == TCP else deletion(entry.key, family)
            )
    return len(forbidden)


def _open() -> socket.socket:
    channel = netlink.open_socket(NETLINK_NETFILTER)
    channel.settimeout(TIMEOUT_S)
    return channel


def _change_entry(channel: socket.socket, message: bytes) -> None:
    """Change an entry; a missing entry is not an error."""
    with suppress(FileNotFoundError):
        netlink.change(channel, message)


def _is_stale(entry: Entry, gone: Collection[Target], opened: Collection[Target], served: Collection[Target]) -> bool:
    if entry.mark & FROM_VIRTUAL_ADDRESS and (*entry.client[:2], AS_CLIENT) in gone:
        return True
    if entry.endpoint in gone or (*entry.endpoint[:2], ANY_PORT) in gone:
        return entry.endpoint != entry.destination  # a client that addresses an endpoint directly is left alone
    if entry.endpoint in served:
        return False
    protocol, address, port = entry.destination
    return entry.destination in opened or ((protocol, "", port) in opened and is_own_address(address))


def question(protocol: int, family: Family = IPV4, *, unanswered: bool = True) -> bytes:
    """Build a dump request for a protocol. `unanswered` limits TCP to translated entries without a reply."""
    flow = attribute(CTA_TUPLE_PROTO | NESTED, attribute(CTA_PROTO_NUM, bytes([protocol])))
    flags = attribute(CTA_FILTER_ORIG_FLAGS, struct.pack("=I", 0))
    flags += attribute(CTA_FILTER_REPLY_FLAGS, struct.pack("=I", MATCH_PROTOCOL))
    body = attribute(CTA_TUPLE_REPLY | NESTED, flow) + attribute(CTA_FILTER | NESTED, flags)
    if protocol == TCP and unanswered:
        body += attribute(CTA_STATUS, struct.pack(">I", TRANSLATED))
        body += attribute(CTA_STATUS_MASK, struct.pack(">I", TRANSLATED | SEEN_REPLY))
    return _message(family, GET, NLM_F_DUMP, body)


def deletion(key: bytes, family: Family = IPV4) -> bytes:
    """Return the message that deletes the entry with the original tuple `key`."""
    return _message(family, DELETE, NLM_F_ACK, attribute(CTA_TUPLE_ORIG | NESTED, key))


def marking(key: bytes, family: Family = IPV4) -> bytes:
    """Return the message that marks the entry with the original tuple `key` as forbidden."""
    mark = struct.pack(">I", FORBIDDEN)
    body = attribute(CTA_TUPLE_ORIG | NESTED, key) + attribute(CTA_MARK, mark) + attribute(CTA_MARK_MASK, mark)
    return _message(family, NEW, NLM_F_ACK, body)


def entries(answers: Iterator[bytes], family: Family = IPV4) -> Iterator[Entry]:
    """Parse the entries of a dump, skipping unreadable ones."""
    for body in answers:
        attributes = dict(netlink.attributes(body))
        key = attributes.get(CTA_TUPLE_ORIG, b"")
        destination = _flow_end(family, key, CTA_IP_DST[family], CTA_PROTO_DST_PORT)
        endpoint = _flow_end(
            family, attributes.get(CTA_TUPLE_REPLY, b""), CTA_IP_SRC[family], CTA_PROTO_SRC_PORT
        )  # the source of replies
        client = _flow_end(family, key, CTA_IP_SRC[family], CTA_PROTO_SRC_PORT)
        if destination and endpoint:
            yield Entry(
                destination, endpoint, key, client or NO_TARGET, int.from_bytes(attributes.get(CTA_MARK, b""), "big")
            )


def _flow_end(family: Family, flow: bytes, address_kind: int, port_kind: int) -> Target | None:
    """Parse the source or the destination of a conntrack tuple."""
    parts = dict(netlink.attributes(flow))
    address = dict(netlink.attributes(parts.get(CTA_TUPLE_IP, b""))).get(address_kind, b"")
    numbers = dict(netlink.attributes(parts.get(CTA_TUPLE_PROTO, b"")))
    port, protocol = numbers.get(port_kind, b""), numbers.get(CTA_PROTO_NUM, b"")
    if len(address) * 8 != family.bits or len(port) != 2 or not protocol:
        return None
    return protocol[0], socket.inet_ntop(family.socket_family, address), int.from_bytes(port, "big")


def _read_dump(channel: socket.socket) -> Iterator[bytes]:
    """Yield the attributes of each entry of a dump."""
    while True:
        for kind, body in netlink.messages(channel.recv(netlink.READ_SIZE)):
            if kind == netlink.NLMSG_DONE:
                return
            if kind == netlink.NLMSG_ERROR:
                netlink.check(body)
            if kind == NEW:
                yield body[4:]


def _message(family: Family, kind: int, flags: int, body: bytes) -> bytes:
    return netlink.message(kind, flags, struct.pack("=BBH", family.socket_family, 0, 0) + body)
