"""Exports the health of all objects. The workload alerts read it.

Only objects that are not fine get a series, and there are at most MAX_SERIES of them. The results for a kind and a
namespace are reused until an object that they depend on changes, or until a deadline passes. A scrape of an idle cluster
therefore decodes nothing.
"""

from __future__ import annotations

import asyncio
import datetime as dt
import logging
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from control.insight.health import Cluster, Health, Reason, State, judged_kinds, survey
from control.insight.health.snapshot import SEARCH, Scope, Snapshot, Stamp, Stored, name_of, needed_kinds, stamp_of
from control.insight.ref import Ref
from control.insight.state.families import GAUGE, format_labels
from control.registry import Registry, Resource
from control.store.interface import KeyValue
from steersman.clock import Clock

log = logging.getLogger(__name__)

HEALTH: Final = "steersman_object_health"
OBJECTS: Final = "steersman_objects_by_health"
DROPPED: Final = "steersman_object_health_dropped_series"
MAX_SERIES: Final = 2000
MAX_PODS_OF_ORIGIN: Final = 3  # these stand for all pods that one workload or node has in trouble in a namespace
HELP: Final = {
    HEALTH: (
        "Constant 1 for an object whose state is not fine. `origin` is the object in which its problem starts. "
        f"There are at most {MAX_SERIES} series, and {MAX_PODS_OF_ORIGIN} for the pods of one origin."
    ),
    OBJECTS: "The number of objects in each state of health.",
    DROPPED: f"The number of series that {HEALTH} leaves out because of its limit.",
}
NO_OBJECTS: Final[Stamp] = (0, 0)


class _Problem(NamedTuple):
    group: str
    subject: Ref
    health: Health


class _Results(NamedTuple):
    """The results for one kind in one namespace, and what they depend on."""

    counts: Counter[State]
    problems: Sequence[_Problem]
    stamps: Mapping[Scope, Stamp]
    deadline: dt.datetime | None


class HealthMetrics:
    """Renders the health metrics from a member's local state.

    Args:
        read: returns the stored objects of a kind.
    """

    def __init__(self, registry: Registry, read: Callable[[Resource], Sequence[KeyValue]], clock: Clock) -> None:
        self._registry = registry
        self._read = read
        self._clock = clock
        self._lock = asyncio.Lock()
        self._last: _Round | None = None
        self._generation = registry.generation

    async def text(self) -> bytes:
        """The current lines of the metrics."""
        async with self._lock:
            now = self._clock.now()
            if self._generation != self._registry.generation or (self._last is not None and now < self._last.now):
                self._last = None  # a definition has changed, or the clock has jumped back
            self._generation = self._registry.generation
            kinds = needed_kinds(self._registry.by_prefix.values())
            stored = [(resource, self._read(resource)) for resource in kinds]
            this_round = _Round(now)
            await asyncio.to_thread(this_round.judge, stored, self._last or _Round(now))
            self._last = this_round
            return _text(this_round.results.values(), _groups_by_kind(self._registry))


class _Round:
    """The results of one scrape. It keeps no objects."""

    def __init__(self, now: dt.datetime) -> None:
        self.now = now
        self.results: dict[Scope, _Results] = {}
        self._kind_stamps: dict[str, Stamp] = {}
        self._stamps: dict[str, Mapping[str, Stamp]] = {}  # by kind and namespace

    def judge(self, stored: Stored, last: _Round) -> None:
        """Fill in the results, with those of the last round that are still current."""
        snapshot = Snapshot(stored)
        for resource, kvs in stored:
            kind = name_of(resource)
            self._kind_stamps[kind] = stamp_of(kvs)
            if last._kind_stamps.get(kind) == self._kind_stamps[kind]:
                self._stamps[kind] = last._stamps[kind]
            else:
                groups = snapshot.by_namespace(kind)
                self._stamps[kind] = {namespace: stamp_of(group) for namespace, group in groups.items()}
        kinds_by_namespace: dict[str, list[Resource]] = defaultdict(list)
        for resource in judged_kinds(resource for resource, _ in stored):
            for namespace in self._stamps[name_of(resource)]:
                kinds_by_namespace[namespace].append(resource)
        for namespace, resources in kinds_by_namespace.items():
            for resource in resources:
                scope = name_of(resource), namespace
                results = last.results.get(scope)
                if results is None or not self._is_current(results, snapshot):
                    results = self._judge_kind(resource, namespace, snapshot)
                self.results[scope] = results
            snapshot.forget_decoded()

    def _stamp(self, scope: Scope, snapshot: Snapshot) -> Stamp:
        kind, namespace = scope
        if SEARCH in kind:
            return stamp_of(snapshot.matches(scope))
        return self._stamps[kind].get(namespace, NO_OBJECTS)

    def _is_current(self, results: _Results, snapshot: Snapshot) -> bool:
        if results.deadline is not None and results.deadline <= self.now:
            return False
        return all(self._stamp(scope, snapshot) == stamp for scope, stamp in results.stamps.items())

    def _judge_kind(self, resource: Resource, namespace: str, snapshot: Snapshot) -> _Results:
        snapshot.reads = set()
        cluster = Cluster(snapshot, self.now)
        counts: Counter[State] = Counter()
        problems = []
        try:
            for subject, health in survey(resource, namespace, cluster):
                counts[health.state] += 1
                if health.state is not State.FINE:
                    problems.append(_Problem(resource.group, subject, health._replace(message="")))
        except Exception:
            # A malformed object must not break the whole page.
            log.exception("cannot judge the health of %s in namespace %r", resource.qualified, namespace)
        stamps = {scope: self._stamp(scope, snapshot) for scope in snapshot.reads}
        return _Results(counts, _representatives(problems), stamps, cluster.next_deadline)


