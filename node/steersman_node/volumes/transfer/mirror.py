"""Copies a volume's files as they are at one moment, and needs its writes stopped only for the last changes.

    advance ─► advance ─► … ─► take ─► finish
    pods write                 writes wait     pods write

Each pass lists the volume, and copies the inodes that have no *settled* copy. A copy is settled if every later change is
certain to show in a listing, which `changes` explains. That holds if

- the inode had not changed for `changes.RECENT_S` when it was listed, and
- its dirty pages were written back before it was read. Only that makes the next write through `mmap` set its ctime.

So the last pass costs one listing, and reading the files that are in use. Where ctimes prove nothing, or the list is too
long, the live passes do nothing, and the last pass copies everything.
"""

from __future__ import annotations

import math
import os
from collections.abc import Callable, Container, Iterable, Sequence
from contextlib import closing
from pathlib import Path
from typing import Final

from steersman_node.host import mounts, syscalls
from steersman_node.volumes.copying import filecopy
from steersman_node.volumes.copying.filecopy import Check
from steersman_node.volumes.transfer import changes
from steersman_node.volumes.transfer.changes import DIRECTORY, Entry, Layer, Listing, NotComparableError, Scan
from steersman_node.volumes.transfer.inodecopy import Tree
from steersman_node.volumes.transfer.inodestore import InodeStore

FILE_COST_BYTES: Final = 64 << 10  # creating a file takes about as long as copying this much
SMALL_COST_BYTES: Final = 8 << 20  # after a pass this short, another one would not shorten the pause
MIN_SHRINKAGE: Final = 0.2  # another pass follows only if the last one cost this much less than the one before
MAX_PASSES: Final = 10
MAX_TAKES: Final = 3  # asynchronous I/O can complete just after its process was paused


def catch_up(advance: Callable[[], int]) -> None:
    """Repeat live passes while they shrink the rest. `advance` makes one, and returns its cost."""
    previous = math.inf
    for _ in range(MAX_PASSES):
        cost = advance()
        if cost <= SMALL_COST_BYTES or cost > (1 - MIN_SHRINKAGE) * previous:
            return
        previous = cost


