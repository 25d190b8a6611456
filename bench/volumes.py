"""Compares a `local` volume with a plain directory on the same disk, for large writes and small synced writes."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from typing import Final

from bench.harness import CLOCK, Figure
from node.host import mounts
from node.state.persistentvolumes import PersistentVolume
from node.volumes import erasure, preparation, provisioned

ROUNDS: Final = 5  # the rounds alternate, because a shared disk's speed changes within seconds
CHUNK: Final = 1 << 20
CHUNKS: Final = 128
RECORD: Final = 8192  # a database's page
COMMITS: Final = 100
MIN_RATIO: Final = 0.8  # this fraction of the directory's speed counts as equal, because rounds vary by more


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
def volume_and_directory(size: str) -> Iterator[tuple[Path, Path]]:
    """Provide a new volume of the default class and a plain directory, both on the disk below /var/lib."""
    with new_volume(size, {}) as volume:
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


def run() -> list[Figure]:
    samples: dict[str, list[tuple[float, float]]] = {key: [] for key, *_ in ROWS}
    with volume_and_directory("1Gi") as (mounted, folder):
        for _ in range(ROUNDS):
            samples["large"].append((_large(mounted), _large(folder)))
            for key, grows in (("commits", False), ("appends", True)):
                samples[key].append((_commits(mounted, grows=grows), _commits(folder, grows=grows)))
    return [row(f"a local volume: {label}", unit, samples[key], min_ratio) for key, label, unit, min_ratio in ROWS]


ROWS: Final = (  # the last column is the minimum speed relative to the directory
    ("large", "a large file", "MB/s", MIN_RATIO),
    ("commits", "records of 8 KB over older ones, each synced", "/s", MIN_RATIO),
    ("appends", "the same at the end of a file", "/s", None),  # both file systems must record the growth
)


def row(label: str, unit: str, pairs: list[tuple[float, float]], min_ratio: float | None) -> Figure:
    volume, directory = (median(column) for column in zip(*pairs, strict=True))
    if min_ratio is None:
        return Figure(label, volume, unit, "the directory", directory)
    return Figure(
        label, volume, unit, "the directory", directory, f"≥ {min_ratio:g} ×", volume >= min_ratio * directory
    )
