"""Asks whether the cluster's other hosts can reach this one."""

from __future__ import annotations

import select
import socket
from collections.abc import Callable, Collection, Sequence
from contextlib import AbstractContextManager, suppress
from typing import Final

from steersman import Client
from steersman.clock import SystemClock
from steersman.types import Node
from steersman_common.network.ipfamilies import family_of
from steersman_installer import services
from steersman_installer.host import Host
from steersman_net.selftest import ICMP, ICMP_HEADER_BYTES, echo_request, is_reply
from steersman_storage.volumes.listing import list_volumes

PING_WAITS_S: Final = (0.2, 0.5, 1, 2)  # kernels answer pings, so a busy host is no slower


def missing(host: Host, connect: Callable[[], AbstractContextManager[Client]], timeout_s: float) -> list[str]:
    """Return the nodes that have not connected to a restarted member. They are Ready until their leases expire.

    `connect` is called for each attempt, because the leader may change meanwhile.
    """
    host.progress("waiting for the other nodes")
    names: list[str] = []

    def undecided() -> str:
        with connect() as client:
            unsearched, nodes = client.call(list_volumes).unsearched, client.list(Node).items
        names[:] = sorted(node.name for node in nodes if node.name in unsearched)
        ready = [node.name for node in nodes if node.ready and node.name in names]
        return f"{ready[0]} is Ready, but does not respond ({unsearched[ready[0]]})" if ready else ""

    services.wait(undecided, timeout_s)
    return names


def unanswered(source: str, addresses: Collection[str], waits_s: Sequence[float] = PING_WAITS_S) -> set[str]:
    """Ping addresses of one family, and return those whose reply does not arrive. Raises OSError.

    `source` is one of this host's addresses, or "" to let the routes choose. Each wait follows one round of pings.
    """
    if not addresses:
        return set()
    family = family_of(min(addresses))
    size = family.header_bytes + ICMP_HEADER_BYTES
    clock = SystemClock()
    silent = set(addresses)
    with socket.socket(family.socket_family, socket.SOCK_RAW, ICMP[family]) as icmp:
        icmp.bind((source, 0))
        for wait_s in waits_s:
            for address in silent:
                with suppress(OSError):  # there is no route, or a firewall refuses
                    icmp.sendto(echo_request(family, size), (address, 0))
            deadline = clock.monotonic() + wait_s
            while silent and select.select([icmp], [], [], max(deadline - clock.monotonic(), 0))[0]:
                packet, (sender, *_) = icmp.recvfrom(1 << 16)
                if is_reply(family, packet, size):
                    silent.discard(sender)
    return silent
