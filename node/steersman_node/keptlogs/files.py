"""The file that holds a deleted pod's logs. Everything here blocks on the disk, and raises OSError.

The file's first line is an `Entry` as JSON. The logs follow in their order, as CRI records. The file is a copy outside
/var/log, so log collectors, which know files by path or by inode, never see it.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import Final, NamedTuple

import msgspec
from msgspec import Struct

from steersman._files import write_atomically
from steersman_common.pods.keptlogs import KeptPod
from steersman_node.runtime.interface import LogOptions
from steersman_node.runtime.stdio.logfiles import Cursor, size_of
from steersman_node.runtime.stdio.loglines import LineCount, Lines
from steersman_node.runtime.stdio.logs import loss_marker

log = logging.getLogger(__name__)

MAX_HEADER_BYTES: Final = 64 << 10
LEAST_COST: Final = 64 << 10  # what a pod counts for at least, which limits the number of files and the index's memory


class Entry(Struct, frozen=True):
    """A kept pod, and what a search needs to know about it. `labels` is None if they were too many to keep."""

    pod: KeptPod
    namespace_uid: str
    labels: dict[str, str] | None = None

    @property
    def cost(self) -> int:
        """The bytes that count against the budget."""
        return max(LEAST_COST, sum(kept.size for kept in self.pod.logs))


class Tail(NamedTuple):
    """The last whole records of a log."""

    records: bytes
    is_cut: bool


def tail(path: Path, limit: int) -> Tail:
    """Read at most `limit` bytes from the end of a container's log, across rotations."""
    data = b""
    with closing(Cursor(path)) as cursor:
        for file in reversed(cursor.files):
            size = size_of(file)
            length = min(size, limit + 1 - len(data))
            data = os.pread(file.fileno(), length, size - length) + data
    if len(data) > limit:
        return Tail(data.partition(b"\n")[2], is_cut=True)
    return Tail(data, is_cut=loss_marker(path, "expired").exists())


def write(directory: Path, entry: Entry, logs: Sequence[bytes]) -> None:
    """Store a pod's logs. Only a failure is worth a sync, which delays the disk's other users."""
    directory.mkdir(mode=0o700, exist_ok=True)
    content = b"".join((msgspec.json.encode(entry), b"\n", *logs))
    write_atomically(directory / entry.pod.uid, content, 0o600, durable=entry.pod.failed)


def load(directory: Path) -> list[Entry]:
    """Read all entries. Delete what a killed agent or a power cut has left incomplete."""
    entries = []
    for path in directory.iterdir() if directory.is_dir() else ():
        try:
            if entry := _complete_entry(path):
                entries.append(entry)
            else:
                path.unlink()
        except OSError as error:
            log.warning("ignoring the kept logs in %s: %s", path, error)
    return entries


def _complete_entry(path: Path) -> Entry | None:
    with path.open("rb") as file:
        header = file.readline(MAX_HEADER_BYTES)
    try:
        entry = msgspec.json.decode(header, type=Entry)
    except (msgspec.MsgspecError, ValueError):
        return None
    size = len(header) + sum(kept.size for kept in entry.pod.logs)
    return entry if entry.pod.logs and entry.pod.uid == path.name and path.stat().st_size == size else None


def read(directory: Path, pod: KeptPod, index: int, options: LogOptions) -> bytes:
    """Return the selected lines of one of a pod's logs."""
    with (directory / pod.uid).open("rb") as file:
        file.seek(-sum(kept.size for kept in pod.logs[index:]), os.SEEK_END)
        records = file.read(pod.logs[index].size)
    lines = Lines(options)
    if options.tail_lines is not None:
        count = LineCount()
        count.feed(records)
        lines.to_skip = max(0, count.finished + len(count.unfinished) - options.tail_lines)
    return lines.feed(records) + lines.flush()


def erase(directory: Path, uids: Sequence[str]) -> None:
    for uid in uids:
        (directory / uid).unlink(missing_ok=True)
