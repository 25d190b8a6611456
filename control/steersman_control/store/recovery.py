"""Creates a new cluster in a data directory, from a snapshot file or from the log of a cluster that lost quorum.

Raft cannot recover from the loss of a majority: an administrator must decide that the lost members will not return.
The first steps change nothing. `inspect` reads a member's log, `most_advanced` picks the log that would win an election,
and `assess` reports which writes are safe, kept or possibly lost. Then `begin` writes the data directory of a new
cluster: one snapshot, no entries, and a new cluster ID. The new ID ensures that messages from the old members are
rejected if they return (`steersman_control.raft.servicer`).

Guarantee. Every acknowledged write is stored on a majority M of the V voters. So among any V - M + 1 logs, the most
advanced contains all acknowledged writes (leader completeness, Raft paper §5.4.3). With fewer logs, a log is known to be
complete only up to its commit index.

Entries beyond the known commit index are kept: some of them were acknowledged, and there is no telling which. A write
whose client got an uncertain outcome may therefore turn out to have happened.

Encrypted values are carried over as they are, without the keys.

A restored cluster's ID is derived from the restore token, the list of members and the file's hash, so members that were
given different files reject each other.
"""

from __future__ import annotations

import datetime as dt
import errno
import fcntl
import itertools
import os
import shutil
from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import Final

from steersman._files import sync_directory
from steersman_common import strictpath
from steersman_control.raft.files import Closeable, File, MemoryFile, MemoryFiles, OsFile, OsFiles
from steersman_control.raft.format import mark_format
from steersman_control.raft.interface import RaftError
from steersman_control.raft.messages import EntryKind, Membership, SnapshotMeta
from steersman_control.raft.snapshots import SnapshotStore
from steersman_control.raft.wal import Wal
from steersman_control.store import commands
from steersman_control.store.interface import StoreError
from steersman_control.store.mvcc import Mvcc
from steersman_control.store.rebase import rebase

LOG, NEW_LOG, REPLACED_LOG, KEPT_LOG = "raft", "raft.new", "raft.replaced", "raft.before-"  # in a data directory
MAX_LISTED_WRITES: Final = 20  # uncommitted writes that are listed one by one


class RecoveryError(Exception):
    """Recovery is not possible. The message says why and what to do."""


@dataclass(frozen=True, slots=True)
class Write:
    """A write in the log that is not known to be committed."""

    index: int
    term: int
    time: dt.datetime
    keys: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class InspectedLog:
    """A summary of a member's Raft log, and the state that results from it."""

    data_dir: Path
    membership: Membership
    term: int
    last_index: int
    last_term: int
    commit: int  # the last index known to be committed; later entries may be committed too
    committed_revision: int
    revision: int  # the revision after applying the whole log
    keys: int
    last_time: dt.datetime | None  # when the last write was proposed
    uncommitted: tuple[Write, ...]
    state: Mvcc

    @property
    def voters(self) -> list[str]:
        return sorted(self.membership.voters)


class _ReadOnlyFile(OsFile):
    """Silently ignores writes: the log's reader repairs what it reads, which has no effect here."""

    def __init__(self, path: Path) -> None:
        self._fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)

    def write(self, offset: int, data: bytes) -> None:
        pass

    def reserve(self, size: int) -> None:
        pass

    def truncate(self, size: int) -> None:
        pass

    def sync(self) -> None:
        pass


