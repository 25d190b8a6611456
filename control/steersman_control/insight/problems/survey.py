"""One look at a namespace. It takes the health of each kind from the cache, and reads only what has changed."""

from __future__ import annotations

import asyncio
import datetime as dt
import logging
from collections.abc import Callable, Mapping, Sequence, Set
from functools import partial
from itertools import starmap
from typing import Final, NamedTuple

import msgspec

from steersman.types import Event
from steersman_control.insight.health import Cluster, judged_kinds
from steersman_control.insight.health.cache import HealthCache, Moment, Results
from steersman_control.insight.health.snapshot import SEARCH, Scope, Snapshot, Stamp, name_of, needed_kinds
from steersman_control.insight.inloop import in_loop
from steersman_control.insight.problems import signs
from steersman_control.insight.problems.episodes import Episodes, Look
from steersman_control.insight.problems.record import Change, Record, Subject, milliseconds
from steersman_control.insight.problems.signs import Failure, Sign, Warned
from steersman_control.registry import Registry, Resource
from steersman_control.store.encryption import is_encrypted
from steersman_control.store.history import History
from steersman_control.store.interface import CompactedError, KeyValue, Range

log = logging.getLogger(__name__)

PAGE: Final = 500  # objects, which take the event loop 1 to 2 ms
# Estimates of CPU time.
COST_S_PER_LOOK: Final = 1e-3  # also of one look into the history
COST_S_PER_BYTE: Final = 2e-8


class Result(NamedTuple):
    """The health of one kind at the last look, and its signs."""

    health: Results
    signs: Sequence[Sign]


class _LazySnapshot(Snapshot):
    """Reads only the kinds and namespaces that a rule asks for.

    Attributes:
        bytes_read: measures the cost of a survey.
        unchanged: the stamps of the scopes that have had no write since the last look. Checking them reads nothing.
    """

    def __init__(self, kinds: Sequence[Resource], read_page: Callable[[str, str], Range]) -> None:
        super().__init__([(resource, ()) for resource in kinds])
        self._kinds = {name_of(resource): resource for resource in kinds}
        self._read_page = read_page
        self._scopes: dict[Scope, Sequence[KeyValue]] = {}
        self._read_error: Exception | None = None
        self.bytes_read = 0
        self.unchanged: dict[Scope, Stamp] = {}

    def stamp(self, scope: Scope) -> Stamp:
        if self._read_error is not None:
            raise self._read_error  # judging has caught it, and that result must not be cached
        was_read = (scope[0].removesuffix(SEARCH), scope[1]) in self._scopes
        return self.unchanged[scope] if scope in self.unchanged and not was_read else super().stamp(scope)

    def stored_in(self, kind: str, namespace: str) -> Sequence[KeyValue]:
        if (kind, namespace) not in self._scopes:
            try:
                self._scopes[kind, namespace] = self._read(kind, namespace)
            except Exception as error:
                self._read_error = error
                raise
        return self._scopes[kind, namespace]

    def _read(self, kind: str, namespace: str) -> Sequence[KeyValue]:
        resource = self._kinds.get(kind)
        if resource is None or resource.namespaced != bool(namespace):
            return ()
        kvs: list[KeyValue] = []
        while True:
            page = self._read_page(resource.namespace_prefix(namespace), kvs[-1].key if kvs else "")
            kvs += page.kvs
            if not page.more:
                break
        self.bytes_read += sum(len(kv.value) for kv in kvs)
        return [kv for kv in kvs if not is_encrypted(kv.value)]


def _read_page(loop: asyncio.AbstractEventLoop, history: History, revision: int, prefix: str, after: str) -> Range:
    return in_loop(loop, lambda: history.range(prefix, revision, limit=PAGE, after=after))


class Survey:
    """Reads a namespace at one revision. Create it in the event loop, and call `run` in a thread."""

    def __init__(
        self, namespace: str, history: History, registry: Registry, cache: HealthCache, revision: int, now: dt.datetime
    ) -> None:
        self._namespace = namespace
        self._history = history
        self._registry = registry
        self._cache = cache
        self._generation = registry.generation
        self._revision = revision
        self._now = now
        self._loop = asyncio.get_running_loop()
        self._kinds = needed_kinds(registry.by_prefix.values())
        # A bound method would form a cycle, which keeps all that was read until the cycle collector's next full run.
        self._snapshot = _LazySnapshot(self._kinds, partial(_read_page, self._loop, history, revision))
        self._looks = 1

    @property
    def cost_s(self) -> float:
        return self._looks * COST_S_PER_LOOK + self._snapshot.bytes_read * COST_S_PER_BYTE

    def run(
        self,
        results: dict[str, Result],
        changed: Set[Scope],
        writes: Mapping[str, int],
        episodes: Episodes,
        stored: Mapping[str, Record],
    ) -> None:
        """Update the `results` of each kind, and show them to `episodes`. `writes` may have reported failures."""
        self._judge(results, changed)
        look = Look(
            milliseconds(self._now),
            self._revision,
            [sign for result in results.values() for sign in result.signs],
            sorted(filter(None, starmap(self._failure, writes.items())), key=lambda failure: failure.revision),
            self._warnings,
            self._change_before,
        )
        episodes.observe(look, stored)

    def _judge(self, results: dict[str, Result], changed: Set[Scope]) -> None:
        kinds = {name_of(resource): resource for resource in judged_kinds(self._kinds)}
        if removed := results.keys() - kinds.keys():
            self._cache.forget(lambda scope: scope[0] in removed)
        for kind in removed:
            del results[kind]
        for result in results.values():
            for scope in result.health.stamps.keys() - changed:
                self._snapshot.unchanged[scope] = result.health.stamps[scope]
        now = Moment(self._now, self._generation)
        for kind, resource in kinds.items():
            last = results.get(kind)
            if last is None and (kind, self._namespace) not in changed:
                continue  # the namespace has no such objects
            health = self._cache.results(resource, self._namespace, self._snapshot, now)
            if last is None or health is not last.health:
                results[kind] = Result(health, self._signs(resource, health))

    def _signs(self, resource: Resource, health: Results) -> Sequence[Sign]:
        cluster = Cluster(self._snapshot, self._now)
        try:
            return tuple(signs.of_kind(self._registry, resource, health.problems, cluster))
        except msgspec.DecodeError as error:  # a malformed object must not hide the problems of other kinds
            log.warning("cannot record the problems of %s in namespace %r: %s", resource.kind, self._namespace, error)
            return ()

    def _warnings(self) -> list[Warned]:
        events = self._snapshot.stored_in(name_of(Event), self._namespace or "default")
        return signs.warnings(events, self._namespace, self._now)

    def _failure(self, key: str, revision: int) -> Failure | None:
        from steersman_control.insight.problems import past  # noqa: PLC0415 - only at the first problem

        self._looks += 1
        view = past.view_at(self._history, self._registry, self._loop, revision, self._now)
        try:
            return past.failure_at(view, self._registry, key)
        except (CompactedError, msgspec.DecodeError):
            return None

    def _change_before(self, subject: Subject, start: int, revision: int) -> Change | None:
        from steersman_control.insight.problems import past  # noqa: PLC0415 - only at the first problem

        self._looks += 1
        view = past.view_at(self._history, self._registry, self._loop, max(revision, self._history.oldest), self._now)
        try:
            return past.change_before(view, self._namespace, subject, start)
        except CompactedError:
            return None
        finally:
            view.close()
