"""Pauses of real cgroups."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from steersman_lab import cgroups
from steersman_node.volumes.copying import freezing
from tests.support.patience import wait_until


@pytest.fixture
def group(tmp_path: Path) -> Iterator[str]:
    """The cgroup of a pod with one process."""
    parent = f"steersman-test-{os.getpid()}-{tmp_path.name}"
    group = f"{parent}/pod{tmp_path.name}"
    with subprocess.Popen(["sleep", "600"]) as process:
        for file in cgroups.create(group):
            file.write_text(str(process.pid))
        yield group
        cgroups.signal_all(group)
    cgroups.remove(parent)


def test_overlapping_pauses_end_with_the_last_one(group: str, tmp_path: Path) -> None:
    with ExitStack() as first:
        first.enter_context(freezing.frozen([], tmp_path, pausing=[group]))
        with freezing.frozen([], tmp_path, pausing=[group]):
            first.close()
            assert cgroups.is_frozen(group)
    assert not cgroups.is_frozen(group)


def test_the_time_limit_of_one_pause_does_not_end_another(group: str, tmp_path: Path) -> None:
    with freezing.frozen([], tmp_path, pausing=[group]):
        with (
            pytest.raises(freezing.TooLongError),
            freezing.frozen([], tmp_path, 1, pausing=[group]) as check,
        ):
            wait_until(check)
        assert cgroups.is_frozen(group)


def test_a_new_agent_resumes_only_the_pods_whose_pause_was_abandoned(group: str, tmp_path: Path) -> None:
    parent = group.partition("/")[0]
    with freezing.frozen([], tmp_path, pausing=[group]):
        freezing.resume_pods(parent)
        assert cgroups.is_frozen(group)
    cgroups.freeze(group, frozen=True)
    freezing.resume_pods(parent)
    assert not cgroups.is_frozen(group)


def test_the_workers_learn_of_a_pause_by_the_pods_uid(group: str, tmp_path: Path) -> None:
    with freezing.frozen([], tmp_path, pausing=[group]):
        assert freezing.PAUSES.freezer_of(tmp_path.name) == freezing.cgroup_target(group)
    assert not freezing.PAUSES.is_paused(tmp_path.name)


def test_a_container_that_is_frozen_by_itself_stays_frozen_after_its_pods_pause(group: str, tmp_path: Path) -> None:
    container = f"{group}/container"
    (pid,) = cgroups.processes(group)
    for file in cgroups.create(container):
        file.write_text(str(pid))
    cgroups.freeze(container, frozen=True)
    with freezing.frozen([], tmp_path, pausing=[group]):
        pass
    freezing.resume_pods(group.partition("/")[0])
    assert (cgroups.is_frozen(group), cgroups.is_frozen(container)) == (False, True)
