"""Formats a journey as a timeline."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import groupby

from steersman.document import Document
from tests.e2e.journey import excuses
from tests.e2e.journey.record import APPLICATIONS, Record
from tests.e2e.timelines import Entry, Harm, event_entries, render, summarize

SAMPLES_PER_LINE = 12


def timeline(record: Record, harms: list[Harm], events: Iterable[Document]) -> str:
    entries = [*record.log, *_requests(record), *_excuses(record), *event_entries(events), *summarize(harms)]
    for time, _ in record.slowness[::SAMPLES_PER_LINE]:
        entries.append((time, f"time limits have {excuses.slack(record, time):.0f} s of slack"))
    entries += [(loss.since, f"the stated loss of {loss.app} begins") for loss in record.losses]
    return render(entries, record.began, record.ended)


def _requests(record: Record) -> Iterator[Entry]:
    for app in APPLICATIONS:
        requests = [request for request in record.requests if request.app == app]
        for (entry, error, answer), group in groupby(requests, key=lambda each: (each.entry, each.error, each.answer)):
            series = list(group)
            outcome = f"FAIL: {error}" if error else f"succeed {answer}".strip()
            seconds = series[-1].ended - series[0].began
            yield series[0].began, f"{len(series)} requests to {app} at {entry} in {seconds:.0f} s {outcome}"


def _excuses(record: Record) -> Iterator[Entry]:
    for app in APPLICATIONS.values():
        for began, ended, cause in excuses.excuses(record, app):
            yield began, f"{app.name} is excused for {ended - began:.0f} s: {cause}"
