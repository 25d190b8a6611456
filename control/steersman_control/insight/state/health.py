"""Exports the health of all objects. The alerts read it.

Only objects that are not fine get a series, and there are at most MAX_SERIES of them. The results come from the
member's cache of health, so a scrape of an idle cluster decodes nothing.
"""

from __future__ import annotations

import asyncio
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from steersman.clock import Clock
from steersman_control.insight.health import Health, Reason, State, judged_kinds
from steersman_control.insight.health.cache import HealthCache, Moment
from steersman_control.insight.health.snapshot import (
    SEARCH,
    Scope,
    Snapshot,
    Stamp,
    Stored,
    name_of,
    needed_kinds,
    stamp_of,
)
from steersman_control.insight.ref import Ref
from steersman_control.insight.state.families import GAUGE, format_labels
from steersman_control.registry import Registry, Resource
from steersman_control.store.interface import KeyValue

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


class _KindStamps(NamedTuple):
    whole: Stamp
    by_namespace: Mapping[str, Stamp]


class _StampedSnapshot(Snapshot):
    """Takes the stamps of an unchanged kind from the last scrape, which saves grouping its objects by namespace."""

    def __init__(self, stored: Stored, last: Mapping[str, _KindStamps]) -> None:
        super().__init__(stored)
        self.stamps: dict[str, _KindStamps] = {}
        for resource, kvs in stored:
            kind = name_of(resource)
            whole = stamp_of(kvs)
            if kind in last and last[kind].whole == whole:
                self.stamps[kind] = last[kind]
            else:
                by_namespace = {namespace: stamp_of(group) for namespace, group in self.by_namespace(kind).items()}
                self.stamps[kind] = _KindStamps(whole, by_namespace)

    def stamp(self, scope: Scope) -> Stamp:
        kind, namespace = scope
        return super().stamp(scope) if SEARCH in kind else self.stamps[kind].by_namespace.get(namespace, NO_OBJECTS)


class HealthMetrics:
    """Renders the health metrics from a member's local state.

    Args:
        read: returns the stored objects of a kind.
        cache: the member's cache of health. Without one, nobody else shares the results.
    """

    def __init__(
        self,
        registry: Registry,
        read: Callable[[Resource], Sequence[KeyValue]],
        clock: Clock,
        cache: HealthCache | None = None,
    ) -> None:
        self._registry = registry
        self._read = read
        self._clock = clock
        self._cache = cache or HealthCache()
        self._lock = asyncio.Lock()
        self._stamps: Mapping[str, _KindStamps] = {}

    async def text(self) -> bytes:
        """The current lines of the metrics."""
        async with self._lock:
            now = Moment(self._clock.now(), self._registry.generation)
            stored = [(resource, self._read(resource)) for resource in needed_kinds(self._registry.by_prefix.values())]
            return await asyncio.to_thread(self._render, stored, now, _groups_by_kind(self._registry))

    def _render(self, stored: Stored, now: Moment, groups: Mapping[str, set[str]]) -> bytes:
        snapshot = _StampedSnapshot(stored, self._stamps)
        self._stamps = snapshot.stamps
        kinds_by_namespace: dict[str, list[Resource]] = defaultdict(list)
        for resource in judged_kinds(resource for resource, _ in stored):
            for namespace in snapshot.stamps[name_of(resource)].by_namespace:
                kinds_by_namespace[namespace].append(resource)
        scopes = set()
        counts: Counter[State] = Counter()
        problems = []
        for namespace, resources in kinds_by_namespace.items():
            for resource in resources:
                results = self._cache.results(resource, namespace, snapshot, now)
                scopes.add((name_of(resource), namespace))
                counts.update(results.counts)
                problems += _representatives([_Problem(resource.group, *problem) for problem in results.problems])
            snapshot.forget_decoded()
        self._cache.forget(lambda scope: scope not in scopes)
        return _text(counts, problems, groups)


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


def _text(counts: Counter[State], problems: Sequence[_Problem], groups: Mapping[str, set[str]]) -> bytes:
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
