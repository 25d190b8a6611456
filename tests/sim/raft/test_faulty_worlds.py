"""Raft keeps its promises in every faulty world; a Raft with a mistake in it does not."""

from __future__ import annotations

import logging
import re
from collections.abc import Iterator

import pytest

from steersman_control.raft.log import LostEntriesError
from tests.sim.raft.bugs import Bug
from tests.sim.raft.simulator import RaftSimulation, ViolationError, run
from tests.sim.raft.stalls import SCENARIOS, StallWorld
from tests.sim.worlds import survived
from tests.support import depth

SEEDS = depth.seeds(300)
BLOCK = 15


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


@pytest.mark.sample(1)
@pytest.mark.parametrize("first", SEEDS[::BLOCK])
def test_no_promise_is_broken(first: int) -> None:
    acknowledged = sum(survived(RaftSimulation, seed).acknowledged for seed in range(first, first + BLOCK))
    assert acknowledged > 20 * BLOCK  # the worlds are faulty, not dead


@pytest.mark.release
def test_no_promise_is_broken_when_the_cluster_shrinks_to_one_voter() -> None:
    worlds = [run(seed, churn=20, size=3) for seed in range(60)]
    cores = [member.core for world in worlds for member in world.members.values() if member.core is not None]
    assert any(len(core.membership.voters) == 1 for core in cores)


@pytest.mark.sample(1)
@pytest.mark.parametrize("first", SEEDS[:: len(SCENARIOS)])
def test_stalled_disks_cause_no_needless_outage_or_election(first: int) -> None:
    """Consecutive seeds select each scenario once."""
    for seed in range(first, first + len(SCENARIOS)):
        survived(StallWorld, seed)


def test_same_seed_same_world() -> None:
    def trace() -> list[str] | None:
        world = RaftSimulation(7, keep_trace=True)
        world.run()
        return world.lines

    assert trace() == trace()


STORMY = {"pause_ms": 150.0}
PLANTED: list[tuple[Bug, dict[str, float], str]] = [
    (Bug.VOTE_NOT_PERSISTED, {**STORMY, "vote_crash": 0.5, "contests": 10, "size": 3}, "both lead term"),
    (Bug.ACK_BEFORE_FSYNC, {}, "without the committed entry|was applied before|acknowledged by this member"),
    (Bug.STALE_READ, {}, "was acknowledged before it asked"),
    (
        Bug.UNSAFE_MEMBERSHIP_CHANGE,
        {**STORMY, "churn": 20, "crashiness": 4},
        "both lead term|without the committed entry|was applied before",
    ),
]


@pytest.mark.release
@pytest.mark.parametrize(("bug", "severity", "symptom"), PLANTED, ids=[bug.value for bug, _, _ in PLANTED])
def test_planted_bug_is_found(bug: Bug, severity: dict[str, float], symptom: str) -> None:
    """Within a hundred worlds; the same worlds are survived without the bug. (An older term's commit: see the unit tests.)"""
    for seed in range(100):
        try:
            run(seed, bug, **severity)
        except (ViolationError, LostEntriesError) as found:
            assert re.search(symptom, str(found))
            run(seed, **severity)
            return
    pytest.fail(f"{bug.value} was not found")
