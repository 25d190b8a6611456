"""Reads the disk images of replicated volumes and of their failover copies. Mounting them would change them."""

from __future__ import annotations

import io
import json
import subprocess
import tarfile
import tempfile
from collections.abc import Collection
from pathlib import Path
from typing import NamedTuple

from steersman.clock import parse_time

MAGIC, MAGIC_OFFSET = b"_BHRfS_M", (64 << 10) + 64
DATA = "data"  # the subvolume that pods mount


def is_btrfs(image: Path) -> bool:
    with image.open("rb") as file:
        file.seek(MAGIC_OFFSET)
        return file.read(len(MAGIC)) == MAGIC


def extract(image: Path, names: Collection[str], directory: Path, subvolume: str = DATA) -> None:
    """Copy these entries of a subvolume into a directory. What cannot be read is left out."""
    pattern = f"^/(|{subvolume}(|/({'|'.join(names)})(|/.*)))$"
    with tempfile.TemporaryDirectory(dir=directory) as top:
        command = ["btrfs", "restore", "--snapshots", "--path-regex", pattern, image, top]
        subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)
        for entry in Path(top, subvolume).glob("*"):
            entry.rename(directory / entry.name)


class FailoverCopy(NamedTuple):
    """A complete failover copy, as its node has recorded it. `time` is by the machine's clock."""

    image: Path
    epoch: str
    number: int
    time: float

    def archive(self, name: str) -> bytes:
        """An archive with one of the copy's directories."""
        archive = io.BytesIO()
        with tempfile.TemporaryDirectory(dir="/dev/shm") as directory, tarfile.open(fileobj=archive, mode="w") as tar:
            extract(self.image, [name], Path(directory), str(self.number))
            for entry in Path(directory).iterdir():
                tar.add(entry, entry.name)
        return archive.getvalue()


def failover_copy(parent: Path, directory: str) -> FailoverCopy | None:
    """The failover copy that a disk has of a volume's directory."""
    try:
        copy = json.loads((parent / f".{directory}.failover.json").read_text())["copy"]
    except FileNotFoundError:
        return None
    image = parent / f".{directory}.failover.img"
    return FailoverCopy(image, copy["epoch"], copy["number"], parse_time(copy["time"]).timestamp())
