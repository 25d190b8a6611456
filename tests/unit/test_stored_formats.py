"""Every format that was ever stored has a sample, which the tests of the store and of the agent open."""

from __future__ import annotations

from steersman_control.raft.files import OsFiles
from steersman_control.raft.format import FORMAT
from steersman_control.raft.messages import EntryKind, Membership
from steersman_control.raft.wal import Wal
from steersman_control.store import commands, snapshot
from steersman_control.store.etcd import layout
from tests.compatibility.stored_data import ETCD_FORMATS, FORMATS, unpack


def test_every_format_has_a_sample():
    assert sorted(FORMATS) == [*range(1, FORMAT + 1)], "run scripts/record-stored-data and commit what it packed"
    assert sorted(ETCD_FORMATS) == [*range(1, layout.FORMAT + 1)], "run scripts/record-stored-data"


def test_a_format_that_changed_in_a_part_has_a_new_number_as_a_whole(tmp_path):
    wal = Wal(OsFiles(unpack(FORMATS[FORMAT], tmp_path) / "member" / "raft"))
    stored = wal.open(Membership())
    header, _ = snapshot.read(wal.snapshots.chunks(stored.snapshot))
    written = {entry.data[:1] for entry in stored.entries if entry.kind is EntryKind.COMMAND}
    wal.close()
    why = "raise control.raft.format.FORMAT too: by it an older member knows that it must not open the folder"
    assert (written, header.format) == ({commands.VERSION}, snapshot.FORMAT), why
