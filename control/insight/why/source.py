"""The data source for answers: the state at one revision, limited to what the caller may read.

`StateSource` reads a member's own state. It belongs to the event loop; a `View` in another thread reads through `LoopSource`,
whose every read is a short turn of that loop. So a question about thousands of objects does not hold up other work.
"""

from __future__ import annotations

import asyncio
import datetime as dt
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from typing import Any, Final, NamedTuple, Protocol, TypeVar

from control.registry import Resource
from control.store.encryption import is_encrypted
from control.store.history import History, PastWrite
from control.store.index import IndexName
from control.store.interface import Cause, CompactedError, FutureRevisionError, KeyValue

R = TypeVar("R")
PAGE: Final = 500  # objects of one read: a millisecond or two of the event loop
REVISIONS_PER_SEARCH: Final = 5_000  # revisions looked at in one turn, likewise
READ_TIMEOUT_S: Final = 10.0  # for one read; a loop that takes longer has ended

IsAllowed = Callable[[str, Resource, str, str], bool]  # verb, resource, namespace, name
FirstVisible = Callable[[str, Resource, str, str], int]  # likewise; the oldest revision that the caller may see
RevisionFilter = Callable[[int, Cause], bool]  # a revision, and its cause


class Written(NamedTuple):
    """What a revision was."""

    revision: int
    cause: Cause
    time: dt.datetime
    keys: tuple[str, ...]


class Index(Protocol):
    """A query of a store's index: the keys of a resource for which something holds."""

    def lookup(self, resource: str, index: Any, value: str) -> Sequence[str]: ...


class Source(Protocol):
    """Reads raise PermissionError for what the caller may not see."""

    revision: int

    def one(self, resource: Resource, namespace: str, name: str) -> KeyValue | None:
        """An object, or None when it is not there."""
        ...

    def keys(self, resource: Resource, namespace: str, index: IndexName, value: str) -> Sequence[str] | None:
        """The keys of the objects that an index names; None: unknown."""
        ...

    def page(self, resource: Resource, namespace: str, after: str) -> Sequence[KeyValue]:
        """The next objects in key order; the last page has fewer than PAGE."""
        ...

    def writes(self, resource: Resource, namespace: str, name: str) -> Sequence[PastWrite]:
        """The writes of an object up to this revision, newest first, as far as they are remembered."""
        ...

    def written(self, revision: int) -> Written | None:
        """What a revision was; None: it is forgotten."""
        ...

    def search(self, after: int, wanted: RevisionFilter) -> tuple[int, Sequence[int]]:
        """Which of the revisions after one are wanted, and where to go on (0: nowhere)."""
        ...

    def at(self, revision: int) -> Source:
        """The same at another revision."""
        ...


class StateSource:
    """A member's state."""

    def __init__(
        self,
        history: History,
        index: Index | None,
        may: IsAllowed,
        revision: int,
        newest: Callable[[], int],
        first_visible: FirstVisible = lambda *_: 0,
    ) -> None:
        self._history = history
        self._index = index
        self._may = may
        self._newest = newest
        self._first_visible = first_visible
        self.revision = revision

    def one(self, resource: Resource, namespace: str, name: str) -> KeyValue | None:
        self._require("get", resource, namespace, name)
        if self.revision < self._first_visible("get", resource, namespace, name):
            return None
        kv = self._history.get(resource.key(namespace, name), self.revision)
        return None if kv is None or is_encrypted(kv.value) else kv

    def keys(self, resource: Resource, namespace: str, index: IndexName, value: str) -> Sequence[str] | None:
        self._require("list", resource, namespace)
        if self._index is None or self.revision != self._newest():
            return None  # indexes know the newest state only
        prefix = resource.namespace_prefix(namespace)
        return self._index.lookup(prefix, index, value)

    def page(self, resource: Resource, namespace: str, after: str) -> Sequence[KeyValue]:
        self._require("list", resource, namespace)
        if self.revision < self._first_visible("list", resource, namespace, ""):
            return ()
        prefix = resource.namespace_prefix(namespace)
        return self._history.range(prefix, self.revision, limit=PAGE, after=after).kvs

    def writes(self, resource: Resource, namespace: str, name: str) -> Sequence[PastWrite]:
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

    def search(self, after: int, wanted: RevisionFilter) -> tuple[int, Sequence[int]]:
        following, found = self._history.search(after, REVISIONS_PER_SEARCH, wanted)
        return (following if following < self.revision else 0), [one for one in found if one <= self.revision]

    def at(self, revision: int) -> StateSource:
        return StateSource(self._history, self._index, self._may, revision, self._newest, self._first_visible)

    def _require(self, verb: str, resource: Resource, namespace: str, name: str = "") -> None:
        if not self._may(verb, resource, namespace, name):
            raise PermissionError(resource.qualified)


class LoopSource:
    """Another source, read from outside its event loop."""

    def __init__(self, source: Source, loop: asyncio.AbstractEventLoop) -> None:
        self._source = source
        self._loop = loop
        self.revision = source.revision

    def one(self, resource: Resource, namespace: str, name: str) -> KeyValue | None:
        return self._turn(self._source.one, resource, namespace, name)

    def keys(self, resource: Resource, namespace: str, index: IndexName, value: str) -> Sequence[str] | None:
        return self._turn(self._source.keys, resource, namespace, index, value)

    def page(self, resource: Resource, namespace: str, after: str) -> Sequence[KeyValue]:
        return self._turn(self._source.page, resource, namespace, after)

    def writes(self, resource: Resource, namespace: str, name: str) -> Sequence[PastWrite]:
        return self._turn(self._source.writes, resource, namespace, name)

    def written(self, revision: int) -> Written | None:
        return self._turn(self._source.written, revision)

    def search(self, after: int, wanted: RevisionFilter) -> tuple[int, Sequence[int]]:
        return self._turn(self._source.search, after, wanted)

    def at(self, revision: int) -> LoopSource:
        return LoopSource(self._source.at(revision), self._loop)

    def _turn(self, read: Callable[..., R], *arguments: Any) -> R:
        return in_loop(self._loop, lambda: read(*arguments))


def in_loop(loop: asyncio.AbstractEventLoop, read: Callable[[], R]) -> R:
    """Call a function in an event loop, and wait for its result."""
    if asyncio._get_running_loop() is loop:  # noqa: SLF001 - a simulated loop runs the work of threads itself
        return read()
    answer: Future[R] = Future()

    def turn() -> None:
        try:
            answer.set_result(read())
        except Exception as error:
            answer.set_exception(error)

    loop.call_soon_threadsafe(turn)
    return answer.result(READ_TIMEOUT_S)
