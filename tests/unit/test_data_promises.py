"""The invariant of the generated data histories accepts only the losses that it lists."""

from __future__ import annotations

import ast
from pathlib import Path

import pytest

from tests.e2e.datahistories import promises
from tests.e2e.datahistories.promises import Ancestry, Promises, Saved, Stored

PERIOD_S = 100
OLD = Saved("first", "old", is_live=False)
TRASHED = Stored("node-1", "pvc-1", "old")


@pytest.fixture
def judge() -> Promises:
    ancestry = Ancestry()
    ancestry.parents |= {"old": "root", "new": "old", "sibling": "root"}
    return Promises(ancestry)


@pytest.mark.parametrize(
    ("remaining", "now", "lost"),
    [
        (Saved("second", "new", is_live=False), 1, []),
        (Saved("second", "new", is_live=True), 1, [OLD]),
        (Saved("second", "root", is_live=False), 1, [OLD]),
        (Saved("second", "sibling", is_live=False), PERIOD_S - 1, [OLD]),
        (Saved("second", "sibling", is_live=False), PERIOD_S, []),
    ],
)
def test_a_saved_copy_goes_only_for_a_descendant_or_after_its_period(
    judge: Promises, remaining: Saved, now: int, lost: list[Saved]
) -> None:
    judge.lost_from_backups([OLD, remaining], 0, PERIOD_S)
    assert judge.lost_from_backups([remaining], now, PERIOD_S) == lost


def test_a_full_disk_excuses_only_its_own_trash(judge: Promises) -> None:
    assert judge.may_leave_disk(TRASHED, 0, is_trash=True, full_disks=["node-1"])
    assert not judge.may_leave_disk(TRASHED, 0, is_trash=True, full_disks=["node-2"])
    assert not judge.may_leave_disk(TRASHED, 0, is_trash=False, full_disks=["node-1"])


def test_trash_stays_until_its_period_ends(judge: Promises) -> None:
    judge.end([TRASHED], PERIOD_S)
    assert not judge.may_leave_disk(TRASHED, PERIOD_S - 1, is_trash=True, full_disks=[])
    assert judge.may_leave_disk(TRASHED, PERIOD_S, is_trash=True, full_disks=[])


def test_the_invariant_imports_nothing_from_the_product() -> None:
    tree = ast.parse(Path(promises.__file__).read_text())
    imports = [node for node in ast.walk(tree) if isinstance(node, ast.Import | ast.ImportFrom)]
    assert {getattr(node, "module", None) for node in imports} == {"__future__", "collections.abc", "typing"}
