"""Reads the names and checksums of a repository's files without restic, because each start of restic derives the key.

restic names each file by the checksum of its encrypted contents, so neither needs the key. Callers ask restic if this
fails.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Literal, Protocol

Kind = Literal["locks", "snapshots"]

ID: Final = re.compile("[0-9a-f]{64}")


class RawFiles(Protocol):
    """The files of one repository. The methods raise OSError."""

    def ids(self, kind: Kind) -> set[str]: ...
    def pack_checksum(self, pack_id: str) -> str: ...


@dataclass(frozen=True)
class Directory:
    """The files of a repository on this machine."""

    path: Path

    def ids(self, kind: Kind) -> set[str]:
        return ids_among(path.name for path in (self.path / kind).iterdir())

    def pack_checksum(self, pack_id: str) -> str:
        return checksum(self.path / pack_path(pack_id))


def ids_among(names: Iterable[str]) -> set[str]:
    """Leave out the files that restic is still writing."""
    return set(filter(ID.fullmatch, names))


def pack_path(pack_id: str) -> str:
    return f"data/{pack_id[:2]}/{pack_id}"


def checksum(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()
