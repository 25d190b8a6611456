"""A controller's caches, and the record of which reconciliation read which objects.

The caches hold JSON and metadata. Each read decodes a new model, so the user's code cannot corrupt a cache, and an
object that does not fit its model fails its own reconciliation instead of being skipped.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from functools import partial
from typing import Self

import msgspec

from steersman.cache import Cache
from steersman.client import AsyncClient
from steersman.controller._settings import Kind, Settings
from steersman.document import Document
from steersman.types import PartialObject

Key = tuple[str, str]  # namespace and name
Query = tuple[Kind, str, str]  # kind, namespace and name; an empty namespace or name matches all


class Stored(PartialObject, frozen=True):
    """An object's metadata and its whole JSON document."""

    json: bytes | str = b""

    @classmethod
    def decode(cls, data: bytes | str) -> Self:
        header = PartialObject.decode(data)
        return cls(metadata=header.metadata, api_version=header.api_version, kind=header.kind, json=data)

    def to_dict(self) -> Document:
        return msgspec.json.decode(self.json)


def type_name(kind: Kind) -> str:
    """Return the kind as the client and the intents name it, such as "apps/v1/Deployment"."""
    return f"{kind.API_VERSION}/{kind.KIND}"


class Watches:
    """Calls `changed(key, revision, is_owned)` for each object that must be reconciled because of a change.

    `is_owned` says that the object with this key owns the changed object, or that the change may be the effect of a
    patch. Any thread may read and call `track`.
    """

    def __init__(self, settings: Settings, client: AsyncClient, changed: Callable[[Key, int, bool], None]) -> None:
        self.caches: dict[Kind, Cache[Stored]] = {}
        self._settings = settings
        self._changed = changed
        self._lock = threading.Lock()
        self._readers: dict[Query, set[Key]] = {}
        self._queries: dict[Key, set[Query]] = {}
        for kind in settings.kinds:
            namespace = settings.namespace if kind.NAMESPACED else ""
            cache = Cache(client, Stored, resource=type_name(kind), namespace=namespace, indexes={"owner": _owner_uid})
            cache.subscribe(partial(self._on_change, kind))
            self.caches[kind] = cache

    def track(self, reader: Key, query: Query) -> None:
        """Reconcile `reader` again when the query's result changes. Call this before reading, to miss no change."""
        with self._lock:
            self._readers.setdefault(query, set()).add(reader)
            self._queries.setdefault(reader, set()).add(query)

    def forget(self, reader: Key) -> None:
        with self._lock:
            for query in self._queries.pop(reader, ()):
                self._readers[query].remove(reader)
                if not self._readers[query]:
                    del self._readers[query]

    def _on_change(self, kind: Kind, old: Stored | None, new: Stored | None) -> None:
        obj, primary = new or old, self._settings.kind
        assert obj is not None
        keys = {(obj.namespace, obj.name)} if kind is primary else set()
        with self._lock:
            for query in (kind, obj.namespace, obj.name), (kind, obj.namespace, ""), (kind, "", ""):
                keys.update(self._readers.get(query, ()))
        owners = {
            (obj.namespace if primary.NAMESPACED else "", owner.name)
            for version in (old, new)
            if version is not None and (owner := version.metadata.controller) and owner.kind == primary.KIND
            if kind in self._settings.owns
        }
        is_same_spec = old is not None and new is not None and old.metadata.generation == new.metadata.generation > 0
        if is_same_spec and kind in self._settings.permissions:  # such as the progress of a rollout
            owners |= keys
        for key in sorted(keys | owners):
            self._changed(key, self.caches[kind].change_revision, key in owners)


def _owner_uid(obj: Stored) -> tuple[str, ...]:
    return (owner.uid,) if (owner := obj.metadata.controller) else ()
