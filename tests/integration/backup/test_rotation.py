"""The schedule's verification in a real repository: what it downloads, and which damage it finds."""

from __future__ import annotations

import hashlib
import json
import subprocess
from collections import Counter
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from steersman.clock import rfc3339
from steersman_common.backups.retention import Retention
from steersman_storage.backup.pruning import pruning
from steersman_storage.backup.repository.restic import Restic
from steersman_storage.backup.verifying import ledger, rotation, turns, verification
from steersman_storage.backup.verifying.turns import DAY, TURNS
from steersman_storage.backup.verifying.verification import Verification
from tests.integration.backup.manifests import NOW, PROGRESS
from tests.integration.backup.twovolumes import (
    corrupt,
    pack_of_orders,
    run_suggested_command,
    save,
    state,
    steer_backup,
)
from tests.support.restic import create_repository, served

pytestmark = pytest.mark.release


def verify(restic: Restic, backup_id: str, day: int) -> Verification:
    return rotation.verify(restic, backup_id, NOW + day * DAY, NOW + (day + 1) * DAY, PROGRESS)


def day_of(pack: Path) -> int:
    """The first day after today on which a pack file has its turn."""
    return (turns.turn_of(pack.name) - (NOW - turns.EPOCH).days - 1) % TURNS + 1


def data_packs(restic: Restic) -> set[Path]:
    return {path for path in Path(restic.repository).glob("data/*/*") if path.stat().st_size > 50_000}


def listed_times(restic: Restic) -> list[str | None]:
    return [backup["verified"] for backup in json.loads(steer_backup(restic, "list", "-o", "json").stdout)["backups"]]


def save_outside_tomorrows_turn(restic: Restic, number: int) -> tuple[str, Path]:
    """Save new data until the pack file of `orders` does not have its turn tomorrow."""
    for version in range(1, 10):
        before = data_packs(restic)
        backup_id = save(restic, number + version, version)
        pack = max(data_packs(restic) - before, key=lambda path: path.stat().st_size)
        if day_of(pack) > 1:
            return backup_id, pack
    raise AssertionError("every pack file had the same turn")


def test_a_daily_run_downloads_the_new_data_and_one_turn(restic: Restic) -> None:
    first = save(restic, 1)
    assert not verify(restic, first, 0).problems
    old = data_packs(restic)
    save(restic, 2, version=1)  # like a manual or an interrupted backup, whose data the next one reuses
    third = save(restic, 3, version=1)
    expected = (data_packs(restic) - old) | {pack for pack in old if day_of(pack) == 1}
    packs = data_packs(restic)
    flat = Path(restic.repository, "data")
    for pack in list(flat.glob("*/*")):  # the layout of the REST protocol
        pack.rename(flat / pack.name)
    downloads = Counter[str]()
    with served(Path(restic.repository), downloads) as url:
        remote = replace(restic, repository=url, spare_bytes=lambda: 0)  # so that the prune rewrites no small files
        sizes = {pack.name: (flat / pack.name).stat().st_size for pack in packs}
        assert not verify(remote, third, 1).problems
        assert pruning.prune(remote, Retention(2), NOW, dry_run=False, current={}, is_verified=True, deleted_period_s=0)
    assert {name: downloads[name] for name in sizes if downloads[name]} == {
        each.name: sizes[each.name] for each in expected
    }
    assert len(ledger.snapshots(restic)) == 1


def test_corrupt_new_data_is_found_at_once_and_until_it_is_repaired(restic: Restic) -> None:
    verify(restic, save(restic, 1), 0)
    backup_id, pack = save_outside_tomorrows_turn(restic, 1)
    pack.chmod(0o600)
    corrupt(pack)
    for _ in range(2):
        assert "orders.tar is damaged" in verification.describe(verify(restic, backup_id, 1))
    assert state(restic) == ("Damaged", {"orders": "Damaged", "users": "Consistent"})
    assert listed_times(restic)[-1] is None


def test_corrupt_data_of_an_old_backup_is_found_in_its_turn_although_that_day_was_missed(restic: Restic) -> None:
    verify(restic, save(restic, 1), 0)
    corrupt(pack := pack_of_orders(restic))
    backup_id = save(restic, 2, version=1)
    assert not verify(restic, backup_id, day_of(pack) - 1).problems
    for late in (1, 2):
        result = verify(restic, backup_id, day_of(pack) + late)
        assert pack.name[:8] in verification.describe(result)
    assert state(restic)[0] == "Complete"


