"""Formats a trial as a timeline, in UTC like the hosts' logs. The cluster's events explain a verdict, but have no part in it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from itertools import groupby, pairwise
from typing import Final

from steersman.document import Document
from tests.e2e.silences.applications import SERVERS
from tests.e2e.silences.verdict import Harm, Record

ROUTINE_EVENTS: Final = (
    "Scheduled",
    "Pulling",
    "Pulled",
    "Created",
    "Started",
    "Completed",
    "NodeHasNo",
    "NodeHasSufficient",
)
NOTABLE_WRITE_GAP_S: Final = 3.0

Entry = tuple[float, str]


def timeline(record: Record, harms: list[Harm], events: Iterable[Document]) -> str:
    entries = [*_observations(record), *_failed_requests(record), *_events(events), *summarize(harms)]
    lines = []
    for time, text in sorted(entries):
        if record.began <= time <= record.ended:
            lines.append(f"  {datetime.fromtimestamp(time, UTC):%H:%M:%S} {time - record.began:+6.1f}  {text}\n")
    return "".join(lines)


def summarize(harms: list[Harm]) -> Iterator[Entry]:
    """Yield one entry for each kind of harm to each subject."""
    times: dict[str, list[float]] = {}
    for harm in harms:
        times.setdefault(f"HARM: {harm.kind}: {harm.subject}", []).append(harm.time)
    for text, (first, *others) in times.items():
        yield first, f"{text}, {len(others) + 1} times in {others[-1] - first:.1f} s" if others else text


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


def _events(events: Iterable[Document]) -> Iterator[Entry]:
    for event in events:
        time = event.get("lastTimestamp") or event["metadata"]["creationTimestamp"]
        message = event.get("message", "")
        if not event["reason"].startswith(ROUTINE_EVENTS) and not message.startswith("Startup probe failed"):
            text = f"event {event['reason']} of {event['involvedObject']['name']}: {message}"
            yield datetime.fromisoformat(time).timestamp(), text
