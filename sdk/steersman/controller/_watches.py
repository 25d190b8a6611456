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
    """Calls `changed(key, revision, may_be_echo)` for each object that must be reconciled because of a change.

    An echo is a change that follows from the controller's own writes. A controller that does not converge keeps
    causing them, so they do not end its back-off. Any thread may read and call `track`.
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
        obj = new or old
        assert obj is not None
        affected = self._readers_of(kind, obj)
        if kind is self._settings.kind:
            affected.add((obj.namespace, obj.name))
        owners = self._owners_of(kind, old) | self._owners_of(kind, new)
        # A patch of an object that is not owned has echoes too, such as the progress of a rollout.
        may_follow_patch = kind in self._settings.permissions and _has_same_spec(old, new)
        for key in sorted(affected | owners):
            may_be_echo = key in owners or may_follow_patch
            self._changed(key, self.caches[kind].change_revision, may_be_echo)

    def _readers_of(self, kind: Kind, obj: Stored) -> set[Key]:
        """Return the reconciled objects that have read this object, or have listed its kind."""
        readers: set[Key] = set()
        with self._lock:
            for query in (kind, obj.namespace, obj.name), (kind, obj.namespace, ""), (kind, "", ""):
                readers.update(self._readers.get(query, ()))
        return readers

    def _owners_of(self, kind: Kind, obj: Stored | None) -> set[Key]:
        """Return the reconciled object that controls this object, if there is one."""
        primary = self._settings.kind
        if obj is None or kind not in self._settings.owns:
            return set()
        owner = obj.metadata.controller
        if owner is None or owner.kind != primary.KIND:
            return set()
        return {(obj.namespace if primary.NAMESPACED else "", owner.name)}


def _has_same_spec(old: Stored | None, new: Stored | None) -> bool:
    """Whether a change has left the generation as it was. Some kinds have no generation."""
    return old is not None and new is not None and old.metadata.generation == new.metadata.generation > 0


def _owner_uid(obj: Stored) -> tuple[str, ...]:
    return (owner.uid,) if (owner := obj.metadata.controller) else ()
