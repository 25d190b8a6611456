"""`steer` under kubectl's name: the same scenarios, so the same words, exit codes and messages.

Lines that begin with `$!` are kubectl's alone (`transcripts`).
"""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.e2e.raised import Lab
from tests.peers.kubectl.player import play
from tests.peers.kubectl.selection import SAMPLE_WITH_STEER, WITH_STEER
from tests.peers.kubectl.versions import Kubectl
from tests.support.copies import quick_steer

LIKE = (1, 33)  # where versions of kubectl differ, it does as this one


@pytest.mark.parametrize(
    "scenario",
    [pytest.param(name, marks=[] if name in SAMPLE_WITH_STEER else [pytest.mark.release]) for name in WITH_STEER],
)
def test_the_terminal_shows_the_same(lab: Lab, scenario: str, tmp_path: Path) -> None:
    (path,) = (Path(__file__).parent / "scenarios").glob(f"*/{scenario}.txt")
    play(lab, Kubectl(LIKE, str(quick_steer()), steer=True), path, tmp_path)
