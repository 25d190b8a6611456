"""Resolves subPaths without following symbolic links, and pins each with a bind mount where a pod could replace it.

Without that mount, another container of the pod could replace the subPath with a link to the host's files just before
the runtime mounts it.

Each container gets a copy of its subPath of a configMap or similar volume. So, unlike under the kubelet, it keeps its
files when the volume is updated, and a file can be mounted inside another such volume.
"""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from steersman_common import strictpath
from steersman_node.host import mounts as kernel


def bind_mount(top: Path, parts: Iterable[str], place: Path, flags: int = 0) -> Path:
    """Bind-mount a subPath of `top` at `place`, replacing the mount of an earlier attempt. Raises OSError."""
    kernel.unmount(place)
    if strictpath.is_dir(place):
        place.rmdir()
    place.unlink(missing_ok=True)
    place.parent.mkdir(parents=True, exist_ok=True)
    handle = opened(top, parts)
    try:
        place.mkdir() if stat.S_ISDIR(os.fstat(handle).st_mode) else place.touch()
        kernel.mount(f"/proc/self/fd/{handle}", place, flags=kernel.MS_BIND | flags)
    finally:
        os.close(handle)
    return place


def bind_host_path(top: Path, parts: Iterable[str], place: Path) -> Path:
    """Like `bind_mount`, but with the host's mounts below the subPath. Raises OSError."""
    unmount_host_path(place)
    bind_mount(top, parts, place, kernel.MS_REC)
    isolate(place)
    return place


def unmount_host_path(place: Path) -> None:
    """Undo `bind_host_path`, and leave the host's own mounts alone. Raises OSError."""
    # What the host has mounted on the subPath since is stacked on top.
    for _layer in range(kernel.mounts_below(place.parent).count(place.parent.resolve() / place.name)):
        if kernel.has_shared_mounts(place):  # an agent was killed just after it mounted
            isolate(place)
        kernel.unmount(place)


def isolate(place: Path) -> None:
    """Make the mounts at `place` follow the host's in one direction only. Fails or hangs if an NFS mount is stale.

    Otherwise, unmounting `place` would also unmount the host's own mounts below the subPath.
    """
    kernel.mount("none", place, flags=kernel.MS_SLAVE | kernel.MS_REC)


def _open_child(parent: int, name: str) -> int:
    """Open a directory's entry. Only O_DIRECTORY triggers an automount."""
    try:
        return os.open(name, os.O_PATH | os.O_NOFOLLOW | os.O_DIRECTORY, dir_fd=parent)
    except NotADirectoryError:
        return os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=parent)


def opened(top: Path, parts: Iterable[str]) -> int:
    """Open a subPath of `top` without following symlinks, and return the descriptor. Raises OSError.

    Missing directories are created with the mode of `top`, so that the volume's users can write to them.
    """
    handle = os.open(top, os.O_PATH | os.O_DIRECTORY)
    mode = stat.S_IMODE(os.fstat(handle).st_mode)
    try:
        for part in parts:
            created = False
            with suppress(FileExistsError):
                os.mkdir(part, dir_fd=handle)
                created = True
            child = _open_child(handle, part)
            os.close(handle)
            handle = child
            if created and stat.S_ISDIR(os.fstat(handle).st_mode):
                os.chmod(f"/proc/self/fd/{handle}", mode)  # noqa: PTH101 - by descriptor, because the name may have been replaced
        if stat.S_ISLNK(os.fstat(handle).st_mode):
            raise OSError(errno.ELOOP, "the path was replaced by a symbolic link")
    except BaseException:
        os.close(handle)
        raise
    return handle
