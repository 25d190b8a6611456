"""Caches of the Gateway API objects. Their kinds are custom resources, so they can appear, change version and be
removed while the controller runs.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from control.ingress.gateway.views import API_VERSION, GROUP, KINDS, GatewayObject
from control.sessions.feed import Feeds
from control.sessions.follower import Sleep
from control.watchdog.cache import GuardedCache
from steersman import ApiError, AsyncClient, Cache
from steersman.types import ConfigMap, KubeObject, Secret, Service

log = logging.getLogger(__name__)

DISCOVERY_INTERVAL_S: Final = 1.0  # how often to look for kinds that are not served yet
READ_S: Final = 0.01  # while kinds are read that were not before
VIEWS: Final[Mapping[str, type[KubeObject]]] = {"Service": Service, "Secret": Secret, "ConfigMap": ConfigMap}


class GatewayObjects:
    """Caches of all kinds that are served. `changed` is called whenever any object may have."""

    def __init__(self, client: AsyncClient, changed: Callable[[], None], sleep: Sleep) -> None:
        self.looked = asyncio.Event()  # all kinds that there are have been read
        self._client = client
        self._changed = changed
        self._sleep = sleep
        self._caches: dict[type[GatewayObject], Cache[Any]] = {}
        self._versions: dict[type[GatewayObject], str] = {}

    def all(self) -> dict[type[GatewayObject], Sequence[Any]]:
        return {kind: cache.list() for kind, cache in self._caches.items()}

    def resource(self, kind: type[GatewayObject]) -> str:
        """The kind as requests name it, in the version that is served."""
        return f"{self._versions.get(kind, API_VERSION)}/{kind.KIND}"

    async def run(self) -> None:
        """Follow until cancelled."""
        running: dict[type[GatewayObject], asyncio.Task[None]] = {}
        try:
            while True:
                served = await self._served()
                for kind in [kind for kind, task in running.items() if task.done() or kind not in served]:
                    running.pop(kind).cancel()
                    self._caches.pop(kind, None)
                    self._changed()
                for kind in served.keys() - running.keys():
                    self._versions[kind] = served[kind]
                    running[kind] = asyncio.create_task(self._follow(kind), name=f"{kind.KIND} cache")
                while not all(task.done() or self._is_read(kind) for kind, task in running.items()):
                    await self._sleep(READ_S)
                self.looked.set()
                await self._sleep(DISCOVERY_INTERVAL_S)
        finally:
            for task in running.values():
                task.cancel()

    def _is_read(self, kind: type[GatewayObject]) -> bool:
        cache = self._caches.get(kind)
        return cache is not None and cache.is_synced

    async def _served(self) -> dict[type[GatewayObject], str]:
        """The version of each kind: v1, or the newest of an older definition."""
        found: dict[str, list[str]] = {}
        for info in await self._client.kinds():
            if info.api_version.startswith(f"{GROUP}/"):
                found.setdefault(info.kind, []).append(info.api_version)
        return {kind: _newest(found[kind.KIND]) for kind in KINDS if kind.KIND in found}

    async def _follow(self, kind: type[GatewayObject]) -> None:
        cache = self._caches[kind] = GuardedCache(self._client, kind, resource=self.resource(kind))
        cache.subscribe(lambda _old, _new: self._changed())
        try:
            await cache.run()
        except ApiError as error:
            log.info("stopped watching %s: %s", kind.KIND, error)


def _newest(versions: Sequence[str]) -> str:
    """v1 before v1beta1 before v1alpha3."""
    return (
        API_VERSION
        if API_VERSION in versions
        else max(versions, key=lambda one: one.rpartition("/")[2].replace("v1alpha", "v1a"))
    )


class Lookup:
    """Services, Secrets and ConfigMaps as they are; the same object for as long as it does not change."""

    def __init__(self, feeds: Feeds) -> None:
        self.looked_up: set[tuple[str, str]] = set()
        self._feeds = feeds
        self._held: dict[tuple[str, str], tuple[tuple[str, str], Any]] = {}

    def __call__(self, kind: str, key: str) -> Any:
        self.looked_up.add((kind, key))
        document = self._feeds.get(kind, key)
        if document is None:
            self._held.pop((kind, key), None)
            return None
        state = document.uid, document.metadata.resource_version
        held = self._held.get((kind, key))
        if held is None or held[0] != state:
            held = self._held[kind, key] = state, VIEWS[kind].decode(document.raw)
        return held[1]
