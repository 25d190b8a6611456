"""Runs a round, and reports its verdict. It must run in the network namespace of the lab's switch."""

from __future__ import annotations

import resource
import time
from contextlib import suppress
from pathlib import Path

from steersman import ApiError
from steersman_lab import cluster as labs
from tests.e2e import timelines
from tests.e2e.holding import verdict
from tests.e2e.holding.record import LEAVING, Record
from tests.e2e.holding.rounds import Round, generate
from tests.e2e.journey.cluster import LabCluster
from tests.e2e.raised import Lab
from tests.e2e.timelines import Harm


def play(name: str, directory: Path, seed: int) -> list[Harm]:
    """Run a round in the lab with this name, and return its harms."""
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))  # for the flood
    lab = LabCluster(name, directory)
    lab.connect(labs.access(lab.topology))
    print(f"seed {seed}: {generate(seed)}")
    began = time.time()
    trial = Round(lab, seed)
    try:
        trial.run()
    except AssertionError as error:
        trial.record.harms.append(Harm(time.time(), "no recovery", str(error)))
    return _report(lab, trial.record, began, directory / f"seed-{seed}.txt")


def _report(lab: Lab, record: Record, began: float, file: Path) -> list[Harm]:
    """Print a round's outcome, save its requests, and return its harms."""
    harms = verdict.harms(record)
    held = ", ".join(f"{count} × {kind}" for kind, count in sorted(verdict.held(record).items())) or "none"
    failed = [request for request in record.requests if request.error and request.kind not in LEAVING]
    print(
        f"  {len(harms)} harms in {time.time() - began:.0f} s; {len(failed)} of {len(record.requests)} requests failed"
    )
    print(f"  held: {held}")
    for note in record.notes:
        print(f"  {note}")
    entries = list(timelines.summarize(harms))
    for event in record.events:
        entries.append((event.began, f"{event.action} of {event.subject}, for {event.ended - event.began:.1f} s"))
    with suppress(ApiError):
        entries += timelines.event_entries(lab.client.list("events", "").items)
    if harms:
        print(timelines.render(entries, began, time.time()), end="")
    for request in record.requests:
        outcome = f"{request.error or 'answered'} after {request.ended - request.began:.1f} s"
        entries.append((request.began, f"{request.id} {request.kind} to {request.app} at {request.entry}: {outcome}"))
    file.write_text(timelines.render(entries, began, time.time()))
    return harms
