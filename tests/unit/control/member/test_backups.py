"""A scheduled snapshot that fails removes its own remains, and never an earlier snapshot."""

import hashlib
import zlib

from prometheus_client import CollectorRegistry

from steersman._files import open_atomically
from steersman.clock import ManualClock
from steersman.v1 import cluster_pb2 as pb
from steersman_control.config.member import MemberConfig
from steersman_control.member.backups import ScheduledSnapshots


async def test_an_unreadable_snapshot_and_the_remains_of_a_killed_one_are_removed(tmp_path):
    async def parts():
        data = b"not a store"
        yield pb.SnapshotPart(header=pb.SnapshotHeader(revision=1))
        yield pb.SnapshotPart(chunk={"data": data, "crc32": zlib.crc32(data)})
        yield pb.SnapshotPart(trailer={"chunks": 1, "bytes": len(data), "sha256": hashlib.sha256(data).digest()})

    directory = tmp_path / "snapshots"
    directory.mkdir()
    killed = directory / "000002-20200102T000000Z.snapshot"
    with open_atomically(killed, 0o600):
        (unfinished,) = directory.iterdir()
    killed.rename(unfinished)
    earlier = directory / "000001-20200101T000000Z.snapshot"
    earlier.touch()
    config, metrics = (
        MemberConfig(name="a", data_dir=tmp_path, pki_dir=tmp_path, snapshot_retention=1),
        CollectorRegistry(),
    )
    await ScheduledSnapshots(config, parts, ManualClock(), metrics).save_if_due()
    assert list(directory.iterdir()) == [earlier]
    assert metrics.get_sample_value("steersman_snapshot_failures_total") == 1
