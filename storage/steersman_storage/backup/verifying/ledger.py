"""Records in a repository what has been verified, and when.

The ledger is one small file in a restic snapshot of its own, so it outlives a leader and needs no cluster. Each change
adds a snapshot with a higher serial number, which needs no exclusive lock. Pruning deletes the earlier ones. Earlier
versions neither see nor change these snapshots.

`restic copy` copies the ledger too, but nobody has read the copied data. So a ledger from another repository is ignored.

A ledger that is lost, damaged or overwritten by another writer only makes the schedule read data again.

The argument `stored` has all of the repository's snapshots, if the caller has just listed them.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Sequence
from typing import Final

import msgspec

from steersman.document import Document
from steersman_storage.backup.contents.catalog import tags_of
from steersman_storage.backup.repository.restic import BackupError, LostDataError, Restic

TAG: Final = "steersman-verified"
FILE: Final = "verified.json"
HOST: Final = "steersman"
SAVE_TIMEOUT_S: Final = 30.0  # for `steer backup verify`. restic tries for minutes to write to a read-only repository


class Ledger(msgspec.Struct):
    """What has been verified in a repository, by all of its users.

    Attributes:
        backups: by backup ID, a time since which all of its data has been read.
        turns: when each turn's pack files were last read (see `turns`).
        packs: the abbreviated IDs of the pack files that have been read at least once.
        damaged: the backups whose damage `turns` and `packs` already take into account.
    """

    backups: dict[str, dt.datetime] = {}
    turns: dict[int, dt.datetime] = {}
    packs: set[str] = set()
    damaged: set[str] = set()


def _serial(snapshot: Document) -> int:
    serial = tags_of(snapshot).get("serial", "")
    return int(serial) if serial.isdecimal() else 0


def snapshots(restic: Restic, stored: Sequence[Document] | None = None) -> list[Document]:
    """The ledger's restic snapshots. The last one is current."""
    own = restic.unscoped.snapshots(TAG) if stored is None else restic.unscoped.select(stored, TAG)
    return sorted(own, key=lambda each: (not _is_copied(each), _serial(each), each["id"]))


def _is_copied(snapshot: Document) -> bool:
    return bool(snapshot.get("original"))


def load(restic: Restic, stored: Sequence[Document] | None = None) -> Ledger:
    """Return the ledger, or an empty one if it is missing or damaged. Raises BackupError."""
    own = snapshots(restic, stored)
    if not own or _is_copied(own[-1]):
        return Ledger()
    try:
        with restic.download(own[-1]["id"], FILE) as stream:
            content = stream.read()
        return msgspec.json.decode(content, type=Ledger)
    except (LostDataError, msgspec.MsgspecError) as error:
        restic.warn(f"the record of earlier verifications is damaged, so no backup counts as verified: {error}")
        return Ledger()


def save(restic: Restic, ledger: Ledger, timeout_s: float = 0, stored: Sequence[Document] | None = None) -> None:
    """Raises BackupError."""
    restic.check_writable()
    serial = 1 + max(map(_serial, snapshots(restic, stored)), default=0)
    with restic.unscoped.upload(FILE, HOST, (TAG, f"serial={serial}"), atomic=True, timeout_s=timeout_s) as upload:
        upload.stream.write(msgspec.json.encode(ledger))


def record_verified(restic: Restic, backup_id: str, time: dt.datetime) -> None:
    """Record that a whole backup has been read since `time`. If that fails, it warns."""
    try:
        stored = restic.snapshots()
        ledger = load(restic, stored)
        ledger.backups[backup_id] = time
        save(restic, ledger, SAVE_TIMEOUT_S, stored)
    except BackupError as error:
        restic.warn(f"`steer backup list` will not show this verification, because it could not be recorded: {error}")


def verified_times(restic: Restic) -> dict[str, dt.datetime]:
    """Return when each backup was last verified in full. If that cannot be read, it warns."""
    try:
        return load(restic).backups
    except BackupError as error:
        restic.warn(f"the record of verifications cannot be read: {error}")
        return {}
