"""Serves the REST API over IPv6 too, while the cluster has the setting `api-over-ipv6`.

Older clusters must adopt it, because a host behind an IPv4 NAT or firewall often has a public IPv6 address.
The setting is read from this member's copy of the store, so it also applies without a quorum.
"""

from __future__ import annotations

import asyncio
import errno
import logging
from contextlib import aclosing, suppress
from typing import Final

from steersman.types import Namespace
from steersman_common.settings import API_OVER_IPV6, is_enabled
from steersman_control.api.rest import RestServer
from steersman_control.registry import REGISTRY
from steersman_control.store.interface import CompactedError, Store, TooSlowError

log = logging.getLogger("control.member")
RETRY_S: Final = 2.0


class Ipv6Listener:
    """Opens and closes the IPv6 socket of a REST server. A failure leaves IPv4 working, and is logged once."""

    def __init__(self, store: Store, server: RestServer) -> None:
        self._store = store
        self._server = server
        self._key = REGISTRY.find(kind="Namespace").key("", "kube-system")
        self._has_failed = False

    async def follow(self) -> None:
        """Follow the setting until cancelled."""
        while True:
            with suppress(CompactedError, TooSlowError):
                async with aclosing(self._store.watch(self._key, self._store.revision)) as changes:
                    await self._update()
                    async for _ in changes:
                        await self._update()
                return

    async def _update(self) -> None:
        """Apply the setting. A failure is retried on a timer, because the watch is silent while nothing is written."""
        while not await self._try_update():
            await asyncio.sleep(RETRY_S)

    async def _try_update(self) -> bool:
        stored = self._store.peek(self._key)
        if stored is None or not is_enabled(Namespace.decode(stored.value), API_OVER_IPV6):
            self._server.close_ipv6()
            return True
        try:
            await self._server.open_ipv6()
        except OSError as error:
            if error.errno == errno.EAFNOSUPPORT:  # a host without IPv6 is no fault
                return True
            if not self._has_failed:
                log.warning(
                    "the REST API is served only over IPv4, because [::]:%d cannot be opened: %s",
                    self._server.port,
                    error.strerror,
                )
            self._has_failed = True
            return False
        self._has_failed = False
        return True
