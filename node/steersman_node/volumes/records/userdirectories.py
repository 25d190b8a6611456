"""The directories in place on this node (`steersman_common.volumes.inplace`). The agent only reads them.

Nothing is written beside one either, and a file there that is named like a volume's image or description is the user's.
All functions block.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from steersman_common import strictpath
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes import inplace
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.files import disks

COPIES: Final = "copies"  # among the agent's notes: the temporary copies that backups read

Find = Callable[[Path], Path]  # returns where a path's files are; in a lab, that can be elsewhere (`labdisk`)


def is_in_place(volume: PersistentVolume) -> bool:
    return inplace.is_in_place({"metadata": {"annotations": volume.metadata.annotations}, "spec": volume.spec})


def located(volume: PersistentVolume, find: Find) -> PersistentVolume:
    """Return a volume with the path of its files, which has no symbolic links. Raises OSError."""
    path = find(Path(volume.spec["local"]["path"])).resolve()
    return msgspec.structs.replace(volume, spec=volume.spec | {"local": {"path": str(path)}})


def overlapping(volume: PersistentVolume, volumes: Iterable[PersistentVolume]) -> list[PersistentVolume]:
    """Return the directories in place that share files with one: the same, those inside it, and those around it."""
    path = Path(volume.spec["local"]["path"])
    others = []
    for other in filter(is_in_place, volumes):
        other_path = Path(other.spec["local"]["path"])
        if path.is_relative_to(other_path) or other_path.is_relative_to(path):
            others.append(other)
    return others


def exists(path: Path, notes: Path) -> bool:
    """Whether a directory exists. Raises ConfigError if its disk is not mounted, and OSError."""
    if disks.is_empty(path):
        disks.check(path, notes)
    return strictpath.is_dir(path)


def presence(volumes: Iterable[PersistentVolume], notes: Path, find: Find) -> dict[str, bool]:
    """Return by volume whether its directory exists. A volume is left out if that is unknown."""
    answers = {}
    for volume in filter(is_in_place, volumes):
        with suppress(ConfigError, OSError):
            answers[volume.name] = exists(find(Path(volume.spec["local"]["path"])), notes)
    return answers


def copies_directory(notes: Path) -> Path:
    """Create and return the directory for temporary copies. Raises OSError."""
    directory = notes / COPIES
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    return directory
