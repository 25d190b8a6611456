"""The data source for answers: the state at one revision, limited to what the caller may read.

`StateSource` reads a member's local state, and must run on the event loop. A `View` in another thread uses `LoopSource`,
which runs each read as a short callback on that loop. A query over thousands of objects therefore blocks no other work.
"""

from __future__ import annotations

import asyncio
import datetime as dt
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple, TypeVar

from steersman.types import KubeObject
from steersman_common.components import switches
from steersman_control.insight.inloop import in_loop
from steersman_control.registry import Resource
from steersman_control.store.encryption import is_encrypted
from steersman_control.store.history import History, PastWrite
from steersman_control.store.index import Index, IndexName
from steersman_control.store.interface import Cause, CompactedError, FutureRevisionError, KeyValue

R = TypeVar("R")
PAGE: Final = 500  # objects per read, which takes the event loop 1 to 2 ms
REVISIONS_PER_SEARCH: Final = 5_000  # revisions per read, which blocks the event loop about as long as a page

IsAllowed = Callable[[str, Resource, str, str], bool]  # verb, resource, namespace, name
# Takes the same arguments, and returns the oldest revision that the caller may see.
FirstVisible = Callable[[str, Resource, str, str], int]
RevisionFilter = Callable[[int, Cause], bool]  # a revision, and its cause


class Written(NamedTuple):
    """A revision, with its cause, its time and the keys that it changed."""

    revision: int
    cause: Cause
    time: dt.datetime
    keys: tuple[str, ...]


class StateSource:
    """Reads a member's state at one revision. A read raises PermissionError if the caller may not make it."""

    def __init__(
        self,
        history: History,
        index: Index | None,
        is_allowed: IsAllowed,
        revision: int,
        newest: Callable[[], int],
        first_visible: FirstVisible = lambda *_: 0,
    ) -> None:
        self._history = history
        self._index = index
        self._is_allowed = is_allowed
        self._newest = newest
        self._first_visible = first_visible
        self.revision = revision

    def one(self, resource: Resource, namespace: str, name: str) -> KeyValue | None:
        self._require("get", resource, namespace, name)
        if self.revision < self._first_visible("get", resource, namespace, name):
            return None
        kv = self._history.get(resource.key(namespace, name), self.revision)
        return None if kv is None or is_encrypted(kv.value) else kv

    def ingress_switch(self, namespaces: Resource) -> Mapping[str, str]:
        """Return the annotations of kube-system that switch off the built-in proxies. This needs no permission."""
        kv = self._history.get(namespaces.key("", "kube-system"), self.revision)
        if kv is None or is_encrypted(kv.value):
            return {}
        return switches.without_evidence(switches.INGRESS, KubeObject.decode(kv.value).metadata.annotations)

    def keys(self, resource: Resource, namespace: str, index: IndexName, value: str) -> Sequence[str] | None:
        """Return the keys that an index has for a value, or None if no index is available."""
        self._require("list", resource, namespace)
        if self._index is None or self.revision != self._newest():
            return None  # indexes know the newest state only
        prefix = resource.namespace_prefix(namespace)
        return self._index.lookup(prefix, index, value)

    def page(self, resource: Resource, namespace: str, after: str) -> Sequence[KeyValue]:
        """Return the next objects in key order. The last page has fewer than PAGE objects."""
        self._require("list", resource, namespace)
        if self.revision < self._first_visible("list", resource, namespace, ""):
            return ()
        prefix = resource.namespace_prefix(namespace)
        return self._history.range(prefix, self.revision, limit=PAGE, after=after).kvs

    def differences(self, resource: Resource, namespace: str, later: int) -> Mapping[str, KeyValue | None] | None:
        """Return the objects that differ at a `later` revision, as they are at this one, by key.

        The result is None if the objects must be listed instead.
        """
        self._require("list", resource, namespace)
        is_visible = self.revision >= self._first_visible("list", resource, namespace, "")
        if not is_visible or later - self.revision > REVISIONS_PER_SEARCH:
            return None
        keys = self._history.written_keys(resource.namespace_prefix(namespace), self.revision, later)
        return {key: self._history.get(key, self.revision) for key in keys} if len(keys) <= PAGE else None

    def search_page(self, resource: Resource, markers: Sequence[bytes], after: str) -> tuple[str, Sequence[KeyValue]]:
        """Search one page of all namespaces for objects that contain a marker, and that the caller may get or list.

        Return the next value for `after` ("" at the end), and the matches.
        """
        page = self._history.range(resource.prefix, self.revision, limit=PAGE, after=after).kvs
        matches = [kv for kv in page if any(marker in kv.value for marker in markers) and self._may_read(resource, kv)]
        return (page[-1].key if len(page) == PAGE else ""), matches

    def _may_read(self, resource: Resource, kv: KeyValue) -> bool:
        namespace, _, name = kv.key.removeprefix(resource.prefix).rpartition("/")
        requests = (("get", resource, namespace, name), ("list", resource, namespace, ""))
        return any(
            self._is_allowed(*request) and self.revision >= self._first_visible(*request) for request in requests
        )

    def writes(self, resource: Resource, namespace: str, name: str) -> Sequence[PastWrite]:
        """Return an object's retained writes up to this revision, newest first."""
        self._require("get", resource, namespace, name)
        first = self._first_visible("get", resource, namespace, name)
        return [
            write
            for write in self._history.of(resource.key(namespace, name))
            if first <= write.kv.mod_revision <= self.revision and not is_encrypted(write.kv.value)
        ]

    def written(self, revision: int) -> Written | None:
        try:
            return Written(revision, *self._history.cause_of(revision))
        except (CompactedError, FutureRevisionError, KeyError):
            return None

    def search(self, after: int, predicate: RevisionFilter) -> tuple[int, Sequence[int]]:
        """Search one batch of revisions. Return the next value for `after` (0 at the end), and the matches."""
        next_after, matches = self._history.search(after, REVISIONS_PER_SEARCH, predicate)
        return (next_after if next_after < self.revision else 0), [
            revision for revision in matches if revision <= self.revision
        ]

    def at(self, revision: int) -> StateSource:
        return StateSource(self._history, self._index, self._is_allowed, revision, self._newest, self._first_visible)

    def _require(self, verb: str, resource: Resource, namespace: str, name: str = "") -> None:
        if not self._is_allowed(verb, resource, namespace, name):
            raise PermissionError(resource.qualified)


