"""Pins the subPath of a hostPath only while its container starts, where a lasting pin (`subpath`) would do harm.

- For Bidirectional propagation, the pin must be a peer of the host's mounts. Unmounting a peer unmounts them too.
- The pin of a directory above the agent's own has copies of other pods' mounts, which block their teardown.

The runtime makes its own bind mount of the pin, so a container that has started no longer needs the pin.

Each pin is on a tmpfs of its own, the *holder*, which is unbindable. So a pin neither propagates nor becomes part of
another pin, which would double the number of mounts each time. Holders have their own directory, which earlier
releases do not touch. Nothing is deleted here but empty directories. All functions block.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from steersman_common.kubelet.volumemounts import ResolvedMount, container_of
from steersman_node.host import mounts as kernel
from steersman_node.volumes.files import subpath

log = logging.getLogger(__name__)

PIN: Final = "pin"  # in a holder


class StartPins:
    """The pins at `root/<pod's UID>/<mount's ID>/pin`."""

    def __init__(self, root: Path) -> None:
        self._root = root

    def is_needed(self, path: Path, mount: ResolvedMount) -> bool:
        """Whether the subPath at `path` cannot have a lasting pin."""
        return mount.propagation == "Bidirectional" or self._root.resolve().is_relative_to(path)

    def add(self, uid: str, mount: ResolvedMount, top: Path, parts: Iterable[str]) -> Path:
        """Pin a subPath of `top` with the host's mounts below it, and return the pin. Raises OSError."""
        holder = self._root / uid / mount.id
        _remove(holder)
        holder.mkdir(parents=True)
        kernel.mount_tmpfs(holder, "mode=0755")
        kernel.mount("none", holder, flags=kernel.MS_UNBINDABLE)
        if mount.propagation == "Bidirectional":
            return subpath.bind_mount(top, parts, holder / PIN, kernel.MS_REC)
        return subpath.bind_host_path(top, parts, holder / PIN)

    def pods(self) -> set[str]:
        """Return the UIDs of the pods that may have pins."""
        return {directory.name for directory in self._root.glob("*")}

    def release(self, uid: str, container: str | None = None) -> None:
        """Remove the pins of a pod, or of one of its containers. A failure is logged, and `tear_down` tries again."""
        for holder in self._holders(uid):
            if container in (None, container_of(holder.name)):
                try:
                    _remove(holder)
                except OSError as error:
                    log.warning("cannot unmount %s, will retry when its pod is deleted: %s", holder, error)

    def tear_down(self, uid: str) -> None:
        """Remove a pod's pins and their directory. Raises OSError."""
        for holder in self._holders(uid):
            _remove(holder)
        with suppress(FileNotFoundError):
            (self._root / uid).rmdir()

    def _holders(self, uid: str) -> list[Path]:
        try:
            return list((self._root / uid).iterdir())
        except FileNotFoundError:
            return []


def _remove(holder: Path) -> None:
    """Remove a holder and its pin, and leave the host's own mounts alone. Raises OSError."""
    if kernel.mounts_below(holder):
        subpath.isolate(holder)  # unlike the pin, the holder cannot be a stale NFS directory
        subpath.unmount_host_path(holder / PIN)
    kernel.unmount(holder, lazily=False)  # fails if an abandoned start has just added its pin
    with suppress(FileNotFoundError):
        holder.rmdir()
