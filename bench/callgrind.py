"""Runs a server under callgrind, and reads its count of instructions."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import NamedTuple

from bench.targets import ROOT, main_module


class Timers(NamedTuple):
    """How `slowtimers.py` changes a server's timers. Those of `long_s` or more never fire."""

    slowdown: int
    long_s: float

    def command(self, module: str, python: str = sys.executable) -> tuple[str, ...]:
        return python, "-P", str(ROOT / "bench/slowtimers.py"), str(self.slowdown), str(self.long_s), module


def server_command(checkout: Path, directory: str, timers: Timers, dumps: Path) -> tuple[str, ...]:
    """Return the command line of the server in a checkout's directory. Counting is off at first."""
    return (
        *("env", "PYTHONHASHSEED=0"),
        *("valgrind", "--tool=callgrind", "--instr-atstart=no", f"--callgrind-out-file={dumps}/callgrind"),
        *timers.command(main_module(checkout, directory), str(checkout / ".venv/bin/python")),
        "run",
    )


def take_total(dumps: Path) -> int:
    """Return the count in the only dump of a directory, and delete that dump."""
    (dump,) = dumps.glob("callgrind.*")
    total = int(dump.read_text().rpartition("\ntotals:")[2])
    dump.unlink()
    return total
