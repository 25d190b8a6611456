"""The whole store keeps its promises in every faulty world; one with a mistake in it does not."""

from __future__ import annotations

import logging
import re
from collections.abc import Iterator

import pytest

from steersman_control.raft.interface import RaftError
from tests.sim.raft.simulator import ViolationError
from tests.sim.store.bugs import StoreBug
from tests.sim.store.world import StoreWorld, run
from tests.sim.worlds import survived
from tests.support import depth

SEEDS = depth.seeds(300)
BLOCK = 10


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


@pytest.mark.sample(1)
@pytest.mark.parametrize("first", SEEDS[::BLOCK])
def test_no_promise_is_broken(first: int) -> None:
    worlds = [survived(StoreWorld, seed) for seed in range(first, first + BLOCK)]
    assert sum(world.acknowledged for world in worlds) > 10 * BLOCK  # the worlds are faulty, not dead
    assert sum(watcher.received for world in worlds for watcher in world.watchers) > 20 * BLOCK


def test_same_seed_same_world() -> None:
    def trace() -> tuple[list[str] | None, list[str]]:
        world = StoreWorld(7, keep_trace=True)
        world.run()
        return world.lines, [str(call) for call in world.history.calls]

    assert trace() == trace()


def test_slow_disks_do_not_keep_members_from_electing() -> None:
    """Every sync takes longer than the configured election time-out; elections adapt to that (`raft.disk_latency`)."""
    for seed in range(3):
        world = run(seed, disk_ms=600.0, size=3, pause_ms=5000.0, duration_ms=10_000.0, loss=0.0, slow=0.0)
        assert world.acknowledged > 0  # without it, nobody is ever elected
        assert len(world.leaders) < 12


@pytest.mark.release
def test_on_full_disks_removals_go_on_and_members_recover_by_themselves() -> None:
    """Every disk is full from the second second on; the world's end shows that all is well again when there is room."""
    refused = removed = 0
    for seed in range(depth.seed(), depth.seed() + max(4, depth.scaled(12))):
        world = run(seed, full_ms=2000.0, pause_ms=1e9, duration_ms=10_000.0, loss=0.0, slow=0.0, size=3)
        refused += world.refused
        late = [call for call in world.history.calls if call.kind == "delete" and 4000.0 < call.start < 9000.0]
        removed += sum(call.outcome == "ok" for call in late)
    assert refused > 12
    assert removed > 12


PLANTED: list[tuple[StoreBug, dict[str, float], str]] = [
    (StoreBug.ACK_BEFORE_FSYNC, {"crashiness": 8},
     "without the committed entry|applied another|log ends at|begins after|explains|fatal error|log is corrupt"),
    (StoreBug.STALE_READ, {}, "no order of the calls"),
    (StoreBug.LOST_WATCH_EVENT, {"crashiness": 4}, "received|began at|did not catch up"),
    (StoreBug.SPLIT_REVISION, {}, "received"),
]  # fmt: skip


@pytest.mark.sample(1)
@pytest.mark.parametrize(("bug", "severity", "symptom"), PLANTED, ids=[bug.value for bug, _, _ in PLANTED])
def test_planted_bug_is_found(bug: StoreBug, severity: dict[str, float], symptom: str) -> None:
    """Within sixty worlds; the same world is survived without the bug. (A forgotten vote and the like: see `tests/sim/raft`.)"""
    for seed in range(60):
        try:
            run(seed, bug, **severity)
        except (ViolationError, RaftError) as found:
            assert re.search(symptom, str(found)), found
            run(seed, **severity)
            return
    pytest.fail(f"{bug.value} was not found")
