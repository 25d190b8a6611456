"""The simulated disk shows that the log syncs at the right moments. This shows that a real sync reaches the kernel."""

from __future__ import annotations

import os
from contextlib import closing
from pathlib import Path

import pytest

from steersman_control.raft.files import OsFiles


def test_files_and_their_directory_are_synced(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    synced_inodes = []
    for call in ("fsync", "fdatasync"):
        monkeypatch.setattr(os, call, lambda descriptor: synced_inodes.append(os.fstat(descriptor).st_ino))
    files = OsFiles(tmp_path)
    with closing(files.open("wal-1")) as file:
        file.write(0, b"entry")
        file.sync()
    files.sync_folder()
    assert synced_inodes == [(tmp_path / "wal-1").stat().st_ino, tmp_path.stat().st_ino]
