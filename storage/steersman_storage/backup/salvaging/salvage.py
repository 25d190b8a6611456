"""Reads what is left of a damaged copy of a volume, and says what is lost.

Each layer is read once to see whether it is intact. A damaged one is copied to a private temporary directory
(`pieces`), and gives only the entries that are certain and whole (`survivors`).
"""

from __future__ import annotations

import hashlib
import mmap
import os
import tempfile
from collections.abc import Generator, Iterator, Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from steersman_common.process.scratch import scratch_directory
from steersman_common.volumes import pax
from steersman_storage.backup.contents import extraction, layers
from steersman_storage.backup.contents.catalog import Backup, DamagedError, Part, Stream
from steersman_storage.backup.repository.restic import LostDataError
from steersman_storage.backup.salvaging import survivors
from steersman_storage.backup.salvaging.pieces import Pieces
from steersman_storage.backup.salvaging.survivors import Blank, Entry, Survey
from steersman_storage.volumes.transfer import CHUNK, Progress

END_MARKER: Final = bytes(2 * pax.BLOCK)
ADVICE: Final = "To get the files that the damage does not touch, add --salvage"


class Loss(msgspec.Struct, frozen=True):
    """Something that a salvaged copy lacks. `path` is "" if the names of the lost files are unknown."""

    path: str
    reason: str

    def __str__(self) -> str:
        return f"{self.path}: {self.reason}" if self.path else self.reason

    def printable(self) -> Loss:
        return Loss(printable_path(self.path), printable_path(self.reason))


class _Remains(NamedTuple):
    """The entries that a copy takes from a damaged layer, and the temporary file that has them."""

    path: Path | None
    entries: Sequence[Entry]


def path_of(name: bytes) -> str:
    """Return the path in a volume that a name in its archive stands for. That of the volume itself is "."."""
    return os.fsdecode(name).removeprefix("./").rstrip("/") or "."


def printable_path(text: str) -> str:
    """Escape the bytes of file names that are not UTF-8, which neither JSON nor a terminal can take."""
    return os.fsencode(text).decode(errors="backslashreplace")


