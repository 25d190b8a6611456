"""Runs tests on a mutant until one of them fails."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import zip_longest
from typing import Final

from tests.mutation import sandbox
from tests.mutation.mutants import Mutant, imported_module
from tests.mutation.reach import Lines, Reach
from tests.mutation.session import Session, collect, silence

# A test may use this much more CPU time with a mutant. The constant covers fixtures that an earlier test had set up.
SLOWDOWN, EXTRA_CPU_S = 3, 5.0
IMPORT_CPU_S: Final = 60.0

# Runs tests in a sandbox, with a mutant or without, and returns how many of them passed before the first failure.
Attempt = Callable[[Mutant | None, Sequence[Reach]], int]


def catcher(mutant: Mutant, tests: Sequence[Reach], attempt: Attempt) -> str:
    """Return the first test that catches the mutant, or "". It must fail twice, and pass without the mutant."""
    while tests and (passed := attempt(mutant, tests)) < len(tests):
        suspect, tests = tests[passed], tests[passed + 1 :]
        if attempt(None, [suspect]) and not attempt(mutant, [suspect]):
            return suspect.test
    return ""


def can_plant(mutant: Mutant, imported: Lines) -> bool:
    """Return whether planting is as good as importing. It is not for a signature, or a function that an import runs."""
    has_run = any(node.lineno in imported.get(mutant.file, ()) for node in mutant.function.statements)
    return mutant.file in imported and mutant.statement_line is not None and not has_run


def in_session(session: Session) -> Attempt:
    """Fork a process that has imported everything, and plant the mutant there. This is the fast way."""

    def attempt(mutant: Mutant | None, tests: Sequence[Reach]) -> int:
        def job(send: sandbox.Send) -> None:
            if mutant:
                mutant.plant(imported_module(mutant.file))
            send("planted")
            silence()
            _run(session, tests, send)

        messages = sandbox.run(job)
        if not messages:
            raise RuntimeError(f"could not plant a mutant in {mutant and mutant.function.name}")
        return len(messages) - 1

    return attempt


def with_import(mutant: Mutant | None, tests: Sequence[Reach]) -> int:
    """Fork a process that has not imported the source, and import the mutant there. This takes seconds."""

    def job(send: sandbox.Send) -> None:
        silence()
        sandbox.limit_cpu(IMPORT_CPU_S)
        modules = list(dict.fromkeys(reach.module for reach in tests))
        collect(modules, {mutant.file: mutant.code()} if mutant else {}, lambda session: _run(session, tests, send))

    return len(sandbox.run(job))


def _run(session: Session, tests: Sequence[Reach], send: sandbox.Send) -> None:
    for reach, following in zip_longest(tests, tests[1:]):
        sandbox.limit_cpu(SLOWDOWN * reach.cpu_s + EXTRA_CPU_S)
        if not session.passes(reach.test, following.test if following else None):
            return
        send(reach.test)
