"""Plays a situation on both clusters, one step at a time, until their decisions differ."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Executor, ThreadPoolExecutor
from dataclasses import dataclass, replace
from typing import TypeVar

from tests.differential.scheduling import accepted
from tests.differential.scheduling.differences import Difference, find_difference
from tests.differential.scheduling.game import Game, PlayError, State
from tests.differential.scheduling.planes import BACKOFF_S, Planes, running
from tests.differential.scheduling.situations import Situation, Step
from tests.differential.scheduling.themes import generate

T = TypeVar("T")

SAME = "same"
TIE = "tie"
UNLISTED = "unlisted"
UNREPEATED = "unrepeated"
ERROR = "error"


@dataclass(frozen=True)
class Result:
    """A seed's outcome. `verdict` is one of this module's constants, or the name of an accepted difference."""

    seed: int
    verdict: str
    detail: str = ""


def compare_all(seeds: Iterable[int]) -> list[Result]:
    """Start both control planes, and play a situation for each seed. Call this in a closed network."""
    results = []
    with running() as planes, ThreadPoolExecutor(1) as pool:
        for seed in seeds:
            result = compare(planes, pool, seed)
            print(f"seed {seed}: {result.verdict} {result.detail}")
            results.append(result)
    return results


def compare(planes: Planes, pool: Executor, seed: int) -> Result:
    """Compare the schedulers. An unlisted difference must repeat, because a scheduler's caches can lag."""
    first = _Match(planes, pool, seed).run()
    if first.verdict not in (UNLISTED, ERROR):
        return first
    second = _Match(planes, pool, seed).run()
    return second if second.verdict in (UNLISTED, ERROR) else replace(first, verdict=UNREPEATED)


class _Match:
    def __init__(self, planes: Planes, pool: Executor, seed: int) -> None:
        self._planes = planes
        self._pool = pool
        self._seed = seed
        self._situation: Situation = generate(seed)
        self._kubernetes = Game(planes.kubernetes, self._situation)
        self._steersman = Game(planes.steersman, self._situation)
        self._state = State({}, frozenset(), {})  # the last state on which both agreed

    def run(self) -> Result:
        try:
            difference = self._play()
        except PlayError as error:
            return Result(self._seed, ERROR, str(error))
        finally:
            self._on_both(Game.clear)
        if difference is None:
            return Result(self._seed, SAME)
        verdict = TIE if difference.is_tie else accepted.find(difference) or UNLISTED
        return Result(self._seed, verdict, str(difference))

    def _on_both(self, action: Callable[[Game], T]) -> tuple[T, T]:
        theirs = self._pool.submit(action, self._kubernetes)
        try:
            ours = action(self._steersman)
        finally:
            theirs.exception()  # wait for it
        return theirs.result(), ours

    def _play(self) -> Difference | None:
        self._state, _ = self._on_both(Game.set_up)
        for step in self._steps():
            if not step.is_arrival and len(self._state.waiting) > 1:
                time.sleep(BACKOFF_S)  # pods in back-off are not ordered by priority, and nothing shows its end
            self._planes.new_scores()
            theirs, ours = self._on_both(lambda game, step=step: game.perform(step))
            if theirs != ours:
                return self._investigate(step, theirs, ours)
            self._state = theirs
        return None

    def _investigate(self, step: Step, theirs: State, ours: State) -> Difference:
        """Describe a difference, with the evidence that the accepted differences need."""
        difference = find_difference(self._situation, step, self._state, theirs, ours, self._planes.new_scores())
        pod = difference.pod
        difference = replace(difference, their_volumes=self._kubernetes.reserved_volumes(difference.pods[pod]))
        if pod in theirs.waiting and pod in self._state.waiting:
            return replace(difference, retried=self._kubernetes.recreate(pod).placements[pod])
        return difference

    def _steps(self) -> Iterator[Step]:
        """Yield the arrivals. Then, while a pod waits, let preempted pods finish terminating, or make a change."""
        for pod in self._situation.pending:
            yield Step("create", pod)
        changes = list(self._situation.changes)
        while self._state.waiting:
            is_preempting = any(placement.nominated for placement in self._state.placements.values())
            if is_preempting and self._state.terminating:
                yield Step("delete", {"kind": "Pod", **self._state.terminating[0]})
            elif changes:
                yield changes.pop(0)
            else:
                return
