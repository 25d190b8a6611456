"""How the files of volumes that do not fit are divided into steps."""

from __future__ import annotations

import random

import pytest

from steersman_node.volumes.transfer.changes import Inode
from steersman_node.volumes.transfer.steps import Need, NoStepsError, plan

MAX_BYTES = 1000


def generated_needs(rng: random.Random) -> list[Need]:
    needs = []
    for volume in "abc"[: rng.randint(1, 3)]:
        inodes = []
        for number in range(rng.randrange(30)):
            size = rng.randint(1, rng.choice((10, 300, 1020)))
            names = [f"{volume}{number}-{link}".encode() for link in range(rng.choice((1, 1, 3)))]
            inodes.append(Inode(rng.random(), size, names))
        needs.append(Need(volume, sum(inode.size for inode in inodes) + rng.choice((0, 100, 600)), inodes))
    return needs


def test_every_step_and_the_rest_fit_unless_no_division_does() -> None:
    rng = random.Random(0)
    for _ in range(300):
        needs = generated_needs(rng)
        total = sum(need.size for need in needs)
        movable = sum(inode.size for need in needs for inode in need.inodes if inode.size <= MAX_BYTES)
        if total - movable > MAX_BYTES:
            with pytest.raises(NoStepsError):
                plan(needs, MAX_BYTES)
            continue
        steps = plan(needs, MAX_BYTES)
        inodes = {need.volume: need.inodes for need in needs}
        for step in steps:
            own = [inode for inode in inodes[step.volume] if step.stamps.issuperset(inode.stamps)]
            assert step.stamps == {stamp for inode in own for stamp in inode.stamps}, "hard links stay together"
            assert step.size == sum(inode.size for inode in own) <= MAX_BYTES
        assert sum(len(step.stamps) for step in steps) == len(set().union(*(step.stamps for step in steps)))
        assert total - sum(step.size for step in steps) <= MAX_BYTES


def test_the_files_that_changed_last_stay_for_the_last_step() -> None:
    inodes = [Inode(3, 600, [b"database"]), Inode(1, 600, [b"oldest"]), Inode(2, 600, [b"old"])]
    assert [step.stamps for step in plan([Need("a", 1800, inodes)], MAX_BYTES)] == [{b"oldest"}, {b"old"}]
