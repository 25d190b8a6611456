"""Reads from an image's file system before a container starts: its users, and the content of its volumes.

The files may be in any layer and may be absolute symbolic links. So a dedicated thread mounts the root file system in a
private mount namespace and chroots into it. The mounts are invisible outside and vanish with the thread, and a link
cannot lead out of the image.
"""

from __future__ import annotations

import contextlib
import fcntl
import mmap
import os
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TypeVar

from steersman_node.host.isolation import in_thread
from steersman_node.host.mounts import (
    CLONE_FS,
    CLONE_NEWNS,
    MS_BIND,
    MS_PRIVATE,
    MS_RDONLY,
    MS_REC,
    MS_REMOUNT,
    mount,
    unmount,
    unshare,
)
from steersman_node.runtime.containerd import types_pb2
from steersman_node.runtime.containers.volumecopy import copy_tree, fill_if_empty
from steersman_node.runtime.interface import CREATE_CONTAINER_ERROR, RuntimeFailure

T = TypeVar("T")

MAX_BYTES = 1 << 20  # the read limit per file


async def read_files(mounts: Sequence[types_pb2.Mount], scratch: Path, paths: Sequence[str]) -> list[str]:
    """Return the text of files of a root file system, "" for those it does not have. `scratch` is an empty directory.

    Raises:
        RuntimeFailure: CreateContainerError: it cannot be mounted.
    """

    def read(enter: Callable[[], None]) -> list[str]:
        enter()
        texts = []
        for path in paths:
            text = ""
            with contextlib.suppress(OSError), open(path, "rb") as file:  # noqa: PTH123 - relative to this thread's root
                text = file.read(MAX_BYTES).decode("utf-8", "replace")
            texts.append(text)
        return texts

    return await _inside(mounts, scratch, read, "read the image's users")


async def copy_directories(mounts: Sequence[types_pb2.Mount], scratch: Path, targets: Mapping[str, Path]) -> None:
    """Copy directories of a root file system to new host paths. A missing source gives an empty directory.

    Raises:
        RuntimeFailure: CreateContainerError: it cannot be mounted, or copied.
    """

    def copy(enter: Callable[[], None]) -> None:
        handles = {}
        try:
            for source, target in targets.items():
                target.parent.mkdir(0o700, exist_ok=True)  # keeps the host's users from setuid programs and devices
                target.mkdir()
                handles[source] = os.open(target, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
            enter()
            for source, handle in handles.items():
                if Path(source).is_dir():
                    os.fchdir(handle)  # absolute paths are now in the image, and relative ones in the volume
                    copy_tree(Path(source), Path())
        finally:
            for handle in handles.values():
                os.close(handle)

    await _inside(mounts, scratch, copy, "create the image's volumes")


async def fill_volume(mounts: Sequence[types_pb2.Mount], scratch: Path, source: str, volume: Path) -> None:
    """Copy a directory of a root file system into a volume, unless the volume has contents.

    Raises:
        RuntimeFailure: CreateContainerError: it cannot be mounted, or copied.
    """

    def fill(enter: Callable[[], None]) -> None:
        # A running container may replace the volume's directories with symlinks. Such a link cannot reach anything
        # writable outside the volume: ".." stops at the top of a detached mount, and "/" is the read-only image.
        _own_mounts()
        mount(str(volume), scratch, "", MS_BIND)
        handle = os.open(scratch, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            unmount(scratch)
            fcntl.flock(handle, fcntl.LOCK_EX)  # containers that share the volume may start together
            enter()
            mount("none", "/", flags=MS_REMOUNT | MS_BIND | MS_RDONLY)
            if Path(source).is_dir():
                os.fchdir(handle)
                fill_if_empty(Path(source), Path())
        finally:
            os.close(handle)

    await _inside(mounts, scratch, fill, f"fill the volume at {source} from the image")


async def _inside(
    mounts: Sequence[types_pb2.Mount], scratch: Path, work: Callable[[Callable[[], None]], T], operation: str
) -> T:
    """Run `work` in a dedicated thread. Its argument is a function that enters the root file system."""
    try:
        return await in_thread(lambda: work(partial(_enter, mounts, scratch)))
    except OSError as error:
        raise RuntimeFailure(CREATE_CONTAINER_ERROR, f"{operation}: {error}") from error


def _own_mounts() -> None:
    unshare(CLONE_NEWNS)  # also gives the thread a private root and working directory
    mount("none", "/", flags=MS_REC | MS_PRIVATE)


def _enter(mounts: Sequence[types_pb2.Mount], scratch: Path) -> None:
    _own_mounts()
    for snapshot_mount in mounts:
        mount_lower(snapshot_mount, str(scratch))
    os.chroot(scratch)
    os.chdir("/")


def mount_lower(snapshot_mount: types_pb2.Mount, target: str) -> None:
    """Mount a snapshot's lower layers, without the container's writable layer.

    Call it in a thread that is not reused, because it detaches the thread's working directory from the process's.
    """
    if snapshot_mount.type != "overlay":
        mount(snapshot_mount.source, target, "", MS_BIND | MS_REC)
        return
    layers = next((o.partition("=")[2] for o in snapshot_mount.options if o.startswith("lowerdir=")), "").split(":")
    if len(layers) == 1:  # overlayfs needs at least two lower layers
        mount(layers[0], target, "", MS_BIND)
        return
    # The kernel reads one page of options, which holds some 50 absolute paths, or 400 relative ones.
    common, mount_point = os.path.commonpath(layers), Path(target).absolute()
    options = "lowerdir=" + ":".join(os.path.relpath(layer, common) for layer in layers)
    if len(options) >= mmap.PAGESIZE:
        raise OSError(f"the image has {len(layers)} layers, more than overlayfs can mount")
    unshare(CLONE_FS)
    with contextlib.chdir(common):
        mount("overlay", mount_point, "overlay", MS_RDONLY, options)
