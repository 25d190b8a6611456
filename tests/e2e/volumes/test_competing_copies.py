"""A claim's data exists on two nodes. No pod starts on the outdated copy, and the claim can get the other."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest

from steersman_common.volumes import local
from tests.e2e.advice import follow
from tests.e2e.datahistories.cluster import LAB_FLAGS, SmallDiskLab
from tests.e2e.datahistories.world import World
from tests.e2e.labs import raised
from tests.e2e.raised import Lab, eventually
from tests.e2e.sampledata import repository_flags, scale, start_database

pytestmark = pytest.mark.release

USE_AS_IT_IS = "volumes.data: steer annotate pvc {} {}-"
ADOPT = "volumes.copies: steer volume adopt {} --node={} --claim {}"


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    with raised("cc", 1, 2, tmp_path_factory.mktemp("lab"), *LAB_FLAGS) as started:
        yield started


@pytest.fixture(scope="module")
def world(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    cluster = SmallDiskLab(lab)
    yield World(cluster, Random(1), tmp_path_factory.mktemp("workstation"))
    for disk in cluster.disks.values():
        disk.destroy()


def warning(lab: Lab, namespace: str, reason: str, text: str) -> str:
    def messages() -> list[str]:
        events = lab.client.list("events", namespace)
        return [event["message"] for event in events if event["reason"] == reason and text in event["message"]]

    return eventually(messages, f"the event {reason}")[0]


def test_a_restored_snapshot_does_not_revive_the_copy_of_a_returned_node(
    lab: Lab, world: World, namespace: str, tmp_path: Path
) -> None:
    flags, volume = repository_flags(tmp_path), start_database(lab, namespace)
    old = lab.client.get("pv", volume)["metadata"]["annotations"][local.SELECTED_NODE]
    (new,) = set(lab.nodes) - {old}
    lab.steer("backup", "create", *flags)
    lab.steer("cluster", "snapshot", "save", str(tmp_path / "state"))
    scale(lab, namespace, 0)
    world.power_off(old)
    lab.steer("backup", "restore", "--claim", f"{namespace}/data-db-0", "--to", new, "--overwrite", *flags)
    scale(lab, namespace, 1)
    lab.in_pod(namespace, "db-0", "echo newer >/data/rows")

    world.power_on(old)
    assert old in warning(lab, namespace, local.OTHER_COPY_FOUND, "diverged")
    assert lab.ready_pods(namespace), "the application keeps running"

    world.restore_state(tmp_path / "state")
    message = warning(lab, namespace, "FailedMount", "may be outdated")
    scale(lab, namespace, 0)
    follow(lab, message, ADOPT)
    scale(lab, namespace, 1)
    assert lab.in_pod(namespace, "db-0", "cat /data/rows").strip() == "newer"
    assert "Orphaned" in lab.steer("volume", "list", "--node", old), "the other copy is kept"

    world.restore_state(tmp_path / "state")
    follow(lab, warning(lab, namespace, "FailedMount", "may be outdated"), USE_AS_IT_IS)
    lab.wait_ready(namespace, "db-0")
    assert lab.in_pod(namespace, "db-0", "cat /data/rows").strip() == "saved"
