"""Backups in a real restic repository: interrupted ones stay invisible, and damage is found."""

from __future__ import annotations

import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from steersman._backup import catalog, restore
from steersman._backup.restic import PASSWORD_VARIABLES, BackupError, Restic

PROGRESS = Mock()


def test_an_interrupted_upload_leaves_nothing_and_a_damaged_one_fails_verification(tmp_path: Path) -> None:
    (tmp_path / "password").write_text("correct horse")
    restic = Restic(str(tmp_path / "repository"), tmp_path / "password", ("--no-cache",))
    assert restic.ensure_repository()
    assert not restic.ensure_repository()
    (tmp_path / "wrong").write_text("battery staple")
    with pytest.raises(BackupError, match=r"^wrong password for the repository"):
        Restic(restic.repository, tmp_path / "wrong", restic.flags).ensure_repository()
    with pytest.raises(BackupError, match=r"^there is no backup repository at"):
        Restic(str(tmp_path / "other"), tmp_path / "password", restic.flags).snapshots(catalog.TAG)
    manifest, rows = catalog.Manifest("20260101-000000-abcd", "prod", "2026-01-01T00:00:00Z", "0"), os.urandom(1 << 20)

    def interrupted() -> None:
        with catalog.writing(restic, manifest, "cut.tar", PROGRESS) as writer:
            writer.write(bytes(1 << 20))
            raise ConnectionError

    with pytest.raises(ConnectionError):
        interrupted()
    with catalog.writing(restic, manifest, "images.tar", PROGRESS) as writer:
        writer.write(rows)
    manifest.images = writer.part
    catalog.finish(restic, manifest, {"pki/ca.key": b"private", "pki/../escape": b""}, PROGRESS)
    assert len(list((tmp_path / "repository" / "snapshots").iterdir())) == 2

    backup = catalog.open_backup(restic, "latest")
    assert b"".join(backup.read(writer.part)) == rows
    assert restore.control_plane(backup, tmp_path / "out").restored == [str(tmp_path / "out/pki/ca.key")]
    assert (tmp_path / "out/pki/ca.key").stat().st_mode & 0o777 == 0o600
    with pytest.raises(BackupError, match="not empty"):
        restore.control_plane(backup, tmp_path / "out")

    pack = max((tmp_path / "repository" / "data").glob("*/*"), key=lambda path: path.stat().st_size)
    pack.chmod(0o600)
    with pack.open("r+b") as file:
        os.pwrite(file.fileno(), b"bit rot", 1000)
    assert [damage.what for damage in catalog.verify(backup, PROGRESS)] == ["images.tar"]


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
