"""The harms and timelines of generated tests. Times are in UTC, like the hosts' logs.

The cluster's events explain a verdict, but have no part in it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from tempfile import mkdtemp
from typing import Final, NamedTuple

from steersman.document import Document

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

Entry = tuple[float, str]


class Harm(NamedTuple):
    """What the cluster did wrong. Harms of the same kind and subject are reported together."""

    time: float
    kind: str
    subject: str


def new_directory(harness: str) -> Path:
    """Create the directory that keeps a run's timelines and the hosts' logs, also if it passes."""
    parent = Path(__file__).parents[2] / "build" / harness
    parent.mkdir(parents=True, exist_ok=True)
    directory = Path(mkdtemp(prefix=f"{datetime.now(UTC):%Y%m%d-%H%M%S}-", dir=parent))
    directory.chmod(0o755)
    print(f"timelines and logs: {directory}", flush=True)
    return directory


def render(entries: Iterable[Entry], began: float, ended: float) -> str:
    """Return the entries of a period, in order."""
    return "".join(line(time, text, began) + "\n" for time, text in sorted(entries) if began <= time <= ended)


def line(time: float, text: str, began: float) -> str:
    return f"  {datetime.fromtimestamp(time, UTC):%H:%M:%S} {time - began:+6.1f}  {text}"


def summarize(harms: list[Harm]) -> Iterator[Entry]:
    """Yield one entry for each kind of harm to each subject."""
    times: dict[str, list[float]] = {}
    for harm in harms:
        times.setdefault(f"HARM: {harm.kind}: {harm.subject}", []).append(harm.time)
    for text, (first, *others) in times.items():
        yield first, f"{text}, {len(others) + 1} times in {others[-1] - first:.1f} s" if others else text


def event_entries(events: Iterable[Document]) -> Iterator[Entry]:
    for event in events:
        time = event.get("lastTimestamp") or event["metadata"]["creationTimestamp"]
        message = event.get("message", "")
        if not event["reason"].startswith(ROUTINE_EVENTS) and not message.startswith("Startup probe failed"):
            text = f"event {event['reason']} of {event['involvedObject']['name']}: {message}"
            yield datetime.fromisoformat(time).timestamp(), text
