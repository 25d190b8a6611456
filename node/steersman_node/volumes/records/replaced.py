"""Keeps the data that a restore replaces, until the control plane has put it into the trash.

The data is renamed to a new volume name. A note, written first, makes the agent report it even after a restart. If the
control plane never answers, the data is listed as orphaned. All functions block, and raise OSError.
"""

from __future__ import annotations

from collections.abc import Container
from pathlib import Path
from typing import Final

import msgspec

from steersman._files import write_atomically
from steersman.clock import SystemEntropy
from steersman.v1 import node_pb2
from steersman_common import strictpath
from steersman_common.volumes.data import data_id
from steersman_common.volumes.lineage import Lineage
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts
from steersman_node.volumes.records import lineage, provisioned

NOTE_PREFIX: Final = ".replaced-"


def new_place(volume: PersistentVolume, notes: Path, *, goes_to_trash: bool = True) -> Path:
    """Return the path to which the caller renames a volume's data. The caller holds the volume's lock."""
    uid, old = SystemEntropy().uid(), provisioned.path_of(volume)
    path = old.with_name(f"pvc-{uid}")
    description = {"volumeMode": volume.spec.get("volumeMode", "Filesystem"), **provisioned.read_description(old)}
    write_atomically(provisioned.description_of(path), msgspec.json.encode(description | {"uid": uid}))
    if goes_to_trash:
        write_atomically(notes / f"{NOTE_PREFIX}{uid}", msgspec.json.encode(volume.to_dict()), durable=True)
    lineage.record(volume, Lineage())  # the new data must not inherit it, even if the agent is killed
    return path


def move_data(path: Path, new: Path) -> None:
    """Rename a volume's directory and image. The caller holds the volume's lock."""
    layouts.unopened_at(path).rename(new)


def unreported(notes: Path, known_names: Container[str]) -> list[node_pb2.ReplacedData]:
    """Return the replaced data that the control plane does not know yet, and delete the other notes."""
    reports = []
    for note in notes.glob(f"{NOTE_PREFIX}*"):
        try:
            uid, volume = note.name.removeprefix(NOTE_PREFIX), PersistentVolume.decode(note.read_bytes())
        except msgspec.MsgspecError:
            note.unlink()  # the data is listed as orphaned
            continue
        path = provisioned.path_of(volume).with_name(f"pvc-{uid}")
        with provisioned.volume_lock(volume):
            if path.name in known_names or not strictpath.exists(layouts.unopened_at(path).data):
                note.unlink()
            else:
                claim_uid = (volume.spec.get("claimRef") or {}).get("uid", "")
                reports.append(
                    node_pb2.ReplacedData(
                        volume=volume.name, uid=uid, data_id=data_id(volume.to_dict()), claim_uid=claim_uid
                    )
                )
    return reports
