"""Under kill -9, SIGSTOP, cut links, full disks and changes of who they are, three real members keep their promises."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from tests.integration.faults.hosts import Site
from tests.integration.faults.run import LEAST_FAULTS, LEAST_WRITES, run_inside
from tests.support import depth
from tests.support.netns import call_inside

pytestmark = [pytest.mark.release, pytest.mark.no_retry]


@pytest.mark.parametrize(("seed", "seconds"), [(7, 12), (1, depth.scaled(300))], ids=["short", "long"])
def test_real_members_keep_their_promises_under_real_faults(seed: int, seconds: int, tmp_path: Path) -> None:
    prefix = f"stf{os.urandom(3).hex()}"
    site = Site(prefix, tmp_path)
    try:
        site.build()
        outcome = call_inside(site.switch, run_inside, prefix, tmp_path, seconds, seed + depth.seed())
    finally:
        site.clear()
    print(outcome)
    assert sum(outcome["faults"].values()) >= LEAST_FAULTS
    assert outcome["acknowledged"] > LEAST_WRITES
    assert outcome["events"] > outcome["acknowledged"]  # several watchers
