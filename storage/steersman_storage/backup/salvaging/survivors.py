"""Finds the entries of a volume's archive that lie outside its damaged parts. Pure functions.

Each header says where the next one is. So the entries from the start of the archive are certain, also across a gap that
touches only a file's data. After a lost header, the next one has to be searched for, and a tar file inside the volume
has headers too. A *run* of entries that follow each other is therefore accepted only if all of this holds:

- Its headers have the form that nodes write (`steersman_common.volumes.archives`). Those of other tar files rarely do.
- It leads exactly to the end of the archive, or into another gap.
- Its names are sorted, and fit between those of the other runs. If two runs disagree, both are dropped.
- It agrees with the list of files in the backup's index, if there is one: it skips no listed file, and leaves enough
  space for a listed tar file before or after it.

A file can hold any bytes, so this is no proof. A tar file passes the first rule if its names begin with "./", and it has
neither names of owners nor access times. To pass the others, it must also have lost its own header, be truncated or
missing from the list, and either end in another gap or be the archive's last file.
"""

from __future__ import annotations

import tarfile
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from enum import Enum, auto
from itertools import combinations
from mmap import mmap
from typing import Final, NamedTuple

from steersman_common.volumes import pax, stamps

MAGIC: Final = b"ustar\x0000"
MAGIC_OFFSET: Final = 257
LAST_NAME: Final = b"z"  # sorts after every name, because those begin with "."
OWNER_NAMES: Final = slice(265, 329)
END_BYTES: Final = range(2 * pax.BLOCK, 2 * pax.BLOCK + tarfile.RECORDSIZE)  # the end marker with its padding
LISTED_HEADER_BYTES: Final = 3 * pax.BLOCK  # that the size of a listed file includes


class Gap(NamedTuple):
    """Lost bytes. Unless it `is_exact`, fewer bytes may be lost, so the offsets after it are too high."""

    start: int
    end: int
    is_exact: bool = True


class Entry(NamedTuple):
    """An entry whose headers are intact. `link` is the earlier entry that has the contents of a hard link."""

    name: bytes
    start: int
    data_start: int
    end: int
    link: bytes
    is_intact: bool


class Blank(NamedTuple):
    """A part of the archive whose entries are unknown, between two names. b"" is the archive's start or end."""

    after: bytes
    before: bytes


class Survey(NamedTuple):
    """The entries that an archive is known to have, and the parts that may have others.

    `has_doubts` says that some intact entries were left out, because they may belong to a tar file in the volume.
    """

    entries: list[Entry]
    blanks: list[Blank]
    has_doubts: bool = False


class _Stop(Enum):
    END = auto()
    GAP = auto()
    INVALID = auto()


class _Run(NamedTuple):
    entries: list[Entry]
    stop: _Stop


class _InGapError(Exception):
    pass


def order(name: bytes) -> bytes:
    """Return the key by which an archive's names are sorted."""
    return name.rstrip(b"/").replace(b"/", b"\0")


