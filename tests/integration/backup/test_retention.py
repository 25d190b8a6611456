"""Daily, weekly and monthly retention in a real repository, and beside `restic forget --dry-run`."""

from __future__ import annotations

import datetime as dt
import json
import random
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest

from steersman.clock import rfc3339
from steersman_common.backups.retention import Retention
from steersman_storage.backup.contents import catalog, expiry
from steersman_storage.backup.pruning import pruning
from steersman_storage.backup.repository.restic import Restic
from tests.integration.backup.manifests import NOW, OBJECTS, PROGRESS, manifest_of
from tests.support.restic import write_file

ZONES = ("UTC", "Europe/Berlin", "America/Santiago", "Asia/Kathmandu", "Pacific/Kiritimati", "Pacific/Pago_Pago")
GAPS_H = (0.3, 1, 7, 24, 24, 24, 170, 1000)


def write_history(restic: Restic, cluster: str, rng: random.Random) -> None:
    """Store the snapshots of a cluster's backups. They have gaps, and may be made in two time zones."""
    zones = rng.sample(ZONES, rng.choice((1, 1, 2)))
    time = dt.datetime(rng.choice((2019, 2020)), rng.choice((3, 10, 12)), 20, tzinfo=dt.UTC)
    gaps_h = rng.sample(GAPS_H, 3)
    for number in range(rng.randrange(1, 60)):
        time += dt.timedelta(seconds=int(3600 * rng.choice(gaps_h) * rng.uniform(0.8, 1.2)))
        tags = [catalog.TAG, f"backup={cluster}-{number}", f"time={rfc3339(time)}", "status=Complete"]
        snapshot = {
            "time": time.astimezone(ZoneInfo(rng.choice(zones))).isoformat(),
            "tree": "0" * 64,
            "paths": ["/cluster.tar"],
            "hostname": cluster,
            "tags": [*tags, "volumes=0", "size=0"],
        }
        write_file(Path(restic.repository), "secret", "snapshots", snapshot)


@pytest.mark.release
@pytest.mark.parametrize("seed", range(2))
def test_the_same_backups_stay_as_with_restic_forget(restic: Restic, seed: int) -> None:
    rng = random.Random(seed)
    for cluster in range(20):
        write_history(restic, f"cluster-{cluster}", rng)
    snapshots = restic.snapshots(catalog.TAG)
    backups = catalog.summaries(snapshots)
    may_differ = set()
    if restic.index_repair_command() == ["rebuild-index"]:  # before 0.16, an unused count did not keep the oldest
        may_differ = set({backup.cluster: backup.id for backup in reversed(backups)}.values())
    mixed = Retention(*(rng.randrange(1, 8) for _ in range(4)))
    for retention in (Retention(daily=9), Retention(weekly=5), Retention(monthly=3), mixed):
        flags = [f"--keep-{name}={count}" for name, count in retention._asdict().items()]
        groups = json.loads(restic.run("forget", "--dry-run", "--no-lock", "--json", *flags))
        expected = {catalog.tags_of(snapshot)["backup"] for group in groups for snapshot in group["remove"] or ()}
        removed = set(expiry.expired(snapshots, backups, retention.newest, NOW))
        removed -= expiry.kept_for_periods(snapshots, backups, retention, NOW)
        assert expected - may_differ <= removed <= expected != set()


def test_the_gate_keeps_the_last_copy_of_a_claim_that_no_period_keeps(restic: Restic) -> None:
    ids = []
    for days, volume in ((90, ""), (60, "deleted"), (59, ""), (30, ""), (0, "")):
        manifest = manifest_of(-24 * days)
        manifest.cluster_uid = "first"
        if volume:
            with catalog.writing(restic, manifest, f"{volume}.tar", PROGRESS, "claim=shop/data") as writer:
                writer.write(b"rows")
            manifest.volumes = [catalog.SavedVolume(volume, "shop/data", "node-1", writer.part)]
        catalog.finish(restic, manifest, {catalog.OBJECTS: OBJECTS}, PROGRESS)
        ids.append(manifest.id)
    assert pruning.prune(restic, Retention(weekly=2), NOW, dry_run=False, current={}) == [ids[0], ids[2]]
    assert [backup.id for backup in catalog.inventory(restic)[1]] == [ids[1], ids[3], ids[4]]
