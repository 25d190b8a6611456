"""One shared cache for each kind that the cluster serves.

A controller's constructor requests the caches that it needs, each with a view class. For all other kinds, only the
metadata of objects with owners, finalizers or a deletion timestamp is cached. That is enough for garbage collection and
namespace deletion. Events are so many that the same rule applies to all but warnings.
Custom kinds are added and removed while the controllers run.
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, ClassVar, Final, TypeVar

from steersman import ApiError, AsyncClient, Cache
from steersman.cache import Index
from steersman.clock import Entropy
from steersman.types import KubeObject, PartialObject
from steersman.v1 import objects_pb2 as pb
from steersman_control.views.kinds import EventAge
from steersman_control.watchdog.cache import GuardedCache

log = logging.getLogger(__name__)

RETRY_S: Final = 1.0  # the delay before restarting the failed cache of a custom kind

K = TypeVar("K", bound=KubeObject)
Keep = Callable[[pb.Object], bool]

# Matches every object that garbage collection needs. A false match only caches an object needlessly.
_collectable: Final = re.compile(b'"(?:ownerReferences|finalizers|deletionTimestamp)":').search


@dataclass(frozen=True, slots=True)
class Informer:
    """A kind and its cache.

    Attributes:
        kind: The name that intents use, such as "apps/v1/Deployment".
        name: The bare kind, such as "Deployment".
        resource: The plural that users and error messages use.
    """

    kind: str
    group: str
    name: str
    resource: str
    namespaced: bool
    cache: Cache[Any]


class _UnrequestedCache(GuardedCache[Any]):
    """The cache of a kind that no controller requested. The controllers start without it if its objects cannot be read.

    Otherwise a conversion webhook that is down would stop all controllers, including those that its own pods need.
    """

    def _report_interruption(self, error: ApiError) -> None:
        if self.is_synced or error.reason != "InternalError":
            return
        waiting, self._progress = self._progress, []
        for _, waiter in waiting:
            log.warning("starting without the garbage collection of %s until it can be read: %s", self.kind.KIND, error)
            if not waiter.done():
                waiter.set_result(None)


class Informers:
    """All kinds that can be listed, watched and deleted."""

    def __init__(self, client: AsyncClient, entropy: Entropy) -> None:
        self._client = client
        self._entropy = entropy
        self._served: dict[str, pb.KindInfo] = {}
        self._informers: dict[str, Informer] = {}
        self._keep_filters: dict[str, list[Keep]] = {"v1/Event": [lambda obj: b'"Warning"' in obj.json]}
        self._subscribers: list[Callable[[Informer], None]] = []
        self._by_group: dict[tuple[str, str], Informer] = {}
        self._running: dict[str, asyncio.Task[None]] = {}
        self.started = False

    def __iter__(self) -> Iterator[Informer]:
        return iter(tuple(self._informers.values()))

    def get(self, kind: str) -> Informer | None:
        """Return the informer of a kind such as "apps/v1/Deployment"."""
        return self._informers.get(kind)

    def find(self, group: str, name: str) -> Informer | None:
        """Return the informer of a kind, whatever its version."""
        return self._by_group.get((group, name))

    @property
    def caches(self) -> dict[str, Cache[Any]]:
        """The caches by bare kind. If several kinds share a name, the built-in kind wins."""
        return {informer.name: informer.cache for informer in reversed(self._informers.values())}

    # --- for controllers' constructors ---

    def cache(self, view: type[K], **indexes: Index[K]) -> Cache[K]:
        """Return the cache that decodes a kind as `view`, and add `indexes` to it."""
        kind = f"{view.API_VERSION}/{view.KIND}"
        informer = self._informers.get(kind) or self._add(self._served[kind], view)
        cache: Cache[K] = informer.cache
        if cache.kind is not view:
            raise TypeError(
                f"{kind} is already cached as {cache.kind!r}: all controllers must use the same view of a kind"
            )
        for name, function in indexes.items():
            cache.add_index(name, function)
        return cache

    def metadata(self, kind: str, keep: Keep) -> Cache[PartialObject]:
        """Return the metadata cache of a kind such as "v1/Secret", and make it include the objects that match `keep`."""
        informer = self._informers.get(kind) or self._add(self._served[kind])
        self._keep_filters[kind].append(keep)
        cache: Cache[PartialObject] = informer.cache
        return cache

    def subscribe(self, added: Callable[[Informer], None]) -> None:
        """Call `added` for each kind that is served now, and for each that is added later."""
        self._subscribers.append(added)
        for informer in self:
            added(informer)

    # --- for the manager ---

    async def discover(self) -> None:
        """Ask which kinds are served."""
        infos = await self._client.kinds()
        self._served = {
            f"{info.api_version}/{info.kind}": info
            for info in infos
            if not info.stored_as and {"list", "watch", "delete"} <= set(info.verbs)
        }

    def add_others(self) -> None:
        """Create the caches of the kinds that no controller requested."""
        for kind, info in self._served.items():
            if kind not in self._informers:
                self._add(info, cache_class=_UnrequestedCache)

    async def start(self, group: asyncio.TaskGroup) -> None:
        """Fill the caches, and keep them current."""
        for informer in self:
            self._run(group, informer)
        for informer in self:
            await informer.cache.synced()
        self.started = True

    async def follow(self, group: asyncio.TaskGroup, changed: Callable[[], asyncio.Event]) -> None:
        """Start and stop caches as custom kinds are added and removed.

        `changed` returns an event that is set at the next such change.
        """
        while True:
            next_change = changed()
            await self.discover()
            for informer in self:
                if not self._is_served(informer):
                    self._remove(informer)
            for kind in [kind for kind in self._served if kind not in self._informers]:
                informer = self._add(self._served[kind])
                for subscriber in self._subscribers:
                    subscriber(informer)
                self._run(group, informer)
            await next_change.wait()

    def _is_served(self, informer: Informer) -> bool:
        """Return whether a kind is still served, and was not defined anew with another plural or scope."""
        info = self._served.get(informer.kind)
        return info is not None and (info.plural, info.namespaced) == (informer.resource, informer.namespaced)

    def _remove(self, informer: Informer) -> None:
        del self._informers[informer.kind]
        self._by_group.pop((informer.group, informer.name), None)
        self._running.pop(informer.kind).cancel()
        if not self._keep_filters[informer.kind]:
            del self._keep_filters[informer.kind]

    def _run(self, group: asyncio.TaskGroup, informer: Informer) -> None:
        task = group.create_task(self._keep_running(informer), name=f"{informer.name} cache")
        self._running[informer.kind] = task

    async def _keep_running(self, informer: Informer) -> None:
        """Run a cache. After startup, a failed metadata cache is restarted, because its kind may have been removed."""
        while True:
            try:
                await informer.cache.run()
            except ApiError as error:
                if informer.cache.skip is None or not self.started:
                    raise
                log.info("%s: %s", informer.kind, error)
            await asyncio.sleep(RETRY_S)

    def _add(
        self, info: pb.KindInfo, view: type[KubeObject] | None = None, cache_class: type[Cache[Any]] = GuardedCache
    ) -> Informer:
        kind = f"{info.api_version}/{info.kind}"
        keep_filters = self._keep_filters.setdefault(kind, [])

        def skip(obj: pb.Object) -> bool:
            return _collectable(obj.json) is None and not any(keep(obj) for keep in keep_filters)

        cache = cache_class(
            self._client,
            view or _metadata_view(info),
            indexes={"owners": _owners},
            skip=skip if view in (None, EventAge) else None,
            entropy=self._entropy,
            by_pages=True,
        )
        group = info.api_version.rpartition("/")[0]
        informer = Informer(kind, group, info.kind, info.plural, info.namespaced, cache)
        self._informers[kind] = self._by_group[group, info.kind] = informer
        return informer


def _owners(obj: KubeObject) -> list[str]:
    """Index an object by the UID of each owner."""
    return [ref.uid for ref in obj.metadata.owner_references]


def _metadata_view(info: pb.KindInfo) -> type[PartialObject]:
    """Create a view class that has only a kind's metadata."""

    class Metadata(PartialObject, frozen=True):
        API_VERSION: ClassVar[str] = info.api_version
        KIND: ClassVar[str] = info.kind
        PLURAL: ClassVar[str] = info.plural
        NAMESPACED: ClassVar[bool] = info.namespaced

    Metadata.__name__ = Metadata.__qualname__ = f"{info.kind}Metadata"
    return Metadata