class _Archive:
    def __init__(self, content: bytes | mmap, gaps: Sequence[Gap]) -> None:
        self._content = content
        self._gaps = gaps
        self._gap_ends = [gap.end for gap in gaps]

    def _gaps_in(self, start: int, end: int) -> list[Gap]:
        gaps = []
        for index in range(bisect_right(self._gap_ends, start), len(self._gaps)):
            if self._gaps[index].start >= end:
                break
            gaps.append(self._gaps[index])
        return gaps

    def _read(self, start: int, count: int) -> bytes:
        if self._gaps_in(start, start + count):
            raise _InGapError
        if start + count > len(self._content):
            raise ValueError("it is truncated")
        return self._content[start : start + count]

    def _header(self, start: int) -> bytes:
        header = self._read(start, pax.BLOCK)
        checksum = sum(header[:148]) + sum(b" " * 8) + sum(header[156:])
        if not header.startswith(MAGIC, MAGIC_OFFSET) or int(header[148:154], 8) != checksum:
            raise ValueError("it is no header")
        if any(header[OWNER_NAMES]):
            raise ValueError("nodes write only the numbers of owners")
        return header

    def _entry(self, start: int) -> Entry:
        """Raises _InGapError, ValueError."""
        header = self._header(start)
        data_start = start + pax.BLOCK
        records = {}
        if pax.type_of(header) == tarfile.XHDTYPE:
            size = pax.extension_size(header)
            records = pax.decode(self._read(data_start, size))
            if b"PaxHeaders/" not in header and len(pax.name_of(header, {})) < tarfile.LENGTH_NAME - 1:
                raise ValueError("nodes name extended headers differently")
            header = self._header(data_start + pax.padded(size))
            data_start += pax.padded(size) + pax.BLOCK
        name = pax.name_of(header, records)
        end = data_start + pax.data_size(header, records)
        if b"atime" in records or b"ctime" in records:
            raise ValueError("nodes write no such header")
        link = pax.link_of(header, records) if pax.type_of(header) == tarfile.LNKTYPE else b""
        return Entry(name, start, data_start, end, link, is_intact=not self._gaps_in(start, end))

    def _is_end(self, start: int) -> bool:
        return len(self._content) - start in END_BYTES and not any(self._content[start:])

    def run_from(self, start: int, *, is_certain: bool) -> _Run:
        entries: list[Entry] = []
        position = start
        while True:
            try:
                if not any(self._read(position, pax.BLOCK)) and self._is_end(position):
                    return _Run(entries, _Stop.END)
                entry = self._entry(position)
            except _InGapError:
                return _Run(entries, _Stop.GAP)
            except ValueError:
                return _Run(entries, _Stop.INVALID)
            is_sorted = not entries or order(entry.name) > order(entries[-1].name)
            if not is_certain and not (is_sorted and entry.name.startswith(b"./")):
                return _Run(entries, _Stop.INVALID)
            entries.append(entry)
            if not all(gap.is_exact for gap in self._gaps_in(entry.start, entry.end)):
                return _Run(entries, _Stop.GAP)
            position = entry.end

    def after(self, entry: Entry) -> int:
        """Return the first offset at which the entry after this one can be."""
        return next((gap.end for gap in self._gaps_in(entry.start, entry.end) if not gap.is_exact), entry.end)

    def next_header(self, start: int) -> int | None:
        # Before Python 3.11.5, a search to the very end of an mmap reads one byte too many, which can crash.
        magic = self._content.find(MAGIC, start + MAGIC_OFFSET, len(self._content) - 1)
        return None if magic < 0 else magic - MAGIC_OFFSET

    def may_lack_extension(self, entry: Entry) -> bool:
        """Whether an extended header may precede an entry. Without it, its name, size and holes could be wrong."""
        if pax.type_of(self._read(entry.start, pax.BLOCK)) == tarfile.XHDTYPE:
            return False
        try:
            return self._read(entry.start - pax.BLOCK, pax.BLOCK).rstrip(b"\0").endswith(b"\n")
        except _InGapError:
            return True


