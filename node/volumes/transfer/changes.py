"""Finds the files of a volume that an earlier backup already has (`steersman_common.volumes.stamps`).

A stamp covers a file's name, inode number, size, modification time and ctime. The kernel sets the ctime whenever the
contents, the attributes or the links change, and no program can choose it. Each case in which the ctime could stay
has a rule:

- A write in the same clock tick as the last one: a file that has changed just before the scan gets no stamp.
- A write through `mmap` to a page that is already dirty: the caller syncs the file system while nothing writes.
- A power cut, which can keep a write and lose its ctime: stamps cover the boot ID.
- A clock that is set back, and repeats a time: stamps cover the difference between the clock and the time since boot.
- A file system that keeps no such ctime, or another one that is mounted inside the volume: there are no stamps.

An archive has the contents of hard links only once. So their stamps cover all of their names, and they stay together.
"""

from __future__ import annotations

import hashlib
import subprocess
import time
from collections import defaultdict
from collections.abc import Container, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from node.host import mounts
from steersman_common.volumes import pax, stamps
from steersman_common.volumes.archives import environment
from steersman_common.volumes.room import BOOT_ID

FILE_SYSTEMS: Final = ("ext4", "xfs", "btrfs")
RECENT_S: Final = 2  # ext4 with small inodes has whole seconds, and the kernel's clock for files lags by a tick
MAX_NAME_BYTES: Final = 4095  # tar opens each listed file by its name
HEADER_BYTES: Final = 3 * pax.BLOCK  # of an entry with its extended header
REGULAR, SOCKET = b"f", b"s"
FIND: Final = ("find", ".", "-printf", r"%y %n %i %s %b %T@ %C@ %p\0")


class NotComparableError(Exception):
    """Says why a volume's files cannot be compared with those of an earlier backup."""


class Entry(NamedTuple):
    """A file of any type. `state` has its inode number, size and times."""

    name: bytes
    kind: bytes
    state: bytes
    changed_at: float
    size: int  # its estimated bytes in an archive
    linked_inode: bytes  # empty if the inode has only this name


class Scan(NamedTuple):
    """A volume's entries, in the order of its archive. `epoch` changes whenever earlier ctimes prove nothing."""

    entries: Sequence[Entry]
    started_at: float
    epoch: bytes

    def fingerprint(self) -> bytes:
        """Return a hash of all names and states, so that two scans need not be in memory together."""
        digest = hashlib.blake2b()
        for entry in self.entries:
            digest.update(b"%s\0%s\0" % (entry.name, entry.state))
        return digest.digest()


class Layer(NamedTuple):
    """What a backup gets of a volume.

    Attributes:
        names: the entries to archive. That is all of them, except for the regular files with a known stamp.
        size: the estimated bytes of that archive.
        files: all files that have a stamp, known or not.
        omits_files: whether any stamp was known.
    """

    names: Sequence[bytes]
    size: int
    files: Sequence[stamps.File]
    omits_files: bool

    def only(self, chosen: Container[bytes]) -> Layer:
        """Return a layer of just the files with these stamps, known or not. It has no directories."""
        files = [file for file in self.files if file.stamp in chosen]
        return Layer([file.name for file in files], sum(file.size for file in files), files, omits_files=True)


class Inode(NamedTuple):
    """A regular file with the stamps of all of its names. `size` estimates their bytes in an archive."""

    changed_at: float
    size: int
    stamps: Sequence[bytes]


