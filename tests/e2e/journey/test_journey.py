"""An owner's journey: a cluster with everything turned on, through what owners do and suffer, judged from outside.

Three members and three nodes run monitoring with a receiver and a heartbeat, scheduled backups, and the applications of
`applications.py` and `shop/` under a few requests a second. The dashboard is open. Each round runs several of the steps in
`steps/` at the same time. Generated rounds prefer pairs of steps that have not met yet. `verdict.py` lists the harms.

Alerts have their real intervals, because their times are among the promises. Those of the autoscalers' windows, the
backups, the CronJob and node pressure are shortened.

A seed repeats the choices, but not the timing. The timeline and the hosts' logs are kept in build/journey.

    ./check tests/e2e/journey/test_journey.py -s -k 'generated and not installed' --seed 7 --scale 5

To try a new step, put it into `FIXED_ROUNDS`. To judge another commit, check that out in a second clone, and put these
tests over its own: `git checkout BRANCH -- tests`.
"""

from __future__ import annotations

import shutil

import pytest

from tests.e2e.journey import plan
from tests.e2e.journey.cluster import Cluster, InstalledCluster, LabCluster
from tests.e2e.journey.run import Options, assert_harmless
from tests.support import depth

pytestmark = [
    pytest.mark.release,
    pytest.mark.no_retry,
    pytest.mark.needs("postgresql", "prometheus3", "sqlite3"),
    pytest.mark.timeout(2400),
]

SEED = 1 + depth.seed()
FIXED_ROUNDS = [
    ["short_cut", "bad_release", "move", "restore", "quiet_hour"],
    ["dead_node", "good_release", "burst"],
]
MIN_FREE_SHARE = 0.18  # of the machine's disk, which has the images. Below 15%, its true alerts would count as harms


@pytest.fixture(autouse=True)
def free_disk() -> None:
    disk = shutil.disk_usage("/var/lib")
    if disk.free < MIN_FREE_SHARE * disk.total:
        pytest.fail(f"the disk of /var/lib would raise alerts: free {MIN_FREE_SHARE:.0%} of it")


def test_fixed_rounds_do_no_harm() -> None:
    assert_harmless(LabCluster, Options(SEED, rounds=FIXED_ROUNDS))


@pytest.mark.parametrize(
    "kind", [LabCluster, pytest.param(InstalledCluster, marks=pytest.mark.unbounded)], ids=["lab", "installed"]
)
def test_generated_rounds_do_no_harm(kind: type[Cluster]) -> None:
    """The installed hosts are three, and each is a member and a node."""
    assert_harmless(kind, Options(SEED, rounds=plan.generate(SEED, depth.scaled(2))))
