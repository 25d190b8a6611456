"""Holding loses no request, and delivers none twice: generated rounds in a lab, judged by the applications' records.

Three members and two nodes run the applications of `applications.py`, without monitoring. Clients send GETs, small and
large POSTs, WebSockets and gRPC to both nodes, and some of them leave early. Each seed is one round: a redeploy, crash,
drain, sleep or flood, perhaps while an agent or the leader is killed. `verdict.py` lists the harms and the excuses.

A seed repeats the choices, but not the timing. The timelines and the hosts' logs are kept in build/holding. These 30
rounds have every combination:

    ./check tests/e2e/holding -s --seed 1000 --scale 6
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.e2e.compose.comparison import write_archive
from tests.e2e.holding import applications
from tests.e2e.holding.rounds import PERIOD_S
from tests.e2e.holding.run import play
from tests.e2e.labs import raised
from tests.e2e.raised import Lab
from tests.e2e.timelines import new_directory
from tests.support import depth
from tests.support.netns import call_inside

pytestmark = [pytest.mark.release, pytest.mark.no_retry]

FIXED_SEEDS = (10, 21, 2, 3, 4)  # one of each action
FLAGS = (
    "--offline",
    "--no-images",
    f"--control-flag=--autoscaler-sync-period={PERIOD_S}s",
    f"--node-flag=--metrics-interval={PERIOD_S}s",
)


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with raised("h", 3, 2, new_directory("holding"), *FLAGS) as started:
        archive = started.topology.directory / "image.tar"
        write_archive(archive, {applications.IMAGE: applications.image()})
        started.steer("image", "load", str(archive))
        started.apply(*applications.objects())
        yield started


@pytest.mark.parametrize("seed", dict.fromkeys([*FIXED_SEEDS, *depth.seeds(5)]).keys())
def test_no_held_request_is_lost_or_delivered_twice(lab: Lab, seed: int) -> None:
    harms = call_inside(lab.topology.switch, play, lab.topology.name, lab.config.parent, seed)
    assert not harms
