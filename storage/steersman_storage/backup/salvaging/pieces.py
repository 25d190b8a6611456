"""Gets the intact parts of a stored file that `restic dump` cannot read to its end.

restic cuts a file into *pieces* (blobs) of about 1 MiB. The snapshot's tree lists their SHA-256 hashes, and the
repository's index their lengths. `restic restore` writes every piece that it can, and each is then compared with its
hash. A piece that differs is asked for again alone, and counts as lost only with evidence of damage (`damage`). So a
network failure is an error, and never a gap.

`restic restore` writes nothing if the index lacks a piece, as after a repair. All pieces are then read one by one, which
starts restic for each. The lengths of the lost ones are unknown.
"""

from __future__ import annotations

import hashlib
import re
import shutil
from collections import defaultdict
from collections.abc import Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import cached_property
from itertools import islice
from pathlib import Path
from typing import IO, Final, NamedTuple

import msgspec

from steersman.document import Document
from steersman_storage.backup.repository import damage
from steersman_storage.backup.repository.damage import SHORT_ID
from steersman_storage.backup.repository.restic import BackupError, LostDataError, NoSpaceError, Restic, ResticError
from steersman_storage.backup.salvaging.survivors import Gap
from steersman_storage.volumes.transfer import Progress, format_size

MAX_PIECE_BYTES: Final = 8 << 20
ENCRYPTION_BYTES: Final = 32  # that restic adds to each piece
READERS: Final = 4  # how many restic processes run at once; each needs about 100 MiB
FIND_BATCH: Final = 400  # the most pieces in one `restic find` command
# restic 0.14 retries a lost pack file for 45 s in a restore. This many pieces are read sooner one by one.
FEW_PIECES: Final = 64
FOUND_SNAPSHOT: Final = re.compile(
    '"snapshot":"([0-9a-f]{64})"'
)  # `restic find` puts notes on lost trees into its JSON
SPARE_BYTES: Final = 64 << 20  # that stay free on the temporary disk


class _Blob(msgspec.Struct, gc=False):
    id: str
    type: str
    offset: int
    length: int
    uncompressed_length: int = 0
    pack: str = ""


class _Pack(msgspec.Struct):
    id: str
    blobs: list[_Blob]


class _Index(msgspec.Struct):
    packs: list[_Pack] | None = None


class Recovered(NamedTuple):
    """A temporary copy of a stored file, whose bytes are right outside its gaps."""

    path: Path
    gaps: Sequence[Gap]


