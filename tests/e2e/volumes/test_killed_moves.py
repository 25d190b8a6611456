"""`steer volume move` is killed at each of its steps, and the model of the data histories judges what follows.

STEERSMAN_INTERRUPTIONS=all kills it at every step, and not only at every seventh.
"""

from __future__ import annotations

import os
from itertools import count
from pathlib import Path

import pytest

from tests.e2e.datahistories.model import Report
from tests.e2e.datahistories.opening import new_history
from tests.e2e.datahistories.steps import claims, killedmoves

SEED = int(os.environ.get("STEERSMAN_DATA_SEED", "1"))
STRIDE = 1 if os.environ.get("STEERSMAN_INTERRUPTIONS") == "all" else 7


@pytest.mark.release
@pytest.mark.parametrize("name", killedmoves.MOVES)
def test_a_killed_move_loses_nothing_and_can_be_repeated(name: str, tmp_path: Path) -> None:
    report, kills = Report(), 0
    with new_history(SEED, lambda _: {}, tmp_path, report) as user:
        claims.reinstall(user)
        for step in count(1 + SEED % STRIDE, STRIDE):
            if not killedmoves.kill_and_repeat(user, killedmoves.MOVES[name], step):
                break
            kills += 1
    print(f"{kills} kills in {report.steps} steps")
    assert not report.faults, "\n".join(report.faults)
    assert kills
