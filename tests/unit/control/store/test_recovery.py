"""What a lost cluster's logs show: which is the most advanced, what is certain, what may be lost."""

from __future__ import annotations

from pathlib import Path

import pytest

from steersman_control.raft.files import OsFiles
from steersman_control.raft.messages import Membership
from steersman_control.raft.wal import Wal
from steersman_control.store import recovery
from steersman_control.store.mvcc import Mvcc
from steersman_control.store.rebase import ORIGIN, REVISION_GAP
from tests.unit.control.store.conftest import THREE


def test_the_most_advanced_log_is_the_one_that_would_be_elected(log):
    found = [recovery.inspect(log("a", [1, 1, 1, 1], commit=2)), recovery.inspect(log("b", [1, 1, 2], commit=3))]
    assert recovery.most_advanced(found) is found[1]
    other = recovery.inspect(log("c", [1], commit=1, cluster="another"))
    with pytest.raises(recovery.RecoveryError, match="belong to different clusters"):
        recovery.most_advanced([*found, other])


def test_what_is_certain_and_what_is_not_is_told_apart(log):
    found = recovery.inspect(log("a", [1, 1, 1, 1], commit=3))
    assert (found.last_index, found.last_term, found.commit) == (5, 1, 3)
    assert (found.committed_revision, found.revision, found.keys) == (2, 4, 4)
    assert [(write.index, write.keys) for write in found.uncommitted] == [(4, ("/k2",)), (5, ("/k3",))]
    alone = "\n".join(recovery.assess(found, 1))
    assert "Safe: everything up to revision 2 (entry 3)" in alone
    assert "Kept: 2 later writes, up to revision 4 (entry 5)" in alone
    assert "May be lost: every write acknowledged after the last entry in this log" in alone
    assert "(entry 5 of term 1, proposed at 2023-11-14T22:13:20Z)" in alone
    assert "find 1 more" in alone
    assert "Lost: no acknowledged writes" in "\n".join(recovery.assess(found, 2))


def test_looking_changes_nothing_not_even_a_torn_tail(log):
    folder = log("a", [1, 1], commit=1)
    segment = next((folder / "raft").glob("wal-*"))
    content = segment.read_bytes()
    end = len(content.rstrip(b"\0"))
    segment.write_bytes(content[:end] + b"torn" + content[end + 4 :])
    before = {path.name: path.read_bytes() for path in (folder / "raft").iterdir()}
    assert recovery.inspect(folder).last_index == 3
    assert {path.name: path.read_bytes() for path in (folder / "raft").iterdir()} == before


def test_a_recovered_member_starts_alone_in_another_cluster_and_the_old_log_is_kept(log):
    folder = log("a", [1, 1], commit=1)
    old = {path.name: path.read_bytes() for path in (folder / "raft").iterdir()}
    aside = recovery.recover(recovery.inspect(folder), "a", "a:1", "new")
    assert aside is not None
    assert {path.name: path.read_bytes() for path in aside.iterdir()}.items() >= old.items()
    wal = Wal(OsFiles(folder / "raft"))
    stored = wal.open(THREE)
    assert (stored.snapshot.index, stored.snapshot.term, stored.entries) == (4, 2, ())
    assert stored.snapshot.membership == Membership(frozenset("a"), frozenset(), {"a": "a:1"}, "new")
    state = Mvcc()
    state.restore(wal.snapshots.chunks(stored.snapshot))
    wal.close()
    assert (sorted(state.keys()), state.revision) == ([ORIGIN, "/k0", "/k1"], 2 + REVISION_GAP)


def test_an_interrupted_recovery_leaves_the_old_log_and_can_be_repeated(log):
    folder = log("a", [1, 1], commit=1)
    found = recovery.inspect(folder)

    def broken():
        yield from list(found.state.snapshot())[:1]
        raise OSError("disk full")

    with pytest.raises(OSError, match="disk full"):
        recovery.begin(folder, recovery.SnapshotMeta(9, 9, THREE), broken())
    assert recovery.inspect(folder).last_index == 3
    assert recovery.recover(found, "a", "a:1", "new") is not None


def test_a_folder_without_a_log_is_refused(tmp_path):
    with pytest.raises(recovery.RecoveryError, match="contains no Raft log"):
        recovery.inspect(tmp_path)


@pytest.mark.parametrize("renames", [0, 1, 2])
def test_a_recovery_that_ends_between_two_renames_loses_neither_log(log, monkeypatch, renames):
    folder, real_rename, allowed = log("a", [1, 1], commit=1), Path.rename, iter(range(renames))

    def rename(path, target):
        if path.is_dir() and next(allowed, None) is None:
            raise KeyboardInterrupt
        return real_rename(path, target)

    with monkeypatch.context() as patch:
        patch.setattr(Path, "rename", rename)
        with pytest.raises(KeyboardInterrupt):
            recovery.recover(recovery.inspect(folder), "a", "a:1", "new")
    recovery.finish_replacement(folder)
    assert recovery.inspect(folder).membership.cluster_id == ("new" if renames else "old")
    assert len(recovery.kept_logs(folder)) == min(renames, 1)


def test_a_recovery_works_after_an_earlier_kept_log_was_deleted(log):
    folder = log("a", [1], commit=1)
    (folder / "raft.before-2" / "data").mkdir(parents=True)
    assert recovery.recover(recovery.inspect(folder), "a", "a:1", "new") == folder / "raft.before-3"


def test_a_log_that_is_named_twice_counts_once(log):
    from click.testing import CliRunner

    from steersman_control.member.offline import recover

    folder = str(log("a", [1], commit=1))
    assert "May be lost" in CliRunner().invoke(recover, ["--data-dir", folder, "--data-dir", f"{folder}/."]).output
