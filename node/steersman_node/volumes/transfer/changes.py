"""Finds the files of a volume that an earlier backup already has (`steersman_common.volumes.stamps`).

A stamp covers a file's name, inode number, size, modification time and ctime. The kernel sets the ctime whenever the
contents, the attributes or the links change, and no program can choose it. Each case in which the ctime could stay
has a rule:

- A write in the same clock tick as the last one: a file that has changed just before the scan gets no stamp.
- A long write, which sets the ctime at its start: the caller waits for it before it reads the file (`inodecopy`).
- A write through `mmap` to a page that is already dirty: the caller has the page written back before it reads the file.
- A power cut, which can keep a write and lose its ctime: stamps cover the boot ID.
- A clock that is set back, and repeats a time: stamps cover the difference between the clock and the time since boot.
- A file system that keeps no such ctime, or another one that is mounted inside the volume: there are no stamps.

An archive has the contents of hard links only once. So their stamps cover all of their names, and they stay together.
"""

from __future__ import annotations

import hashlib
import os
import stat
import subprocess
import time
from collections import Counter, defaultdict
from collections.abc import Container, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from steersman_common.volumes import pax, stamps
from steersman_common.volumes.archives import environment
from steersman_common.volumes.room import BOOT_ID
from steersman_node.host import mounts

FILE_SYSTEMS: Final = ("ext4", "xfs", "btrfs")
RECENT_S: Final = 2  # ext4 with small inodes has whole seconds, and the kernel's clock for files lags by a tick
MAX_NAME_BYTES: Final = 4095  # tar opens each listed file by its name
HEADER_BYTES: Final = 3 * pax.BLOCK  # of an entry with its extended header
DISK_BLOCK: Final = 4096
REGULAR, DIRECTORY, SOCKET = b"f", b"d", b"s"
KINDS: Final = {  # as `find` prints them
    stat.S_IFREG: REGULAR,
    stat.S_IFDIR: DIRECTORY,
    stat.S_IFSOCK: SOCKET,
    stat.S_IFLNK: b"l",
    stat.S_IFIFO: b"p",
    stat.S_IFCHR: b"c",
    stat.S_IFBLK: b"b",
}
FIND: Final = ("find", ".", "-printf", r"%y %n %D:%i %s %b %T@ %C@ %p\0")


class NotComparableError(Exception):
    """Says why a volume's files cannot be compared with those of an earlier backup."""


class Entry(NamedTuple):
    """One name of a file of any type."""

    name: bytes
    kind: bytes
    inode: bytes  # with its device, which differs between Btrfs subvolumes
    state: bytes  # its inode number, size and times
    changed_at: float
    size: int  # its estimated bytes in an archive
    space: int  # the same, or its bytes on a disk if those are more
    is_linked: bool  # it is a regular file that has other names
    record: bytes  # its line in a listing

    def is_inode_of(self, status: os.stat_result) -> bool:
        """A new file often gets the number of a deleted one, so the type must match too."""
        is_same_kind = KINDS.get(stat.S_IFMT(status.st_mode)) == self.kind
        return is_same_kind and self.inode == b"%d:%d" % (status.st_dev, status.st_ino)

    def is_state_of(self, status: os.stat_result) -> bool:
        _, size, _, changed = self.state.split(b" ")
        return int(size) == status.st_size and changed.startswith(b"%d.%09d" % divmod(status.st_ctime_ns, 10**9))


class Moment(NamedTuple):
    """A time on the clock that sets ctimes. `epoch` changes whenever earlier ctimes prove nothing."""

    time: float
    epoch: bytes


class Listing(NamedTuple):
    """What `find` has printed. Parsing it takes as long as listing it, so that can wait until writes have resumed."""

    records: Sequence[bytes]
    moment: Moment  # when it began
    is_complete: bool

    def require_complete(self) -> None:
        if not self.is_complete:
            raise NotComparableError("some of its files could not be listed")


class Scan(NamedTuple):
    """A volume's entries, in the order of its archive. Files that were old at `moment` get a stamp."""

    entries: Sequence[Entry]
    moment: Moment


