"""Deletes replaced images when a push needs their space.

The pushing scope's images go first, and the oldest among them. A full quota takes only the namespace's own. Nothing is
deleted for a write that would fail anyway. A follower whose own disk is full deletes only its own copies.
An image that a workload names is never deleted. One that only an old revision names can be.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Collection
from itertools import filterfalse
from typing import TypeVar

from steersman_control.images import history
from steersman_control.images.contents import QuotaError, RegistryFullError
from steersman_control.images.names import NamedImage
from steersman_control.images.scopes import Scope
from steersman_control.images.service import COLLECTOR, ImageRegistry

log = logging.getLogger("control.images")

T = TypeVar("T")


async def with_room(registry: ImageRegistry, scope: Scope, write: Callable[[], Awaitable[T]]) -> T:
    """Repeat a write on the leader for as long as eviction can make room. Raises RegistryFullError, StoreError."""
    while True:
        try:
            return await write()
        except RegistryFullError as error:
            async with registry.writing:
                evicted, _ = await _choose(registry, scope, error)
                if not await registry.forget(evicted, COLLECTOR):
                    raise
            for entry in evicted:
                log.info("deleted replaced image %s of %s:%s to make room", entry.digest, entry.name, entry.tag)


async def copy_with_room(registry: ImageRegistry, scope: Scope, member: str, digests: Collection[str]) -> None:
    """Copy an image's blobs from the leader. Raises MissingContentError, RegistryFullError."""
    while True:
        try:
            await registry.copy(member, digests)
            return
        except RegistryFullError as error:
            _, blobs = await _choose(registry, scope, error, digests)
            if not blobs:
                raise
            await registry.contents.remove(blobs)


async def _choose(
    registry: ImageRegistry, scope: Scope, error: RegistryFullError, pushed: Collection[str] = ()
) -> tuple[list[NamedImage], set[str]]:
    """Return the replaced images to evict, and the blobs that this frees."""
    is_quota = isinstance(error, QuotaError)
    needed = {*pushed, *(registry.recent.of(scope) if is_quota else registry.recent.all())}
    candidates: list[NamedImage] = []
    for image in registry.names.list():
        if scope.can_use(image) or not is_quota:
            parts = await registry.parts(image)
            if not parts and not is_quota:  # its manifest is lost, so it may need any blob
                return [], set()
            needed |= parts
            for entry in filter(registry.usage.by_workload, registry.kept(image)):
                needed |= await registry.parts(entry)
        if scope.owns(image) or not is_quota:
            candidates += filterfalse(registry.usage.by_workload, reversed(registry.kept(image)))
    candidates.sort(key=lambda entry: (not scope.owns(entry), entry.replaced))
    blobs = {entry: await registry.parts(entry) - needed for entry in candidates}
    sizes = {digest: size for digest in set().union(*blobs.values()) if (size := await registry.contents.size(digest))}
    evicted = history.to_evict(blobs, sizes, error.shortfall)
    spared = set().union(*(parts for entry, parts in blobs.items() if entry not in evicted))
    return evicted, (set(sizes) - spared if evicted else set())
