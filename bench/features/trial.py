"""A row of the benchmark, and one run of it at one size."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from typing import Final, Literal, NamedTuple

import yaml

from bench.features.programs import Cost, Program, RowError
from bench.features.systems import Systems

GROWTH: Final = 10  # the large size, as a multiple of the usual one
ROUNDS: Final = 3  # of a command that changes nothing

Check = Callable[[str], object]  # gets a command's output, and is true if the command did its work


class Goal(NamedTuple):
    """A limit for one step at the large size."""

    step: str
    figure: Literal["wall_s", "servers_growth", "cpu_ratio"]
    limit: float


@dataclass(frozen=True, slots=True)
class Row:
    """A feature's commands. `size` is the usual number of `unit`."""

    name: str
    size: int
    unit: str
    run: Callable[[Trial], None]
    goals: Sequence[Goal] = field(default=())


class Trial:
    """Gives a row its inputs, and collects the costs of its steps. The first program of a step is ours."""

    def __init__(self, systems: Systems, name: str, size: int, directory: Path, seed: int) -> None:
        self.systems = systems
        self.name = name
        self.size = size
        self.directory = directory
        self.random = Random(f"{seed} {size}")
        self.namespaces: list[str] = []
        self.costs: dict[str, dict[str, list[Cost]]] = defaultdict(lambda: defaultdict(list))

    def namespace(self, suffix: str = "ours") -> str:
        """Create a namespace that is deleted after the trial."""
        name = f"{self.name}-{suffix}"
        self.systems.client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
        self.namespaces.append(name)
        return name

    def write(self, name: str, *documents: Mapping[str, object]) -> Path:
        """Write a YAML file in block style, as people do."""
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(yaml.dump_all(documents, Dumper=yaml.CSafeDumper))
        return path

    def time(self, step: str, program: Program, *arguments: str | Path, check: Check, status: int = 0) -> str:
        """Measure one command, and return its output. Raises RowError."""
        cost, output = program.measure(*arguments, status=status)
        if not check(output):
            raise RowError(f"{program.name} did not do the work of `{step}`. Its output ends with: {output[-500:]}")
        self.costs[step][program.name].append(cost)
        return output

    def in_turns(
        self, step: str, programs: Sequence[Program], *arguments: str | Path, check: Check, status: int = 0
    ) -> None:
        """Measure a command that changes nothing several times, with each program in turn."""
        for _ in range(ROUNDS):
            for program in programs:
                self.time(step, program, *arguments, check=check, status=status)


def mentions(*texts: str) -> Check:
    """Check that the output contains all these texts."""
    return lambda output: all(text in output for text in texts)


def counts(text: str, number: int) -> Check:
    """Check that the output contains a text exactly so many times."""
    return lambda output: output.count(text) == number
