"""Several clusters share a repository, and restic is not started more often than it must be."""

from __future__ import annotations

import datetime as dt
from dataclasses import replace
from unittest.mock import Mock

import pytest

from steersman_common.backups.retention import Retention
from steersman_common.volumes.data import RESTORING, SALVAGED_FROM
from steersman_storage.backup.contents import catalog, layers
from steersman_storage.backup.contents.holders import Storage
from steersman_storage.backup.pruning import pruning
from steersman_storage.backup.pruning.clusters import Cluster, Wanted
from steersman_storage.backup.repository.restic import Restic
from tests.integration.backup.manifests import NOW, OBJECTS, PROGRESS, manifest_of

OWN = Cluster("prod", "first")
OTHERS = (Cluster("prod", "second"), Cluster("staging", "first"))


def save(restic: Restic, cluster: Cluster, number: int, *, is_finished: bool = True) -> str:
    manifest = manifest_of(number)
    manifest.cluster, manifest.cluster_uid = cluster
    if is_finished:
        catalog.finish(restic, manifest, {catalog.OBJECTS: OBJECTS}, PROGRESS)
    else:
        with catalog.writing(restic, manifest, "images.tar", PROGRESS) as writer:
            writer.write(b"image")
    return manifest.id


@pytest.mark.release
def test_a_prune_deletes_no_snapshot_of_another_cluster(restic: Restic) -> None:
    for position, cluster in enumerate(OTHERS):
        for number in range(3):
            save(restic, cluster, 3 * position + number, is_finished=number > 0)
    with restic.upload("layer.tar", "staging", (layers.TAG, f"{layers.ID_TAG}={manifest_of(0).id}-1")) as upload:
        upload.stream.write(b"the first step of a slow backup")
    foreign = restic.snapshot_ids()
    old = [save(restic, OWN, 6, is_finished=False), save(restic, OWN, 7)]
    save(restic, OWN, 8)
    restic = replace(restic, inform=Mock())
    later = NOW + dt.timedelta(days=3)
    assert pruning.prune(restic, Retention(1), later, dry_run=False, current={}, wanted=Wanted(OWN)) == old
    assert foreign < restic.snapshot_ids()
    assert "--of-cluster: prod/second, staging/first" in restic.inform.call_args_list[0].args[0]


@pytest.mark.release
def test_a_claim_keeps_the_backup_that_it_needs_also_of_another_cluster(restic: Restic) -> None:
    *needed, unneeded, _ = (save(restic, OWN, number) for number in range(4))
    pending = {"spec": {"volumeName": "pv"}, "status": {"phase": "Pending"}}
    claims = [
        {"metadata": {"namespace": "shop", "name": f"data-{key[-4:]}", "annotations": {key: backup_id}}} | pending
        for key, backup_id in zip((SALVAGED_FROM, RESTORING), needed, strict=True)
    ]
    current, wanted = {"second": Storage(claims)}, Wanted(Cluster("prod", "second"), [str(OWN)])
    assert pruning.prune(restic, Retention(1), NOW, dry_run=True, current=current, wanted=wanted) == [unneeded]


def test_a_directorys_snapshots_are_listed_again_only_after_a_change(
    restic: Restic, monkeypatch: pytest.MonkeyPatch
) -> None:
    other = Restic(restic.repository, flags=restic.flags)
    save(other, OWN, 1)
    (first,) = restic.snapshots(catalog.TAG)
    with monkeypatch.context() as patches:
        patches.setattr(Restic, "run", Mock(side_effect=AssertionError))
        assert restic.unscoped.snapshots(f"{catalog.TAG},backup={manifest_of(1).id}", "other") == [first]
        assert replace(restic, scope="schedule=1").snapshots(catalog.TAG) == []
    other.run("tag", "--add=other", first["id"])
    assert len(restic.snapshots("other")) == 1


def test_sizes_are_read_again_only_for_a_new_snapshot(restic: Restic, monkeypatch: pytest.MonkeyPatch) -> None:
    other = Restic(restic.repository, flags=restic.flags)
    save(other, OWN, 1)
    before = catalog.inventory(restic)
    with monkeypatch.context() as patches:
        patches.setattr(Restic, "run", Mock(side_effect=AssertionError))
        assert catalog.inventory(restic) == before
    save(other, OWN, 2)
    assert [backup.status for backup in catalog.inventory(restic)[1]] == ["Complete", "Complete"]
