"""Moves a layer that was unpacked without its lower layers into its overlayfs snapshot.

containerd reads the lower layers for one purpose: a directory that the archive uses but does not list inherits its mode,
owner and extended attributes from them. Without lower layers, such a directory belongs to root. So a layer is moved
only if each of its directories that belongs to root has the attributes that it would have inherited.
"""

from __future__ import annotations

import logging
import os
import stat
from collections.abc import Sequence
from pathlib import Path

from steersman_node.runtime.containerd import types_pb2

log = logging.getLogger(__name__)


def upper_directory(snapshot: types_pb2.Mount) -> Path:
    """Return the directory that holds an active snapshot's own files."""
    return Path(_option(snapshot, "upperdir") or snapshot.source)


def without_lower_layers(directory: Path) -> types_pb2.Mount:
    """Return a target for which containerd writes a layer's deletions as overlayfs whiteouts.

    It cannot be mounted. A containerd that would unpack through a mount, and so lose the deletions, fails instead.
    """
    return types_pb2.Mount(type="overlay", source="overlay", options=[f"upperdir={directory}"])


def move(layer: Path, snapshot: types_pb2.Mount) -> bool:
    """Move a layer into an empty snapshot. Return False if the layer must be unpacked again instead. Blocks."""
    try:
        if _may_inherit(layer, [Path(lower) for lower in _option(snapshot, "lowerdir").split(":")]):
            return False
        layer.rename(upper_directory(snapshot))
    except OSError as error:
        log.warning("cannot move an unpacked layer into its snapshot, unpacking it again: %s", error)
        return False
    return True


def _may_inherit(layer: Path, lowers: Sequence[Path]) -> bool:
    """Whether a directory may have missed attributes of the lower layers, which are ordered from the top down."""
    pending = [(layer, lowers)]
    while pending:
        parent, parents_below = pending.pop()
        with os.scandir(parent) as entries:
            names = [entry.name for entry in entries if entry.is_dir(follow_symlinks=False)]
        for name in names:
            below = [lower / name for lower in parents_below if os.path.lexists(lower / name)]
            if any(path.is_symlink() for path in below):  # containerd would inherit from the link's target
                return True
            if below := [path for path in below if path.is_dir()]:
                may_be_unlisted = (parent / name).lstat().st_uid == 0
                if may_be_unlisted and _attributes(parent / name) != _attributes(below[0]):
                    return True
                pending.append((parent / name, below))
    return False


def _attributes(directory: Path) -> tuple[object, ...]:
    status = directory.lstat()
    names = [name for name in os.listxattr(directory) if not name.startswith("trusted.overlay.")]
    extended = {name: os.getxattr(directory, name) for name in names}
    return stat.S_IMODE(status.st_mode), status.st_uid, status.st_gid, extended


def _option(mount: types_pb2.Mount, name: str) -> str:
    return next((option.partition("=")[2] for option in mount.options if option.startswith(f"{name}=")), "")