@pytest.mark.parametrize("size", [None, 1000], ids=["missing", "truncated"])
def test_reused_data_that_is_lost_is_found_before_its_turn(restic: Restic, size: int | None) -> None:
    verify(restic, save(restic, 1), 0)
    pack = pack_of_orders(restic)
    if size:
        pack.write_bytes(pack.read_bytes()[:size])
    else:
        pack.unlink()
    assert "missing or truncated" in verification.describe(verify(restic, save(restic, 2), 0))


def test_damage_that_a_user_has_found_makes_the_schedule_read_everything(restic: Restic) -> None:
    first = save(restic, 1)
    verify(restic, first, 0)
    corrupt(pack_of_orders(restic))
    assert steer_backup(restic, "verify").exit_code == 1
    assert "orders.tar is damaged" in verification.describe(verify(restic, save(restic, 2), 0))


def test_a_broken_leftover_of_an_upload_is_neither_damage_nor_recorded_as_read(restic: Restic) -> None:
    backup_id = save(restic, 1)
    name = hashlib.sha256(b"the whole file").hexdigest()
    leftover = Path(restic.repository, "data", name[:2], name)
    leftover.parent.mkdir(exist_ok=True)
    leftover.write_bytes(b"the who")
    for _ in range(2):
        assert not verify(restic, backup_id, 0).problems
    assert name[: rotation.ID_LENGTH] not in ledger.load(restic).packs


def test_a_stopped_run_keeps_the_turns_that_it_has_read(restic: Restic, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rotation, "MAX_SINGLE_CHECK", 0)

    def begin(step: str) -> None:
        if step.startswith("reading part 3 "):
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        rotation.verify(restic, save(restic, 1), NOW, NOW + DAY, Mock(begin=begin))
    record = ledger.load(restic)
    assert (set(record.turns), record.backups) == ({1, 2}, {})


def test_the_list_shows_since_when_all_of_a_backups_data_was_read(restic: Restic) -> None:
    first = save(restic, 1)
    assert listed_times(restic) == [None]
    verify(restic, first, -3)
    verify(restic, save(restic, 2), -2)
    assert listed_times(restic) == [rfc3339(NOW - 3 * DAY)] * 2
    assert steer_backup(restic, "verify", first).exit_code == 0
    by_hand, by_schedule = listed_times(restic)
    assert by_hand >= rfc3339(NOW) > by_schedule
    assert steer_backup(restic, "list").stdout.split()[-1] == by_schedule


def test_a_lost_ledger_names_its_repair_and_everything_is_read_again(restic: Restic) -> None:
    backup_id = save(restic, 1)
    before = set(Path(restic.repository).glob("data/*/*"))
    verify(restic, backup_id, 0)
    for pack in set(Path(restic.repository).glob("data/*/*")) - before:
        pack.unlink()
    for _ in ("rebuild the index", "forget the ledger"):
        run_suggested_command(verification.describe(verify(restic, backup_id, 1)))
    assert not verify(restic, backup_id, 1).problems
    assert listed_times(restic) == [rfc3339(NOW + DAY)]


def test_verifying_a_read_only_directory_does_not_wait_for_a_write(restic: Restic) -> None:
    backup_id = save(restic, 1)
    subprocess.run(["mount", "--bind", "-o", "ro", restic.repository, restic.repository], check=True)
    try:
        result = steer_backup(restic, "verify")
    finally:
        subprocess.run(["umount", restic.repository], check=True)
    assert (result.exit_code, result.stdout) == (0, f"backup/{backup_id} verified\n")
    assert "is read-only" in result.stderr
    assert "retrying" not in result.stderr


def test_a_copied_repository_is_not_verified_until_it_is_read_itself(restic: Restic, tmp_path: Path) -> None:
    backup_id = save(restic, 1)
    verify(restic, backup_id, 0)
    create_repository(tmp_path / "copy", "secret")
    copy = replace(restic, repository=str(tmp_path / "copy"))
    command = ("copy", f"--from-repo={restic.repository}", "--from-password-command=echo secret")
    copy.run(*command)
    assert (listed_times(copy), ledger.load(copy).packs) == ([None], set())
    verify(copy, backup_id, 1)
    for day in (2, 3):
        verify(restic, backup_id, day)
    copy.run(*command)
    assert listed_times(copy) == [rfc3339(NOW + DAY)]
