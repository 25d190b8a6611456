"""Finding the latest backup, and choosing those to delete."""

from __future__ import annotations

import datetime as dt
from typing import Any

import pytest

from steersman.document import Document
from steersman_storage.backup.contents import catalog, expiry
from steersman_storage.backup.repository.restic import BackupError

NOW = dt.datetime(2026, 1, 20, tzinfo=dt.UTC)


def backup(
    day: int, status: str = "Complete", cluster: str = "prod", saved: str = "pvc-1", *more: str
) -> list[dict[str, Any]]:
    """The restic snapshots of a backup. Without a status it was interrupted."""
    time, tags = f"2026-01-{day:02d}T00:00:00Z", ["steersman", f"backup=202601{day:02d}-000000-{cluster}", *more]
    volume = {
        "id": f"{day}-{cluster}-volume",
        "hostname": cluster,
        "time": time,
        "tags": tags,
        "paths": [f"/{saved}.tar"],
    }
    last = volume | {
        "id": f"{day}-{cluster}",
        "tags": [*tags, f"time={time}", f"status={status}", "volumes=1", "size=1"],
    }
    return [volume, last] if status else [volume]


def expired(keep: int, *backups: list[dict[str, Any]]) -> set[str]:
    stored = [snapshot for snapshots in backups for snapshot in snapshots]
    doomed = expiry.expired(stored, catalog.summaries(stored), keep, NOW)
    return {snapshot for snapshots in doomed.values() for snapshot in snapshots}


def test_partial_backups_and_other_clusters_never_push_out_a_complete_backup() -> None:
    backups = (
        backup(1),
        backup(2, "Partial"),
        backup(3),
        backup(4, "Partial"),
        backup(5, "Partial"),
        backup(6, cluster="test"),
    )
    assert expired(1, *backups) == {"1-prod", "1-prod-volume", "2-prod", "2-prod-volume"}
    assert expired(2, *backups) == set()


def test_an_interrupted_backup_is_deleted_only_when_it_cannot_be_running_any_more() -> None:
    assert expired(1, backup(10, ""), backup(19, "")) == {"10-prod-volume"}


def test_neither_a_date_in_the_future_nor_another_cluster_of_the_same_name_pushes_out_a_backup() -> None:
    def with_uid(day: int, uid: str) -> list[dict[str, Any]]:
        return [snapshot | {"tags": [*snapshot["tags"], f"cluster-uid={uid}"]} for snapshot in backup(day)]

    assert expired(1, backup(19), backup(30)) == set()
    assert expired(1, with_uid(1, "lost"), with_uid(2, "lost"), with_uid(3, "reinstalled")) == {
        "1-prod",
        "1-prod-volume",
    }


def test_the_latest_backup_is_a_finished_one_and_is_not_guessed_among_clusters() -> None:
    assert catalog.select(catalog.summaries([*backup(2), *backup(1), *backup(3, "")]), "latest").snapshot == "2-prod"
    with pytest.raises(BackupError, match="clusters prod, test"):
        catalog.select(catalog.summaries([*backup(1), *backup(2, cluster="test")]), "latest")


def test_a_claim_that_always_fails_does_not_fill_the_repository() -> None:
    partial = [backup(day, "Partial", "prod", saved, catalog.LACKS_ONLY_VOLUMES) for day, saved in enumerate("abbb", 2)]
    stored = [snapshot for snapshots in (backup(1), *partial) for snapshot in snapshots]
    for existing, days in (("ab", "3"), ("b", "32")):
        doomed = expiry.superseded(stored, catalog.summaries(stored), 2, existing)
        assert list(doomed) == [f"2026010{day}-000000-prod" for day in days]


def test_a_damaged_backup_goes_once_enough_partial_ones_have_its_volumes() -> None:
    def partial(day: int) -> list[Document]:
        return backup(day, "Partial", "prod", "a", catalog.LACKS_ONLY_VOLUMES)

    stored = [*backup(1, "Damaged", "prod", "a"), *partial(2), *backup(3, "Damaged", "prod", "a"), *partial(4)]
    assert list(expiry.superseded(stored, catalog.summaries(stored), 2, "a")) == ["20260101-000000-prod"]


def test_a_backup_whose_tagging_was_interrupted_counts_once() -> None:
    volume, manifest = backup(2)
    assert expired(2, backup(1), [volume, manifest, manifest | {"id": "retagged"}]) == set()


@pytest.mark.parametrize("status", ["Complete", "Damaged"])
def test_the_newest_backup_is_kept_although_its_clock_was_behind(status: str) -> None:
    earlier, newest = backup(10, "Complete", "prod", "pvc-1", "order=1"), backup(2, status, "prod", "pvc-1", "order=2")
    assert "2-prod" not in expired(1, earlier, newest)
