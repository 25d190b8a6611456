"""Per-pod mounts, at DIRECTORY/POD_UID/VOLUME.

Several pods may mount the same file system. The kernel counts its mounts, so a teardown need not check for other users.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from steersman_node.host import mounts as kernel
from steersman_node.host.commands import run
from steersman_node.volumes.interface import make_directory
from steersman_node.volumes.plugin import VolumeUse


class PodMounts:
    """The mounts of one source of volumes."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def path(self, use: VolumeUse) -> Path:
        return self._folder / use.pod.uid / use.name

    def mount(self, use: VolumeUse, kind: str, source: str, options: Sequence[str] = ()) -> Path:
        """Attach a file system for a pod. `kind` is its type, or "bind" for a directory of this host. Raises OSError."""
        mount_point = self.path(use)
        make_directory(self._folder, Path(self._folder.anchor))
        make_directory(mount_point, self._folder)
        if not kernel.is_mount(mount_point):
            type_args = ["--bind"] if kind == "bind" else ["-t", kind]
            run("mount", *type_args, *(["-o", ",".join(options)] if options else []), source, str(mount_point))
        return mount_point

    def release(self, pod_uid: str) -> None:
        """Unmount a pod's volumes. They hold data, so nothing is removed but empty directories. Raises OSError."""
        kernel.remove_mount_points(self._folder / pod_uid)
