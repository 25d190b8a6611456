"""Receives the kernel's notifications of network changes.

Two netlink sockets: one reports changes of links, addresses, routes, routing rules and neighbours, the other new
generations of nftables. A notification is only a hint to check, and an overflow of the socket counts as one too. A check
reads every pod's link, so the removal of a pod's own link and neighbours is no hint. Messages are read by their headers,
because a start of fifty pods makes hundreds.
"""

from __future__ import annotations

import asyncio
import errno
import socket
import struct
from collections.abc import Callable, Collection

from steersman_net.kernel import netlink
from steersman_net.kernel.links import HostLinks
from steersman_net.kernel.nft import NETLINK_NETFILTER, NEW_GENERATION
from steersman_net.kernel.rtnetlink import (
    IFF_UP,
    NDA_DST,
    NEIGHBOUR,
    RTM_DELADDR,
    RTM_DELLINK,
    RTM_DELNEIGH,
    RTM_DELROUTE,
    RTM_DELRULE,
    RTM_NEWADDR,
    RTM_NEWLINK,
    RTM_NEWROUTE,
    RTM_NEWRULE,
)
from steersman_net.plan import ROUTE_PROTOCOL
from steersman_net.policyrouting import LOCAL_TABLE

RTMGRP_LINK, RTMGRP_NEIGH, RTMGRP_IPV4_IFADDR, RTMGRP_IPV4_ROUTE = 0x1, 0x4, 0x10, 0x40
RTMGRP_IPV6_IFADDR, RTMGRP_IPV6_ROUTE = 0x100, 0x400
RTMGRP_IPV4_RULE, RTMGRP_IPV6_RULE = 0x80, 0x40000
NFNLGRP_NFTABLES = 7
NETLINK_ADD_MEMBERSHIP = 1
REMOVALS = {RTM_DELLINK, RTM_DELADDR, RTM_DELROUTE, RTM_DELNEIGH, RTM_DELRULE}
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


def links_disturbed(
    data: bytes, own_links: Collection[int], watched: Collection[int] = (), removed: Collection[int | bytes] = ()
) -> bool:
    """Whether others removed something, the host got an address, a rule or a foreign route, or a link that we need changed.

    `removed` is `HostLinks.removed`.
    """
    for kind, body in netlink.messages(data):
        if kind == RTM_NEWRULE or (kind in REMOVALS and not _is_own_removal(kind, body, removed)):
            return True
        if kind == RTM_NEWROUTE and len(body) >= 6:
            table, protocol = struct.unpack_from("=BB", body, 4)
            if table != LOCAL_TABLE and protocol != ROUTE_PROTOCOL:
                return True
        if kind in (RTM_NEWLINK, RTM_NEWADDR) and len(body) >= 12:
            index, flags = struct.unpack_from("=iI", body, 4)
            is_down = kind == RTM_NEWLINK and not flags & IFF_UP
            if is_down if index in own_links else kind == RTM_NEWADDR or index in watched:
                return True
    return False


def _is_own_removal(kind: int, body: bytes, removed: Collection[int | bytes]) -> bool:
    if kind not in (RTM_DELLINK, RTM_DELNEIGH) or len(body) < NEIGHBOUR.size:
        return False
    (index,) = struct.unpack_from("=i", body, 4)
    if index in removed:  # the link itself, or the bridge's forwarding entries for it
        return True
    return kind == RTM_DELNEIGH and dict(netlink.attributes(body[NEIGHBOUR.size :])).get(NDA_DST) in removed


def rules_changed(data: bytes) -> bool:
    """Whether a transaction was committed."""
    return any(kind == NEW_GENERATION for kind, _ in netlink.messages(data))


class DriftWatch:
    """Calls back on the event loop when the links or the rules may have drifted."""

    def __init__(
        self,
        sockets: tuple[socket.socket, socket.socket],
        links: HostLinks,
        on_links: Callable[[], None],
        on_rules: Callable[[], None],
    ) -> None:
        self._sockets = sockets
        self._loop = asyncio.get_running_loop()
        routing, rules = sockets

        def is_disturbing(data: bytes) -> bool:
            return links_disturbed(data, links.own_indexes(), links.watched, links.removed)

        self._loop.add_reader(routing, self._read, routing, is_disturbing, on_links)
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
