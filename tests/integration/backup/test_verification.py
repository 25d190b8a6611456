"""Damage in a real restic repository: it is recorded for each archive, other failures are not, and the repair works."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from steersman_common.backups.retention import Retention
from steersman_storage.backup.contents import catalog
from steersman_storage.backup.contents.catalog import DamagedError
from steersman_storage.backup.contents.savedcopies import History
from steersman_storage.backup.pruning import erasure, pruning
from steersman_storage.backup.repository.restic import BackupError, Restic
from steersman_storage.backup.salvaging import damagerecords
from steersman_storage.backup.verifying import repositorycheck, verification
from tests.integration.backup.manifests import NOW, PROGRESS
from tests.integration.backup.twovolumes import (
    corrupt,
    pack_of_orders,
    read,
    rows,
    run_suggested_command,
    save,
    save_and_check,
    state,
    steer_backup,
)


def test_a_damaged_archive_is_remembered_until_it_passes_again(restic: Restic) -> None:
    backup_id = save(restic, 1)
    pack = pack_of_orders(restic)
    intact = pack.read_bytes()
    corrupt(pack)
    result = steer_backup(restic, "verify")
    assert (result.exit_code, result.stdout) == (1, f"backup/{backup_id} is damaged\n")
    assert state(restic) == ("Damaged", {"orders": "Damaged", "users": "Consistent"})
    assert read(restic, backup_id, "users") == rows("users")
    pack.write_bytes(intact)
    assert steer_backup(restic, "verify").exit_code == 0
    assert state(restic) == ("Complete", {"orders": "Consistent", "users": "Consistent"})


@pytest.mark.release
def test_recorded_damage_adds_up(restic: Restic) -> None:
    backup_id = save(restic, 1)
    damagerecords.record(restic, [DamagedError(backup_id, "orders.tar", "")])
    damagerecords.record(restic, [DamagedError(backup_id, "users.tar", "")])
    assert state(restic) == ("Damaged", {"orders": "Damaged", "users": "Damaged"})


@pytest.mark.release
def test_an_earlier_versions_record_stands_for_all_archives_until_a_verification(restic: Restic) -> None:
    backup_id = save(restic, 1)
    restic.run("tag", "--tag=status=Complete", "--remove=status=Complete", "--add=status=Damaged")
    damagerecords.record(restic, [DamagedError(backup_id, "orders.tar", "")])
    assert state(restic) == ("Damaged", {"orders": "Damaged", "users": "Damaged"})
    assert not verification.verify(restic, backup_id, PROGRESS).problems
    assert state(restic)[0] == "Complete"


@pytest.mark.release
def test_a_damaged_manifest_makes_every_copy_damaged(restic: Restic) -> None:
    save(restic, 1)
    packs = sorted(Path(restic.repository).glob("data/*/*"), key=lambda path: path.stat().st_mtime_ns)
    corrupt(max(packs[-2:], key=lambda path: path.stat().st_size))
    assert "is damaged" in steer_backup(restic, "verify").stdout
    assert state(restic) == ("Damaged", {"orders": "Damaged", "users": "Damaged"})


@pytest.mark.release
@pytest.mark.parametrize("was_damaged", [False, True])
def test_a_network_failure_changes_no_record(
    restic: Restic, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, was_damaged: bool
) -> None:
    backup_id = save(restic, 1)
    damagerecords.record(restic, [DamagedError(backup_id, "orders.tar", "")] if was_damaged else [])
    before = state(restic)
    message = f"ReadFull(<data/{pack_of_orders(restic).name[:10]}>): unexpected EOF"
    (tmp_path / "restic").write_text(
        f'#!/bin/sh\ncase "$*" in *dump*orders.tar) echo "{message}" >&2; exit 1;; esac\n'
        f'PATH="{os.environ["PATH"]}" exec restic "$@"\n'
    )
    (tmp_path / "restic").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    result = steer_backup(restic, "verify")
    assert (result.exit_code, result.stdout) == (1, f"backup/{backup_id} could not be read\n")
    assert state(restic) == before


@pytest.mark.release
def test_damage_that_cannot_be_recorded_is_reported(restic: Restic, monkeypatch: pytest.MonkeyPatch) -> None:
    backup_id = save(restic, 1)
    monkeypatch.setattr("steersman_storage.backup.repository.restic.LOCK_WAIT_S", 0)
    restic = replace(restic, warn=Mock())
    with restic.read_lock(catalog.open_backup(restic, backup_id).snapshots["orders.tar"], "orders.tar", 60):
        damagerecords.record(restic, [DamagedError(backup_id, "orders.tar", "")])
    assert "could not be marked as damaged" in restic.warn.call_args.args[0]


@pytest.mark.release
def test_a_new_backup_that_inherits_a_deleted_pack_fails_until_the_index_is_repaired(restic: Restic) -> None:
    first = save(restic, 1)
    pack_of_orders(restic).unlink()
    with pytest.raises(BackupError, match="cannot be read back") as failure:
        save_and_check(restic, 2)
    assert state(restic) == ("Damaged", {"orders": "Damaged", "users": "Consistent"})
    run_suggested_command(str(failure.value))
    third = save_and_check(restic, 3)
    assert read(restic, third, "orders") == read(restic, first, "orders") == rows("orders")


@pytest.mark.release
def test_pruning_works_again_after_the_archives_with_lost_data_are_deleted(restic: Restic) -> None:
    first = save(restic, 1)
    pack_of_orders(restic).unlink()
    run_suggested_command(repositorycheck.check(restic))
    with pytest.raises(BackupError, match=r"while a backup there lacks data.*#repair-a-backup-repository"):
        erasure.free_space(restic)
    second = save_and_check(restic, 2, version=1)
    assert [entry.summary.status for entry in History.read(restic).entries] == ["Damaged", "Complete"]
    run_suggested_command(repositorycheck.check(restic))
    assert read(restic, first, "users") == rows("users")
    with pytest.raises(DamagedError):
        read(restic, first, "orders")
    assert pruning.prune(restic, Retention(1), NOW, dry_run=False, current={}, deleted_period_s=0) == [first]
    assert read(restic, second, "orders") == rows("orders", 1)


@pytest.mark.release
def test_a_corrupt_index_names_its_repair_and_marks_no_backup(restic: Restic) -> None:
    backup_id = save(restic, 1)
    index = next(Path(restic.repository).glob("index/*"))
    index.chmod(0o600)
    corrupt(index)
    with pytest.raises(BackupError, match="The index is corrupt"):
        verification.verify(restic, backup_id, PROGRESS)
    restic.run(*restic.index_repair_command())
    assert state(restic) == ("Complete", {"orders": "Consistent", "users": "Consistent"})


@pytest.mark.release
def test_a_new_backup_that_inherits_known_corrupt_data_fails(restic: Restic) -> None:
    first = save(restic, 1)
    corrupt(pack_of_orders(restic))
    verification.verify(restic, first, PROGRESS)
    with pytest.raises(BackupError, match=r"orders\.tar is damaged.*#repair-a-backup-repository"):
        save_and_check(restic, 2)
