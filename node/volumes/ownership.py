"""fsGroup: a volume's files belong to a group of the pod's, as the kubelet makes it."""

from __future__ import annotations

import os
import stat
from contextlib import suppress
from pathlib import Path

from node.volumes.interface import group_of
from steersman.types.core import Pod


def give_to_pod(top: Path, pod: Pod) -> None:
    """Let the pod's group, if it names one, read and write everything in a volume. Raises OSError."""
    group = group_of(pod)
    if group is not None:
        assert pod.spec.security_context is not None
        give_to_group(top, group, always=pod.spec.security_context.fs_group_change_policy != "OnRootMismatch")


def give_to_group(top: Path, group: int, *, always: bool) -> None:
    """Let a group read and write everything in a volume, and own what comes (fsGroup), as the kubelet does it. Raises OSError.

    Pods may write there meanwhile: no link is followed, except the one to the volume itself.
    """
    top = top.resolve()
    found = top.stat()
    if not always and found.st_gid == group and found.st_mode & 0o2770 == 0o2770:
        return
    for _, _, files, directory in os.fwalk(top, topdown=False):  # the top comes last: it marks the work as done
        for name in files:
            with suppress(FileNotFoundError):
                handle = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=directory)
                try:
                    _give(handle, group, 0o660)
                finally:
                    os.close(handle)
        _give(directory, group, 0o2770)


def _give(handle: int, group: int, more: int) -> None:
    found, path = os.fstat(handle), f"/proc/self/fd/{handle}"
    if stat.S_ISLNK(found.st_mode):
        return
    if found.st_gid != group:
        os.chown(path, -1, group)
    if found.st_mode & more != more:
        os.chmod(path, stat.S_IMODE(found.st_mode) | more)  # noqa: PTH101 - what was opened, whatever its name leads to by now
