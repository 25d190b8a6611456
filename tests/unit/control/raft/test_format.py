"""A folder says which format it has, and a version that does not know it leaves it alone."""

from __future__ import annotations

import pytest

from steersman_control.raft.files import MemoryFiles
from steersman_control.raft.format import FORMAT, NAME, NewerFormatError, check_format, mark_format
from steersman_control.raft.messages import Membership
from steersman_control.raft.wal import Wal


def contents(disk):
    return {name: bytes(disk.open(name).content) for name in disk.names()}


def begun():
    disk = MemoryFiles()
    wal = Wal(disk, 1 << 12)
    wal.open(Membership(frozenset("a")))
    wal.close()
    return disk


def test_a_new_folder_has_the_present_format():
    disk = begun()
    disk.crash()
    assert check_format(disk) == FORMAT
    assert contents(disk)[NAME] == b"%d\n" % FORMAT


def test_a_folder_of_a_newer_format_is_refused_and_not_changed():
    disk = begun()
    mark_format(disk, FORMAT + 1)
    disk.open("writing-1-1").write(0, b"half a snapshot")  # what opening would remove
    before = contents(disk)
    with pytest.raises(NewerFormatError, match=f"format {FORMAT + 1}.*up to {FORMAT}.*Run the newer version again"):
        Wal(disk, 1 << 12).open(Membership())
    assert contents(disk) == before


def test_an_older_folder_is_opened_and_is_of_the_present_format_then(monkeypatch):
    disk = begun()
    disk.remove(NAME)  # as the first versions left it
    assert check_format(disk) == 1
    monkeypatch.setattr("steersman_control.raft.wal.FORMAT", 2)
    monkeypatch.setattr("steersman_control.raft.wal.mark_format", lambda files: mark_format(files, 2))
    Wal(disk, 1 << 12).open(Membership())
    assert check_format(disk, known=2) == 2
