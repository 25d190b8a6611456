"""Wrappers for the mount and namespace system calls that Python lacks. They avoid starting a process for each call."""

from __future__ import annotations

import ctypes
import errno
import os
from contextlib import suppress
from pathlib import Path

from steersman_common.volumes.mountpoints import unescaped
from steersman_node.host import threads

MS_RDONLY, MS_NOSUID, MS_NODEV, MS_NOEXEC, MS_REMOUNT, MS_BIND, MS_REC, MS_PRIVATE, MS_SHARED = (
    1,
    2,
    4,
    8,
    32,
    4096,
    16384,
    1 << 18,
    1 << 20,
)
MS_NOATIME = 1 << 10
MS_UNBINDABLE = 1 << 17
MS_SLAVE = 1 << 19
MNT_DETACH = 2
MOUNT_ATTR_IDMAP = 0x00100000
AT_EMPTY_PATH, AT_RECURSIVE = 0x1000, 0x8000
OPEN_TREE_CLONE = 1
MOVE_MOUNT_F_EMPTY_PATH = 4
SYS_OPEN_TREE, SYS_MOVE_MOUNT, SYS_MOUNT_SETATTR = 428, 429, 442  # the same on every architecture
SYS_FSOPEN, SYS_FSCONFIG = 430, 431
FSOPEN_CLOEXEC = 1
FSCONFIG_SET_FLAG, FSCONFIG_SET_STRING, FSCONFIG_CMD_CREATE = 0, 1, 6
CLONE_FS = 0x00000200
CLONE_NEWNS = 0x00020000
CLONE_NEWUTS = 0x04000000
CLONE_NEWIPC = 0x08000000
CLONE_NEWNET = 0x40000000

_libc = ctypes.CDLL(None, use_errno=True)
_libc.mount.argtypes = (ctypes.c_char_p, ctypes.c_char_p, ctypes.c_char_p, ctypes.c_ulong, ctypes.c_char_p)
_libc.umount2.argtypes = (ctypes.c_char_p, ctypes.c_int)
_libc.unshare.argtypes = (ctypes.c_int,)


def _errno_error(operation: str) -> OSError:
    number = ctypes.get_errno()
    return OSError(number, f"{operation}: {os.strerror(number)}")


def mount(source: str, target: str | Path, kind: str = "", flags: int = 0, data: str = "") -> None:
    """Mount a file system. The arguments are those of the system call. Raises OSError."""
    encoded_target = os.fsencode(target)
    if _libc.mount(os.fsencode(source), encoded_target, kind.encode() or None, flags, data.encode() or None) != 0:
        raise _errno_error(f"mount {source} on {target}")


def sync_file(path: Path) -> None:
    """Flush one file. The Rust coreutils' `sync FILE` flushes the whole host, and hides errors. Raises OSError."""
    with path.open("rb") as file:
        os.fsync(file)


def sync_file_system(directory: Path) -> None:
    """Flush a directory's file system. Raises OSError if a write has failed."""
    handle = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        if _libc.syncfs(handle) != 0:
            raise _errno_error(f"sync {directory}")
    finally:
        os.close(handle)


def replay_journal(device: str, kind: str) -> None:
    """Have the kernel load a device's file system read-only, which replays its journal. Raises OSError.

    There is no mount point, so nothing stays mounted if this process is killed.
    """
    operation = f"replay the journal of {device}"
    context = _libc.syscall(SYS_FSOPEN, kind.encode(), FSOPEN_CLOEXEC)
    if context < 0:
        raise _errno_error(operation)
    try:
        for command, key, value in (
            (FSCONFIG_SET_STRING, b"source", os.fsencode(device)),
            (FSCONFIG_SET_FLAG, b"ro", None),
            (FSCONFIG_CMD_CREATE, None, None),
        ):
            if _libc.syscall(SYS_FSCONFIG, context, command, key, value, 0):
                raise _errno_error(operation)
    finally:
        os.close(context)


def mount_tmpfs(path: Path, *options: str, flags: int = MS_NOSUID | MS_NODEV, may_swap: bool = True) -> None:
    """Mount a tmpfs. `options` have the syntax of `mount -o`, such as "size=65536". Raises OSError."""
    if not may_swap:
        try:
            mount("tmpfs", path, "tmpfs", flags, ",".join([*options, "noswap"]))
            return
        except OSError as error:
            if error.errno != errno.EINVAL:  # Linux has had the option since 6.4
                raise
    mount("tmpfs", path, "tmpfs", flags, ",".join(options))


class _MountAttributes(ctypes.Structure):
    """struct mount_attr."""

    _fields_ = tuple((name, ctypes.c_uint64) for name in ("attr_set", "attr_clr", "propagation", "userns_fd"))


