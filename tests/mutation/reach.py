"""Measures which statements each test runs, and chooses the tests for a mutant.

A test module's measurement is kept until the module changes, or a source file that it reached. An outdated one can
only leave out a test, so it never raises the score.
"""

from __future__ import annotations

import hashlib
import time
from collections import Counter
from collections.abc import Iterable, Sequence
from functools import cache
from itertools import zip_longest
from pathlib import Path
from typing import Final

import msgspec

from tests.check.machine import ROOT
from tests.mutation import sandbox
from tests.mutation.areas import area_of
from tests.mutation.mutants import Mutant
from tests.mutation.session import Session, silence
from tests.support.linecoverage import Recorder

DIRECTORY: Final = ROOT / "build/mutation"
CPU_LIMIT_S: Final = 120.0  # of one test without a mutant

Lines = dict[str, set[int]]  # by source file


class Reach(msgspec.Struct, frozen=True):
    """What a test does without a mutant."""

    test: str
    cpu_s: float
    lines: Lines

    @property
    def module(self) -> str:
        return self.test.partition("::")[0]


class _Measurement(msgspec.Struct):
    digests: dict[str, str]
    tests: list[Reach]


def take_lines(recorder: Recorder) -> Lines:
    """Return the lines that have run since the last call."""
    return {str(Path(source).relative_to(ROOT)): lines for source, lines in recorder.take().items()}


def measure(session: Session, recorder: Recorder, module: str) -> list[Reach]:
    """Return the reach of a module's tests. A test that fails without a mutant is left out, and reported."""
    path = DIRECTORY / "reach" / module.replace("/", "-").replace(".py", ".json")
    tests = [test for test in session.items if test.startswith(f"{module}::")]
    if path.exists():
        stored = msgspec.json.decode(path.read_bytes(), type=_Measurement)
        if stored.digests == _digests(stored.digests) and [reach.test for reach in stored.tests] == tests:
            return stored.tests

    def job(send: sandbox.Send) -> None:
        silence()
        for test, following in zip_longest(tests, tests[1:]):
            sandbox.limit_cpu(CPU_LIMIT_S)
            recorder.take()
            began = time.process_time()
            has_passed = session.passes(test, following)
            reach = Reach(test, time.process_time() - began, take_lines(recorder))
            send(msgspec.to_builtins(reach) if has_passed else None)

    reaches = msgspec.convert(list(filter(None, sandbox.run(job))), list[Reach])
    if failed := set(tests) - {reach.test for reach in reaches}:
        print(f"left out {len(failed)} tests that do not pass in the sandbox, such as {min(failed)}")
        return reaches
    files = {module, *(file for reach in reaches for file in reach.lines)}
    path.parent.mkdir(parents=True, exist_ok=True)
    path.with_suffix(".new").write_bytes(msgspec.json.encode(_Measurement(_digests(files), reaches)))
    path.with_suffix(".new").replace(path)
    return reaches


def _digests(files: Iterable[str]) -> dict[str, str]:
    return {file: _digest(file) for file in files}


@cache
def _digest(file: str) -> str:
    path = ROOT / file
    return hashlib.sha256(path.read_bytes()).hexdigest() if path.exists() else ""


def covering(mutant: Mutant, reaches: Sequence[Reach], imported: Lines) -> list[Reach]:
    """Return the tests that can notice a mutant: its area's unit tests first, and cheap tests before expensive ones."""
    unit_tests = area_of(mutant.file).unit_tests
    lines = {mutant.statement_line} if mutant.statement_line else {node.lineno for node in mutant.function.statements}
    tests = [reach for reach in reaches if not lines.isdisjoint(reach.lines.get(mutant.file, ()))]
    tests.sort(key=lambda reach: reach.cpu_s)
    near = [reach for reach in tests if reach.test.startswith(unit_tests)]
    if not lines.isdisjoint(imported.get(mutant.file, ())):  # any test may use what the import has computed
        near += [reach for reach in reaches if reach.test.startswith(unit_tests) and reach not in near]
    return near + _in_turns([reach for reach in tests if not reach.test.startswith(unit_tests)])


def _in_turns(tests: Sequence[Reach]) -> list[Reach]:
    """Let the modules take turns, because the tests of one module tend to miss the same mutants."""
    seen: Counter[str] = Counter()
    turns = {}
    for reach in tests:
        turns[reach.test] = seen[reach.module]
        seen[reach.module] += 1
    return sorted(tests, key=lambda reach: turns[reach.test])


def within(tests: Sequence[Reach], budget_s: float) -> list[Reach]:
    """Return the tests that fit into a budget of CPU time, in their order."""
    chosen = []
    for reach in tests:
        if reach.cpu_s <= budget_s:
            chosen.append(reach)
            budget_s -= reach.cpu_s
    return chosen
