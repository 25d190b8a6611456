"""A real member's scheduled snapshots, and what it shows after one was restored without its images."""

from __future__ import annotations

import datetime as dt
from dataclasses import replace
from pathlib import Path

import pytest
from prometheus_client import CollectorRegistry

from steersman import snapshots
from steersman.clock import ManualClock
from steersman.v1 import cluster_pb2
from steersman_control.images.names import NamedImage
from steersman_control.member import backups
from steersman_control.store.encryption import key_ids_on_disk
from tests.integration.served import InProcessCluster

HOUR = 3600
START = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)


async def test_snapshots_are_saved_when_due_and_only_the_oldest_are_deleted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with InProcessCluster(tmp_path, 1) as cluster:
        (member,) = cluster.members
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}, "stringData": {"k": "v"}}
        await member.client.create(secret, namespace="default")
        config = replace(member.config, data_dir=tmp_path / "scheduled", snapshot_retention=2)
        directory = config.data_dir / backups.DIRECTORY
        directory.mkdir(parents=True)
        (directory / "mine.snapshot").touch()

        async def started_at(hours: float) -> tuple[list[int], CollectorRegistry]:
            clock, registry = ManualClock(START + dt.timedelta(hours=hours)), CollectorRegistry()
            request = cluster_pb2.SaveSnapshotRequest()
            await backups.ScheduledSnapshots(
                config, lambda: member.parts.snapshots.save(request, member.caller), clock, registry
            ).save_if_due()
            return [file.number for file in backups.snapshot_files(directory)], registry

        assert (await started_at(0))[0] == [1]
        assert (await started_at(5.9))[0] == [1], "a restart saves no extra snapshot"
        assert (await started_at(9000))[0] == [1, 2]
        assert (await started_at(6))[0] == [2, 3], "a clock that was wrong neither delays nor deletes the new snapshot"
        monkeypatch.setattr(backups, "RESERVE", 1 << 60)
        numbers, metrics = await started_at(12)
        assert numbers == [2, 3], "a failure deletes nothing"
        assert metrics.get_sample_value("steersman_snapshot_failures_total") == 1
        assert (
            metrics.get_sample_value("steersman_snapshot_last_success_timestamp_seconds")
            == START.timestamp() + 6 * HOUR
        )
        assert (directory / "mine.snapshot").exists()
        assert snapshots.verify(backups.snapshot_files(directory)[-1].path).sealed == 1

        keys = [key.id for key in member.parts.pki.keys()]  # noqa: SIM118 - it is no dict
        assert key_ids_on_disk(config.data_dir, keys)
        assert not key_ids_on_disk(config.data_dir, keys, backups.DIRECTORY), "snapshots do not hold up a key rotation"


async def test_an_image_whose_contents_are_gone_is_listed_as_missing(tmp_path: Path) -> None:
    async with InProcessCluster(tmp_path, 1) as cluster:
        await cluster.members[0].parts.images.names.put(NamedImage("docker.io/library/web", "v1", f"sha256:{'0' * 64}"))
        (image,) = (await cluster.rest().get("/v2/_images")).json
        assert image["missing"] is True


async def test_a_scheduled_snapshot_has_the_latest_state_and_no_history(tmp_path: Path) -> None:
    async with InProcessCluster(tmp_path, 1) as cluster:
        (member,) = cluster.members
        for state in ("replaced-state", "previous-state", "latest-state"):
            document = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"}, "data": {"k": state}}
            await member.client.apply(document, namespace="default")
        await member.parts.scheduled_snapshots.save_if_due()
        (file,) = backups.snapshot_files(member.config.data_dir / backups.DIRECTORY)
        assert b"latest-state" in file.path.read_bytes()
        assert b"replaced-state" not in file.path.read_bytes()
