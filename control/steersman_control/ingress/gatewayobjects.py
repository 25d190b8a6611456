"""Caches of the Gateway API objects.

Their kinds are custom resources, so they can appear, change version and be removed while the controller runs. When a
kind's version changes, its old cache is used until the new one has synced, so that no route is withdrawn in between.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from typing import Any, ClassVar, Final, NamedTuple, Self

import msgspec

from steersman import ApiError, AsyncClient, Cache
from steersman.types import ConfigMap, KubeObject, Secret, Service
from steersman_control.ingress.gateway import installed
from steersman_control.ingress.gateway.definitions import GROUP, Schema
from steersman_control.ingress.gateway.views import API_VERSION, KINDS, GatewayObject
from steersman_control.sessions.feed import Feeds
from steersman_control.sessions.follower import Sleep
from steersman_control.watchdog.cache import GuardedCache

log = logging.getLogger(__name__)

DISCOVERY_INTERVAL_S: Final = 1.0  # how often to look for kinds that are not served yet
SYNC_POLL_S: Final = 0.01  # how often to check whether new caches have synced
VIEWS: Final[Mapping[str, type[KubeObject]]] = {"Service": Service, "Secret": Secret, "ConfigMap": ConfigMap}


class Definition(KubeObject, frozen=True):
    """A CustomResourceDefinition, with only the schemas of its status, by apiVersion."""

    API_VERSION: ClassVar[str] = "apiextensions.k8s.io/v1"
    KIND: ClassVar[str] = "CustomResourceDefinition"
    PLURAL: ClassVar[str] = "customresourcedefinitions"
    NAMESPACED: ClassVar[bool] = False

    status_schemas: dict[str, Schema] = msgspec.field(default_factory=dict)

    @classmethod
    def decode(cls, data: bytes | str) -> Self:
        versions = msgspec.json.decode(data)["spec"]["versions"]
        schemas = {f"{GROUP}/{version['name']}": installed.status_schema(version) for version in versions}
        return cls(metadata=KubeObject.decode(data).metadata, status_schemas=schemas)


class _Watched(NamedTuple):
    """The cache of a kind at one version, and the task that runs it."""

    api_version: str
    cache: Cache[Any]
    task: asyncio.Task[None]


class GatewayObjects:
    """Caches of the served Gateway API kinds. `changed` is called whenever an object may have changed."""

    def __init__(self, client: AsyncClient, changed: Callable[[], None], sleep: Sleep) -> None:
        self.synced = asyncio.Event()  # set once the caches of all served kinds have synced
        self._client = client
        self._changed = changed
        self._sleep = sleep
        self._watched: dict[type[GatewayObject], _Watched] = {}
        self._definitions: Cache[Definition] = GuardedCache(
            client, Definition, skip=lambda definition: not definition.name.endswith(f".{GROUP}")
        )
        self._definitions.subscribe(lambda _old, _new: changed())

    def all(self) -> dict[type[GatewayObject], Sequence[Any]]:
        return {kind: watched.cache.list() for kind, watched in self._watched.items()}

    def resource(self, kind: type[GatewayObject]) -> str:
        """Return "GROUP/VERSION/KIND" for requests, with the served version."""
        watched = self._watched.get(kind)
        return f"{watched.api_version if watched is not None else API_VERSION}/{kind.KIND}"

    def status_schemas(self) -> dict[type[GatewayObject], Schema]:
        """Return the installed schema of each kind's status, in the version that is used."""
        schemas = {}
        for kind, watched in self._watched.items():
            if (definition := self._definitions.get("", f"{kind.PLURAL}.{GROUP}")) is not None:
                schemas[kind] = definition.status_schemas.get(watched.api_version, {})
        return schemas

    async def run(self) -> None:
        """Discover and watch the kinds until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._definitions.run())
            await self._definitions.synced()
            while True:
                await self._watch_served(tasks)
                self.synced.set()
                await self._sleep(DISCOVERY_INTERVAL_S)

    async def _watch_served(self, tasks: asyncio.TaskGroup) -> None:
        """Start caches for new kinds and versions, and then stop those that they replace or that are not served."""
        wanted: dict[type[GatewayObject], _Watched] = {}
        for kind, api_version in (await self._served()).items():
            watched = self._watched.get(kind)
            if watched is None or watched.api_version != api_version or watched.task.done():
                cache = GuardedCache(self._client, kind, resource=f"{api_version}/{kind.KIND}")
                cache.subscribe(lambda _old, _new: self._changed())
                watched = _Watched(api_version, cache, tasks.create_task(_follow(cache), name=f"{kind.KIND} cache"))
            wanted[kind] = watched
        while not all(watched.task.done() or watched.cache.is_synced for watched in wanted.values()):
            await self._sleep(SYNC_POLL_S)
        if wanted == self._watched:
            return
        for kind, watched in self._watched.items():
            if wanted.get(kind) is not watched:
                watched.task.cancel()
        self._watched = wanted
        self._changed()

    async def _served(self) -> dict[type[GatewayObject], str]:
        """Return the version to use for each served kind: v1 if its CRD has it, or else the newest."""
        versions: dict[str, list[str]] = {}
        for info in await self._client.kinds():
            if info.api_version.startswith(f"{GROUP}/"):
                versions.setdefault(info.kind, []).append(info.api_version)
        return {kind: _newest(versions[kind.KIND]) for kind in KINDS if kind.KIND in versions}


async def _follow(cache: Cache[Any]) -> None:
    try:
        await cache.run()
    except ApiError as error:
        log.info("stopped watching %s: %s", cache.kind.KIND, error)


def _newest(versions: Sequence[str]) -> str:
    """Return the preferred version: v1, then beta, then alpha."""
    return (
        API_VERSION
        if API_VERSION in versions
        else max(versions, key=lambda version: version.rpartition("/")[2].replace("v1alpha", "v1a"))
    )


class Lookup:
    """Looks up Services, Secrets and ConfigMaps. It returns the same instance until the object changes."""

    def __init__(self, feeds: Feeds) -> None:
        self.looked_up: set[tuple[str, str]] = set()
        self._feeds = feeds
        self._cache: dict[tuple[str, str], tuple[tuple[str, str], Any]] = {}

    def begin_round(self) -> None:
        """Forget the objects that the last round did not look up."""
        self._cache = {key: cached for key, cached in self._cache.items() if key in self.looked_up}
        self.looked_up.clear()

    def __call__(self, kind: str, key: str) -> Any:
        self.looked_up.add((kind, key))
        document = self._feeds.get(kind, key)
        if document is None:
            self._cache.pop((kind, key), None)
            return None
        state = document.uid, document.metadata.resource_version
        cached = self._cache.get((kind, key))
        if cached is None or cached[0] != state:
            cached = self._cache[kind, key] = state, VIEWS[kind].decode(document.raw)
        return cached[1]
