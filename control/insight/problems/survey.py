"""One look at a namespace. It judges only the kinds whose last results may be out of date."""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator, Mapping, Sequence, Set
from contextlib import suppress
from typing import Final, NamedTuple

from control.insight.health import Cluster, judged_kinds
from control.insight.health.snapshot import Scope, Snapshot, name_of, needed_kinds
from control.insight.problems import authors, signs
from control.insight.problems.episodes import Episodes, Look
from control.insight.problems.record import Change, Record, Subject, milliseconds
from control.insight.problems.signs import Failure, Sign, Warned
from control.insight.why.cluster.view import View
from control.store.encryption import is_encrypted
from control.store.interface import CompactedError, KeyValue
from steersman.types import Event

# Estimates of CPU time.
COST_S_PER_LOOK: Final = 1e-3  # also of one look into the history
COST_S_PER_BYTE: Final = 2e-8


class Result(NamedTuple):
    """The signs of one kind. They hold until one of the scopes changes, or until the deadline."""

    signs: Sequence[Sign]
    reads: frozenset[Scope]
    deadline: dt.datetime | None


class _LazySnapshot(Snapshot):
    """Reads only the kinds and namespaces that a rule asks for.

    Attributes:
        bytes_read: measures the cost of a survey.
    """

    def __init__(self, view: View) -> None:
        super().__init__([(resource, ()) for resource in needed_kinds(view.kinds())])
        self._view = view
        self.bytes_read = 0

    def stored_in(self, kind: str, namespace: str) -> Sequence[KeyValue]:
        resource = self._view.resource(kind)
        if resource is None or resource.namespaced != bool(namespace):
            return ()
        kvs = [kv for kv in self._view.stored(resource, namespace) if not is_encrypted(kv.value)]
        self.bytes_read += sum(len(kv.value) for kv in kvs)
        return kvs


class Survey:
    """Reads a namespace through a view.

    Args:
        oldest: the oldest revision in the history.
    """

    def __init__(self, view: View, namespace: str, oldest: int) -> None:
        self._view = view
        self._namespace = namespace
        self._oldest = oldest
        self._snapshot = _LazySnapshot(view)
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
        view = self._view
        self._judge(results, changed)
        look = Look(
            milliseconds(view.now),
            view.revision,
            [sign for result in results.values() for sign in result.signs],
            list(self._failures(writes)),
            self._warnings,
            self._change_before,
        )
        episodes.observe(look, stored)

    def _judge(self, results: dict[str, Result], changed: Set[Scope]) -> None:
        view = self._view
        kinds = {name_of(resource): resource for resource in judged_kinds(view.kinds())}
        for kind in results.keys() - kinds.keys():
            del results[kind]
        for kind, resource in kinds.items():
            last = results.get(kind, Result((), frozenset([(kind, self._namespace)]), None))
            if last.reads.isdisjoint(changed) and (last.deadline is None or last.deadline > view.now):
                continue
            self._snapshot.reads = set()
            cluster = Cluster(self._snapshot, view.now)
            found = tuple(signs.of_kind(view, resource, self._namespace, cluster))
            results[kind] = Result(found, frozenset(self._snapshot.reads), cluster.next_deadline)

    def _failures(self, writes: Mapping[str, int]) -> Iterator[Failure]:
        for key, revision in sorted(writes.items(), key=lambda write: write[1]):
            self._looks += 1
            place = self._view.resolve_key(key)
            with suppress(CompactedError):
                if place is not None and (failure := signs.of_write(self._view.at(revision), *place)):
                    yield failure

    def _warnings(self) -> list[Warned]:
        events = self._snapshot.stored_in(name_of(Event), self._namespace or "default")
        return signs.warnings(events, self._namespace, self._view.now)

    def _change_before(self, subject: Subject, start: int, revision: int) -> Change | None:
        self._looks += 1
        try:
            return authors.change_before(self._view.at(max(revision, self._oldest)), self._namespace, subject, start)
        except CompactedError:
            return None