def mount_idmapped(source: str | Path, target: str | Path, user_namespace: str | Path) -> None:
    """Create an ID-mapped bind mount, which maps the files' owners through a user namespace.

    Raises OSError, with EINVAL if the source's file system does not support ID mapping.
    """
    # -100 is AT_FDCWD.
    tree = _libc.syscall(SYS_OPEN_TREE, -100, os.fsencode(source), OPEN_TREE_CLONE | os.O_CLOEXEC | AT_RECURSIVE)
    if tree < 0:
        raise _errno_error(f"open {source}")
    try:
        with open(user_namespace, "rb") as namespace:  # noqa: PTH123 - for its descriptor alone
            attributes = _MountAttributes(attr_set=MOUNT_ATTR_IDMAP, userns_fd=namespace.fileno())
            size = ctypes.c_size_t(ctypes.sizeof(attributes))
            if _libc.syscall(
                SYS_MOUNT_SETATTR, tree, b"", AT_EMPTY_PATH | AT_RECURSIVE, ctypes.byref(attributes), size
            ):
                raise _errno_error(f"set up the ID mapping for {source}")
        if _libc.syscall(SYS_MOVE_MOUNT, tree, b"", -100, os.fsencode(target), MOVE_MOUNT_F_EMPTY_PATH):
            raise _errno_error(f"mount {source} on {target}")
    finally:
        os.close(tree)


def unmount(target: str | Path, *, lazily: bool = True) -> None:
    """Unmount, by default lazily, so that files still open in a terminating container do not block it.

    A target that is not mounted is ignored. Raises OSError.
    """
    flags = MNT_DETACH if lazily else 0
    if _libc.umount2(os.fsencode(target), flags) != 0 and ctypes.get_errno() not in (errno.EINVAL, errno.ENOENT):
        raise _errno_error(f"unmount {target}")


def unmount_all(target: str | Path) -> None:
    """Unmount lazily, also the mounts that the top one hides. Raises OSError."""
    while _libc.umount2(os.fsencode(target), MNT_DETACH) == 0:
        pass
    unmount(target)  # reports why the last attempt failed, unless nothing was left


def remove_mount_points(directory: Path) -> None:
    """Unmount a directory's entries, and remove them and the directory, if it exists. Raises OSError.

    Nothing is deleted recursively, because a mount that remains may hold data.
    """
    with suppress(FileNotFoundError):
        for entry in list(directory.iterdir()):
            unmount(entry)
            entry.rmdir() if entry.is_dir() else entry.unlink(missing_ok=True)
        directory.rmdir()


def share(directory: Path) -> None:
    """Propagate mounts below a directory to and from containers that mount it as Bidirectional. Raises OSError."""
    directory = directory.resolve()
    innermost = _innermost(directory)
    if _is_shared(innermost):
        return
    if unescaped(innermost[4]) != str(directory):
        mount(str(directory), directory, flags=MS_BIND | MS_REC)
    mount("none", directory, flags=MS_SHARED)


def has_shared_mounts(place: Path) -> bool:
    """Whether a mount at or below a place passes unmounts on to others. Does not touch a mount that hangs."""
    place = place.parent.resolve() / place.name
    return any(_is_shared(fields) and Path(unescaped(fields[4])).is_relative_to(place) for fields in table())


def _is_shared(fields: list[str]) -> bool:
    return any(field.startswith("shared:") for field in fields[6 : fields.index("-")])


def type_at(directory: Path) -> str:
    """Return the type of the file system that has a directory, such as "ext4"."""
    fields = _innermost(directory.resolve())
    return fields[fields.index("-") + 1]


def _innermost(directory: Path) -> list[str]:
    covering = [fields for fields in table() if directory.is_relative_to(unescaped(fields[4]))]
    return max(reversed(covering), key=lambda fields: len(fields[4]))  # if mounts are stacked, the last is on top


def table(process: int | str = "self") -> list[list[str]]:
    """Return the fields of each mount in mountinfo. A path can have any bytes, and has no symbolic links.

    Field 2 is the device, and field 4 the mount point. Propagation tags start at field 6. The type follows "-".
    """
    text = os.fsdecode(Path(f"/proc/{process}/mountinfo").read_bytes())
    return [line.split(" ") for line in text.split("\n") if line]


def mounts_below(root: Path) -> list[Path]:
    """Mount points below a directory, deepest first."""
    prefix = f"{root.resolve()}/"
    points = [Path(point) for fields in table() if (point := unescaped(fields[4])).startswith(prefix)]
    return sorted(points, key=lambda path: len(path.parts), reverse=True)


def is_mount(place: Path) -> bool:
    """Unlike `Path.is_mount`, this finds bind mounts within one file system, and does not touch a mount that hangs."""
    parent = place.parent.resolve()
    return parent / place.name in mounts_below(parent)


def mounts_of(device: int) -> list[Path]:
    """Return the mount points of a device's file system, including bind mounts of its subdirectories."""
    number = f"{os.major(device)}:{os.minor(device)}"
    return [Path(unescaped(fields[4])) for fields in table() if fields[2] == number]


def enter(namespace: str | Path) -> None:
    """Move the calling thread into the namespace at this path, with setns(2). Raises OSError."""
    threads.retire()
    with open(namespace, "rb") as file:  # noqa: PTH123 - for its descriptor alone
        if _libc.setns(file.fileno(), 0) != 0:
            raise _errno_error(f"enter {namespace}")


def unshare(flags: int) -> None:
    """Give the calling thread, not the whole process, new namespaces (CLONE_NEW…). Raises OSError."""
    threads.retire()
    if _libc.unshare(flags) != 0:
        raise _errno_error("unshare")
