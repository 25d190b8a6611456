"""Returns the margin and the free space of a former replicated volume to the disk: an orphan, or one in the trash.

Each is trimmed once. Trimming changes no file, so the lineage stays as it is. An image with errors only loses its margin,
because trimming destroys the old trees from which its files could be rescued. The caller holds the volume's lock.
"""

from __future__ import annotations

import logging
from pathlib import Path
from typing import Final

import msgspec

from steersman._files import write_atomically
from steersman_common.volumes.local import RESERVED
from steersman_node.volumes import layouts
from steersman_node.volumes.diskimages import btrfs
from steersman_node.volumes.margins import margin
from steersman_node.volumes.records import provisioned

log = logging.getLogger(__name__)

TRIMMED: Final = "trimmed"  # in a description


def trim(path: Path) -> None:
    """Trim a replicated volume's image, also a reserved one. Blocks, and raises OSError."""
    layout = layouts.BtrfsImage(path)
    description = provisioned.read_description(path)
    with layout.all_subvolumes() as top:
        if description.get("size"):  # first, or the volume that adopts it would wait for a reservation
            description["size"] = ""
            write_atomically(provisioned.description_of(path), msgspec.json.encode(description), durable=True)
        margin.give_back(layout)
        btrfs.check_error_counts(top)
        btrfs.trim(top)
    write_atomically(provisioned.description_of(path), msgspec.json.encode(description | {TRIMMED: True}), durable=True)


def trim_if_due(path: Path) -> None:
    """Like `trim`, for the data of any former volume. A reserved one keeps its space, and errors are only logged."""
    try:
        description = provisioned.read_description(path)
        is_due = description.get("replicated") and TRIMMED not in description and description.get("size") != RESERVED
        if is_due and isinstance(layouts.at(path), layouts.BtrfsImage):
            trim(path)
    except OSError as error:
        log.warning("the former volume %s is not trimmed: %s", path.name, error)
