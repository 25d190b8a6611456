"""Which tests that need a lab run in one process, and in which order the processes take these groups.

Raising a lab costs as much as ten tests, and an idle lab takes a tenth of a core. So a shared lab is raised in few
processes, and the long groups start first; the short ones, which have labs of their own anyway, fill the end.
"""

from __future__ import annotations

from collections import Counter
from pathlib import Path

import pytest

from tests.check.parts import PARTS, WORKERS

TESTS = Path(__file__).parents[1]
# Modules whose `lab` has three members instead of one.
THREE_MEMBERS = ("test_clients", "test_history", "test_identity", "test_main_job", "test_metrics", "test_refusals")
# Modules that use the lab `quick`.
MONITORED = ("test_autoscale", "test_monitoring")
# Modules that raise a lab of their own, the longest first.
LONG = ("test_faults",)
SHORT = ("test_etcd_store", "test_lab_command", "test_replacement", "test_scale")

ORDER = (*LONG, "kubectl", "provisioning", "three", "e2e", "quick", *SHORT)
SHARES = max(1, WORKERS // 2)  # how many processes raise the usual lab, and how many kubectl's


def arrange(items: list[pytest.Item]) -> None:
    """Put each test that needs a lab into its group, and sort the groups."""
    places: dict[pytest.Item, tuple[int, str]] = {}
    shares: dict[object, int] = {}
    sizes: dict[str, Counter[int]] = {}
    for item in items:
        folder = item.path.parent.name
        if item.path.parent.parent != TESTS or folder not in PARTS or not PARTS[folder].labs:
            continue
        kind = group = _kind(folder, item.path.stem)
        if kind == "provisioning":
            group = item.path.stem  # each module has hosts of its own
        elif kind == folder:
            together = item if folder == "kubectl" else item.path  # scenarios are independent of each other
            size = sizes.setdefault(kind, Counter())
            share = shares.setdefault(together, min(range(SHARES), key=size.__getitem__))
            size[share] += 1
            group = f"{kind}-{share}"
        item.add_marker(pytest.mark.xdist_group(group))
        places[item] = (ORDER.index(kind), group)
    ordered = iter(sorted(places, key=places.__getitem__))
    items[:] = [next(ordered) if item in places else item for item in items]


def _kind(folder: str, module: str) -> str:
    """The entry of ORDER that a module belongs to."""
    if folder != "e2e":
        return folder
    if module in THREE_MEMBERS:
        return "three"
    if module in MONITORED:
        return "quick"
    return module if module in ORDER else folder
