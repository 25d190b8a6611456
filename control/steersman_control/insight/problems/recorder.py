"""The leader's task that records problems.

It watches the store, and judges only the kinds and namespaces that a write can have affected. An idle cluster costs
nothing. The pauses between two looks grow with the bytes that a look has read, which bounds the share of the CPU.
A failure during a pause is not missed: the write that reported it is judged later, in the history.

Judging runs in a thread, and reads the store through the event loop.

After a rollback and the next upgrade, the leader deletes the records that have become obsolete meanwhile.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import defaultdict
from collections.abc import Sequence
from contextlib import aclosing
from dataclasses import dataclass, field
from typing import Final

from steersman._wallclock import Alarm
from steersman.clock import Clock
from steersman.types.meta import PartialObject
from steersman_common.process.cancellation import cancel_all
from steersman_control.insight.health import judged_kinds
from steersman_control.insight.health.cache import HealthCache
from steersman_control.insight.health.snapshot import Scope, name_of, needed_kinds, scopes_of
from steersman_control.insight.problems import bounds, signs
from steersman_control.insight.problems.episodes import Episodes
from steersman_control.insight.problems.record import (
    PREFIX,
    decoded,
    milliseconds,
    namespace_of,
    prefix_of,
)
from steersman_control.insight.problems.survey import COST_S_PER_LOOK, Result, Survey
from steersman_control.registry import Registry, Resource
from steersman_control.registry.kinds.core import NAMESPACES
from steersman_control.store.history import History
from steersman_control.store.interface import Cause, Delete, Event, Put, Store, StoreError, Txn

log = logging.getLogger(__name__)

CAUSE: Final = Cause(0, "problem-recorder")
REPLAYED: Final = 2_000  # revisions before its term in which a leader looks for failures that were not recorded
DELAY_S: Final = 1.0  # lets one look handle a burst of writes
COST_S_PER_RECORD: Final = 2e-6  # of checking the bounds
NAMESPACE_PAUSE: Final = 100  # times the cost of its last look
OVERALL_PAUSE: Final = 30  # the same between any two looks,
MAX_OVERALL_PAUSE_S: Final = 5.0  # but one large namespace must not hold up the others for long
MAX_FAILURES: Final = 200  # of one namespace between two looks
SWEEP_S: Final = 3600.0  # between two searches for expired records
RETRY_S: Final = 30.0
WRITES_PER_TXN: Final = 50  # etcd accepts 128


@dataclass(slots=True)
class _Namespace:
    """What the recorder knows about a namespace, or about the cluster-scoped objects. Times are monotonic."""

    changed: set[Scope] = field(default_factory=set)
    failures: dict[str, int] = field(default_factory=dict)  # revisions by store key
    results: dict[str, Result] = field(default_factory=dict)
    foreign_reads: set[Scope] = field(default_factory=set)
    episodes: Episodes | None = None
    rests_until: float = 0.0


class Recorder:
    """Records problems for one term."""

    def __init__(self, store: Store, history: History, registry: Registry, clock: Clock, cache: HealthCache) -> None:
        self._store = store
        self._history = history
        self._registry = registry
        self._clock = clock
        self._cache = cache
        self._namespaces: dict[str, _Namespace] = defaultdict(_Namespace)
        self._due: dict[str, float] = {}  # when to look at a namespace, in monotonic time
        self._readers: dict[Scope, set[str]] = defaultdict(set)  # the other namespaces whose results depend on a scope
        self._kinds: dict[str, Resource] = {}  # by their prefixes
        self._wake = asyncio.Event()

    async def run(self, replayed: int = REPLAYED) -> None:
        """Record problems until cancelled. Raises StoreError if the watch fails."""
        self._kinds = {resource.prefix: resource for resource in needed_kinds(self._registry.by_prefix.values())}
        after = max(self._store.revision - replayed, self._store.compacted)
        tasks = [asyncio.create_task(self._watch(after)), asyncio.create_task(self._work())]
        try:
            await asyncio.gather(*tasks)
        finally:
            await cancel_all(*tasks)

    # --- what has changed ---

    async def _watch(self, after: int) -> None:
        async with aclosing(self._store.watch("", after)) as watch:
            async for batch in watch:
                scopes = [scope for write in batch.events for scope in self._note(write)]
                for scope in dict.fromkeys(scopes):
                    self._mark(scope)

    def _note(self, write: Event) -> Sequence[Scope]:
        """Remember a write that may report a failure, and return the scopes that the write has changed."""
        place = self._registry.resolve_key(write.key)
        if place is None:
            return ()
        resource, namespace, name = place
        if resource.prefix == NAMESPACES.prefix and write.deleted:
            self._schedule(name, DELAY_S)
        if resource.prefix not in self._kinds and not resource.is_custom:
            return ()
        failures = self._namespaces[namespace].failures
        if (len(failures) < MAX_FAILURES or write.key in failures) and signs.may_report_failure(resource, write):
            failures[write.key] = write.revision
        versions = (write.value or b"", write.previous.value if write.previous is not None else b"")
        return scopes_of(resource, namespace, versions)

    def _mark(self, scope: Scope) -> None:
        for namespace in (scope[1], *self._readers.get(scope, ())):
            self._namespaces[namespace].changed.add(scope)
            self._schedule(namespace, DELAY_S)

    def _schedule(self, namespace: str, delay_s: float) -> None:
        time = max(self._clock.monotonic() + delay_s, self._namespaces[namespace].rests_until)
        if time < self._due.get(namespace, math.inf):
            self._due[namespace] = time
            self._wake.set()

    async def _mark_existing(self, known: set[str]) -> None:
        """Mark the objects of the kinds that are not `known` yet. A new leader may still be loading custom kinds."""
        for resource in judged_kinds(self._registry.by_prefix.values()):
            if name_of(resource) in known:
                continue
            known.add(name_of(resource))
            after = ""
            while kvs := (await self._store.range(resource.prefix, limit=1, after=after)).kvs:
                namespace = kvs[0].key.removeprefix(resource.prefix).rpartition("/")[0]
                self._mark((name_of(resource), namespace))
                after = resource.namespace_prefix(namespace) + "\U0010ffff"
                await asyncio.sleep(0)

    # --- looking ---

    async def _work(self) -> None:
        alarm = Alarm(self._clock)
        known: set[str] = set()
        generation = -1
        next_sweep = 0.0
        while True:
            if generation != self._registry.generation:
                generation = self._registry.generation
                await self._mark_existing(known)
            now = self._clock.monotonic()
            if now >= next_sweep:
                next_sweep = now + SWEEP_S
                for namespace in {namespace_of(kv.key) for kv in self._store.present(PREFIX).kvs}:
                    self._schedule(namespace, DELAY_S)
            self._wake.clear()
            first = min(self._due, key=self._due.__getitem__, default=None)
            if first is not None and self._due[first] <= now:
                del self._due[first]
                cost_s = await self._look(first)
                await asyncio.sleep(min(cost_s * OVERALL_PAUSE, MAX_OVERALL_PAUSE_S))
            elif await alarm.wait(min((*self._due.values(), next_sweep)) - now, self._wake.wait):
                next_sweep = 0.0

    async def _look(self, namespace: str) -> float:
        """Judge a namespace and write its records. Return the estimated CPU time."""
        state = self._namespaces[namespace]
        identity = self._store.peek(NAMESPACES.key("", namespace)) if namespace else None
        uid = PartialObject.decode(identity.value).uid if identity is not None else ""
        exists = bool(uid) or not namespace
        now = self._clock.now()
        stored = decoded(self._store.present(prefix_of(namespace)).kvs)
        current = {
            key: record
            for key, record in stored.items()
            if exists and record.namespace_uid == uid and not record.is_expired(milliseconds(now))
        }
        await self._write(namespace, [Delete(key) for key in stored if key not in current])
        if not exists:
            self._forget(namespace)
            return COST_S_PER_LOOK
        if state.episodes is None or state.episodes.namespace_uid != uid:
            state.episodes = Episodes(namespace, uid, current)
        episodes = state.episodes
        changed, state.changed = state.changed, set()
        created = identity.create_revision if identity is not None else 0
        failures = {key: revision for key, revision in state.failures.items() if revision > created}
        state.failures = {}
        survey = Survey(namespace, self._history, self._registry, self._cache, self._store.revision, now)
        try:
            await asyncio.to_thread(survey.run, state.results, changed, failures, episodes, current)
        except Exception:
            # One namespace must not stop the records of all others.
            log.exception("cannot record the problems of namespace %r", namespace)
            state.changed |= changed
            self._schedule(namespace, RETRY_S)
            return survey.cost_s
        cost_s = survey.cost_s
        if due := episodes.due(milliseconds(now)):
            all_records = self._store.present(PREFIX).kvs
            cost_s += len(all_records) * COST_S_PER_RECORD
            if await self._write(namespace, await asyncio.to_thread(bounds.writes, all_records, due)):
                episodes.saved(due, milliseconds(now))
        self._plan(namespace, cost_s)
        return cost_s

    def _plan(self, namespace: str, cost_s: float) -> None:
        """Decide what leads to the next look at a namespace."""
        state = self._namespaces[namespace]
        state.rests_until = max(state.rests_until, self._clock.monotonic() + cost_s * NAMESPACE_PAUSE)
        if namespace in self._due:
            self._due[namespace] = max(self._due[namespace], state.rests_until)
        judged = [result.health for result in state.results.values()]
        reads = {scope for health in judged for scope in health.stamps if scope[1] != namespace}
        self._set_foreign_reads(namespace, reads)
        times = [milliseconds(health.deadline) for health in judged if health.deadline is not None]
        if state.episodes is not None and (next_look := state.episodes.next_look()) is not None:
            times.append(next_look)
        if times:
            self._schedule(namespace, max(min(times) / 1000 - self._clock.now().timestamp(), DELAY_S))

    def _set_foreign_reads(self, namespace: str, reads: set[Scope]) -> None:
        state = self._namespaces[namespace]
        for scope in state.foreign_reads - reads:
            self._readers[scope].discard(namespace)
        for scope in reads:
            self._readers[scope].add(namespace)
        state.foreign_reads = reads

    def _forget(self, namespace: str) -> None:
        self._set_foreign_reads(namespace, set())
        self._cache.forget(lambda scope: scope[1] == namespace)
        if namespace not in self._due:  # else a write has come meanwhile
            del self._namespaces[namespace]

    async def _write(self, namespace: str, writes: Sequence[Put | Delete]) -> bool:
        """Return whether the writes were made. If not, the next look repeats them."""
        try:
            for start in range(0, len(writes), WRITES_PER_TXN):
                await self._store.commit([Txn(tuple(writes[start : start + WRITES_PER_TXN]), CAUSE)])
        except StoreError as error:
            log.info("cannot write the problem records of namespace %r, will retry: %s", namespace, error)
            self._namespaces[namespace].rests_until = self._clock.monotonic() + RETRY_S
            self._schedule(namespace, RETRY_S)
            return False
        return True
