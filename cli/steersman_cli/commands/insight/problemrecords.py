"""Prints the records of problems, for `steer why --since`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

import click

from steersman.answers import ProblemRecord, ProblemRecords
from steersman.clock import parse_time
from steersman.types.core import ObjectReference
from steersman_cli.framework.output import aligned, print_line
from steersman_common.text.durations import human_duration
from steersman_common.text.terminal import printable

HEADER: Final = ("START", "DURATION", "COUNT", "NAMESPACE", "OBJECT", "REASONS")
MAX_EFFECTS: Final = 5  # namespaces that are named for one node


def print_records(listing: ProblemRecords) -> None:
    """Print a row for each record, with its details below."""
    header, *rows = aligned([HEADER, *(_row(record, listing.time) for record in listing.records)])
    click.echo(header)
    for row, record in zip(rows, listing.records, strict=True):
        print_line(row)
        for heading, text in _details(record):
            print_line(f"  {heading + ':':<10}{printable(text)}")


def warn_if_full(listing: ProblemRecords) -> None:
    if listing.full:
        scopes = ", ".join(f"namespace {name}" if name else "cluster-scoped objects" for name in listing.full)
        click.echo(f"Warning: problems may be missing, because the records are at their limit for {scopes}", err=True)


def _row(record: ProblemRecord, now: str) -> Sequence[str]:
    duration = _between(record.start, record.end) if record.end else f"{_between(record.start, now)}, ongoing"
    reasons = ", ".join(record.reasons)
    return record.start, duration, str(record.count), record.namespace, printable(_label(record.object)), reasons


def _details(record: ProblemRecord) -> Iterator[tuple[str, str]]:
    if record.count > 1:
        yield "First", record.first_start
    if record.warnings:
        yield "Warnings", ", ".join(record.warnings)
    if change := record.change:
        yield "Change", f"{change.author} {change.verb} {_label(change.object)} at {change.time}"
    if record.affected:
        yield "Affected", ", ".join(record.affected)
    for effect in record.effects[:MAX_EFFECTS]:
        yield "Affected", f"{', '.join(effect.affected) or 'objects'} in namespace {effect.namespace}"
    if len(record.effects) > MAX_EFFECTS:
        yield "Affected", f"{len(record.effects) - MAX_EFFECTS} more namespaces (-o yaml lists all)"
    if record.command:
        yield "Log", record.command


def _label(reference: ObjectReference) -> str:
    return f"{reference.kind.lower()}/{reference.name}"


def _between(start: str, end: str) -> str:
    return human_duration(max((parse_time(end) - parse_time(start)).total_seconds(), 0.0))
