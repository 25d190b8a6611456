"""Lists the volumes on this host's disks, including orphaned ones, for the agent's `volumes` endpoint.

Each volume has a description file, `PARENT/.pvc-….json`, with its claim, class, size and `lineage`. It tells an
administrator whose data an orphaned volume holds. If the file is missing, the listing has only the details that can be
derived from the data.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Container, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import msgspec

from steersman import quantity
from steersman._files import write_atomically
from steersman_common.volumes import failover
from steersman_common.volumes.data import data_id
from steersman_common.volumes.local import DEFAULT_PARENT, DIRECTORY, LOSS_ACCEPTED, RESERVED, SIZE, is_unlimited
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts
from steersman_node.volumes.diskimages import diskimage
from steersman_node.volumes.files import disks
from steersman_node.volumes.records import provisioned, shared

log = logging.getLogger(__name__)

PARENTS: Final = ".parents"  # a file in the agent's `notes` directory that lists the directories that have held volumes
VOLUME_NAME: Final = re.compile(r"(pvc-[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12})(\.img)?")


def description_of(volume: PersistentVolume) -> dict[str, Any]:
    """Return what an orphan with a volume's data must record, besides its lineage."""
    claim = volume.spec.get("claimRef") or {}
    description: dict[str, Any] = {
        "uid": volume.uid,
        "dataId": data_id(volume.to_dict()),
        "claim": f"{claim['namespace']}/{claim['name']}" if claim else "",
        "capacity": str(volume.spec["capacity"]["storage"]),
        "size": volume.metadata.annotations.get(SIZE, ""),
        "storageClass": volume.spec.get("storageClassName", ""),
        "volumeMode": volume.spec.get("volumeMode", "Filesystem"),
        "accessModes": volume.spec.get("accessModes", ["ReadWriteOnce"]),
    }
    if is_unlimited(volume):
        description["unlimited"] = True
    return description | ({"replicated": True} if failover.is_replicated(volume) else {})


def describe(volume: PersistentVolume, notes: Path) -> None:
    """Keep a volume's description up to date, if its disk has room for that."""
    path, description = provisioned.path_of(volume), description_of(volume)
    try:
        recorded = provisioned.read_description(path)
        if "lineage" in recorded and LOSS_ACCEPTED not in volume.metadata.annotations:
            description["lineage"] = recorded["lineage"]
        if provisioned.awaits_reservation(volume):
            description["size"] = ""
        if recorded != description:
            write_atomically(provisioned.description_of(path), msgspec.json.encode(description))
        if not shared.is_shared(volume):
            remember_parent(path.parent, notes)
    except OSError as error:
        log.debug("cannot write the metadata of volume %s, will retry: %s", volume.name, error)


def remember_parent(parent: Path, notes: Path) -> None:
    """Record that a directory holds volumes. Raises OSError."""
    if str(parent) not in _known_parents(notes):
        notes.mkdir(parents=True, exist_ok=True)
        with (notes / PARENTS).open("a", encoding="utf-8") as parents:
            parents.write(f"{parent}\n")


def is_volume_name(name: str) -> bool:
    """Whether a provisioned volume's directory can have this name."""
    return bool(VOLUME_NAME.fullmatch(name)) and not name.endswith(".img")


def record_user(path: Path, uid: str) -> None:
    """Name a hand-made volume or a pod as the last user of some data, whose lineage is then unknown. Raises OSError."""
    recorded = provisioned.read_description(path) or _inferred(path)
    if recorded.get("uid") != uid:
        recorded.pop("lineage", None)
        write_atomically(provisioned.description_of(path), msgspec.json.encode(recorded | {"uid": uid}), durable=True)


def _known_parents(notes: Path) -> list[str]:
    try:
        return (notes / PARENTS).read_text(encoding="utf-8").splitlines()
    except FileNotFoundError:
        return []


def image_capacity(layout: layouts.DiskImage) -> str:
    """How much an image holds, as a quantity. Raises OSError."""
    return quantity.render("storage", layout.capacity())


def directories(notes: Path, class_parents: Iterable[str]) -> list[Path]:
    """Return the directories that may hold volumes."""
    return sorted(map(Path, {DEFAULT_PARENT, *_known_parents(notes), *class_parents}))


def unreadable_directories(notes: Path, class_parents: Iterable[str]) -> dict[str, str]:
    """Why some directories may have volumes that `volumes_on_disk` does not find. Raises OSError."""
    problems = {str(parent): disks.problem(parent, notes) for parent in directories(notes, class_parents)}
    return {parent: problem for parent, problem in problems.items() if problem}


def volumes_on_disk(notes: Path, class_parents: Iterable[str], trashed: Container[str] = ()) -> list[dict[str, Any]]:
    """The volumes in the default directory, in those that have held volumes, and in `class_parents`. Raises OSError.

    The paths in `trashed` are marked, because the reader may have no permission to list the trash.
    """
    paths: set[Path] = set()
    for parent in directories(notes, class_parents):
        with suppress(OSError):  # it does not exist, or `unreadable_directories` has it
            paths |= {parent / match[1] for entry in parent.iterdir() if (match := VOLUME_NAME.fullmatch(entry.name))}
    for parent in {path.parent for path in paths}:
        disks.remember(parent, notes)
    volumes = []
    for path in sorted(paths):
        with suppress(FileNotFoundError):  # it is being deleted
            volume = {**(provisioned.read_description(path) or _inferred(path)), "path": str(path)}
            layout = layouts.unopened_at(path)
            volume["layout"] = layout.kind
            volume["inode"] = layout.data.stat().st_ino
            if layout.kind == DIRECTORY and not any(path.iterdir()):
                volume["empty"] = True
            if layout.kind != DIRECTORY and volume.get("size") != RESERVED:
                volume["sparse"] = diskimage.is_sparse(layout.data)
            volumes.append(volume)
    return [volume | {"trashed": True} if volume["path"] in trashed else volume for volume in volumes]


def _inferred(path: Path) -> dict[str, Any]:
    layout = layouts.inferred_at(path)
    if not isinstance(layout, layouts.DiskImage):
        return {"volumeMode": "Filesystem"}
    mode = "Block" if isinstance(layout, layouts.BlockImage) else "Filesystem"
    return {"volumeMode": mode, "capacity": image_capacity(layout)}
