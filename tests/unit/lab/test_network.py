"""What becomes of the lab's commands when somebody presses Ctrl-C."""

from __future__ import annotations

import signal
import subprocess
from typing import Any

import pytest

from steersman_lab import network


def test_a_command_that_an_interrupt_ended_before_it_began_is_run_again(monkeypatch: pytest.MonkeyPatch) -> None:
    codes = iter([-signal.SIGINT, -signal.SIGINT, 0])

    def run(argv: list[str], **_: Any) -> subprocess.CompletedProcess[str]:
        return subprocess.CompletedProcess(argv, next(codes), "", "")

    monkeypatch.setattr(subprocess, "run", run)
    monkeypatch.setattr(network, "exists", lambda _: True)
    network.delete("st-x-sw")  # raises LabError when the command fails
    assert next(codes, None) is None
