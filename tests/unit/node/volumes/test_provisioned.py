"""Directories that were made for claims, on a host without images and quotas."""

from __future__ import annotations

import asyncio
import shutil
from pathlib import Path
from unittest.mock import Mock

import pytest

from steersman.clock import ManualClock
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes.local import COPY_OF, MOVING_TO, PROVISIONED_BY, PROVISIONER, name_on_node
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.files import quota
from steersman_node.volumes.plugin import VolumeUse
from steersman_node.volumes.sources.hostpath import HostPathPlugin
from steersman_node.volumes.space.room import Room
from steersman_node.volumes.trash import erasure
from steersman_node.volumes.upkeep import preparation
from steersman_node.volumes.upkeep.provisioner import ProvisionedVolumes


def made_for_a_claim(path: Path, policy: str = "Delete", **annotations: str) -> PersistentVolume:
    return PersistentVolume.from_dict(
        {
            "apiVersion": "v1",
            "kind": "PersistentVolume",
            "metadata": {
                "name": path.name,
                "uid": f"uid-{path.name}",
                "annotations": {PROVISIONED_BY: PROVISIONER, **annotations},
            },
            "spec": {
                "capacity": {"storage": "1Mi"},
                "local": {"path": str(path)},
                "persistentVolumeReclaimPolicy": policy,
            },
        }
    )


@pytest.fixture(autouse=True)
def _only_directories(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(quota, "available", lambda _: False)


def test_a_pod_does_not_start_empty_where_a_disk_is_missing(tmp_path: Path) -> None:
    volume = made_for_a_claim(tmp_path / "disk" / "pvc-1")
    notes = tmp_path / "notes"
    found = preparation.prepare(volume, notes)
    (found / "row").write_text("kept")
    (tmp_path / "disk").rename(tmp_path / "unmounted")
    with pytest.raises(ConfigError, match=r"pvc-1.* is missing: mount the disk"):
        preparation.prepare(volume, notes)
    assert not found.exists()
    (tmp_path / "unmounted").rename(tmp_path / "disk")
    assert (preparation.prepare(volume, notes) / "row").read_text() == "kept"


@pytest.mark.parametrize(("policy", "stays"), [("Delete", False), ("Retain", True)])
def test_the_policy_says_whether_data_goes_with_its_volume(tmp_path: Path, policy: str, stays: bool) -> None:
    volume = made_for_a_claim(tmp_path / "pvc-1", policy)
    notes = tmp_path / "notes"
    found = preparation.prepare(volume, notes)
    erasure.delete_volume(volume, notes, [])
    assert found.exists() == stays
    assert not (notes / volume.name).exists()


async def test_a_copy_is_reported_when_it_is_whole_and_one_that_fails_says_why(tmp_path: Path) -> None:
    original, notes = tmp_path / "pvc-1", tmp_path / "notes"
    good = made_for_a_claim(tmp_path / "pvc-2", **{COPY_OF: str(original)})
    bad = made_for_a_claim(tmp_path / "pvc-3", **{COPY_OF: str(tmp_path / "gone")})
    volumes = {one.name: one for one in (made_for_a_claim(original), good, bad)}
    (preparation.prepare(volumes["pvc-1"], notes) / "row").write_text("kept")
    changed, failed = asyncio.Event(), asyncio.Queue[tuple[str, str]]()

    def report(volume: PersistentVolume, why: str) -> None:
        failed.put_nowait((volume.name, why))

    made = ProvisionedVolumes(
        volumes,
        {},
        notes,
        changed.set,
        asyncio.to_thread,
        asyncio.sleep,
        report,
        Room(lambda _: (0, 0), {}, ManualClock()),
        "nowhere",
    )
    assert made.names() == [name_on_node("pvc-1")]
    copying = asyncio.create_task(made.copy())
    made.wake()
    name, why = await failed.get()
    assert name == "pvc-3"
    assert "no longer exists" in why
    assert changed.is_set()
    assert made.names() == [name_on_node("pvc-1"), name_on_node("pvc-2")]
    assert (tmp_path / "pvc-2" / "row").read_text() == "kept"
    copying.cancel()


async def test_a_new_volume_is_reported_while_another_one_is_deleted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("steersman_node.volumes.upkeep.provisioner.to_delete", lambda one: one.name == "pvc-1")
    volumes, reported, deleting = {"pvc-1": made_for_a_claim(tmp_path / "pvc-1")}, list[list[str]](), asyncio.Event()

    async def hangs(*_: object) -> None:
        deleting.set()
        await asyncio.Event().wait()

    made = ProvisionedVolumes(
        volumes, {}, tmp_path, lambda: reported.append(made.names()), hangs, asyncio.sleep, print, Mock(), "nowhere"
    )
    running = asyncio.create_task(made.run())
    made.wake()
    await deleting.wait()
    volumes["pvc-2"] = made_for_a_claim(tmp_path / "pvc-2")
    made.wake()
    assert reported[-1] == [name_on_node("pvc-1"), name_on_node("pvc-2")]
    running.cancel()


def test_a_volume_that_is_being_moved_is_not_mounted(tmp_path: Path) -> None:
    volume = made_for_a_claim(tmp_path / "pvc-1", **{MOVING_TO: "node-2"})
    with pytest.raises(ConfigError, match="being moved to node-2"):
        preparation.prepare(volume, tmp_path / "notes")
    assert not (tmp_path / "pvc-1").exists()


def test_shared_storage_is_neither_used_nor_erased_while_it_is_not_mounted(tmp_path: Path) -> None:
    path = tmp_path / "pvc-1"
    path.mkdir()
    volume = made_for_a_claim(path)
    source = volume.spec["hostPath"] = volume.spec.pop("local")
    with pytest.raises(ConfigError, match="not mounted"):
        HostPathPlugin().set_up(VolumeUse(Mock(), "v", source, volume))
    with pytest.raises(ConfigError, match="not mounted"):
        erasure.delete_volume(volume, tmp_path / "notes", [])
    assert path.exists()


@pytest.mark.parametrize("kind", ["Directory", "Socket", "CharDevice", "BlockDevice", "Pipe"])
def test_a_host_path_of_the_wrong_type_is_refused(tmp_path: Path, kind: str) -> None:
    plugin, path = HostPathPlugin(), str(tmp_path / "file")
    use = VolumeUse(Mock(), "v", {"path": path, "type": "FileOrCreate"})
    assert plugin.set_up(use).is_file()
    assert plugin.measure(use, Path(path)).capacity == shutil.disk_usage(path).total
    with pytest.raises(ConfigError, match="hostPath type"):
        plugin.set_up(VolumeUse(Mock(), "v", {"path": path, "type": kind}))
