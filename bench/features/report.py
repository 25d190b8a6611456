"""Turns the costs of a row's two trials into results, and prints them as a Markdown table or as JSON."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from statistics import median
from typing import Final

from bench.features.programs import Cost
from bench.features.trial import Row, Trial

HEADER: Final = """\
| Row | Step | Sizes | Wall time, s | Client's CPU, s | Servers' CPU, s | Growth | Peer | Peer's CPU, s | CPU ratio | Wall ratio |
|---|---|---|---|---|---|---|---|---|---|---|"""


@dataclass(frozen=True, slots=True)
class Result:
    """The median costs of one step, at the usual and at the large size. A step without a peer has no `theirs`."""

    row: Row
    step: str
    sizes: Sequence[int]
    ours: Sequence[Cost]
    peer: str | None
    theirs: Sequence[Cost]

    @property
    def growth(self) -> float:
        usual, large = self.ours
        return large.cpu_s / usual.cpu_s

    @property
    def cpu_ratios(self) -> list[float]:
        return [ours.cpu_s / theirs.cpu_s for ours, theirs in zip(self.ours, self.theirs, strict=False)]

    @property
    def wall_ratios(self) -> list[float]:
        return [ours.wall_s / theirs.wall_s for ours, theirs in zip(self.ours, self.theirs, strict=False)]

    def goals(self) -> Iterator[dict[str, object]]:
        usual, large = self.ours
        for goal in self.row.goals:
            if goal.step != self.step:
                continue
            match goal.figure:
                case "wall_s":
                    value = large.wall_s
                case "servers_growth":
                    value = large.servers_cpu_s / usual.servers_cpu_s
                case "cpu_ratio":
                    value = self.cpu_ratios[-1]
            yield {"figure": goal.figure, "value": round(value, 2), "limit": goal.limit, "reached": value <= goal.limit}

    def line(self) -> str:
        cells = (
            self.row.name,
            self.step,
            f"{'; '.join(f'{size:,}' for size in self.sizes)} {self.row.unit}",
            _pair([cost.wall_s for cost in self.ours]),
            _pair([cost.client_cpu_s for cost in self.ours]),
            _pair([cost.servers_cpu_s for cost in self.ours]),
            f"{self.growth:.1f}",
            self.peer or "",
            _pair([cost.cpu_s for cost in self.theirs]),
            _pair(self.cpu_ratios),
            _pair(self.wall_ratios),
        )
        return f"| {' | '.join(cells)} |"

    def document(self) -> dict[str, object]:
        return {
            "row": self.row.name,
            "step": self.step,
            "sizes": self.sizes,
            "unit": self.row.unit,
            "costs": [cost._asdict() for cost in self.ours],
            "growth": self.growth,
            "peer": self.peer,
            "peer_costs": [cost._asdict() for cost in self.theirs],
            "cpu_ratios": self.cpu_ratios,
            "wall_ratios": self.wall_ratios,
            "goals": list(self.goals()),
        }


def results(row: Row, trials: Sequence[Trial]) -> Iterator[Result]:
    sizes = [trial.size for trial in trials]
    for step, programs in trials[0].costs.items():
        ours, *peers = programs
        costs = {name: [_median(trial.costs[step][name]) for trial in trials] for name in programs}
        peer = peers[0] if peers else None
        yield Result(row, step, sizes, costs[ours], peer, costs[peer] if peer else ())


def _median(costs: Sequence[Cost]) -> Cost:
    return Cost(*map(median, zip(*costs, strict=True)))


def _pair(values: Sequence[float]) -> str:
    return "; ".join(f"{value:.{2 if value < 1 else 1}f}" for value in values)