class Mirror:
    """Fills the empty directory `target` from `original`. Its methods block, and raise OSError.

    With `known`, it leaves out the files that have these stamps.

    Attributes:
        layer: set by `finish`. None if the copy has all files, and no stamps.
        plain_reason: why files could not be compared with `known`.
        is_torn: set by `take` and `finish` if something that was not stopped kept changing files.
    """

    def __init__(self, original: Path, target: Path, check: Check, known: Container[bytes] | None = None) -> None:
        self.layer: Layer | None = None
        self.plain_reason = ""
        self.is_torn = False
        self._original = original
        self._target = target
        self._check = check
        self._known = known
        self._store: InodeStore | None = InodeStore(target)  # None: `take` copies everything
        self._settled: dict[bytes, bytes] = {}  # by inode: the state of its settled copy
        self._done: set[bytes] = set()  # the records of the last live listing that need no more work
        self._listing = Listing([], changes.Moment(-math.inf, b""), is_complete=False)
        # Btrfs may leave a compressed page writable until it has been synced.
        self._write_back = os.fdatasync if mounts.type_at(original) == "btrfs" else syscalls.write_back

    def advance(self) -> int:
        """Make a live pass. Returns its cost, in bytes."""
        if self._store is None:
            return 0
        try:
            self._follow(changes.list_files(self._original))
        except NotComparableError as error:
            self._give_up(error)
            return 0
        found = changes.parse(self._listing)
        wanted, _ = self._select(found)
        inodes = {entry.inode for entry in wanted}
        self._store.keep_only(inodes)
        self._settled = {inode: state for inode, state in self._settled.items() if inode in inodes}
        unsettled = self._unsettled(wanted)
        self._copy(unsettled)
        unfinished = {entry.record for entry in self._unsettled(wanted)}
        self._done = {entry.record for entry in found.entries} - unfinished
        return sum(FILE_COST_BYTES + entry.space for entry in unsettled)

    def take(self) -> None:
        """Make the last pass, while the volume's writes are stopped."""
        if self._store is not None:
            try:
                self.is_torn = not any(self._take_changes() for _ in range(MAX_TAKES))
                self._listing.require_complete()
            except NotComparableError as error:
                self._give_up(error)
        if self._store is None:
            before = changes.fingerprint(self._original)
            filecopy.copy_directory(self._original, self._target, self._check)
            self.is_torn = changes.fingerprint(self._original) != before

    def _take_changes(self) -> bool:
        """Returns whether nothing has changed meanwhile. Stopping pods does not stop the host's own programs."""
        listing = changes.list_files(self._original)
        # Files that have changed since the last live pass count as recent. So they need no write-back, and get no stamp.
        is_same_clock = listing.moment.epoch == self._listing.moment.epoch
        self._follow(listing._replace(moment=self._listing.moment) if is_same_clock else listing)
        entries = [changes.entry_of(record) for record in listing.records if record not in self._done]
        if self._known is not None:
            changes.require_short_names(entries)
        now = changes.now().time
        has_changed = any(listing.moment.time < entry.changed_at <= now for entry in entries)
        return self._copy(self._unsettled(entries)) and listing.is_complete and not has_changed

    def finish(self) -> None:
        """Arrange the copied files. Writes may have resumed."""
        if self._store is None:
            return
        found = changes.parse(self._listing)
        wanted, self.layer = self._select(found)
        present = [entry for entry in wanted if entry.kind == DIRECTORY or entry.inode in self._store]
        self.is_torn |= len(present) < len(wanted)
        self._store.arrange(present, self._check)

    def copy_settled(self, chosen: Container[bytes]) -> Layer:
        """Instead of all other methods: copy the files with these stamps, while pods write. Raises NotComparableError.

        Returns a layer of those that have kept their stamps. It has no directories.
        """
        assert self._store is not None
        self._follow(changes.list_files(self._original))
        found = changes.parse(self._listing)
        layer = changes.layer_of(found, ()).only(chosen)
        names = set(layer.names)
        files = [entry for entry in found.entries if entry.name in names]
        self._copy(files)
        files = [entry for entry in files if entry.inode in self._settled]
        kept = {entry.name for entry in files}
        self._store.arrange(changes.with_parents(found, kept), self._check)
        return layer.only({file.stamp for file in layer.files if file.name in kept})

    def _follow(self, listing: Listing) -> None:
        if listing.moment.epoch != self._listing.moment.epoch:  # the clock was set, so a ctime may repeat
            self._settled.clear()
            self._done.clear()
        self._listing = listing

    def _select(self, found: Scan) -> tuple[Sequence[Entry], Layer | None]:
        """Return the entries that the copy needs."""
        if self._known is None:
            return found.entries, None
        try:
            layer = changes.layer_of(found, self._known)
        except NotComparableError as error:
            self._known, self.plain_reason = None, str(error)
            return found.entries, None
        names = set(layer.names)
        return [entry for entry in found.entries if entry.name in names], layer

    def _unsettled(self, entries: Iterable[Entry]) -> list[Entry]:
        return [entry for entry in entries if self._settled.get(entry.inode) != entry.state]

    def _copy(self, entries: Iterable[Entry]) -> bool:
        """Returns whether all entries were still as they were listed."""
        assert self._store is not None
        is_as_listed = True
        with closing(Tree(self._original)) as tree:
            for entry in {entry.inode: entry for entry in entries}.values():
                self._check()
                self._settled.pop(entry.inode, None)
                is_old = changes.is_old(entry, self._listing.moment)
                if not self._store.update(entry, tree, self._write_back if is_old else _leave_dirty, self._check):
                    is_as_listed = False
                elif is_old:
                    self._settled[entry.inode] = entry.state
        return is_as_listed

    def _give_up(self, error: NotComparableError) -> None:
        assert self._store is not None
        self._store.delete()
        self._store = None
        if self._known is not None:
            self.plain_reason = str(error)


def _leave_dirty(_file: int) -> None:
    """A file that is in use will be read again anyway."""