class Salvage:
    """One copy of a volume. Its methods block, and raise BackupError. `close` removes the temporary files.

    Attributes:
        losses: what the examined layers lack.
        damage: the damage that was met, also if no file of this copy is lost.
    """

    def __init__(self, backup: Backup, part: Part, progress: Progress) -> None:
        self._backup = backup
        self._part = part
        self._progress = progress
        self._pieces = Pieces(backup.restic)
        self._cleanup = ExitStack()
        self._remains: dict[str, _Remains | None] = {}  # by the file of each examined layer; None if it is intact
        self._streams: list[Stream] = []
        self.losses: list[Loss] = []
        self.damage: list[DamagedError] = []

    def close(self) -> None:
        self._cleanup.close()

    def streams(self) -> list[Stream]:
        """Return the copy's layers. Without its index, only the backup's own layer is known to belong to it."""
        if self._streams:
            return self._streams
        try:
            self._streams = self._backup.streams(self._part)
        except DamagedError as error:
            self._streams = [self._own_layer(error)]
        return self._streams

    def _own_layer(self, error: DamagedError) -> Stream:
        snapshot = self._backup.snapshots.get(self._part.file)
        stored = self._backup.restic.snapshots(f"backup={self._backup.manifest.id}")
        layer_ids = next((layers.needed_in_order(each) for each in stored if each["id"] == snapshot), [])
        if not layer_ids:
            raise error
        self.damage.append(error)
        if len(layer_ids) > 1:
            reason = "the index is damaged, so only the files that were read last are known. Use an older backup too"
            self.losses.append(Loss("", reason))
        return self._backup.layer_stream(layers.Layer(layer_ids[-1], 0, "", ()), is_whole=True)

    def examine(self) -> None:
        """Find out what the whole copy lacks. Raises DamagedError if nothing is left of it."""
        for stream in self.streams():
            self._examine(stream)
        if not any(remains is None or remains.entries for remains in self._remains.values()):
            error = self.damage[0]
            raise DamagedError(error.backup_id, error.file, f"no file can be salvaged: {error.reason}", error.layer)
        self.losses += self._lost_directories()

    def _examine(self, stream: Stream) -> None:
        if stream.file in self._remains:
            return
        try:
            self._check(stream)
        except DamagedError as error:
            self.damage.append(error)
            self._remains[stream.file] = self._recover(stream, error)
        else:
            self._remains[stream.file] = None

    def _check(self, stream: Stream) -> None:
        self._progress.begin(f"checking {stream.file}", stream.size or None)
        try:
            if stream.snapshot and self._pieces.lacks_pieces(stream.snapshot, stream.file):
                raise LostDataError("parts of it are missing from the repository")
        except LostDataError as error:
            raise DamagedError(self._backup.manifest.id, self._part.file, str(error), stream.layer) from None
        for chunk in self._backup.download(self._part, stream):
            self._progress.advance(len(chunk))

    def _recover(self, stream: Stream, error: DamagedError) -> _Remains:
        nothing = Survey([], [Blank(b"", b"")])
        if not stream.snapshot:
            return _Remains(None, self._usable(stream, nothing, error.reason))
        private = self._cleanup.enter_context(tempfile.TemporaryDirectory(prefix="salvage-", dir=scratch_directory()))
        directory = Path(private, "layer")  # restic may change the mode of its target
        directory.mkdir()
        try:
            path, gaps = self._pieces.recover(stream.snapshot, stream.file, directory, self._progress)
        except LostDataError as lost:
            return _Remains(None, self._usable(stream, nothing, str(lost)))
        if not gaps and not _has_checksum(path, stream.sha256):  # nothing shows which of its bytes are wrong
            return _Remains(None, self._usable(stream, nothing, error.reason))
        with path.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content:
            survey = survivors.survey(content, gaps, stream.files)
        cause = "the header is damaged"
        if survey.has_doubts:
            cause += ", or cannot be told apart from those of a damaged tar file in the volume"
        return _Remains(path, self._usable(stream, survey, cause))

    def _usable(self, stream: Stream, survey: Survey, cause: str) -> list[Entry]:
        """Return the entries to take from a layer, and note the others. `cause` is why some entries were not found."""
        listed = {file.name for file in stream.files}
        usable: dict[bytes, Entry] = {}
        for entry in survey.entries:
            if not stream.is_whole and entry.name not in listed:
                continue
            if not entry.is_intact:
                self.losses.append(Loss(path_of(entry.name), "its contents are damaged"))
            elif entry.link and entry.link not in usable:
                self.losses.append(
                    Loss(path_of(entry.name), f"it is a hard link to {path_of(entry.link)}, which is lost")
                )
            else:
                usable[entry.name] = entry
        found = {entry.name for entry in survey.entries}
        self.losses += [Loss(path_of(file.name), cause) for file in stream.files if file.name not in found]
        if stream.is_whole:
            self.losses += [Loss("", _describe(blank, cause, has_list=bool(listed))) for blank in survey.blanks]
        return list(usable.values())

    def _lost_directories(self) -> list[Loss]:
        """Name the directories that tar will create by itself, because salvaged files are in them."""
        own = self._remains[self._streams[-1].file]
        if own is None:
            return []
        names = []
        for stream in self._streams:
            remains = self._remains[stream.file]
            names += [entry.name for entry in (stream.files if remains is None else remains.entries)]
        parents = set()
        for name in names:
            parent = name.rstrip(b"/")
            while (parent := parent.rpartition(b"/")[0]) and parent not in parents:
                parents.add(parent)
        lost = parents - {entry.name.rstrip(b"/") for entry in own.entries}
        reason = "the owner and permissions of this directory are lost, so it has the default ones"
        return [Loss(path_of(name), reason) for name in sorted(lost)]

    def chunks(self, stream: Stream) -> Generator[bytes, None, None]:
        """Yield an archive with at least those entries of one layer that the copy takes and that are not lost."""
        self._examine(stream)
        if (remains := self._remains[stream.file]) is None:
            yield from self._backup.download(self._part, stream)
        else:
            yield from _entries(remains)
            yield END_MARKER

    def read(self) -> Generator[bytes, None, None]:
        """Yield one archive with all files that are not lost, like `Backup.read`. Call `examine` first."""
        for stream in self._streams:
            if (remains := self._remains[stream.file]) is not None and not stream.is_whole:
                yield from _entries(remains)
                continue
            with closing(self.chunks(stream)) as chunks:
                yield from chunks if stream.is_whole else extraction.entries(chunks, stream.names)


def _entries(remains: _Remains) -> Iterator[bytes]:
    if remains.path is None:
        return
    output = bytearray()
    with remains.path.open("rb") as file:
        for entry in remains.entries:
            file.seek(entry.start)
            for start in range(entry.start, entry.end, CHUNK):
                output += file.read(min(CHUNK, entry.end - start))
                if len(output) >= CHUNK:
                    yield bytes(output)
                    output.clear()
    if output:
        yield bytes(output)


def _has_checksum(path: Path, sha256: str) -> bool:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest() == sha256


def _describe(blank: Blank, cause: str, *, has_list: bool) -> str:
    what = "directories, links and just changed files" if has_list else "files"
    limits = []
    if blank.after:
        limits.append(f" after {path_of(blank.after)}")
    if blank.before:
        limits.append(f" before {path_of(blank.before)}")
    where = f" whose names sort{' and'.join(limits)}" if limits else ""
    return f"any {what}{where} may be lost, and cannot be named: {cause}"
