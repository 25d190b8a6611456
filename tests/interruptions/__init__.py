"""Interrupts a command at each of its steps, repeats it, and compares the end state with that of an uninterrupted run.

    @contextmanager
    def moving():
        claim = create_claim_with_data()
        yield Scenario(
            ["volume", "move", claim, "--to", "node-2"],  # or functools.partial(module_level_function, ...)
            env={"STEERSMAN_CONFIG": config},
            check=lambda result: assert_data_exists(claim),
            state=lambda: (node_of(claim), files_of(claim)),
        )

    def test_an_interrupted_move_can_be_repeated():
        interrupt_each_step(moving, sample=4)

`--seed` selects another sample of the points, and `--scale` a larger one. `--scale 1000` tries them all.
"""

from __future__ import annotations

import difflib
import random
import traceback
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from pprint import pformat

from tests.interruptions.runner import Command, Result, run
from tests.interruptions.steps import Fault, Point
from tests.support import depth

__all__ = ["Fault", "Point", "Result", "Scenario", "interrupt_each_step", "run"]


@dataclass
class Scenario:
    """A command that is ready to run, and how to judge its effects.

    Attributes:
        command: the arguments of `steer`, or a function that can be pickled.
        state: returns the end state, without anything that differs between runs, such as UIDs and times.
        check: asserts the invariants. It is called after the interruption, before the command is repeated.
        env: additional environment variables.
        repeat: the command to run after the interruption, if it is a different one.
        already_done: the repeated command may fail with this text. The end state is compared all the same.
        prefix: a wrapper, such as `nsenter …`. Each distinct prefix costs one start of Python.
    """

    command: Command
    state: Callable[[], object]
    check: Callable[[Result], object] = lambda _: None
    env: Mapping[str, str] = field(default_factory=dict)
    repeat: Command | None = None
    already_done: str = ""
    prefix: Sequence[str] = ()


def interrupt_each_step(
    prepare: Callable[[], AbstractContextManager[Scenario]],
    *,
    sample: int = 6,
    where: Callable[[Point], bool] = lambda _: True,
    always: Sequence[str] = (),
) -> list[Point]:
    """Try interruption points, each in a new scenario from `prepare`. Return them, or raise AssertionError.

    Of the points that `where` accepts, this tries a seeded sample and those whose IDs are in `always`.
    """
    with prepare() as scenario:
        baseline = run(scenario.command, scenario.env, prefix=scenario.prefix)
        assert baseline.status == 0, f"the uninterrupted command failed:\n{baseline.output}"
        expected = scenario.state()
    points = [point for point in baseline.points if where(point)]
    chosen = _choose(points, sample, always)
    tried, failures = [], []
    for point in chosen:
        with prepare() as scenario:
            result = run(scenario.command, scenario.env, target=point.id, prefix=scenario.prefix)
            if any(reached.id == point.id for reached in result.points):  # the number of polls and retries varies
                tried.append(point)
            try:
                _judge(scenario, result, expected)
            except Exception:
                failures.append(f"--- {point.id}: {point.detail}\n{result.output}{traceback.format_exc(limit=-1)}")
    summary = f"{len(tried)} of {len(points)} interruption points tried, {len(failures)} failed"
    print(f"{summary}, {len(chosen) - len(tried)} not reached")
    assert tried, summary
    assert not failures, "\n".join([summary, *failures])
    return tried


def _choose(points: list[Point], sample: int, always: Sequence[str]) -> list[Point]:
    ids = sorted(point.id for point in points)
    assert set(always) <= set(ids), f"the command has no such points: {set(always) - set(ids)}"
    size = depth.scaled(sample + 1) - 1  # an empty sample grows too
    chosen = {*always, *random.Random(depth.seed()).sample(ids, min(size, len(ids)))}
    return [point for point in points if point.id in chosen]


def _judge(scenario: Scenario, interrupted: Result, expected: object) -> None:
    scenario.check(interrupted)
    context = "the command reported success despite the fault"
    if interrupted.status != 0:  # nobody repeats a command that reports success
        repeated = run(scenario.repeat or scenario.command, scenario.env, prefix=scenario.prefix)
        context = f"the repeated command exited with {repeated.status}:\n{repeated.output}"
        assert repeated.status == 0 or (scenario.already_done and scenario.already_done in repeated.output), context
    if (actual := scenario.state()) != expected:
        lines = (pformat(state).splitlines() for state in (expected, actual))
        difference = difflib.unified_diff(*lines, "uninterrupted", "interrupted", lineterm="")
        raise AssertionError("\n".join([f"the end state differs, and {context}", *difference]))