class ReadOnlyFiles:
    """A read-only view of a directory. New files exist only in memory."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._hidden: set[str] = set()

    def describe(self, name: str) -> str:
        return str(self._folder / name)

    def lock(self) -> Closeable:
        """Lock the data directory, so that no member can run until the result is closed. Raises OSError."""
        lock = (self._folder / "LOCK").open("rb")
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            lock.close()
            raise OSError(
                error.errno, f"a member is running with the data directory {self._folder}: stop it first"
            ) from error
        return lock

    def free(self) -> int:
        return 0

    def names(self) -> list[str]:
        return sorted(
            entry.name for entry in os.scandir(self._folder) if entry.is_file() and entry.name not in self._hidden
        )

    def open(self, name: str, *, create: bool = True) -> File:
        if strictpath.exists(self._folder / name):
            return _ReadOnlyFile(self._folder / name)
        if not create:
            raise FileNotFoundError(errno.ENOENT, "No such file", name)
        return MemoryFile(MemoryFiles())

    def rename(self, old: str, new: str) -> None:
        raise OSError(errno.EROFS, f"cannot rename {old} to {new}: the directory is opened read-only")

    def remove(self, name: str) -> None:
        self._hidden.add(name)

    def sync_folder(self) -> None:
        pass


def inspect(data_dir: Path) -> InspectedLog:
    """Read the log of a stopped member, without changing it.

    Raises:
        RecoveryError: the log is missing or damaged, or the member is running.
    """
    folder = data_dir / LOG
    if not any(folder.glob("snapshot-*")):
        raise RecoveryError(f"{folder} contains no Raft log")
    files = ReadOnlyFiles(folder)
    with ExitStack() as stack:
        try:
            if strictpath.exists(folder / "LOCK"):
                stack.callback(files.lock().close)
            wal = Wal(files)
            stored = wal.open(Membership())
            state, last_time, uncommitted = Mvcc(), None, []
            if stored.snapshot.index:
                state.restore(wal.snapshots.chunks(stored.snapshot))
            commit = max(stored.snapshot.index, stored.hard_state.commit)
            membership, committed_revision = stored.snapshot.membership, state.revision
            for entry in stored.entries:
                if entry.index <= stored.snapshot.index:
                    continue
                if entry.kind is EntryKind.MEMBERSHIP:
                    membership = Membership.decode(entry.data)
                elif entry.kind is EntryKind.COMMAND:
                    command = commands.decode(entry.data)
                    last_time = dt.datetime.fromtimestamp(command.time / 1000, dt.UTC)
                    for txn in command.txns:
                        state.apply(txn, command.time)
                    if entry.index > commit:
                        keys = tuple(op.key for txn in command.txns for op in txn.ops)
                        uncommitted.append(Write(entry.index, entry.term, last_time, keys))
                if entry.index <= commit:
                    committed_revision = state.revision
            wal.close()
        except (OSError, RaftError, StoreError) as error:
            raise RecoveryError(f"{data_dir}: {error}") from error
    last = stored.entries[-1] if stored.entries else None
    extends_snapshot = last is not None and last.index > stored.snapshot.index
    return InspectedLog(
        data_dir=data_dir,
        membership=membership,
        term=stored.hard_state.term,
        last_index=last.index if last is not None and extends_snapshot else stored.snapshot.index,
        last_term=last.term if last is not None and extends_snapshot else stored.snapshot.term,
        commit=commit,
        committed_revision=committed_revision,
        revision=state.revision,
        keys=len(state),
        last_time=last_time or (dt.datetime.fromtimestamp(state.time / 1000, dt.UTC) if state.time else None),
        uncommitted=tuple(uncommitted),
        state=state,
    )


def most_advanced(logs: Sequence[InspectedLog]) -> InspectedLog:
    """The log that would win an election among these. Raises RecoveryError when they are of several clusters."""
    clusters = {log.membership.cluster_id for log in logs}
    if len(clusters) > 1:
        folders = ", ".join(f"{log.data_dir} of {log.membership.cluster_id}" for log in logs)
        raise RecoveryError(f"these directories belong to different clusters: {folders}")
    return max(logs, key=lambda log: (log.last_term, log.last_index))


def assess(chosen: InspectedLog, log_count: int) -> list[str]:
    """Return a report of the writes that are safe, kept or possibly lost. `log_count` is the number of logs."""
    voters = len(chosen.voters)
    majority = voters // 2 + 1
    were = "log was" if log_count == 1 else "logs were"
    lines = [f"{log_count} {were} inspected. The cluster has {voters} voters: {', '.join(chosen.voters)}."]
    if chosen.membership.learners:
        lines.append(
            "The logs of learners do not count, because they do not vote: "
            f"{', '.join(sorted(chosen.membership.learners))}."
        )
    lines.append(
        f"Safe: everything up to revision {chosen.committed_revision} (entry {chosen.commit}), known to be committed."
    )
    if chosen.uncommitted:
        lines.append(
            f"Kept: {len(chosen.uncommitted)} later writes, up to revision {chosen.revision} (entry "
            f"{chosen.last_index}), which are in this log but not known to be committed. Some of them may have been "
            "reported as failed or timed out:"
        )
        lines += [
            f"  entry {write.index}, term {write.term}, {write.time:%Y-%m-%dT%H:%M:%SZ}: {', '.join(write.keys)}"
            for write in chosen.uncommitted[-MAX_LISTED_WRITES:]
        ]
        if len(chosen.uncommitted) > MAX_LISTED_WRITES:
            lines.append(f"  and {len(chosen.uncommitted) - MAX_LISTED_WRITES} earlier writes")
    if log_count > voters - majority:
        lines.append(
            f"Lost: no acknowledged writes. Each is stored on at least {majority} voters, so it is in one of these "
            f"{log_count} logs."
        )
        if log_count >= majority:
            lines.append("These members are a majority: start them again instead. No recovery is needed.")
    else:
        since = f", proposed at {chosen.last_time:%Y-%m-%dT%H:%M:%SZ}" if chosen.last_time else ""
        lines.append(
            f"May be lost: every write acknowledged after the last entry in this log (entry {chosen.last_index} of "
            f"term {chosen.last_term}{since}). The {voters - log_count} logs that were not inspected may contain any "
            f"number of such writes. To lose nothing, find {voters - majority + 1 - log_count} more of those logs."
        )
    return lines


def new_cluster_id(token: str, members: Iterable[tuple[str, str]], content: str) -> str:
    """Derive a cluster ID, so that members that restore the same snapshot independently get the same ID."""
    return sha256(repr((token, sorted(members), content)).encode()).hexdigest()[:16]


def begin(data_dir: Path, meta: SnapshotMeta, chunks: Iterable[bytes]) -> Path | None:
    """Replace a member's log with that of a new cluster that starts at `meta`.

    Return the path to which the old log was moved, or None if there was no log.

    The old log is renamed only when the new one is complete and durable. From then on, `finish_replacement` can
    complete an interrupted run.

    Raises:
        OSError: the disk fails, or a member is running there.
    """
    finish_replacement(data_dir)
    log, new_log = data_dir / LOG, data_dir / NEW_LOG
    with ExitStack() as stack:
        if strictpath.exists(log / "LOCK"):
            stack.callback(ReadOnlyFiles(log).lock().close)
        if strictpath.exists(new_log):  # left by an interrupted attempt
            shutil.rmtree(new_log)
        files = OsFiles(new_log)
        mark_format(files)
        SnapshotStore(files).write(meta, chunks)
        if os.geteuid() == 0:
            owner = data_dir.stat()
            for path in (*new_log.iterdir(), new_log):
                os.chown(path, owner.st_uid, owner.st_gid, follow_symlinks=False)
        sync_directory(data_dir)
        if strictpath.exists(log):
            _rename(log, REPLACED_LOG)
        else:
            _rename(new_log, LOG)
        return finish_replacement(data_dir)


def finish_replacement(data_dir: Path) -> Path | None:
    """Complete the renames of `begin`, if it has started them. Returns where the old log is kept. Raises OSError."""
    if not strictpath.exists(data_dir / REPLACED_LOG):
        return None
    if not strictpath.exists(data_dir / LOG):
        _rename(data_dir / NEW_LOG, LOG)
    return set_aside(data_dir, REPLACED_LOG)


def set_aside(data_dir: Path, name: str = LOG) -> Path | None:
    """Keep a stopped member's log under a new name, which is returned. Raises OSError."""
    if not strictpath.exists(data_dir / name):
        return None
    names = (f"{KEPT_LOG}{number}" for number in itertools.count(len(kept_logs(data_dir)) + 1))
    return _rename(data_dir / name, next(kept for kept in names if not strictpath.exists(data_dir / kept)))


