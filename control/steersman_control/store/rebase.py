"""Carries a state over into a new cluster, after a snapshot restore or a recovery from lost quorum.

The new cluster starts at a much higher revision than the old one can have reached. A client may have seen revisions
that the restored state lacks. If the new cluster reused those numbers, a resuming watcher would silently miss their
changes. With the gap, its revision counts as compacted, so it gets an error and lists again. No history is carried over,
because the revisions in the gap do not exist.

The new cluster's first write, at `ORIGIN`, records where the state came from. The result is deterministic, so members
that restore the same snapshot start with identical bytes.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from steersman_control.store import snapshot

ORIGIN: Final = "/cluster/origin"
MEMBERS: Final = "/cluster/members/"  # addresses of the old members: the new ones announce themselves
# More than a year of writes at 30 per second, and negligible in a 63-bit counter.
REVISION_GAP: Final = 1_000_000_000
ACTOR: Final = "system:recovery"


class Origin(msgspec.Struct, frozen=True):
    """Where a cluster's state comes from."""

    cluster: str  # the id of the cluster that wrote it
    revision: int  # the state's revision in that cluster
    how: str  # "snapshot" or "recovery"
    is_new: bool = False  # until a leader has held the claims (`steersman_control.member.volumecopies`)


def rebase(chunks: Iterable[bytes], cluster: str, how: str) -> Iterator[bytes]:
    """Convert the latest state in a snapshot of `cluster` into the initial snapshot of a new cluster.

    Raises:
        SnapshotDamagedError: the snapshot is damaged. This is raised by the call, before any chunk is produced.
    """
    header, records = snapshot.read(chunks)
    live_records: dict[str, snapshot.Record] = {}
    for record in records:
        key, deleted = record[0], record[4]
        if deleted:
            live_records.pop(key, None)
        elif key != ORIGIN and not key.startswith(MEMBERS):
            live_records[key] = record
    revision = header.revision + REVISION_GAP
    value = msgspec.json.encode(Origin(cluster, header.revision, how, is_new=True))
    origin = (ORIGIN, value, revision, revision, False, ACTOR, header.revision, header.time)
    fresh = snapshot.Header(revision, revision - 1, header.time, len(live_records), 1)
    return snapshot.write(fresh, (*live_records.values(), origin))
