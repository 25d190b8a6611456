"""Resolves the names of ExternalName Services and of `auth-url`.

Envoy could resolve the names itself, but it would connect to any address that DNS returns. Instead, the agent sends
Envoy only the addresses that `destinations` allows. While the agent is down, Envoy keeps the last addresses.
"""

from __future__ import annotations

import asyncio
import socket
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from steersman_node.host.isolation import in_thread

REFRESH_S: Final = 5.0  # Envoy's own default
PARALLEL_LOOKUPS: Final = 4  # for each namespace, so that one namespace's slow names do not delay another's


def look_up(host: str) -> tuple[str, ...] | None:
    """Return a name's addresses of one family, or None if DNS is temporarily unavailable.

    IPv4 is preferred, unless this host has routes only to the IPv6 addresses.
    """
    try:
        answers = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except socket.gaierror as error:
        return None if error.errno == socket.EAI_AGAIN else ()
    except UnicodeError:
        return ()
    addresses = {(family, str(address[0])) for family, _, _, _, address in answers}
    families = {family for family, address in addresses if _has_route(family, address)} or dict(addresses)
    preferred = socket.AF_INET if socket.AF_INET in families else socket.AF_INET6
    return tuple(sorted(address for family, address in addresses if family == preferred))


def _has_route(family: int, address: str) -> bool:
    with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
        probe.connect((address, 9))  # sends nothing
        return True
    return False


class Resolver:
    """Resolves the requested names periodically, and calls `changed` when their addresses change."""

    def __init__(self, changed: Callable[[], None]) -> None:
        self._changed = changed
        self._addresses: dict[str, tuple[str, ...]] = {}
        self._tasks: dict[tuple[str, str], asyncio.Task[None]] = {}  # by namespace and name
        self._asked: set[tuple[str, str]] = set()
        self._slots: dict[str, asyncio.Semaphore] = defaultdict(lambda: asyncio.Semaphore(PARALLEL_LOOKUPS))
        self._answered = asyncio.Event()

    def addresses(self, namespace: str, host: str) -> tuple[str, ...] | None:
        """Return a host's addresses, or None until the first DNS response. A thread may call this between updates."""
        self._asked.add((namespace, host))
        return self._addresses.get(host)

    def update(self) -> None:
        """Resolve the names that were asked for since the last call, and stop resolving all others."""
        for key in self._asked - self._tasks.keys():
            self._tasks[key] = asyncio.create_task(self._follow(*key), name="envoy-resolver")
        for key in self._tasks.keys() - self._asked:
            self._tasks.pop(key).cancel()
        self._addresses = {host: self._addresses[host] for _, host in self._asked if host in self._addresses}
        for namespace in self._slots.keys() - {namespace for namespace, _ in self._asked}:
            del self._slots[namespace]
        self._asked = set()

    async def wait(self, timeout_s: float) -> None:
        """Wait until every name has an answer, or for the timeout."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while any(host not in self._addresses for _, host in self._tasks):
                    self._answered.clear()
                    await self._answered.wait()

    def close(self) -> None:
        while self._tasks:
            self._tasks.popitem()[1].cancel()

    async def _follow(self, namespace: str, host: str) -> None:
        while True:
            async with self._slots[namespace]:
                addresses = await in_thread(look_up, host)
            if addresses is not None and addresses != self._addresses.get(host):
                self._addresses[host] = addresses
                self._answered.set()
                self._changed()
            await asyncio.sleep(REFRESH_S)