class Layer(NamedTuple):
    """What a backup gets of a volume.

    Attributes:
        names: the entries to archive. That is all of them, except for the regular files with a known stamp.
        size: the estimated bytes of a copy of those entries.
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
    """A regular file with the stamps of all of its names. `size` estimates the bytes of its copy."""

    changed_at: float
    size: int
    stamps: Sequence[bytes]


def now() -> Moment:
    seconds = time.clock_gettime(time.CLOCK_REALTIME)
    booted_at = round(seconds - time.clock_gettime(time.CLOCK_BOOTTIME))
    return Moment(seconds, b"%s %d" % (BOOT_ID.read_bytes(), booted_at))


def scan(directory: Path, *, may_change: bool = False) -> Scan:
    """List a volume without opening its files. Raises NotComparableError, OSError.

    With `may_change`, files that vanish meanwhile are no error, and the result serves only as an estimate.
    """
    listing = list_files(directory)
    if not may_change:
        listing.require_complete()
    return parse(listing)


def list_files(directory: Path) -> Listing:
    """Raises NotComparableError, OSError."""
    if (kind := mounts.type_at(directory)) not in FILE_SYSTEMS:
        raise NotComparableError(f"its file system is {kind}, and not one of {', '.join(FILE_SYSTEMS)}")
    if inner := mounts.mounts_below(directory):
        raise NotComparableError(f"something is mounted inside it, at {inner[0]}")
    moment = now()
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
    return Listing(output.split(b"\0")[:-1], moment, is_complete=not find.returncode)


def fingerprint(directory: Path) -> bytes:
    """Return a hash of all names, sizes and times. If it has changed, so have the files. It works on any file system."""
    command = ("find", ".", "-printf", r"%i %s %T@ %C@ %p\0")
    none = subprocess.DEVNULL
    digest = hashlib.blake2b()
    with subprocess.Popen(
        command, cwd=directory, stdin=none, stdout=subprocess.PIPE, stderr=none, env=environment()
    ) as find:
        assert find.stdout is not None
        while output := find.stdout.read(1 << 20):
            digest.update(output)
    return digest.digest()


def parse(listing: Listing) -> Scan:
    """Return a listing as a tree. While pods write, `find` can print a name twice, or a file without its directory."""
    by_name = {entry.name: entry for entry in map(entry_of, listing.records)}
    entries = []
    directories = {b""}
    for name in sorted(by_name, key=lambda name: name.replace(b"/", b"\0")):
        if name.rpartition(b"/")[0] in directories:
            entries.append(by_name[name])
            if by_name[name].kind == DIRECTORY:
                directories.add(name)
    return Scan(entries, listing.moment)


def entry_of(record: bytes) -> Entry:
    kind, links, inode, size, blocks, modified, changed, name = record.split(b" ", 7)
    disk_bytes = int(blocks) * 512
    data_bytes = 0
    if kind == REGULAR:  # a copy has neither holes nor blocks that are only allocated
        data_bytes = min(pax.padded(int(size)), disk_bytes)
        disk_bytes = min(int(size) + DISK_BLOCK, disk_bytes)
    return Entry(
        name,
        kind,
        inode,
        state=b" ".join((inode.partition(b":")[2], size, modified, changed)),
        changed_at=float(changed),
        size=HEADER_BYTES + data_bytes,
        space=max(HEADER_BYTES + data_bytes, disk_bytes),
        is_linked=kind == REGULAR and links != b"1",
        record=record,
    )


def is_old(entry: Entry, moment: Moment) -> bool:
    """Whether the next change of a file that was listed at this moment is certain to give it another ctime."""
    return entry.changed_at < moment.time - RECENT_S


def require_short_names(entries: Iterable[Entry]) -> None:
    if any(len(entry.name) > MAX_NAME_BYTES for entry in entries):
        raise NotComparableError(f"it has a path of more than {MAX_NAME_BYTES} bytes")


def with_parents(found: Scan, names: Iterable[bytes]) -> list[Entry]:
    """Return the entries with these names, and the directories above them."""
    wanted = {b"", b"."}
    for name in names:
        ancestor = name
        while ancestor not in wanted:
            wanted.add(ancestor)
            ancestor = ancestor.rpartition(b"/")[0]
    return [entry for entry in found.entries if entry.name in wanted]


def layer_of(found: Scan, known: Container[bytes]) -> Layer:
    """Decide which entries a backup needs, if it already has the files with the `known` stamps.

    Raises NotComparableError.
    """
    require_short_names(found.entries)
    links = _hashes_of_links(found.entries)
    names, files, total = [], [], 0
    counted = set()
    omits_files = False
    for entry in found.entries:
        if entry.kind == SOCKET:
            continue
        is_counted = entry.inode in counted
        if entry.is_linked:
            counted.add(entry.inode)
        if entry.kind == REGULAR and is_old(entry, found.moment):
            stamp = _hash([found.moment.epoch, entry.name, entry.state, links.get(entry.inode, b"")])
            files.append(stamps.File(stamp, HEADER_BYTES if is_counted else entry.size, entry.name))
            if stamp in known:
                omits_files = True
                continue
        names.append(entry.name)
        total += HEADER_BYTES if is_counted else entry.space
    return Layer(names, total, files, omits_files)


def unknown_inodes(found: Scan, known: Container[bytes]) -> list[Inode]:
    """Return the files that have a stamp, but not a known one. Raises NotComparableError."""
    entries = {entry.name: entry for entry in found.entries}
    links = defaultdict[bytes, list[stamps.File]](list)
    for file in layer_of(found, known).files:
        if file.stamp not in known:
            links[entries[file.name].inode].append(file)
    inodes = []
    for files in links.values():
        first = entries[files[0].name]
        size = first.space + HEADER_BYTES * (len(files) - 1)
        inodes.append(Inode(first.changed_at, size, [file.stamp for file in files]))
    return inodes


def _hashes_of_links(entries: Sequence[Entry]) -> Mapping[bytes, bytes]:
    """By inode: a hash of all of its names. A file that moves while it is listed can seem to have several."""
    counts = Counter(entry.inode for entry in entries)
    names = defaultdict[bytes, list[bytes]](list)
    for entry in entries:
        if entry.is_linked or counts[entry.inode] > 1:
            names[entry.inode].append(entry.name)
    return {inode: _hash(own_names) for inode, own_names in names.items()}


def _hash(parts: Sequence[bytes]) -> bytes:
    return hashlib.blake2b(b"\0".join(parts), digest_size=stamps.STAMP_BYTES).hexdigest().encode()
