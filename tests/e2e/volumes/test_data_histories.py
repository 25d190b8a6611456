"""Claims keep their data in generated histories of real commands, while nodes, disks, clocks and the state fail.

`datahistories.promises` and `datahistories.model` have the invariants. Each history has a seed and a lab of its own.
A seed repeats the choices, but not the timing. Histories are not shrunk, because every attempt would take minutes.

A history has the actions without a theme, and those of the themes that its kind (`KINDS`) chooses. Among them are:

- `database`: PostgreSQL writes during backups and clones. Each copy is compared with a ledger of acknowledged rows,
  and checked with `pg_amcheck`.
- `levels`: Disks are 60% to 88% full, without disk pressure.
- `full-disks`: A disk is briefly 80% to 100% full. A large reserved claim is deleted and created again. A node is
  rebooted while its disk is full.
- `classes`, `shared`: Data is cloned and restored between local, block, reserved, retained, hand-made and shared
  volumes. Some resizes are impossible.
- `hand-made`: A hand-made volume uses a trashed directory, whose trash period then ends.
- `dead-nodes`: A dead node's claims are recovered, created again, restored elsewhere or salvaged from its disk.
- `schedules`: The cluster makes and prunes its own backups. Nodes are recovered after backups of crowded disks,
  restores, a rehearsal in a second cluster, damage and a restore of the state. A node returns during its recovery.
- `failover`: PostgreSQL writes to a replicated volume. Either node dies during rounds, promotions and planned moves,
  and the volume and the disks fill. Disks are replaced and stall, four recoveries follow each other, and the state is
  restored after a failback. The other actions also use replicated volumes.
- `placement`: Volumes are moved, restored and recovered for pods with selectors, tolerations and affinities.
- `uploads`: Applications write files without fsync, on each class and on a sparse image of 0.9.0. Their disk fills
  slowly or at once, and is freed.
- `runaway`: A writer outgrows its claim, on a disk with PostgreSQL, the member and trash.
- `old-images`: Claims have sparse images of 0.9.0. Moves are killed, also those that turn an image into a directory.
- `large-disks`: The disks have 1,600 MiB instead of 400, and the actions also use replicated volumes.
- `operators`: A custom resource that has its primary in its status is deleted, and the deletion is undone.

Nodes have the eviction thresholds of an installed host. This runs four histories of each kind, and prints their steps:

    ./check tests/e2e/volumes/test_data_histories.py -s --seed 100 --scale 4
"""

from __future__ import annotations

import time
from collections.abc import Callable
from random import Random

import pytest

from tests.e2e.datahistories import steps
from tests.e2e.datahistories.history import ACTIONS, LARGE_DISKS
from tests.e2e.datahistories.model import Report
from tests.e2e.datahistories.opening import SHARED, new_history
from tests.support import depth
from tests.support.patience import PATIENCE_S, TEST_S

STEPS = 60
SHORT_STEPS = 12
MOST_ACTIONS = 2000  # of a history: the chosen actions may all have nothing to do
# These take longer, or need PostgreSQL or GlusterFS.
LONG_THEMES = {
    "classes",
    "database",
    "dead-nodes",
    "failover",
    "full-disks",
    "hand-made",
    "levels",
    "old-images",
    "operators",
    "placement",
    "runaway",
    "schedules",
    "uploads",
    LARGE_DISKS,
    SHARED,
}
THEMES = sorted(({action.theme for action in ACTIONS} | LONG_THEMES) - {""})

Factors = dict[str, float]  # for the weights of each theme's actions


def short_themes(draw: Random) -> Factors:
    return {theme: draw.choice([0, 1, 2]) for theme in THEMES if theme not in LONG_THEMES}


def mixed_themes(draw: Random) -> Factors:
    """Rare combinations of steps are more likely if a history leaves out some themes."""
    factors = {theme: draw.choice([0, 1, 2]) for theme in THEMES}
    # A clock that jumps would start scheduled backups between the steps, and GlusterFS does not run with a fake one.
    if factors["clocks"]:
        for theme in draw.choice([["clocks"], ["clocks"], ["schedules", SHARED]]):
            factors[theme] = 0
    factors["failover"] = factors[LARGE_DISKS] = 0  # replicated volumes need true clocks
    return factors


def failover_themes(_: Random) -> Factors:
    return {"failover": 2}


def full_disk_themes(_: Random) -> Factors:
    return dict.fromkeys(("uploads", "runaway", "old-images", LARGE_DISKS), 2)


KINDS = [
    pytest.param(short_themes, SHORT_STEPS, id="short"),
    pytest.param(mixed_themes, STEPS, id="mixed", marks=pytest.mark.needs("postgresql", "glusterfs")),
    pytest.param(failover_themes, STEPS, id="failover", marks=pytest.mark.needs("postgresql")),
    pytest.param(full_disk_themes, STEPS, id="full-disks", marks=pytest.mark.needs("postgresql")),
]


@pytest.mark.release
@pytest.mark.no_retry
@pytest.mark.timeout(TEST_S + STEPS * PATIENCE_S / 10)
@pytest.mark.parametrize("seed", [1 + seed for seed in depth.seeds(1)])
@pytest.mark.parametrize(("choose_themes", "length"), KINDS)
def test_no_history_of_commands_loses_or_mixes_up_data(
    choose_themes: Callable[[Random], Factors], length: int, seed: int, tmp_path_factory: pytest.TempPathFactory
) -> None:
    report, started = Report(), time.monotonic()
    with new_history(seed, choose_themes, tmp_path_factory.mktemp("history"), report) as user:
        steps.claims.reinstall(user)
        if user.chance(0.7):
            steps.backups.back_up(user)
        for _ in range(MOST_ACTIONS):
            if user.model.steps < length:
                user.act()
    print(*(f"{command}: {dict(outcomes)}" for command, outcomes in sorted(report.outcomes.items())), sep="\n")
    for name, seconds in report.action_seconds.most_common():
        print(f"{name}: {report.action_steps[name]} steps in {seconds:.0f} s")
    print(f"{report.steps} steps in {time.monotonic() - started:.0f} s, {len(report.faults)} faults")
    assert not report.faults, "\n".join(report.faults)
    assert report.steps >= length