class _List:
    """The files that an archive is known to have. It may have others."""

    def __init__(self, files: Sequence[stamps.File]) -> None:
        ordered = sorted(files, key=lambda file: order(file.name))
        self._keys = [order(file.name) for file in ordered]
        self._sizes = [file.size - LISTED_HEADER_BYTES for file in ordered]

    @property
    def is_empty(self) -> bool:
        return not self._keys

    def confirmed_part(self, run: _Run, certain: Entry) -> _Run:
        """Return the end of a run that follows a certain entry, and skips no listed file.

        The entries of a truncated tar file can lead exactly to the real ones after it.
        """
        keys = [order(entry.name) for entry in run.entries]
        last = len(self._keys) if run.stop == _Stop.END else bisect_right(self._keys, keys[-1])
        skipped = set(self._keys[bisect_left(self._keys, keys[0]) : last]).difference(keys)
        start = bisect_right(keys, max([order(certain.name), *skipped]))
        if start and self.is_empty:  # nothing shows where the real entries begin
            return run._replace(entries=[])
        return run._replace(entries=run.entries[start:])

    def has_space(self, earlier: Entry, later: Entry) -> bool:
        """Whether the listed files between two entries fit there, or else none of them can be a tar file.

        A file with many zeros takes less space than the list says, so a lack of space alone means little.
        """
        sizes = self._sizes[bisect_right(self._keys, order(earlier.name)) : bisect_left(self._keys, order(later.name))]
        may_be_archive = any(size and size % tarfile.RECORDSIZE == 0 for size in sizes)
        padding = tarfile.RECORDSIZE  # the zeros at the end of a tar file
        return not may_be_archive or sum(sizes) - padding <= later.start - earlier.data_start


def _candidates(archive: _Archive, start: int) -> Iterator[_Run]:
    """Yield the runs that lead to the end or into a gap."""
    while (header := archive.next_header(start)) is not None:
        run = archive.run_from(header, is_certain=False)
        # The last entry of a truncated tar file claims space in which there may be real entries.
        start = run.entries[-1].data_start if run.entries else header + 1
        if run.entries and archive.may_lack_extension(run.entries[0]):
            del run.entries[0]
        if run.entries and run.stop != _Stop.INVALID:
            yield run
        if run.stop == _Stop.END:
            return


def _later_runs(archive: _Archive, certain: _Run, listed: _List, size: int) -> tuple[list[_Run], bool]:
    """Return the runs after the certain one that are accepted, and whether others only may be false."""
    first = certain.entries[-1] if certain.entries else Entry(b"", 0, 0, 0, b"", is_intact=False)
    last = Entry(LAST_NAME, size, size, size, b"", is_intact=False)
    candidates = []
    for run in _candidates(archive, archive.after(first)):
        if (part := listed.confirmed_part(run, first)).entries:
            candidates.append(part)
    if candidates and candidates[-1].stop == _Stop.END and not listed.is_empty:
        last = candidates[-1].entries[0]  # the list has confirmed that run
    runs: list[_Run] = []
    for run in candidates:
        is_inside_file = bool(runs) and run.entries[0].start < archive.after(runs[-1].entries[-1])
        if run.stop == _Stop.END or (order(run.entries[-1].name) < order(last.name) and not is_inside_file):
            runs.append(run)
    disputed = set()
    for (index, earlier), (other, later) in combinations(enumerate(runs), 2):
        if order(earlier.entries[-1].name) >= order(later.entries[0].name):
            disputed |= {index, other}
    accepted = []
    for index, run in enumerate(runs):
        previous = runs[index - 1].entries[-1] if index else first
        following = runs[index + 1].entries[0] if index + 1 < len(runs) else last
        has_space = listed.has_space(previous, run.entries[0]) and listed.has_space(run.entries[-1], following)
        if index not in disputed and (has_space or run.stop == _Stop.END):
            accepted.append(run)
    return accepted, len(accepted) < len(runs)


def survey(content: bytes | mmap, gaps: Sequence[Gap], files: Sequence[stamps.File]) -> Survey:
    """Find an archive's entries. `gaps` are sorted, and `files` are some or all of those that it must have."""
    archive = _Archive(content, gaps)
    certain = archive.run_from(0, is_certain=True)
    result = Survey(list(certain.entries), [])
    stop = certain.stop
    if stop == _Stop.END:
        return result
    runs, has_doubts = _later_runs(archive, certain, _List(files), len(content))
    for run in runs:
        result.blanks.append(Blank(result.entries[-1].name if result.entries else b"", run.entries[0].name))
        result.entries.extend(run.entries)
        stop = run.stop
    if stop != _Stop.END:
        result.blanks.append(Blank(result.entries[-1].name if result.entries else b"", b""))
    return result._replace(has_doubts=has_doubts)
