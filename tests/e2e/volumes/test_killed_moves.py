"""`steer volume move` is killed at each of its steps, and the model of the data histories judges what follows.

It is killed at one step in seven, and with `--scale 7` at every step.
"""

from __future__ import annotations

from itertools import count
from pathlib import Path

import pytest

from tests.e2e.datahistories.model import Report
from tests.e2e.datahistories.opening import new_history
from tests.e2e.datahistories.steps import claims, killedmoves
from tests.support import depth

SEED = 1 + depth.seed()
STRIDE = 7


@pytest.mark.release
@pytest.mark.no_retry
@pytest.mark.parametrize("name", killedmoves.MOVES)
def test_a_killed_move_loses_nothing_and_can_be_repeated(name: str, tmp_path: Path) -> None:
    report, kills = Report(), 0
    with new_history(SEED, lambda _: {}, tmp_path, report) as user:
        claims.reinstall(user)
        for step in count(1):
            if (step - 1 - SEED) % STRIDE >= depth.scaled(1):
                continue
            if not killedmoves.kill_and_repeat(user, killedmoves.MOVES[name], step):
                break
            kills += 1
    print(f"{kills} kills in {report.steps} steps")
    assert not report.faults, "\n".join(report.faults)
    assert kills
