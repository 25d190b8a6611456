"""Tries a sample of mutants, and reports those that survive. `test_mutants.py` has the method."""

from __future__ import annotations

import multiprocessing
import os
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from tests.check.machine import ROOT
from tests.mutation import areas, reach, trials
from tests.mutation.mutants import Mutant, sample
from tests.mutation.reach import Lines, Reach
from tests.mutation.session import Session, collect
from tests.support.linecoverage import Recorder

BUDGET_S: Final = 5.0  # of CPU time for the tests of one mutant; most of a run is spent on survivors


class Outcome(msgspec.Struct):
    """What became of a mutant. Of its `covering` tests, `chosen` fitted into the budget."""

    number: int
    file: str
    line: int
    diff: str
    covering: int
    chosen: int
    caught_by: str


class Run:
    """The trials of one sample. Two processes try mutants, so the outcomes are in a file."""

    def __init__(self, mutants: Sequence[Mutant], path: Path) -> None:
        self._mutants = mutants
        self._path = path
        self._modules = areas.modules_with_tests()

    def outcomes(self) -> list[Outcome]:
        return msgspec.json.Decoder(Outcome).decode_lines(self._path.read_bytes())

    def finish(self) -> None:
        """Try the remaining mutants. This process must not import the source, so a child does the fast trials."""
        context = multiprocessing.get_context("fork")
        receiver, sender = context.Pipe(duplex=False)
        child = context.Process(target=lambda: sender.send(self._measure_and_try()))
        child.start()
        sender.close()
        try:
            reaches, imported = receiver.recv()
        except EOFError:
            sys.exit("the mutation run broke off; the reason is above")
        child.join()
        for number, mutant in self._remaining():
            self._try(number, mutant, reach.covering(mutant, reaches, imported), trials.with_import)

    def _measure_and_try(self) -> tuple[list[Reach], Lines]:
        reaches: list[Reach] = []
        imported: Lines = {}

        def work(session: Session) -> None:
            imported.update(reach.take_lines(recorder))
            for module in self._modules:
                print(f"measuring {module}", flush=True)
                reaches.extend(reach.measure(session, recorder, module))
            for number, mutant in self._remaining():
                if trials.can_plant(mutant, imported):
                    self._try(number, mutant, reach.covering(mutant, reaches, imported), trials.in_session(session))

        with tempfile.NamedTemporaryFile() as hits:
            recorder = Recorder(Path(hits.name))
            collect(self._modules, {file: recorder.compile(ROOT / file) for file in areas.source_files()}, work)
        return reaches, imported

    def _remaining(self) -> list[tuple[int, Mutant]]:
        done = {outcome.number for outcome in self.outcomes()}
        return [(number, mutant) for number, mutant in enumerate(self._mutants, 1) if number not in done]

    def _try(self, number: int, mutant: Mutant, covering: Sequence[Reach], attempt: trials.Attempt) -> None:
        chosen = reach.within(covering, BUDGET_S)
        caught_by = trials.catcher(mutant, chosen, attempt)
        outcome = Outcome(number, mutant.file, mutant.line, mutant.diff(), len(covering), len(chosen), caught_by)
        with self._path.open("ab") as file:
            file.write(msgspec.json.encode(outcome) + b"\n")
        verdict = f"caught by {caught_by}" if caught_by else "survived"
        print(f"{number}/{len(self._mutants)} {mutant.file}:{mutant.line} {verdict}", flush=True)


def report(outcomes: Sequence[Outcome]) -> float:
    """Print the survivors and a table of the areas. Returns the share of caught mutants."""
    for outcome in sorted(outcomes, key=lambda outcome: (outcome.file, outcome.line)):
        if not outcome.caught_by:
            tests = f"{outcome.chosen} of the {outcome.covering} tests that run it"
            print(f"\n{outcome.file}:{outcome.line}: mutant {outcome.number} survived {tests}\n{outcome.diff}", end="")
    rows = {area.name: [outcome for outcome in outcomes if outcome.file in area.files()] for area in areas.AREAS}
    print(f"\n{'AREA':<22}{'MUTANTS':>8}{'CAUGHT':>8}{'SCORE':>8}")
    for name, row in (*rows.items(), ("all", outcomes)):
        if row:
            caught = sum(bool(outcome.caught_by) for outcome in row)
            print(f"{name:<22}{len(row):>8}{caught:>8}{caught / len(row):>8.0%}")
    return caught / len(outcomes)


def score(files: Sequence[str], seed: int, size: int) -> float:
    """Return the share of caught mutants. Call this in a closed network, which also hides all other processes."""
    os.environ["HYPOTHESIS_STORAGE_DIRECTORY"] = "/run/hypothesis"  # the clone is read-only in the sandbox
    path = reach.DIRECTORY / f"seed-{seed}.jsonl"
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("")
    run = Run(sample(files, seed, size), path)
    run.finish()
    print(f"The outcomes are in {path.relative_to(ROOT)}.")
    return report(run.outcomes())
