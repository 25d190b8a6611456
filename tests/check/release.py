"""Divides the modules with servers into parts of about 30 minutes. Every machine gets the same parts for a commit.

A module is never divided, because its tests share a lab and may build on each other. So pytest-split's algorithm gets
modules, and not its option `--splits`, which divides tests.
"""

from __future__ import annotations

import json
import math
from collections import defaultdict
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final

from tests.check.machine import ROOT, needs_root, source_files

DURATIONS: Final = ROOT / "tests/durations.json"  # seconds for each module, without its unbounded tests
MEASURED: Final = ROOT / "build/check/durations.json"  # seconds for each test, from the parts that ran in this clone
SHORT_S: Final = 10  # DURATIONS leaves out shorter modules, and a new one counts as this long
WORKER_S: Final = 25 * 60  # the other five minutes of a part are for an uneven end
WORKERS: Final = 3  # of a part on two cores


@cache
def _durations() -> dict[str, int]:
    return json.loads(DURATIONS.read_text())


def seconds(module: str) -> int:
    return _durations().get(module, SHORT_S)


def parts() -> list[list[str]]:
    from pytest_split.algorithms import Algorithms  # the set-up installs it

    durations = {module: float(min(seconds(module), WORKER_S)) for module in _modules()}
    modules: list[Any] = [SimpleNamespace(nodeid=module) for module in durations]
    count = math.ceil(sum(durations.values()) / (WORKERS * WORKER_S))
    groups = Algorithms.least_duration.value(count, modules, durations)
    return [[module.nodeid for module in group.selected] for group in groups]


def _modules() -> list[str]:
    return sorted(file for file in source_files("tests") if Path(file).match("test_*.py") and needs_root(file))


def record() -> None:
    """Write what this clone has measured to the committed file. The other modules keep their durations."""
    measured: dict[str, float] = defaultdict(float)
    for test, duration in json.loads(MEASURED.read_text()).items():
        measured[test.partition("::")[0]] += duration
    durations = {module: round(measured.get(module, seconds(module))) for module in _modules()}
    long = {module: duration for module, duration in durations.items() if duration > SHORT_S}
    DURATIONS.write_text(json.dumps(long, indent=2) + "\n")
