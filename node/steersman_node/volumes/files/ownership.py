"""Applies a pod's fsGroup to the files of a volume, as the kubelet does."""

from __future__ import annotations

import os
import stat
from contextlib import suppress
from pathlib import Path

from steersman.types.core import Pod
from steersman_common.kubelet.payload import group_of


def give_to_pod(top: Path, pod: Pod) -> None:
    """Let the pod's group, if it names one, read and write everything in a volume. Raises OSError."""
    group = group_of(pod)
    if group is not None:
        assert pod.spec.security_context is not None
        give_to_group(top, group, always=pod.spec.security_context.fs_group_change_policy != "OnRootMismatch")


def give_to_group(top: Path, group: int, *, always: bool) -> None:
    """Give a group ownership and read-write access to a volume, with setgid on its directories. Raises OSError.

    Pods may write to the volume meanwhile, so no symlink is followed, except the one to the volume itself.
    """
    top = top.resolve()
    status = top.stat()
    if not always and status.st_gid == group and status.st_mode & 0o2770 == 0o2770:
        return
    # The root directory is changed last, which marks the work as done.
    for _, _, files, directory in os.fwalk(top, topdown=False):
        for name in files:
            with suppress(FileNotFoundError):
                handle = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=directory)
                try:
                    _apply(handle, group, 0o660)
                finally:
                    os.close(handle)
        _apply(directory, group, 0o2770)


def _apply(handle: int, group: int, mode_bits: int) -> None:
    status, path = os.fstat(handle), f"/proc/self/fd/{handle}"
    if stat.S_ISLNK(status.st_mode):
        return
    if status.st_gid != group:
        os.chown(path, -1, group)
    if status.st_mode & mode_bits != mode_bits:
        os.chmod(path, stat.S_IMODE(status.st_mode) | mode_bits)  # noqa: PTH101 - by descriptor, because the name may have been replaced
