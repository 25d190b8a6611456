"""A member's one cache of health. The metric and the problem recorder both read and fill it.

An entry has the results for one kind in one namespace, and the stamps of the scopes that the rules have read. It holds
until a stamp differs, a deadline passes, or a kind's definition changes. Each reader checks an entry against its own
snapshot, so readers may be at different revisions. Entries never change, so readers may be in different threads.
"""

from __future__ import annotations

import datetime as dt
import logging
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

from steersman_control.insight.health.cluster import Cluster
from steersman_control.insight.health.judge import survey
from steersman_control.insight.health.result import NOT_JUDGED, Health, State
from steersman_control.insight.health.snapshot import Scope, Snapshot, Stamp, name_of
from steersman_control.insight.ref import Ref
from steersman_control.registry import Resource

log = logging.getLogger(__name__)


class Moment(NamedTuple):
    """When a reader took its snapshot: the time, and the generation of the registry."""

    time: dt.datetime
    generation: int


class Results(NamedTuple):
    """The health of one kind in one namespace, and what it depends on. It keeps no objects.

    Attributes:
        problems: the objects that are not fine. Their messages are left out, to save memory.
    """

    counts: Counter[State]
    problems: Sequence[tuple[Ref, Health]]
    stamps: Mapping[Scope, Stamp]
    moment: Moment
    deadline: dt.datetime | None


class HealthCache:
    """Judges a kind in a namespace, unless its last results still hold."""

    def __init__(self) -> None:
        self._entries: dict[Scope, Results] = {}

    def results(self, resource: Resource, namespace: str, snapshot: Snapshot, now: Moment) -> Results:
        scope = name_of(resource), namespace
        results = self._entries.get(scope)
        if results is None or not _is_current(results, snapshot, now):
            results = _judge(resource, namespace, snapshot, now)
            self._entries[scope] = results
        return results

    def forget(self, is_gone: Callable[[Scope], bool]) -> None:
        """Free the entries of kinds and namespaces that no longer exist."""
        for scope in filter(is_gone, self._entries.copy()):
            self._entries.pop(scope, None)


def _is_current(results: Results, snapshot: Snapshot, now: Moment) -> bool:
    if results.moment.generation != now.generation:
        return False
    if now.time < results.moment.time:  # the clock has jumped back, or another reader is ahead
        return False
    if results.deadline is not None and results.deadline <= now.time:
        return False
    return all(snapshot.stamp(scope) == stamp for scope, stamp in results.stamps.items())


def _judge(resource: Resource, namespace: str, snapshot: Snapshot, now: Moment) -> Results:
    snapshot.reads = set()
    cluster = Cluster(snapshot, now.time)
    try:
        judged = list(survey(resource, namespace, cluster))
    except Exception:
        # A malformed object must not hide the health of other kinds, nor make its own kind look fine.
        log.exception("cannot judge the health of %s in namespace %r", resource.qualified, namespace)
        judged = [(subject, NOT_JUDGED) for subject in _stored_refs(resource, namespace, snapshot)]
    counts = Counter(health.state for _, health in judged)
    problems = [(subject, health._replace(message="")) for subject, health in judged if health.state is not State.FINE]
    stamps = {scope: snapshot.stamp(scope) for scope in snapshot.reads}
    return Results(counts, problems, stamps, now, cluster.next_deadline)


def _stored_refs(resource: Resource, namespace: str, snapshot: Snapshot) -> Iterator[Ref]:
    """Name the objects by their keys, without decoding them."""
    snapshot.reads.add((name_of(resource), namespace))
    for kv in snapshot.stored_in(name_of(resource), namespace):
        yield Ref.to(resource.api_version, resource.kind, namespace, kv.key.rpartition("/")[2])