class Pieces:
    """The pieces of a repository. Its methods block, and raise BackupError."""

    def __init__(self, restic: Restic) -> None:
        self._restic = restic

    def _cat(self, kind: str, name: str) -> bytes:
        return self._restic.run("cat", "--no-lock", kind, name)

    @cached_property
    def _places(self) -> dict[str, list[_Blob]]:
        """By hash: where a piece is stored."""
        places = defaultdict[str, list[_Blob]](list)
        names = self._restic.run("list", "index", "--no-lock").decode().split()
        with ThreadPoolExecutor(READERS) as pool:
            for content in pool.map(lambda name: self._cat("index", name), names):
                for pack in msgspec.json.decode(content, type=_Index).packs or ():
                    for blob in pack.blobs:
                        blob.pack = pack.id
                        places[blob.id].append(blob)
        return dict(places)

    @cached_property
    def _findings(self) -> damage.Findings:
        try:
            return self._restic.check()
        except ResticError:  # a piece that cannot be read reports the reason
            return damage.Findings()

    def _is_gone(self, piece: str) -> bool:
        """Whether the index lacks a piece, or each of its pack files is missing or ends too early."""
        for blob in self._places.get(piece, ()):
            pack = blob.pack[:SHORT_ID]
            if pack not in self._findings.packs or blob.offset + blob.length <= self._findings.sizes.get(pack, 0):
                return False
        return True

    def _length(self, piece: str) -> int | None:
        if piece not in self._places:
            return None
        blob = self._places[piece][0]
        return blob.uncompressed_length or blob.length - ENCRYPTION_BYTES

    def _read(self, piece: str) -> bytes | None:
        """Return None if the piece is lost."""
        if self._is_gone(piece):
            return None
        try:
            content = self._cat("blob", piece)
        except ResticError as error:
            if damage.shows_lost_data(error.messages):
                return None
            raise
        return content if hashlib.sha256(content).hexdigest() == piece else None

    def _pieces_of(self, snapshot: str, file: str) -> list[str]:
        tree = self._read(msgspec.json.decode(self._cat("snapshot", snapshot))["tree"])
        if tree is None:
            raise LostDataError("restic's list of its pieces is lost")
        nodes = {node["name"]: node for node in msgspec.json.decode(tree)["nodes"]}
        return nodes[file].get("content") or []

    def lacks_pieces(self, snapshot: str, file: str) -> bool:
        """Whether the repository's structure shows that a file is damaged. Raises LostDataError if all of it is lost."""
        return self._findings.is_damaged and any(map(self._is_gone, self._pieces_of(snapshot, file)))

    def suspects(self, snapshots: Sequence[Document], packs: Collection[str]) -> list[Document]:
        """Return those of some snapshots that have data in these pack files, which are given by their short IDs."""
        pieces = set[str]()
        for blobs in self._places.values():
            pieces.update(blob.id for blob in blobs if blob.pack[:SHORT_ID] in packs)
        data = sorted(piece for piece in pieces if self._places[piece][0].type == "data")
        found = set()
        for start in range(0, len(data), FIND_BATCH):
            output = self._restic.run("find", "--no-lock", "--json", "--blob", *data[start : start + FIND_BATCH])
            found.update(FOUND_SNAPSHOT.findall(output.decode(errors="replace")))
        return [snapshot for snapshot in snapshots if snapshot["id"] in found or snapshot["tree"] in pieces]

    def recover(self, snapshot: str, file: str, directory: Path, progress: Progress) -> Recovered:
        """Copy a file into a private directory. Raises LostDataError if all of it is lost."""
        pieces = self._pieces_of(snapshot, file)
        lengths = [self._length(piece) for piece in pieces]
        size = sum(length or 0 for length in lengths)
        _check_room(directory, size)
        path = directory / file
        progress.begin(f"copying the intact parts of {file} to {directory} ({format_size(size)})")
        is_quicker_singly = len(pieces) <= FEW_PIECES and any(map(self._is_gone, pieces))
        if None not in lengths and not is_quicker_singly:
            self._restore(snapshot, directory)
        path.touch()
        progress.begin(f"checking the pieces of {file}", size)
        with path.open("r+b") as copy:
            gaps = self._complete(copy, pieces, progress)
        return Recovered(path, gaps)

    def _restore(self, snapshot: str, directory: Path) -> None:
        try:
            self._restic.run("restore", "--no-lock", snapshot, f"--target={directory}")
        except NoSpaceError:
            raise BackupError(f"{directory} is full: free space there, or set TMPDIR to another disk") from None
        except ResticError:
            pass  # every piece is checked next

    def _complete(self, copy: IO[bytes], pieces: Sequence[str], progress: Progress) -> list[Gap]:
        """Write the pieces that a copy lacks, and return the places of the lost ones."""
        absent: list[tuple[str, Gap]] = []
        offset = 0
        for piece in pieces:
            length = self._length(piece)
            place = Gap(offset, offset + (length or MAX_PIECE_BYTES), is_exact=length is not None)
            if length and hashlib.sha256(copy.read(length)).hexdigest() == piece:
                progress.advance(length)
            else:
                absent.append((piece, place))
            offset = copy.seek(place.end)
        copy.truncate(offset)
        gaps = []
        remaining = iter(absent)
        with ThreadPoolExecutor(READERS) as pool:
            while batch := list(islice(remaining, READERS)):  # so that an error or Ctrl-C need not wait for all
                contents = pool.map(self._read, [piece for piece, _ in batch])
                for (_, place), content in zip(batch, contents, strict=True):
                    if content is None:
                        gaps.append(place)
                    else:
                        copy.seek(place.start)
                        copy.write(content)
                        progress.advance(len(content))
        return gaps


def _check_room(directory: Path, size: int) -> None:
    free = shutil.disk_usage(directory).free
    if size + SPARE_BYTES > free:
        raise BackupError(
            f"salvaging needs {format_size(size + SPARE_BYTES)} of temporary space, and {directory.parent.parent} has "
            f"{format_size(free)}: free space there, or set TMPDIR to another disk"
        )
