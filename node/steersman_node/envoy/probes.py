"""Tests with an empty TCP connection whether endpoints listen.

A probe's socket belongs to Envoy's user. NetworkPolicies and firewalls therefore treat it as they treat Envoy.
"""

from __future__ import annotations

import asyncio
import ctypes
import errno
import ipaddress
import socket
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from enum import Enum, auto
from typing import Final

from steersman_common.network.ingressproxy import USER

TIMEOUT_S: Final = 2.5  # long enough for a lost SYN to be sent again
NOT_LISTENING: Final = frozenset((errno.ECONNREFUSED, errno.EHOSTUNREACH, errno.ENETUNREACH))

Address = tuple[str, int]

_libc = ctypes.CDLL(None)


class Outcome(Enum):
    ACCEPTED = auto()
    REFUSED = auto()
    UNKNOWN = auto()  # a timeout or a local error; Envoy may still be able to connect


async def probe(addresses: Iterable[Address]) -> dict[Address, Outcome]:
    """Connect to all addresses at once. Once one accepts, the others are not awaited, and may be left out."""
    outcomes: dict[Address, Outcome] = {}
    pending = {asyncio.create_task(_connect(address)): address for address in addresses}
    try:
        while pending and Outcome.ACCEPTED not in outcomes.values():
            done, _ = await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
            outcomes |= {pending.pop(task): task.result() for task in done}
    finally:
        for task in pending:
            task.cancel()
    return outcomes


async def _connect(address: Address) -> Outcome:
    try:
        family = socket.AF_INET if ipaddress.ip_address(address[0]).version == 4 else socket.AF_INET6
        with _socket_of_proxy(family) as connection:
            async with asyncio.timeout(TIMEOUT_S):
                await asyncio.get_running_loop().sock_connect(connection, address)
    except OSError as error:
        return Outcome.REFUSED if error.errno in NOT_LISTENING else Outcome.UNKNOWN
    except ValueError:
        return Outcome.UNKNOWN
    return Outcome.ACCEPTED


def _socket_of_proxy(family: socket.AddressFamily) -> socket.socket:
    """Create a socket as Envoy's user. An agent that is not root keeps its own UID, which its Envoy also has.

    nftables' `meta skuid` matches the file system UID of a socket's creator, which fchown(2) does not change. Each
    thread has its own, so a temporary thread creates the socket.
    """
    with ThreadPoolExecutor(1, initializer=_libc.setfsuid, initargs=(USER,)) as thread:
        return thread.submit(socket.socket, family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK).result()