class LoopSource:
    """Wraps a source so that another thread can read it."""

    def __init__(self, source: StateSource, loop: asyncio.AbstractEventLoop) -> None:
        self._source = source
        self._loop = loop
        self.revision = source.revision

    def one(self, resource: Resource, namespace: str, name: str) -> KeyValue | None:
        return self._call_in_loop(self._source.one, resource, namespace, name)

    def ingress_switch(self, namespaces: Resource) -> Mapping[str, str]:
        return self._call_in_loop(self._source.ingress_switch, namespaces)

    def keys(self, resource: Resource, namespace: str, index: IndexName, value: str) -> Sequence[str] | None:
        return self._call_in_loop(self._source.keys, resource, namespace, index, value)

    def page(self, resource: Resource, namespace: str, after: str) -> Sequence[KeyValue]:
        return self._call_in_loop(self._source.page, resource, namespace, after)

    def differences(self, resource: Resource, namespace: str, later: int) -> Mapping[str, KeyValue | None] | None:
        return self._call_in_loop(self._source.differences, resource, namespace, later)

    def search_page(self, resource: Resource, markers: Sequence[bytes], after: str) -> tuple[str, Sequence[KeyValue]]:
        return self._call_in_loop(self._source.search_page, resource, markers, after)

    def writes(self, resource: Resource, namespace: str, name: str) -> Sequence[PastWrite]:
        return self._call_in_loop(self._source.writes, resource, namespace, name)

    def written(self, revision: int) -> Written | None:
        return self._call_in_loop(self._source.written, revision)

    def search(self, after: int, predicate: RevisionFilter) -> tuple[int, Sequence[int]]:
        return self._call_in_loop(self._source.search, after, predicate)

    def at(self, revision: int) -> LoopSource:
        return LoopSource(self._source.at(revision), self._loop)

    def _call_in_loop(self, read: Callable[..., R], *arguments: Any) -> R:
        return in_loop(self._loop, lambda: read(*arguments))


Source = StateSource | LoopSource
