"""Measures how many of a seeded sample of mutants the tests catch, and prints those that survive.

The run fails if the share of caught mutants is below `MINIMUM_SCORE`. Some mutants change no behaviour, so no test can
catch them. The minimum allows for these, and for the chance of a sample.

It draws 300 of mutmut's mutants, which are small changes such as `<` to `<=`. For each one it runs the tests that cover
the statement, until one fails or 5 seconds of CPU time are spent. `tests/mutation/areas.py` lists the files and the
tests. Mutants exist only in memory, in a process that has no network and can write only to its own temporary directory.
Code outside functions is not mutated.

Add a test for each survivor, unless it changes only a log text or a cache size, for example. No tool can tell these
apart, so there is no list of exceptions. As root, this tries your new tests on one file:

    python -m tests.mutation control/steersman_control/scheduler/queue.py --size 50
"""

from __future__ import annotations

import argparse
import multiprocessing
import os
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from tests.check.linecoverage import Recorder
from tests.check.machine import NEEDS_PRIVILEGES, ROOT, is_privileged
from tests.mutation import areas, reach, sandbox, trials
from tests.mutation.mutants import Mutant, sample
from tests.mutation.reach import Lines, Reach
from tests.mutation.session import Session, collect

SIZE: Final = 300
MINIMUM_SCORE: Final = 0.85  # over three standard deviations of a sample below the score of 0.91 that seed 2 gave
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
    """The trials of one sample. Each outcome is appended to a file at once, so that a run can be resumed."""

    def __init__(self, mutants: Sequence[Mutant], budget_s: float, path: Path) -> None:
        self._mutants = mutants
        self._budget_s = budget_s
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
        chosen = reach.within(covering, self._budget_s)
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


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.mutation", description=__doc__)
    parser.add_argument("paths", nargs="*", metavar="PATH", help="mutate only these source files or directories")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--size", type=int, default=SIZE, help="of the sample (default: %(default)s)")
    parser.add_argument("--budget", type=float, default=BUDGET_S, help="CPU seconds per mutant (default: %(default)s)")
    options = parser.parse_args()
    files = [file for file in areas.source_files() if file.startswith(tuple(options.paths or [""]))]
    if not is_privileged():
        sys.exit(NEEDS_PRIVILEGES)
    sandbox.fence()
    os.environ["HYPOTHESIS_STORAGE_DIRECTORY"] = "/run/hypothesis"  # the clone is read-only in the sandbox
    if not (mutants := sample(files, options.seed, options.size)):
        parser.error("nothing to mutate: tests/mutation/areas.py lists the source files")
    path = reach.DIRECTORY / f"seed-{options.seed}.jsonl"
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("")
    run = Run(mutants, options.budget, path)
    run.finish()
    score = report(run.outcomes())
    print(f"The outcomes are in {path.relative_to(ROOT)}.")
    if len(mutants) >= SIZE and score < MINIMUM_SCORE:
        sys.exit(f"The tests caught {score:.0%} of the mutants, not {MINIMUM_SCORE:.0%}. Add tests for the survivors.")


if __name__ == "__main__":
    main()
