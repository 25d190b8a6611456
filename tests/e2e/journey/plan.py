"""The steps that exist, and how a journey chooses among them.

A journey is a series of rounds. The steps of a round run at the same time, and the next round begins when all have ended.
Two steps that need the same thing for themselves never share a round.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from itertools import combinations
from random import Random
from typing import TYPE_CHECKING, Final, NamedTuple

from tests.e2e.journey.record import StepRun

if TYPE_CHECKING:
    from tests.e2e.journey.owner import Owner

HOSTS: Final = "hosts"  # one fault at a time, so that a quorum and a node for the visitors remain
CORDONS: Final = "cordons"
PRUNES: Final = "prunes"
EVERYTHING: Final = "everything"  # the step has a round for itself
STEPS_PER_ROUND: Final = 5
CANDIDATES: Final = 50  # random rounds, of which the one with the most new pairs is taken
# The steps of a journey that has only the shop, and their weights.
SHOP_STEPS: Final = {
    "shop_release": 3,
    "bad_shop_release": 6,
    "changed_setting": 2,
    "shop_rollback": 2,
    "two_releases": 3,
    "killed_release": 3,
}
NODE_STEPS: Final = ("drain", "power_cut")
NODE_STEP_CHANCE: Final = 0.1

Pair = tuple[str, str]  # in alphabetical order
Function = Callable[["Owner"], None]


class Step(NamedTuple):
    run: Function
    needs: frozenset[str]
    delay_s: int

    def conflicts_with(self, other: Step) -> bool:
        return bool(self.needs & other.needs) or EVERYTHING in self.needs | other.needs


STEPS: Final[dict[str, Step]] = {}


def step(*needs: str, delay_s: int = 30) -> Callable[[Function], Function]:
    """Register a step. It starts at a random moment within `delay_s` of its round's beginning."""

    def register(run: Function) -> Function:
        STEPS[run.__name__] = Step(run, frozenset(needs), delay_s)
        return run

    return register


def pairs_of(names: Iterable[str]) -> set[Pair]:
    return set(combinations(sorted(names), 2))


def possible_pairs(steps: Mapping[str, Step]) -> set[Pair]:
    return {(first, second) for first, second in pairs_of(steps) if not steps[first].conflicts_with(steps[second])}


def covered_pairs(runs: Collection[StepRun]) -> set[Pair]:
    """The pairs of steps that have really run at the same time."""
    overlapping = [(one, other) for one, other in combinations(runs, 2) if one.overlaps(other.began, other.ended)]
    return {(min(one.name, other.name), max(one.name, other.name)) for one, other in overlapping}


def generate(seed: int, count: int) -> list[list[str]]:
    """Return the names of each round's steps."""
    draw = Random(f"journey {seed}")
    rounds: list[list[str]] = []
    tried: set[Pair] = set()
    for _ in range(count):
        rounds.append(next_round(STEPS, tried, draw))
        tried |= pairs_of(rounds[-1])
    return rounds


def next_round(steps: Mapping[str, Step], tried: Collection[Pair], draw: Random) -> list[str]:
    candidates = [_random_round(steps, draw) for _ in range(CANDIDATES)]
    if len(candidates[0]) == 1:  # a step that needs everything is in no pair, and would never win
        return candidates[0]
    return max(candidates, key=lambda names: len(pairs_of(names).difference(tried)))


def next_release_round(draw: Random) -> list[str]:
    """One step of the shop, and sometimes one that takes a node away."""
    (name,) = draw.choices(list(SHOP_STEPS), list(SHOP_STEPS.values()))
    return [name, draw.choice(NODE_STEPS)] if draw.random() < NODE_STEP_CHANCE else [name]


def _random_round(steps: Mapping[str, Step], draw: Random) -> list[str]:
    chosen: list[str] = []
    for name in draw.sample(sorted(steps), len(steps)):
        if len(chosen) < STEPS_PER_ROUND and not any(steps[name].conflicts_with(steps[other]) for other in chosen):
            chosen.append(name)
    return sorted(chosen)
