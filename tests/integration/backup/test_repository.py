"""Backups in a real restic repository: interrupted ones stay invisible, and damage is found."""

from __future__ import annotations

import json
import os
import random
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from unittest.mock import Mock

import pytest

from steersman_common.backups.retention import Retention
from steersman_storage.backup import leaderjobs as job
from steersman_storage.backup.contents import catalog
from steersman_storage.backup.contents.holders import Storage
from steersman_storage.backup.pruning import pruning
from steersman_storage.backup.repository.restic import PASSWORD_VARIABLES, BackupError, Restic
from steersman_storage.backup.restoring import restore
from tests.integration.backup.manifests import NOW, OBJECTS, PROGRESS, manifest_of
from tests.interruptions import Scenario, interrupt_each_step, run
from tests.support.patience import PATIENCE_S

FILES = {catalog.OBJECTS: OBJECTS, "pki/ca.key": b"private", "pki/../escape": b"", catalog.STATE: b"state"}


def save(restic: Restic, number: int, size: int = 100_000) -> catalog.Manifest:
    manifest = manifest_of(number)
    with catalog.writing(restic, manifest, "images.tar", PROGRESS) as writer:
        writer.write(random.Random(number).randbytes(size))
    manifest.images = writer.part
    catalog.finish(restic, manifest, FILES, PROGRESS)
    return manifest


def is_readable(restic: Restic, name: str = "latest") -> bool:
    backup = catalog.open_backup(restic, name)
    return bool(b"".join(backup.read(backup.manifest.images)))


def largest_pack(restic: Restic) -> Path:
    return max(Path(restic.repository).glob("data/*/*"), key=lambda path: path.stat().st_size)


def test_a_wrong_password_or_path_is_explained(restic: Restic, tmp_path: Path) -> None:
    assert not restic.ensure_repository()
    (tmp_path / "wrong").write_text("battery staple")
    with pytest.raises(BackupError, match=r"^wrong password for the repository"):
        replace(restic, password_file=tmp_path / "wrong").ensure_repository()
    with pytest.raises(BackupError, match=r"^there is no backup repository at"):
        replace(restic, repository=str(tmp_path / "other")).snapshots(catalog.TAG)