def kept_logs(data_dir: Path) -> list[Path]:
    return sorted(data_dir.glob(f"{KEPT_LOG}*"))


def _rename(path: Path, name: str) -> Path:
    renamed = path.rename(path.with_name(name))
    sync_directory(path.parent)
    return renamed


def recover(chosen: InspectedLog, name: str, address: str, cluster_id: str) -> Path | None:
    """Make `chosen` the only member of a new cluster; returns where its old log was put. Raises OSError."""
    membership = Membership(frozenset((name,)), frozenset(), {name: address}, cluster_id)
    meta = SnapshotMeta(chosen.last_index + 1, chosen.last_term + 1, membership)
    return begin(chosen.data_dir, meta, rebase(chosen.state.snapshot(), chosen.membership.cluster_id, "recovery"))


def restore(data_dir: Path, members: dict[str, str], cluster_id: str, origin: str, chunks: Iterable[bytes]) -> None:
    """Create a cluster of `members` from a snapshot of the cluster `origin`.

    Raises:
        RecoveryError: the data directory already contains a log.
        SnapshotDamagedError, OSError.
    """
    finish_replacement(data_dir)
    if strictpath.exists(data_dir / LOG):
        raise RecoveryError(
            f"{data_dir} already contains a Raft log: move {data_dir / LOG} aside. Leave the rest of the directory, "
            "which has the cluster's images and the scheduled snapshots"
        )
    membership = Membership(frozenset(members), frozenset(), dict(sorted(members.items())), cluster_id)
    begin(data_dir, SnapshotMeta(1, 1, membership), rebase(chunks, origin, "snapshot"))
