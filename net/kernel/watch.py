"""Receives the kernel's notifications of network changes.

Two netlink sockets: one reports changes of links, addresses, routes, routing rules and neighbours, the other new
generations of nftables. A notification is only a hint to check: our own changes are reported too, and an overflow of the
socket counts as a hint as well. Messages are read by their headers alone, because a start of fifty pods makes hundreds.
"""

from __future__ import annotations

import asyncio
import errno
import socket
import struct
from collections.abc import Callable, Collection, Iterator

from net.kernel.nft import NETLINK_NETFILTER, NEW_GENERATION
from net.plan import ROUTE_PROTOCOL
from net.policyrouting import LOCAL_TABLE

RTMGRP_LINK, RTMGRP_NEIGH, RTMGRP_IPV4_IFADDR, RTMGRP_IPV4_ROUTE = 0x1, 0x4, 0x10, 0x40
RTMGRP_IPV6_IFADDR, RTMGRP_IPV6_ROUTE = 0x100, 0x400
RTMGRP_IPV4_RULE, RTMGRP_IPV6_RULE = 0x80, 0x40000
NFNLGRP_NFTABLES = 7
NETLINK_ADD_MEMBERSHIP = 1
RTM_NEWLINK, RTM_DELLINK, RTM_NEWADDR, RTM_DELADDR, RTM_DELROUTE, RTM_DELNEIGH = 16, 17, 20, 21, 25, 29
RTM_NEWROUTE, RTM_NEWRULE, RTM_DELRULE = 24, 32, 33
REMOVALS = {RTM_DELLINK, RTM_DELADDR, RTM_DELROUTE, RTM_DELNEIGH, RTM_DELRULE}
IFF_UP = 1
BUFFER = 1 << 20  # bytes the kernel may queue for us: a bulk change of 1,000 Services fits


def open_sockets() -> tuple[socket.socket, socket.socket]:
    """Open the routing and nftables notification sockets in the calling thread's network namespace."""
    kind = socket.SOCK_RAW | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK
    routing = socket.socket(socket.AF_NETLINK, kind, socket.NETLINK_ROUTE)
    groups = RTMGRP_LINK | RTMGRP_NEIGH | RTMGRP_IPV4_IFADDR | RTMGRP_IPV4_ROUTE
    routing.bind((0, groups | RTMGRP_IPV6_IFADDR | RTMGRP_IPV6_ROUTE | RTMGRP_IPV4_RULE | RTMGRP_IPV6_RULE))
    rules = socket.socket(socket.AF_NETLINK, kind, NETLINK_NETFILTER)
    rules.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER)
    rules.bind((0, 0))
    rules.setsockopt(270, NETLINK_ADD_MEMBERSHIP, NFNLGRP_NFTABLES)  # 270: SOL_NETLINK
    return routing, rules


def headers(data: bytes) -> Iterator[tuple[int, int]]:
    """Yield the type and offset of each netlink message in `data`."""
    offset = 0
    while offset + 16 <= len(data):
        length, kind = struct.unpack_from("=IH", data, offset)
        if length < 16:
            return
        yield kind, offset
        offset += (length + 3) & ~3


def links_disturbed(data: bytes, own_links: Collection[int], watched: Collection[int] = ()) -> bool:
    """Whether something was removed, the host got an address, a rule or a foreign route, or a link that we need changed."""
    for kind, offset in headers(data):
        if kind in REMOVALS or kind == RTM_NEWRULE:
            return True
        if kind == RTM_NEWROUTE and offset + 22 <= len(data):
            table, protocol = struct.unpack_from("=BB", data, offset + 20)
            if table != LOCAL_TABLE and protocol != ROUTE_PROTOCOL:
                return True
        if kind in (RTM_NEWLINK, RTM_NEWADDR) and offset + 28 <= len(data):
            index, flags = struct.unpack_from("=iI", data, offset + 20)
            is_down = kind == RTM_NEWLINK and not flags & IFF_UP
            if is_down if index in own_links else kind == RTM_NEWADDR or index in watched:
                return True
    return False


def rules_changed(data: bytes) -> bool:
    """Whether a transaction was committed."""
    return any(kind == NEW_GENERATION for kind, _ in headers(data))


class DriftWatch:
    """Calls back on the event loop when the links or the rules may have drifted."""

    def __init__(
        self,
        sockets: tuple[socket.socket, socket.socket],
        own_links: Callable[[], Collection[int]],
        watched: Collection[int],
        on_links: Callable[[], None],
        on_rules: Callable[[], None],
    ) -> None:
        self._sockets = sockets
        self._loop = asyncio.get_running_loop()
        routing, rules = sockets
        self._loop.add_reader(
            routing, self._read, routing, lambda data: links_disturbed(data, own_links(), watched), on_links
        )
        self._loop.add_reader(rules, self._read, rules, rules_changed, on_rules)

    @staticmethod
    def _read(channel: socket.socket, is_relevant: Callable[[bytes], bool], notify: Callable[[], None]) -> None:
        changed = False
        try:
            while data := channel.recv(1 << 16):
                changed = changed or is_relevant(data)
        except BlockingIOError:
            pass
        except OSError as error:
            if error.errno != errno.ENOBUFS:
                raise
            changed = True
        if changed:
            notify()

    def close(self) -> None:
        """Stop listening."""
        for channel in self._sockets:
            self._loop.remove_reader(channel)
            channel.close()
