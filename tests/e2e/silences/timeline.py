"""Formats a trial as a timeline."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import groupby, pairwise
from typing import Final

from steersman.document import Document
from tests.e2e.silences.applications import SERVERS
from tests.e2e.silences.verdict import Record
from tests.e2e.timelines import Entry, Harm, event_entries, render, summarize

NOTABLE_WRITE_GAP_S: Final = 3.0


def timeline(record: Record, harms: list[Harm], events: Iterable[Document]) -> str:
    entries = [*_observations(record), *_failed_requests(record), *event_entries(events), *summarize(harms)]
    return render(entries, record.began, record.ended)


def _observations(record: Record) -> Iterator[Entry]:
    for fault, began, ended in record.injections:
        yield began, f"FAULT begins: {fault}"
        yield ended, f"FAULT ends: {fault}"
    for run in record.runs:
        container = f"{run.pod} on {run.node}"
        yield run.started, f"{container} starts at {run.address}"
        yield run.serving, f"{container} serves"
        yield run.stopping, f"{container} gets SIGTERM"
        if run.completed <= run.ended:
            yield run.completed, f"{container} completes"
        else:
            yield run.ended, f"{container} {'loses power' if run.lost_power else 'ends'}"
    for earlier, later in pairwise([record.began, *record.writes, record.ended]):
        if later - earlier > NOTABLE_WRITE_GAP_S:
            yield earlier, f"the API accepts no write for {later - earlier:.1f} s"


def _failed_requests(record: Record) -> Iterator[Entry]:
    for app in SERVERS:
        requests = [request for request in record.failed_requests if request.app == app]
        for (error, reachable), group in groupby(requests, key=lambda request: (request.error, request.reachable)):
            series = list(group)
            seconds = series[-1].ended - series[0].began
            pods = ", ".join(reachable) or "none"
            yield (
                series[0].began,
                f"{len(series)} requests to {app} fail in {seconds:.1f} s: {error}; reachable: {pods}",
            )
