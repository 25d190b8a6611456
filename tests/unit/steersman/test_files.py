"""A file is there whole or as it was."""

import errno
import fcntl
import os
import sys

import pytest

from steersman._files import reserve, sync_data, write_atomically


def test_a_write_that_breaks_off_leaves_the_file_as_it_was(tmp_path):
    path = tmp_path / "note"
    write_atomically(path, "first")
    with pytest.raises(UnicodeEncodeError):
        write_atomically(path, "\ud800")
    assert path.read_text() == "first"
    assert list(tmp_path.iterdir()) == [path]

    write_atomically(path, b"second", 0o600)
    assert path.read_text() == "second"
    assert path.stat().st_mode & 0o777 == 0o600
    assert list(tmp_path.iterdir()) == [path]


def test_space_is_reserved_without_fallocate_and_the_content_stays(tmp_path, monkeypatch):
    monkeypatch.delattr(os, "posix_fallocate")
    path, size = tmp_path / "log", (2 << 20) + 5
    path.write_bytes(b"entry")
    with path.open("r+b") as file:
        reserve(file.fileno(), size)
        reserve(file.fileno(), 2)
    assert path.read_bytes() == b"entry".ljust(size, b"\0")
    assert path.stat().st_blocks * 512 >= size


def _sync_on_macos(monkeypatch, error: int | None) -> list[str]:
    calls = []

    def full_sync(_descriptor, command):
        calls.append(command)
        if error:
            raise OSError(error, os.strerror(error))

    with monkeypatch.context() as macos:
        macos.setattr(sys, "platform", "darwin")
        macos.delattr(os, "fdatasync")
        macos.setattr(os, "fsync", lambda _: calls.append("fsync"))
        macos.setattr(fcntl, "F_FULLFSYNC", "F_FULLFSYNC", raising=False)
        macos.setattr(fcntl, "fcntl", full_sync)
        sync_data(0)
    return calls


def test_macos_flushes_the_drive(monkeypatch):
    assert _sync_on_macos(monkeypatch, None) == ["F_FULLFSYNC"]


def test_macos_uses_fsync_on_a_file_system_that_cannot_flush_the_drive(monkeypatch):
    assert _sync_on_macos(monkeypatch, errno.ENOTSUP) == ["F_FULLFSYNC", "fsync"]


def test_macos_reports_a_failed_flush(monkeypatch):
    with pytest.raises(OSError, match="Input/output error"):
        _sync_on_macos(monkeypatch, errno.EIO)