def _representatives(problems: Sequence[_Problem]) -> list[_Problem]:
    """Leave out most pods of one origin. The choice is stable, because an alert's timer ends with its series."""
    seen: Counter[Ref | None] = Counter()
    chosen = []
    for problem in sorted(problems, key=_priority):
        if (problem.group, problem.subject.kind) == ("", "Pod"):
            seen[problem.health.origin] += 1
            if seen[problem.health.origin] > MAX_PODS_OF_ORIGIN:
                continue
        chosen.append(problem)
    return chosen


def _priority(problem: _Problem) -> tuple[bool, bool, bool, Ref]:
    """Failed pods are kept for a long time, and must not take the place of those that fail now."""
    is_pod = problem.subject.kind == "Pod"
    has_ended = is_pod and problem.health.reason is Reason.FAILED
    return problem.health.state is not State.WRONG, is_pod, has_ended, problem.subject


def _fair_share(problems: Iterable[_Problem]) -> list[_Problem]:
    """Choose MAX_SERIES problems from the namespaces in turn, so that one namespace cannot silence the others."""
    by_namespace: dict[str, list[_Problem]] = defaultdict(list)
    for problem in problems:
        by_namespace[problem.subject.namespace].append(problem)
    turns = [turn for group in by_namespace.values() for turn in enumerate(sorted(group, key=_priority))]
    turns.sort(key=lambda turn: turn[0])
    return [problem for _, problem in turns[:MAX_SERIES]]


def _text(results: Iterable[_Results], groups: Mapping[str, set[str]]) -> bytes:
    counts: Counter[State] = Counter()
    problems: list[_Problem] = []
    for result in results:
        counts.update(result.counts)
        problems += result.problems
    lines = _header(OBJECTS)
    lines += [f'{OBJECTS}{{state="{state}"}} {counts[state]}\n' for state in State]
    lines += [*_header(DROPPED), f"{DROPPED} {max(0, len(problems) - MAX_SERIES)}\n"]
    lines += _header(HEALTH) if problems else []
    for group, subject, health in _fair_share(problems):
        labels = {
            "group": group,
            "kind": subject.kind,
            "namespace": subject.namespace,
            "name": subject.name,
            "state": health.state,
            "reason": health.reason,
            "object": _label(subject, groups),
            "origin": _label(health.origin or subject, groups),
        }
        lines.append(f"{HEALTH}{{{format_labels(labels)}}} 1\n")
    return "".join(lines).encode()


def _groups_by_kind(registry: Registry) -> dict[str, set[str]]:
    groups: dict[str, set[str]] = {}
    for resource in registry.by_prefix.values():
        groups.setdefault(resource.kind, set()).add(resource.group)
    return groups


def _label(ref: Ref, groups: Mapping[str, set[str]]) -> str:
    """Name an object as `steer why` takes it. The group is added only if another group has a kind of that name."""
    is_ambiguous = ref.group and groups.get(ref.kind, set()) - {ref.group}
    kind = f"{ref.kind}.{ref.group}" if is_ambiguous else ref.kind
    return f"{kind.lower()}/{ref.name}"


def _header(name: str) -> list[str]:
    return [f"# HELP {name} {HELP[name]}\n", f"# TYPE {name} {GAUGE}\n"]
