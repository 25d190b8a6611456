"""Deletes a volume's files without asking. Only `erasure`, which asks the gate, and `staging` may import this module."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from steersman_common import strictpath
from steersman_node.host import mounts
from steersman_node.host.commands import run
from steersman_node.volumes import layouts
from steersman_node.volumes.files import quota


def remove(path: Path) -> None:
    """Delete a disk image with its mount point or, if there is no image, a directory. Raises OSError."""
    layout = layouts.unopened_at(path)
    if isinstance(layout, layouts.DiskImage):
        layout.release()
        layout.image.unlink()
        with suppress(FileNotFoundError):
            path.rmdir()
    elif strictpath.exists(path):
        project = quota.project_of(path) if quota.is_limited(path) else None
        _remove_tree(path)
        if project is not None:
            quota.release(path.parent, project)


def _remove_tree(path: Path) -> None:
    # rm recognizes a mount by its device number. A bind mount from the same disk has no other, but a subvolume has.
    if inner := mounts.mounts_below(path):
        raise OSError(f"{path} is not deleted while something is mounted in it: unmount {inner[0]}")
    boundary = [] if mounts.type_at(path) == "btrfs" else ["--one-file-system"]
    run("rm", "--recursive", "--force", *boundary, str(path))  # shutil fails on very deep directories
