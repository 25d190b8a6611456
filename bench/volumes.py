"""Compares a default and a reserved volume with a plain directory on the same disk, for large and small synced writes."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final

from bench.harness import CLOCK, Figure
from steersman_common.volumes.local import RESERVED, SIZE
from steersman_node.host import mounts
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.records import provisioned
from steersman_node.volumes.trash import erasure
from steersman_node.volumes.upkeep import preparation

ROUNDS: Final = 15  # the rounds alternate, because a shared disk's speed changes within seconds
CHUNK: Final = 1 << 20
CHUNKS: Final = 128
RECORD: Final = 8192  # a database's page
COMMITS: Final = 100
# The kinds of volume, with their annotations, and their minimum speed relative to the directory.
KINDS: Final[Sequence[tuple[str, Mapping[str, str], float | None]]] = (
    ("default", {}, 0.97),
    ("reserved", {SIZE: RESERVED}, None),
)


def _large(folder: Path) -> float:
    """MB/s of one file, from its first byte until it is on the disk."""
    begun, data = CLOCK.monotonic(), os.urandom(CHUNK)
    with (folder / "large").open("wb", buffering=0) as file:
        for _ in range(CHUNKS):
            file.write(data)
        os.fdatasync(file)
    elapsed = CLOCK.monotonic() - begun
    (folder / "large").unlink()
    return CHUNK * CHUNKS / elapsed / 1e6


def _commits(folder: Path, *, grows: bool) -> float:
    """Return the synced records per second. With `grows` they are appended, and otherwise they overwrite old records."""
    data = os.urandom(RECORD)
    with (folder / "journal").open("wb", buffering=0) as file:
        if not grows:
            file.write(data * COMMITS)
            os.fsync(file)
            file.seek(0)
        begun = CLOCK.monotonic()
        for _ in range(COMMITS):
            file.write(data)
            os.fdatasync(file)
        return COMMITS / (CLOCK.monotonic() - begun)


@contextmanager
def volume_and_directory(size: str, annotations: Mapping[str, str]) -> Iterator[tuple[Path, Path]]:
    """Provide a new volume and a plain directory, both on the disk below /var/lib."""
    with new_volume(size, annotations) as volume:
        yield provisioned.path_of(volume), provisioned.path_of(volume).parent


@contextmanager
def new_volume(size: str, annotations: Mapping[str, str]) -> Iterator[PersistentVolume]:
    """Provide a mounted volume in a directory of its own, on the disk below /var/lib."""
    mounts.unshare(mounts.CLONE_NEWNS)  # the mounts disappear when this process exits
    mounts.mount("none", "/", flags=mounts.MS_REC | mounts.MS_PRIVATE)
    with tempfile.TemporaryDirectory(prefix="steersman-bench-", dir="/var/lib") as name:
        folder = Path(name)
        folder.chmod(0o711)  # PostgreSQL does not run as root
        spec = {
            "capacity": {"storage": size},
            "local": {"path": f"{name}/pvc-1"},
            "persistentVolumeReclaimPolicy": "Delete",
        }
        metadata = {"name": "pvc-1", "annotations": dict(annotations)}
        volume = PersistentVolume.from_dict({"metadata": metadata, "spec": spec})
        preparation.prepare(volume, folder / "notes", lambda _: 0)
        try:
            yield volume
        finally:
            erasure.delete_volume(volume, folder / "notes", [])


ROWS: Final = (
    ("a large file", "MB/s", _large),
    ("records of 8 KB over older ones, each synced", "/s", partial(_commits, grows=False)),
    ("the same at the end of a file", "/s", partial(_commits, grows=True)),
)


def run() -> list[Figure]:
    figures = []
    for kind, settings, min_ratio in KINDS:
        with volume_and_directory("1Gi", settings) as (volume, directory):
            for label, unit, measure in ROWS:
                pairs = [(measure(volume), measure(directory)) for _ in range(ROUNDS)]
                figures.append(row(f"a {kind} volume: {label}", unit, pairs, min_ratio))
    return figures


def row(label: str, unit: str, pairs: list[tuple[float, float]], min_ratio: float | None) -> Figure:
    volume, directory = (median(column) for column in zip(*pairs, strict=True))
    if min_ratio is None:
        return Figure(label, volume, unit, "the directory", directory)
    return Figure(
        label, volume, unit, "the directory", directory, f"≥ {min_ratio:g} ×", volume >= min_ratio * directory
    )