def scan(directory: Path, *, may_change: bool = False) -> Scan:
    """List a volume without opening its files. Raises NotComparableError, OSError.

    With `may_change`, files that vanish meanwhile are no error, and the result serves only as an estimate.
    """
    if (kind := mounts.type_at(directory)) not in FILE_SYSTEMS:
        raise NotComparableError(f"its file system is {kind}, and not one of {', '.join(FILE_SYSTEMS)}")
    if inner := mounts.mounts_below(directory):
        raise NotComparableError(f"something is mounted inside it, at {inner[0]}")
    started_at = time.clock_gettime(time.CLOCK_REALTIME)
    booted_at = round(started_at - time.clock_gettime(time.CLOCK_BOOTTIME))
    entries = [entry for entry in map(_entry, _records(directory, may_change=may_change)) if entry.kind != SOCKET]
    if any(len(entry.name) > MAX_NAME_BYTES for entry in entries):
        raise NotComparableError(f"it has a path of more than {MAX_NAME_BYTES} bytes")
    entries.sort(key=lambda entry: entry.name.replace(b"/", b"\0"))
    return Scan(entries, started_at, b"%s %d" % (BOOT_ID.read_bytes(), booted_at))


def _records(directory: Path, *, may_change: bool) -> Iterator[bytes]:
    none = subprocess.DEVNULL
    with subprocess.Popen(
        FIND, cwd=directory, stdin=none, stdout=subprocess.PIPE, stderr=none, env=environment()
    ) as find:
        assert find.stdout is not None
        output = find.stdout.read(stamps.MAX_LIST_BYTES)
        if len(output) == stamps.MAX_LIST_BYTES or output.count(b"\0") > stamps.MAX_FILES:
            find.kill()
            raise NotComparableError(
                f"it has more than {stamps.MAX_FILES:,} files, or their list exceeds {stamps.MAX_LIST_BYTES >> 20} MiB"
            )
    if find.returncode and not may_change:
        raise NotComparableError("some of its files could not be listed")
    start = 0
    while (end := output.find(b"\0", start)) >= 0:
        yield output[start:end]
        start = end + 1


def _entry(record: bytes) -> Entry:
    kind, links, inode, size, blocks, modified, changed, name = record.split(b" ", 7)
    data_bytes = min(pax.padded(int(size)), int(blocks) * 512) if kind == REGULAR else 0  # holes take no space
    return Entry(
        name,
        kind,
        state=b" ".join((inode, size, modified, changed)),
        changed_at=float(changed),
        size=HEADER_BYTES + data_bytes,
        linked_inode=inode if kind == REGULAR and links != b"1" else b"",
    )


def layer_of(found: Scan, known: Container[bytes]) -> Layer:
    """Decide which entries a backup needs, if it already has the files with the `known` stamps."""
    links = _hashes_of_links(found.entries)
    names, files, total = [], [], 0
    counted = set()
    for entry in found.entries:
        size = HEADER_BYTES if entry.linked_inode in counted else entry.size
        if entry.linked_inode:
            counted.add(entry.linked_inode)
        if entry.kind == REGULAR and entry.changed_at < found.started_at - RECENT_S:
            stamp = _hash([found.epoch, entry.name, entry.state, links.get(entry.linked_inode, b"")])
            files.append(stamps.File(stamp, size, entry.name))
            if stamp in known:
                continue
        names.append(entry.name)
        total += size
    return Layer(names, total, files, omits_files=len(names) < len(found.entries))


def unknown_inodes(found: Scan, known: Container[bytes]) -> list[Inode]:
    """Return the files that have a stamp, but not a known one."""
    entries = {entry.name: entry for entry in found.entries}
    links = defaultdict[bytes, list[stamps.File]](list)
    for file in layer_of(found, known).files:
        if file.stamp not in known:
            links[entries[file.name].linked_inode or file.name].append(file)
    inodes = []
    for files in links.values():
        size = sum(file.size for file in files)
        inodes.append(Inode(entries[files[0].name].changed_at, size, [file.stamp for file in files]))
    return inodes


def _hashes_of_links(entries: Sequence[Entry]) -> Mapping[bytes, bytes]:
    """By inode number: a hash of all of its names."""
    names = defaultdict[bytes, list[bytes]](list)
    for entry in entries:
        if entry.linked_inode:
            names[entry.linked_inode].append(entry.name)
    return {inode: _hash(own_names) for inode, own_names in names.items()}


def _hash(parts: Sequence[bytes]) -> bytes:
    return hashlib.blake2b(b"\0".join(parts), digest_size=stamps.STAMP_BYTES).hexdigest().encode()
