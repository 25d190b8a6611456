"""Damages a restic repository in a directory, as a failing disk would."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import NamedTuple

FLIP, TRUNCATE, DELETE = KINDS = ("flip", "truncate", "delete")


class Piece(NamedTuple):
    """A blob of a stored file: its range in that file, and its place in the repository."""

    id: str
    start: int
    end: int
    pack: Path
    offset: int
    length: int


class Repository:
    def __init__(self, path: Path | str, *flags: str) -> None:
        self.path, self._flags = Path(path), flags

    def run(self, *arguments: str) -> bytes:
        return subprocess.check_output(["restic", "-r", self.path, "--no-cache", "--no-lock", *self._flags, *arguments])

    def blobs(self) -> dict[str, dict]:
        blobs = {}
        for index in self.run("list", "index").decode().split():
            for pack in json.loads(self.run("cat", "index", index))["packs"]:
                for blob in pack["blobs"]:
                    blobs[blob["id"]] = blob | {"pack": self.path / "data" / pack["id"][:2] / pack["id"]}
        return blobs

    def pieces(self, snapshot: str, blobs: dict[str, dict] | None = None) -> list[Piece]:
        """Return the pieces of a snapshot's only file."""
        blobs = blobs or self.blobs()
        (node,) = json.loads(self.run("cat", "blob", json.loads(self.run("cat", "snapshot", snapshot))["tree"]))[
            "nodes"
        ]
        pieces, start = [], 0
        for blob in map(blobs.get, node["content"]):
            end = start + blob.get("uncompressed_length", blob["length"] - 32)
            pieces.append(Piece(blob["id"], start, end, blob["pack"], blob["offset"], blob["length"]))
            start = end
        return pieces


def damage(piece: Piece, kind: str = FLIP) -> None:
    if not piece.pack.exists():
        return
    piece.pack.chmod(0o600)
    content = bytearray(piece.pack.read_bytes())
    middle = piece.offset + piece.length // 2
    if kind == DELETE:
        piece.pack.unlink()
    elif kind == TRUNCATE:
        piece.pack.write_bytes(content[:middle])
    elif middle < len(content):
        content[middle] ^= 1
        piece.pack.write_bytes(content)


def is_hit(piece: Piece, damaged: Piece, kind: str) -> bool:
    """Whether damaging one piece destroys another."""
    if kind == FLIP or piece.pack != damaged.pack:
        return piece.id == damaged.id
    return kind == DELETE or piece.offset >= damaged.offset
