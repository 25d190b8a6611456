"""Records the outcome of each spec when it ends, so that a later run can skip it."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import msgspec

from tests.peers.upstream.expected import Expected, Outcome
from tests.peers.upstream.specs import Spec


class Record(msgspec.Struct, frozen=True):
    spec: str
    outcome: Outcome
    seconds: float


def append(file: Path, record: Record) -> None:
    with file.open("ab") as journal:
        journal.write(b"\n" + msgspec.json.encode(record))  # a killed run may have left half a line


def reusable(file: Path, specs: Sequence[Spec], expected: Expected) -> dict[Spec, Record]:
    """Return the specs whose last outcome was the expected one."""
    last: dict[str, Record] = {}
    for line in file.read_bytes().splitlines() if file.exists() else ():
        with suppress(msgspec.DecodeError):
            record = msgspec.json.decode(line, type=Record)
            last[record.spec] = record
    recorded = {spec: last[spec.name] for spec in specs if spec.name in last}
    return {spec: record for spec, record in recorded.items() if not expected.surprise(spec, record.outcome)}
