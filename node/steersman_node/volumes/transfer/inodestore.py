"""Collects copies of a volume's inodes in one flat directory, and arranges them into a tree at the end.

While the copies have no names, a pod's renames, links and replacements need no work. Each step of the arrangement uses
only short paths, and a file that is moved into a directory inherits neither its ACL nor its group.
All methods block, and raise OSError.
"""

from __future__ import annotations

import os
import stat
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from pathlib import Path

from steersman.clock import SystemEntropy
from steersman_node.host.commands import run
from steersman_node.volumes.copying.filecopy import Check
from steersman_node.volumes.transfer import inodecopy
from steersman_node.volumes.transfer.changes import DIRECTORY, REGULAR, Entry

# ruff: noqa: PTH102, PTH104, PTH106, PTH108, PTH116 - a Path for each of a million files is slow


class InodeStore:
    """The copies that become the files of `target`, an empty directory. The store is inside it, to share its quota."""

    def __init__(self, target: Path) -> None:
        self._target = target
        self._directory = target / f".inodes-{SystemEntropy().token(12)}"
        self._directory.mkdir(mode=0o700)
        self._kinds: dict[bytes, bytes] = {}  # by inode

    def __contains__(self, inode: bytes) -> bool:
        return inode in self._kinds

    def _path(self, inode: bytes) -> str:
        return f"{self._directory}/{inode.decode()}"

    def update(self, entry: Entry, tree: inodecopy.Tree, before_read: Callable[[int], None], check: Check) -> bool:
        """Copy an entry's inode, unless it has lost its name. Returns whether the copy has the listed state.

        `before_read` gets the descriptor of a regular file.
        """
        with tree.handle(entry.name) as handle:
            if handle is None or not entry.is_inode_of(status := os.fstat(handle)):
                return False
            source, target = inodecopy.path_of(handle), self._path(entry.inode)
            if self._kinds.get(entry.inode) != entry.kind or entry.kind not in (REGULAR, DIRECTORY):
                self._remove(entry.inode)
            if stat.S_ISREG(status.st_mode):
                _update_file(source, target, before_read, check)
            elif not stat.S_ISDIR(status.st_mode):
                inodecopy.create_like(handle, status, target)
            elif entry.inode not in self._kinds:
                os.mkdir(target)
            self._kinds[entry.inode] = entry.kind
            inodecopy.copy_metadata(source, status, target)
            return entry.is_state_of(os.fstat(handle))

    def _remove(self, inode: bytes) -> None:
        kind = self._kinds.pop(inode, None)
        if kind == DIRECTORY:
            os.rmdir(self._path(inode))
        elif kind is not None:
            os.unlink(self._path(inode))

    def keep_only(self, inodes: Collection[bytes]) -> None:
        for inode in self._kinds.keys() - inodes:
            self._remove(inode)

    def arrange(self, entries: Sequence[Entry], check: Check) -> None:
        """Give the copies these names, and delete the store. The entries are those of a scan, in its order.

        Each one needs a copy, except that a directory without one is created.
        """
        root, *others = entries
        directories = self._directories(entries)
        statuses = {name: os.stat(path) for name, path in directories.items()}
        parents = directories | {root.name: str(self._target)}
        names_left = Counter(entry.inode for entry in others if entry.kind != DIRECTORY)
        for entry in reversed(others):  # a directory is filled before it moves
            check()
            parent, _, name = entry.name.rpartition(b"/")
            destination = os.fsencode(parents[parent]) + b"/" + name
            if entry.kind == DIRECTORY:
                os.rename(directories[entry.name], destination)
                status = statuses[entry.name]
                os.utime(destination, ns=(status.st_atime_ns, status.st_mtime_ns))
            elif names_left[entry.inode] > 1:
                names_left[entry.inode] -= 1
                os.link(self._path(entry.inode), destination, follow_symlinks=False)
            else:
                os.rename(self._path(entry.inode), destination)
        inodecopy.copy_metadata(directories[root.name], statuses[root.name], str(self._target))
        self.delete()
        os.utime(self._target, ns=(statuses[root.name].st_atime_ns, statuses[root.name].st_mtime_ns))

    def _directories(self, entries: Sequence[Entry]) -> dict[bytes, str]:
        """Return the copy of each directory, by name. One that moved while it was listed can have two names."""
        directories = {}
        for number, entry in enumerate(entries):
            if entry.kind != DIRECTORY:
                continue
            if self._kinds.get(entry.inode) == DIRECTORY:
                del self._kinds[entry.inode]
                directories[entry.name] = self._path(entry.inode)
            else:
                directories[entry.name] = self._path(b"new-%d" % number)
                os.mkdir(directories[entry.name], 0o700)
        return directories

    def delete(self) -> None:
        run("rm", "--recursive", "--force", "--one-file-system", str(self._directory))


def _update_file(source_path: str, target_path: str, before_read: Callable[[int], None], check: Check) -> None:
    source = os.open(source_path, os.O_RDONLY | os.O_NOATIME | os.O_CLOEXEC)
    try:
        target = os.open(target_path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600)
        try:
            before_read(source)
            inodecopy.update_contents(source, target, check)
        finally:
            os.close(target)
    finally:
        os.close(source)