def test_an_existing_repository_is_recognized_by_the_b2_backends_message(
    restic: Restic, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    message = "Fatal: create repository at b2:bucket failed: config already exists"
    (tmp_path / "restic").write_text(f'#!/bin/sh\n[ "$2" != init ] || {{ echo "{message}" >&2; exit 1; }}\n')
    (tmp_path / "restic").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert not replace(restic, repository="b2:bucket").create_if_missing()


def test_a_failed_upload_leaves_nothing(restic: Restic) -> None:
    with suppress(ConnectionError), catalog.writing(restic, manifest_of(1), "cut.tar", PROGRESS) as writer:
        writer.write(bytes(1 << 20))
        raise ConnectionError
    assert not restic.snapshots(catalog.TAG)


def finish(repository: str) -> None:
    catalog.finish(Restic(repository, None, ("--no-cache",)), manifest_of(1), FILES, PROGRESS)


def test_a_backup_that_is_killed_in_its_last_step_is_not_truncated(restic: Restic) -> None:
    assert run(partial(finish, restic.repository), target="kill-during at run restic #2").status == -9
    assert catalog.open_backup(restic, "latest").files == FILES


@pytest.mark.release
def test_backups_that_are_truncated_or_lack_an_archive_are_neither_the_default_nor_counted(restic: Restic) -> None:
    good, truncated = save(restic, 1), manifest_of(3)
    restic.run("forget", save(restic, 2).images.snapshot)
    tags = (f"time={truncated.time}", "status=Complete", "volumes=0", "size=90000")
    with catalog.writing(restic, truncated, catalog.CLUSTER_FILE, PROGRESS, *tags) as writer:
        writer.write(bytes(65536))
    assert pruning.prune(restic, Retention(1), NOW, dry_run=True, current={}) == []
    assert catalog.open_backup(restic, "latest").manifest.id == good.id
    assert [backup.status for backup in catalog.inventory(restic)[1]] == ["Complete", "Damaged", "Damaged"]


@pytest.mark.release
def test_the_empty_replacement_of_a_lost_cluster_neither_prunes_nor_hides_its_backups(restic: Restic) -> None:
    lost, replacement = manifest_of(1), manifest_of(2)  # the first has no UID, like a backup of version 0.3.0
    with catalog.writing(restic, lost, "pvc.tar", PROGRESS) as writer:
        writer.write(b"rows")
    lost.volumes, replacement.cluster_uid = [catalog.SavedVolume("pvc", "shop/data", "node-1", writer.part)], "second"
    for manifest in (lost, replacement):
        catalog.finish(restic, manifest, FILES, PROGRESS)
    assert pruning.prune(restic, Retention(1), NOW, dry_run=True, current={}) == []
    with pytest.raises(BackupError, match=lost.id):
        catalog.open_backup(restic, "latest")


@pytest.mark.release
def test_a_backup_stays_readable_when_restic_changes_its_snapshot_ids(restic: Restic) -> None:
    save(restic, 1)
    restic.run("tag", "--add=offsite", "--host=prod")
    assert is_readable(restic)


def test_damage_stops_pruning(restic: Restic) -> None:
    old = save(restic, 1)
    save(restic, 2, 200_000)
    pack = largest_pack(restic)
    pack.chmod(0o600)
    with pack.open("r+b") as file:
        os.pwrite(file.fileno(), b"bit rot", 1000)
    with pytest.raises(BackupError, match="No backup was deleted"):
        pruning.prune(restic, Retention(1), NOW, dry_run=False, current={})
    assert [backup.status for backup in catalog.inventory(restic)[1]] == ["Complete", "Damaged"]
    pack.unlink()
    with pytest.raises(BackupError, match="missing"):
        pruning.prune(restic, Retention(1), NOW, dry_run=False, current={})
    assert is_readable(restic, old.id)


@pytest.mark.release
def test_a_full_repository_can_be_read_and_pruned(restic: Restic, tmp_path: Path) -> None:
    (disk := tmp_path / "disk").mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=3m", "tmpfs", disk], check=True)
    try:
        restic = replace(restic, repository=shutil.move(restic.repository, disk))
        old, _ = save(restic, 1, 1 << 20), save(restic, 2, 1 << 20)
        with suppress(OSError):
            (disk / "filler").write_bytes(bytes(1 << 20))
        assert is_readable(restic)
        (disk / "filler").unlink()
        with pytest.raises(BackupError, match=r"no space left.*steer backup prune"):
            save(restic, 3, 1 << 20)
        assert pruning.prune(restic, Retention(1), NOW, dry_run=False, current={}) == [old.id]
        assert is_readable(restic, save(restic, 3, 1 << 20).id)
    finally:
        subprocess.run(["umount", disk], check=True)


def test_a_full_temporary_directory_is_not_blamed_on_the_repository(
    restic: Restic, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (disk := tmp_path / "temporary").mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64k", "tmpfs", disk], check=True)
    try:
        monkeypatch.setenv("TMPDIR", str(disk))
        with pytest.raises(BackupError, match="set TMPDIR to another disk"):
            save(restic, 1, 1 << 20)
    finally:
        subprocess.run(["umount", disk], check=True)


@pytest.mark.release
def test_a_prune_says_when_a_full_repository_keeps_unused_data(restic: Restic, tmp_path: Path) -> None:
    (disk := tmp_path / "disk").mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=12m", "tmpfs", disk], check=True)
    try:
        restic = replace(restic, repository=shutil.move(restic.repository, disk), inform=Mock())
        old, manifest = save(restic, 1, 11 << 20), manifest_of(2)
        with catalog.writing(restic, manifest, "images.tar", PROGRESS) as writer:
            writer.write(shared_chunk(restic, old))
        manifest.images = writer.part
        catalog.finish(restic, manifest, FILES, PROGRESS)
        with pytest.raises(BackupError, match=f"were deleted: {old.id}. But .* too full to free"):
            pruning.prune(restic, Retention(1), NOW, dry_run=False, current={})
        subprocess.run(["mount", "-o", "remount,size=20m", disk], check=True)
        used_bytes = shutil.disk_usage(disk).used
        pruning.prune(restic, Retention(1), NOW, dry_run=False, current={})
        freed_mb = float(re.match(r"freed ([\d.]+) MB", restic.inform.call_args.args[0])[1])
        assert freed_mb == pytest.approx((used_bytes - shutil.disk_usage(disk).used) / 1e6, abs=0.6)
        assert is_readable(restic, save(restic, 3, 10 << 20).id)
    finally:
        subprocess.run(["umount", disk], check=True)


def shared_chunk(restic: Restic, manifest: catalog.Manifest) -> bytes:
    """The start of a backup's archive, up to a boundary of restic's chunks, so that it needs no space of its own."""
    tree = json.loads(restic.run("cat", "snapshot", "--no-lock", manifest.images.snapshot))["tree"]
    chunks = json.loads(restic.run("cat", "blob", "--no-lock", tree))["nodes"][0]["content"]
    return b"".join(restic.run("cat", "blob", "--no-lock", chunk) for chunk in chunks[:3])


@pytest.mark.release
def test_an_interrupted_prune_can_be_repeated(restic: Restic, tmp_path: Path) -> None:
    save(restic, 1)
    newest = save(restic, 2)

    @contextmanager
    def prepare() -> Iterator[Scenario]:
        path = Path(shutil.copytree(restic.repository, tempfile.mkdtemp(dir=tmp_path), dirs_exist_ok=True))
        copy = replace(restic, repository=str(path))

        def check(_result: object) -> None:
            listed = [backup.id for backup in catalog.summaries(copy.snapshots(catalog.TAG))]
            assert newest.id in listed
            assert all(is_readable(copy, name) for name in listed)

        yield Scenario(
            ["backup", "prune", "--keep=1", "--repo", path, "--restic-flag=--no-cache"],
            lambda: sorted(file.name for file in (*path.glob("snapshots/*"), *path.glob("data/*/*"))),
            check,
        )

    assert interrupt_each_step(prepare, sample=0, always=["kill at run restic #8"])


@pytest.mark.release
def test_an_interrupted_restore_of_the_control_plane_can_be_repeated(restic: Restic, tmp_path: Path) -> None:
    save(restic, 1)

    @contextmanager
    def prepare() -> Iterator[Scenario]:
        path = Path(tempfile.mkdtemp(dir=tmp_path), "restored")

        def state() -> dict[str, tuple[bytes, int]]:
            files = filter(Path.is_file, path.rglob("*"))
            return {file.name: (file.read_bytes(), file.stat().st_mode & 0o777) for file in files}

        def check(_result: object) -> None:
            complete = {"ca.key": (b"private", 0o600), catalog.STATE: (b"state", 0o600)}
            assert catalog.STATE not in state() or state() == complete

        flags = ["--repo", restic.repository, "--restic-flag=--no-cache"]
        yield Scenario(["backup", "restore", "--control-plane", path, *flags], state, check)

    interrupt_each_step(prepare, sample=0, always=["kill-during at open #2", "kill at exit #1"])
    with pytest.raises(BackupError, match="not empty"):
        restore.control_plane(catalog.open_backup(restic, "latest"), tmp_path)


def test_a_missing_program_repository_or_password_is_explained(monkeypatch: pytest.MonkeyPatch) -> None:
    for variable in PASSWORD_VARIABLES:
        monkeypatch.delenv(variable, raising=False)
    with pytest.raises(BackupError, match="--password-file"):
        Restic("/backups")
    with pytest.raises(BackupError, match="--repo"):
        Restic("")
    assert Restic("rest:https://me:secret@host/", Path("password")).display_name == "rest:https://me@host/"
    monkeypatch.setenv("PATH", "")
    with pytest.raises(BackupError, match="apt install restic"):
        Restic("/backups")


def test_root_leaves_a_repository_usable_for_its_owner(restic: Restic, tmp_path: Path) -> None:
    repository, outside = Path(restic.repository), tmp_path / "outside"
    subprocess.run(("chown", "-R", "65534:65534", repository), check=True)
    save(restic, 1)
    assert {path.stat().st_uid for path in repository.rglob("*")} == {65534}
    outside.touch()
    (repository / "data" / "symbolic").symlink_to(outside)
    (repository / "data" / "hard").hardlink_to(outside)
    restic.run("cat", "config")
    assert outside.stat().st_uid == 0


def test_a_schedule_names_the_repair_for_files_of_root(restic: Restic) -> None:
    subprocess.run(("chown", "-R", "65534:65534", restic.repository), check=True)
    Path(restic.repository, "index", "ab").touch(mode=0o400)
    assert "sudo chown -R 65534 ." in run(partial(check_as_the_member, restic.repository), {}).output


def check_as_the_member(repository: str) -> None:
    os.chdir(repository)
    os.setuid(65534)
    job._check_directory(Mock(data_dir="/usr", pki_dir="/usr"), Path(), Mock())


@pytest.mark.release
def test_backups_with_wrong_dates_keep_their_order(restic: Restic) -> None:
    ahead, right, behind = (save(restic, hours).id for hours in (50_000, 1, -50_000))
    assert [backup.id for backup in catalog.inventory(restic)[1]] == [ahead, right, behind]
    assert pruning.prune(restic, Retention(2), NOW, dry_run=True, current={}) == [ahead]


@pytest.mark.sample(1)
@pytest.mark.parametrize("first_volume", ["pvc", "before-the-claim-was-recreated"])
def test_the_last_copy_of_a_claim_is_read_before_an_older_one_is_pruned(restic: Restic, first_volume: str) -> None:
    claim = {"metadata": {"namespace": "shop", "name": "data"}, "spec": {"volumeName": "pvc"}}
    for number in (1, 2, 3):
        manifest = manifest_of(number)
        manifest.cluster_uid = "first"
        if number < 3:
            volume = first_volume if number == 1 else "pvc"
            with catalog.writing(restic, manifest, f"{volume}.tar", PROGRESS, "claim=shop/data") as writer:
                writer.write(random.Random(number).randbytes(number * 100_000))
            manifest.volumes = [catalog.SavedVolume(volume, "shop/data", "node-1", writer.part)]
        catalog.finish(restic, manifest, FILES, PROGRESS)
    with largest_pack(restic).open("r+b") as file:
        os.pwrite(file.fileno(), b"bit rot", 1000)
    with pytest.raises(BackupError, match="No backup was deleted"):
        pruning.prune(restic, Retention(1), NOW, dry_run=False, current={"first": Storage([claim])}, deleted_period_s=0)


def test_an_ssh_failure_without_a_message_says_what_to_check(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RESTIC_PASSWORD", "only a test")
    with pytest.raises(BackupError, match="host key is known"):
        Restic("sftp:127.0.0.1:/backups", flags=["--option=sftp.command=false"]).ensure_repository()


def test_restics_own_message_does_not_show_the_password_in_an_address(
    restic: Restic, monkeypatch: pytest.MonkeyPatch
) -> None:
    """https://github.com/restic/restic/issues/2617. The bucket's name is too short, so restic sends no request."""
    for variable in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):  # otherwise it would ask a metadata service
        monkeypatch.setenv(variable, "test")
    with_password = replace(restic, repository="s3:http://me:hunter2@127.0.0.1/b")
    with pytest.raises(BackupError, match="Bucket name") as failure:
        with_password.read_config(PATIENCE_S)
    assert "hunter2" not in str(failure.value)
