"""Decides when a namespace's problems start, end and repeat, and when their records are written. Pure.

- A problem starts with a certain sign, or with another sign that has lasted for GRACE_MS.
- It ends when nothing is wrong any more. That is believed after SETTLE_MS, or after WAITING_MS while something is still
  waiting, so the pauses of a crash loop do not count.
- It repeats an earlier one if it has the same subject, starts with one of its reasons, and follows no change by another
  author. Each further failed Job is a repetition too.
- A new record is written at once. The pause between its later writes doubles, so flapping costs few writes.

A new leader continues with the stored records. It is shown recent failures again, and ignores those that they cover.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from msgspec.structs import replace

from steersman_control.insight.problems.record import Change, Record, Subject, key_of
from steersman_control.insight.problems.signs import Failure, Sign, Warned

GRACE_MS: Final = 45_000  # longer than a pod's default grace period, for which its successor may have to wait
SETTLE_MS: Final = 10_000
WAITING_MS: Final = 300_000
WARNING_LEAD_MS: Final = 60_000  # a warning often comes before the state that it leads to
FIRST_PAUSE_MS: Final = 2_000
MAX_PAUSE_MS: Final = 300_000
MAX_REASONS: Final = 8  # of health, and of warnings
MAX_AFFECTED: Final = 5
MAX_SOURCES: Final = 100  # objects whose warnings count for one problem

FindChange = Callable[[Subject, int, int], Change | None]  # takes a problem's subject, its start and its first revision


class Look(NamedTuple):
    """What a namespace shows at one time, and the failures since the last look."""

    time: int
    revision: int
    signs: Sequence[Sign]
    failures: Sequence[Failure]
    warnings: Callable[[], Sequence[Warned]]
    find_change: FindChange


class _Doubt(NamedTuple):
    """Since when a subject is wrong, without a certain sign."""

    time: int
    revision: int
    pods: frozenset[Subject]


@dataclass(slots=True)
class _Episode:
    """One occurrence of a problem that has not settled."""

    record: Record
    sources: set[tuple[str, str]] = field(default_factory=set)  # kinds and names
    has_container: bool = False
    recovered: int = 0  # since when nothing is wrong
    settles: int = 0


class _Pace(NamedTuple):
    next_write: int
    pause: int


class Episodes:
    """The problems of one namespace."""

    def __init__(self, namespace: str, namespace_uid: str, stored: Mapping[str, Record]) -> None:
        self._namespace = namespace
        self.namespace_uid = namespace_uid
        self._episodes = {record.subject: _Episode(record) for record in stored.values() if not record.end}
        self._doubts: dict[Subject, _Doubt] = {}
        self._unsaved: dict[str, Record] = {}
        self._paces: dict[str, _Pace] = {}

    def observe(self, look: Look, stored: Mapping[str, Record]) -> None:
        """Bring the problems up to date."""
        for failure in look.failures:
            self._add_failure(failure, look, stored)
        by_subject: dict[Subject, list[Sign]] = defaultdict(list)
        for sign in sorted(look.signs, key=_distance):
            by_subject[sign.subject].append(sign)
        doubts, self._doubts = self._doubts, {}
        for subject, signs in by_subject.items():
            wrong = [sign for sign in signs if sign.reason]
            if wrong and subject not in self._episodes:
                self._consider(wrong, doubts.get(subject), look, stored)
        warnings = look.warnings() if self._episodes else ()
        for subject, episode in [*self._episodes.items()]:
            self._follow(episode, by_subject.get(subject, ()), warnings, look.time)

    def due(self, now: int) -> dict[str, Record]:
        """Return the records to write now, by their keys."""
        return {key: record for key, record in self._unsaved.items() if self._next_write(key) <= now}

    def saved(self, keys: Iterable[str], now: int) -> None:
        """Note that records were written, or that there was no room for them."""
        self._paces = {key: pace for key, pace in self._paces.items() if now - pace.next_write < MAX_PAUSE_MS}
        for key in keys:
            del self._unsaved[key]
            pause = min(2 * self._paces[key].pause, MAX_PAUSE_MS) if key in self._paces else FIRST_PAUSE_MS
            self._paces[key] = _Pace(now + pause, pause)

    def next_look(self) -> int | None:
        """Return when something is due even if no object changes."""
        return min(
            (
                *(doubt.time + GRACE_MS for doubt in self._doubts.values()),
                *(episode.settles for episode in self._episodes.values() if episode.settles),
                *map(self._next_write, self._unsaved),
            ),
            default=None,
        )

    def _next_write(self, key: str) -> int:
        return self._paces[key].next_write if key in self._paces else 0

    def _add_failure(self, failure: Failure, look: Look, stored: Mapping[str, Record]) -> None:
        sign = failure.sign
        episode = self._episodes.get(sign.subject)
        if any(failure.time <= record.end <= look.time for record in self._earlier(sign.subject, stored)):
            return
        if episode is None:
            episode = self._start(sign, failure.time, failure.revision, look, stored)
            episode.recovered = failure.time
        elif episode.recovered:
            episode.recovered = max(episode.recovered, failure.time)
        record = episode.record
        if sign.source.kind == "Job" and failure.time > record.failed_run:
            if record.failed_run:
                record = replace(record, count=record.count + 1, start=failure.time)
            self._update(episode, replace(record, failed_run=failure.time))
        self._add_signs(episode, [sign])

    def _consider(self, wrong: Sequence[Sign], doubt: _Doubt | None, look: Look, stored: Mapping[str, Record]) -> None:
        """Start a problem, unless it may be a step of something ordinary."""
        first = wrong[0]
        pods = frozenset(sign.source for sign in wrong if sign.source.kind == "Pod")
        is_next_pod = doubt is not None and doubt.pods and not doubt.pods & pods  # as in a slow rollout
        if doubt is None or is_next_pod or doubt.time > look.time:
            doubt = _Doubt(look.time, look.revision, pods)
        if first.is_certain or look.time - doubt.time >= GRACE_MS:
            self._start(first, doubt.time, doubt.revision, look, stored)
        else:
            self._doubts[first.subject] = doubt

    def _start(self, sign: Sign, time: int, revision: int, look: Look, stored: Mapping[str, Record]) -> _Episode:
        change = look.find_change(sign.subject, time, revision)
        record = Record(
            subject=sign.subject, namespace_uid=self.namespace_uid, first_start=time, start=time, change=change
        )
        earlier = [other for other in self._earlier(sign.subject, stored) if _is_repeated(other, sign, change)]
        if last := max(earlier, key=lambda other: other.end, default=None):
            record = replace(
                record,
                first_start=last.first_start,
                count=last.count + 1,
                reasons=last.reasons,
                warnings=last.warnings,
                change=change or last.change,
            )
        episode = self._episodes[sign.subject] = _Episode(record)
        self._unsaved[key_of(self._namespace, record)] = record
        return episode

    def _earlier(self, subject: Subject, stored: Mapping[str, Record]) -> list[Record]:
        return [record for record in {**stored, **self._unsaved}.values() if record.subject == subject and record.end]

    def _follow(self, episode: _Episode, signs: Sequence[Sign], warnings: Sequence[Warned], now: int) -> None:
        """Add what is wrong now, or end the problem."""
        wrong = [sign for sign in signs if sign.reason]
        self._add_signs(episode, wrong)
        record = episode.record
        since = record.start - WARNING_LEAD_MS
        reasons = (entry.reason for entry in warnings if entry.time >= since and entry[:2] in episode.sources)
        record = replace(record, warnings=_extended(record.warnings, reasons, MAX_REASONS))
        if wrong:
            episode.recovered = episode.settles = 0
        else:
            episode.recovered = min(episode.recovered or now, now)  # the clock may have been set back
            episode.settles = episode.recovered + (WAITING_MS if signs else SETTLE_MS)
            if episode.settles <= now:
                record = replace(record, end=episode.recovered)
                del self._episodes[record.subject]
        self._update(episode, record)

    def _add_signs(self, episode: _Episode, signs: Sequence[Sign]) -> None:
        record = episode.record
        episode.sources.add((record.subject.kind, record.subject.name))
        for sign in signs:
            if len(episode.sources) < MAX_SOURCES:
                episode.sources.add((sign.source.kind, sign.source.name))
        containers = [sign.container for sign in signs if sign.container is not None]
        if containers and not episode.has_container:
            record = replace(record, container=containers[0])
            episode.has_container = True
        elif containers and record.container not in containers:  # replicas fail in turn, which is not worth a write
            record = episode.record = replace(record, container=containers[0])
        reasons = _extended(record.reasons, (sign.reason for sign in signs), MAX_REASONS)
        affected = _extended(record.affected, (sign.workload for sign in signs if sign.workload), MAX_AFFECTED)
        self._update(episode, replace(record, reasons=reasons, affected=affected))

    def _update(self, episode: _Episode, record: Record) -> None:
        if record != episode.record:
            episode.record = self._unsaved[key_of(self._namespace, record)] = record


def _distance(sign: Sign) -> tuple[bool, bool, bool]:
    """Order the signs of a problem from its cause to its effects."""
    return not sign.is_certain, sign.source.kind != "Pod", sign.source != sign.subject


def _is_repeated(earlier: Record, sign: Sign, change: Change | None) -> bool:
    has_other_author = change is not None and (earlier.change is None or earlier.change.author != change.author)
    return sign.reason in earlier.reasons and not has_other_author


def _extended(known: tuple[str, ...], more: Iterable[str], limit: int) -> tuple[str, ...]:
    return tuple(dict.fromkeys((*known, *more)))[:limit]
