"""The series of the node's disks and of the trash."""

from __future__ import annotations

import asyncio
from pathlib import Path

from prometheus_client.parser import text_string_to_metric_families
from prometheus_client.samples import Sample

from steersman.clock import ManualClock
from steersman_common.volumes.trash import TrashedVolume
from steersman_node.metrics.storage import StorageUsage
from tests.unit.node.conftest import at_once


def trashed(path: Path, source: str = "local") -> TrashedVolume:
    path.mkdir()
    (path / "rows").write_bytes(b"x" * (1 << 20))
    volume = {"spec": {source: {"path": str(path)}, "claimRef": {"namespace": "shop", "name": "data"}}}
    return TrashedVolume.from_dict({"metadata": {"name": path.name, "uid": path.name}, "spec": {"volume": volume}})


async def second_scrape(usage: StorageUsage) -> list[Sample]:
    await usage.render()
    await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})
    families = text_string_to_metric_families((await usage.render()).decode())
    return [sample for family in families for sample in family.samples]


async def test_a_disk_is_exported_once_under_its_first_directory(tmp_path: Path) -> None:
    (tmp_path / "images").mkdir()
    directories = (tmp_path, tmp_path / "images", tmp_path / "missing")
    samples = await second_scrape(StorageUsage(directories, {}, at_once, ManualClock()))
    assert [sample.labels for sample in samples] == [{"path": str(tmp_path)}] * 2


async def test_a_trashed_volume_has_its_size_and_its_claim(tmp_path: Path) -> None:
    (sample,) = await second_scrape(StorageUsage((), {"v": trashed(tmp_path / "v")}, at_once, ManualClock()))
    assert sample.labels == {"namespace": "shop", "persistentvolumeclaim": "data", "volume": "v"}
    assert 1 << 20 <= sample.value < 2 << 20


async def test_a_disk_with_trash_has_its_usage() -> None:
    (sample,) = await second_scrape(StorageUsage((), {}, at_once, ManualClock(), lambda: {"/data": 0.875}))
    assert (sample.name, sample.labels, sample.value) == ("steersman_trash_disk_used_ratio", {"path": "/data"}, 0.875)


async def test_a_shared_volume_is_not_measured(tmp_path: Path) -> None:
    trash = {"v": trashed(tmp_path / "v", "hostPath")}
    assert await second_scrape(StorageUsage((), trash, at_once, ManualClock())) == []


async def test_an_erased_volume_loses_its_series(tmp_path: Path) -> None:
    trash = {"v": trashed(tmp_path / "v")}
    usage = StorageUsage((), trash, at_once, ManualClock())
    await second_scrape(usage)
    trash.clear()
    assert await usage.render() == b""
