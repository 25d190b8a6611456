"""Formats the benchmark results as JSON and as a Markdown table, with Steersman's lead over each other system."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from bench.peers.rows.row import Measure, Row, Size


@dataclass(frozen=True, slots=True)
class Missing:
    """The reason why a system has no results for a row. `failed` is False if the system lacks the measured feature."""

    reason: str
    failed: bool = False


Outcome = tuple[float, ...] | Missing
Outcomes = Mapping[str, Mapping[str, Outcome]]  # by system, then by row
OURS, GOAL_PEER = "steersman", "kubernetes"


def lead(measure: Measure, ours: float, theirs: float) -> float:
    """How many times better our figure is. Below 1, the peer is ahead."""
    if ours == theirs:
        return 1.0
    dividend, divisor = (ours, theirs) if measure.more_is_better else (theirs, ours)
    return dividend / divisor if divisor else math.inf  # an idle system may write nothing


def rounded(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def lines(rows: Sequence[Row], outcomes: Outcomes, size: Size) -> list[dict[str, Any]]:
    """Return one JSON object per measurement, with each system's value and Steersman's lead over it."""
    documents = []
    for row in rows:
        by_system = {system: of_system[row.name] for system, of_system in outcomes.items()}
        missing = {system: outcome for system, outcome in by_system.items() if isinstance(outcome, Missing)}
        for index, measure in enumerate(row.measures):
            values = {system: outcome[index] for system, outcome in by_system.items() if isinstance(outcome, tuple)}
            peers = [system for system in values if system != OURS and OURS in values]
            documents.append(
                {
                    "row": row.name,
                    "what": measure.title.format(**dataclasses.asdict(size)),
                    "unit": measure.unit,
                    "values": values,
                    "lead": {peer: lead(measure, values[OURS], values[peer]) for peer in peers},
                    "goal": measure.goal,
                    "missing": {system: dataclasses.asdict(absence) for system, absence in missing.items()},
                }
            )
    return documents


def table(documents: Sequence[Mapping[str, Any]], systems: Sequence[str]) -> str:
    """A Markdown table, followed by the reasons for its empty cells."""
    notes: dict[str, int] = {}

    def cell(line: Mapping[str, Any], system: str) -> str:
        if absence := line["missing"].get(system):
            number = notes.setdefault(f"{system}: {absence['reason']}", len(notes) + 1)
            return f"{'FAILED' if absence['failed'] else 'none'} [{number}]"
        figure = rounded(line["values"][system])
        return f"{figure} ({line['lead'][system]:.2f})" if system in line["lead"] else figure

    def goal(line: Mapping[str, Any]) -> str:
        if GOAL_PEER not in line["lead"]:
            return ""
        return f"{line['goal']:g} {'reached' if line['lead'][GOAL_PEER] >= line['goal'] else 'MISSED'}"

    cells = [["measurement", "unit", *systems, f"goal against {GOAL_PEER}"]]
    cells += [
        [line["what"], line["unit"], *(cell(line, system) for system in systems), goal(line)] for line in documents
    ]
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    cells.insert(1, ["-" * width for width in widths])
    text = ["| " + " | ".join(map(str.ljust, line, widths)) + " |" for line in cells]
    text += ["", "In parentheses: how many times better Steersman is. Below 1, the peer is ahead."]
    text += [f"The goal is the lead over {GOAL_PEER} that the project aims for, in a run of full size."]
    return "\n".join([*text, *(f"[{number}] {note}" for note, number in notes.items())])
