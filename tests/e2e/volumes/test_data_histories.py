"""Claims keep their data in generated histories of real commands, while nodes, disks, clocks and the state fail.

`datahistories.promises` and `datahistories.model` have the invariants. Each history has a seed and a lab of its own.
A seed repeats the choices, but not the timing. Histories are not shrunk, because every attempt would take minutes.

STEERSMAN_DATA_STEPS is the least number of steps, and STEERSMAN_DATA_SEED the seed of the first history.
STEERSMAN_DATA_THEMES and STEERSMAN_DATA_ACTIONS are regular expressions that select the themes and the actions.
STEERSMAN_DATA_FULL=1 adds the themes that take longer or need PostgreSQL or GlusterFS, as the suite `data-histories` does.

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

Nodes have the eviction thresholds of an installed host. A fault names its seed, and the run continues. Each further
history takes the next seed, so start parallel runs at least 100 seeds apart. This repeats one history and prints its
steps:

    STEERSMAN_DATA_FULL=1 STEERSMAN_DATA_SEED=17 STEERSMAN_DATA_STEPS=60 pytest -s THIS_FILE
"""

from __future__ import annotations

import os
import re
import time
from itertools import count
from pathlib import Path
from random import Random

import pytest

from tests.e2e.datahistories import steps
from tests.e2e.datahistories.history import ACTIONS, LARGE_DISKS
from tests.e2e.datahistories.model import Report
from tests.e2e.datahistories.opening import SHARED, new_history
from tests.support.patience import PATIENCE_S, TEST_S

STEPS = int(os.environ.get("STEERSMAN_DATA_STEPS", "12"))
FIRST_SEED = int(os.environ.get("STEERSMAN_DATA_SEED", "1"))
HISTORY_STEPS = 60
MOST_ACTIONS = 2000  # of a history: the selected actions may all have nothing to do
IS_FULL = os.environ.get("STEERSMAN_DATA_FULL") == "1"
FULL_THEMES = {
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


def choose_themes(draw: Random) -> dict[str, float]:
    """Return a factor for each theme. Rare combinations of steps are more likely if a history leaves out others."""
    themes = sorted(({action.theme for action in ACTIONS} | FULL_THEMES) - {""})
    if selection := os.environ.get("STEERSMAN_DATA_THEMES"):
        return {theme: 2 for theme in themes if re.search(selection, theme)}
    factors = {theme: draw.choice([0, 1, 2]) for theme in themes if IS_FULL or theme not in FULL_THEMES}
    # A clock that jumps would start scheduled backups between the steps, and GlusterFS does not run with a fake one.
    for theme in draw.choice([["clocks"], ["clocks"], ["schedules", SHARED]]) if IS_FULL and factors["clocks"] else ():
        factors[theme] = 0
    factors["failover"] = factors[LARGE_DISKS] = 0  # they have their own suites: replicated volumes need true clocks
    return factors


def run_history(seed: int, length: int, directory: Path, report: Report) -> None:
    with new_history(seed, choose_themes, directory, report) as user:
        steps.claims.reinstall(user)
        if user.chance(0.7):
            steps.backups.back_up(user)
        for _ in range(MOST_ACTIONS):
            if user.model.steps < length:
                user.act()


@pytest.mark.timeout(TEST_S + STEPS * PATIENCE_S / 10)
@pytest.mark.release
def test_no_history_of_commands_loses_or_mixes_up_data(tmp_path_factory: pytest.TempPathFactory) -> None:
    report, seeds = Report(), count(FIRST_SEED)
    started = time.monotonic()
    while report.steps < STEPS:
        run_history(next(seeds), min(STEPS, HISTORY_STEPS), tmp_path_factory.mktemp("history"), report)
    print(*(f"{command}: {dict(outcomes)}" for command, outcomes in sorted(report.outcomes.items())), sep="\n")
    for name, seconds in report.action_seconds.most_common():
        print(f"{name}: {report.action_steps[name]} steps in {seconds:.0f} s")
    print(f"{report.steps} steps in {time.monotonic() - started:.0f} s, {len(report.faults)} faults")
    assert not report.faults, "\n".join(report.faults)
