"""Reads the disks whose volumes may have to be held (`holds`). This takes no volume's lock, and counts no files."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from steersman_common.volumes.local import SIZE, WATCHED
from steersman_node.pressure.holds import Gauge
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts
from steersman_node.volumes.diskimages import diskimage
from steersman_node.volumes.records import provisioned
from steersman_node.volumes.space.room import Room


class SparseImage(NamedTuple):
    """A sparse ext4 image. `used` is what its files take inside it, or 0 if it is not mounted."""

    path: Path
    used: int
    unwritten: int


@dataclass(slots=True)
class Disk:
    """One reading of a disk. Its collections are by the names of the volumes."""

    device: int
    gauges: dict[bool, Gauge]  # by whether it is about inodes
    free_for_root: int
    # The claims that can outgrow their sizes, by whether they can do so in inodes, and then by name.
    unenforced: dict[bool, set[str]] = field(default_factory=lambda: {False: set(), True: set()})
    images: dict[str, SparseImage] = field(default_factory=dict)

    @property
    def unwritten(self) -> int:
        return sum(image.unwritten for image in self.images.values())

    def merge(self, other: Disk) -> None:
        """Add the volumes of another directory on the same disk."""
        self.images |= other.images
        for inodes, names in other.unenforced.items():
            self.unenforced[inodes] |= names


class DiskReader:
    """Reads one directory of volumes at a time. Finding a layout reads from the disk, so the result is kept."""

    def __init__(self, room: Room) -> None:
        self._room = room
        self._layouts: dict[Path, dict[tuple[str, str], layouts.Layout]] = {}  # by directory, uid and version

    def read(self, directory: Path, volumes: Sequence[PersistentVolume]) -> Disk:
        """Blocks, and raises OSError."""
        found = self._find_layouts(directory, volumes)
        unenforced: dict[bool, set[str]] = {False: set(), True: set()}
        images = {}
        for volume, layout in found:
            with suppress(FileNotFoundError):  # it is being replaced or deleted
                if isinstance(layout, layouts.Ext4Image):
                    if diskimage.unallocated(layout.image):
                        images[volume.name] = _sparse_image(layout)
                elif volume.metadata.annotations.get(SIZE) != WATCHED:
                    if not layout.enforces_size():
                        unenforced[False].add(volume.name)
                    if isinstance(layout, layouts.Directory):  # a project quota does not limit inodes
                        unenforced[True].add(volume.name)
        # After the images, so that data that is flushed meanwhile counts twice rather than not at all.
        status = os.statvfs(directory)
        threshold, margin = self._room.levels(directory)
        unit = status.f_frsize
        gauges = {
            False: Gauge(status.f_bavail * unit, status.f_blocks * unit, threshold.size, margin.size),
            True: Gauge(status.f_favail, status.f_files, threshold.inodes, margin.inodes),
        }
        return Disk(directory.stat().st_dev, gauges, status.f_bfree * unit, unenforced, images)

    def _find_layouts(
        self, directory: Path, volumes: Sequence[PersistentVolume]
    ) -> list[tuple[PersistentVolume, layouts.Layout]]:
        known = self._layouts.get(directory, {})
        current = {}
        found = []
        for volume in volumes:
            key = volume.uid, volume.metadata.resource_version
            with suppress(OSError):  # one damaged volume must not leave the others unguarded
                layout = known.get(key)
                if layout is None or not layout.data.exists():
                    layout = layouts.at(provisioned.path_of(volume))
                if layout.data.exists():
                    current[key] = layout
                    found.append((volume, layout))
        self._layouts[directory] = current
        return found


def _sparse_image(layout: layouts.Ext4Image) -> SparseImage:
    if not layout.path.is_mount():
        return SparseImage(layout.path, 0, 0)
    status = os.statvfs(layout.path)
    return SparseImage(layout.path, (status.f_blocks - status.f_bfree) * status.f_frsize, layout.unwritten())
