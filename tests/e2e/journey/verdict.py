"""Decides what the cluster did wrong in a journey. It is pure, and sees only what the owner and the visitors saw.

These are harms:

- A request failed, and `excuses.py` has no excuse for it.
- A visitor got the page of a bad release.
- A release of the shop served a page or took a job after it was replaced, refused or rolled back.
- A migration of the shop was cut short on a healthy cluster, or ran beside another.
- An acknowledged row is missing, and no recovery has stated that loss. A row's time is that of its acknowledgement.
- The messages break a rule of `messages.py`.
- A step found one: a stored file is lost, a command failed on a healthy cluster, or what the manual promises did not
  happen in time.
"""

from __future__ import annotations

import re
from bisect import bisect
from collections.abc import Iterator
from itertools import pairwise
from math import inf
from typing import Final, NamedTuple

from tests.e2e.journey import excuses, messages
from tests.e2e.journey.record import BAD_VERSION, SHOP, Record
from tests.e2e.timelines import Harm


class KnownFault(NamedTuple):
    """A fault of the product that fails no journey. `harm` is a regular expression for "KIND: SUBJECT"."""

    harm: str
    step: str  # the harm counts as known only from the first run of this step
    reason: str


KNOWN_FAULTS: Final[tuple[KnownFault, ...]] = ()


def harms(record: Record) -> list[Harm]:
    found = [*record.harms, *_lost_rows(record), *_wrong_releases(record), *_harmed_migrations(record)]
    if record.is_monitored:
        found += messages.harms(record)
    found += [Harm(request.began, "failed request", request.app) for request in excuses.unexcused(record)]
    for request in record.requests:
        if request.answer == BAD_VERSION:
            found.append(Harm(request.began, "a bad release served", request.app))
    return sorted(found)


def known_reason(record: Record, harm: Harm, known: tuple[KnownFault, ...] = KNOWN_FAULTS) -> str:
    """The reason of the known fault behind a harm, or ""."""
    steps = {step.name for step in record.steps if step.began <= harm.time}
    for fault in known:
        if fault.step in steps and re.fullmatch(fault.harm, f"{harm.kind}: {harm.subject}"):
            return fault.reason
    return ""


def _wrong_releases(record: Record) -> Iterator[Harm]:
    times = [promise.since for promise in record.promises]

    def strangers(answer: str, began: float, ended: float) -> list[str]:
        promises = record.promises[max(bisect(times, began) - 1, 0) : bisect(times, ended)]
        return [part for part in answer.split() if promises and not any(part in each.parts for each in promises)]

    for request in record.requests:
        if request.app == SHOP.name and (parts := strangers(request.answer, request.began, request.ended)):
            yield Harm(request.began, "the wrong release served", " ".join(parts))
    for taken, worker in record.jobs:
        if parts := strangers(worker, taken, taken):
            yield Harm(taken, "the wrong release took a job", " ".join(parts))


def _harmed_migrations(record: Record) -> Iterator[Harm]:
    by_start = sorted(record.migrations.items(), key=lambda item: item[1].began)
    for (number, migration), (_, following) in pairwise(by_start):
        if migration.ended > following.began and not excuses.command_may_fail(record, migration.began, following.began):
            kind = "migration cut short" if migration.ended == inf else "two migrations at once"
            yield Harm(migration.began, kind, f"release {number}")


def _lost_rows(record: Record) -> Iterator[Harm]:
    reported: set[tuple[str, int]] = set()
    for reading in record.readings:
        losses = [loss for loss in record.losses if loss.app == reading.app]
        missing = [
            request.row
            for request in record.requests
            if request.app == reading.app
            and request.row
            and not request.error
            and request.ended < reading.began
            and request.row not in reading.rows
            and (reading.app, request.row) not in reported
            and not any(loss.since <= request.ended and request.began <= loss.until for loss in losses)
        ]
        reported.update((reading.app, row) for row in missing)
        if missing:
            yield Harm(
                reading.began, "lost rows", f"{len(missing)} of {reading.app}, from {missing[0]} to {missing[-1]}"
            )
