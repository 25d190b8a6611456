"""Sparse disk images, for volumes that a plain directory can't provide: those with a size limit, and block devices.

An image takes of the disk below it what is written to it, and gives back what is deleted. The kernel shows it as a loop
device. That of a mounted image goes with its last mount; the one of a block volume stays until it is detached. An image
that has a device already, from a previous agent or because a container still holds a mount, gets no second one:
two would not know of each other's writes.
"""

from __future__ import annotations

import errno
import fcntl
import os
import struct
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO, Final

from node import mounts as kernel
from node.commands import run

CONTROL: Final = Path("/dev/loop-control")
MEBIBYTE: Final = 1 << 20
BLOCK: Final = 4096
# From linux/loop.h.
LOOP_CLR_FD, LOOP_GET_STATUS64, LOOP_SET_DIRECT_IO = 0x4C01, 0x4C05, 0x4C08
LOOP_CONFIGURE, LOOP_CTL_GET_FREE = 0x4C0A, 0x4C82
LOOP_CONFIG: Final = struct.Struct("=I56xI240x")  # loop_config: the image's descriptor, …, flags, …
AUTOCLEAR, DIRECT_IO = 4, 16  # such flags
LOOP_INFO: Final = struct.Struct("=QQ216x")  # loop_info64: device and inode of the image, …
CLEAN, RECOVER = 1, 4  # of ext4's superblock: it was unmounted, and without errors; its journal has to be replayed
CAP_SYS_RESOURCE: Final = 24
LOST: Final = "lost+found"  # databases treat a non-empty directory as in use


def missing() -> str:
    """Why this host cannot use images; "" when it can."""
    try:
        os.close(os.open(CONTROL, os.O_RDWR | os.O_CLOEXEC))
    except OSError as error:
        return f"there are no loop devices ({error.strerror})"
    return ""


def create(image: Path, size: int, *, formatted: bool) -> None:
    """Make an image that holds `size` bytes: empty, or with a file system. It appears when it is whole. Raises OSError."""
    fresh = image.with_name(f".{image.name}")
    fresh.unlink(missing_ok=True)
    with open(fresh, "wb", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
        file.truncate(_with_overhead(size) if formatted else _in_blocks(size))
    if formatted:
        journal = f"size={_journal(size) // MEBIBYTE}"
        zeroed = "lazy_itable_init=0,lazy_journal_init=1"  # what was never written reads as zeros already
        run("mkfs.ext4", "-q", "-m", "0", "-b", str(BLOCK), "-i", "16384", "-J", journal, "-E", zeroed, str(fresh))
    fresh.rename(image)


def _in_blocks(size: int) -> int:
    return -(-size // BLOCK) * BLOCK


def _journal(size: int) -> int:
    return min(64, max(4, size // MEBIBYTE // 32)) * MEBIBYTE


def _with_overhead(size: int) -> int:
    """What a file system of ext4 takes that holds `size` bytes: inodes, a reserve, the journal."""
    return _in_blocks(size + size // 50 + min(size // 50, 16 * MEBIBYTE) + _journal(size) + 3 * MEBIBYTE)


def mount(image: Path, place: Path, size: int) -> None:
    """Mount an image, open to everybody who can reach the place, and grow it to `size` bytes. Raises OSError."""
    if place.is_mount():
        disk = os.statvfs(place)
        if not disk.f_flag & os.ST_RDONLY and (_holds(disk, size) or _may_grow_mounted()):
            if (place / LOST).exists() and list(place.iterdir()) == [place / LOST]:
                _open_to_all(place)  # its agent was killed after mounting
            return
        # An error made it read only, or it can't grow: once nobody has it mounted, both can be fixed.
        kernel.unmount(place)
        with suppress(OSError):
            place.rmdir()  # also ends the copies of this mount that other mount namespaces began with
    place.mkdir(exist_ok=True)
    if _device(image):  # it may go at any moment, and be another image's then: `mount` knows how to take it
        run("mount", "-t", "ext4", "-o", "loop,discard", str(image), str(place))
    else:
        _check_and_grow(image, size)
        with _new_device(image) as device:
            kernel.mount(device, place, "ext4", data="discard")
    if (place / LOST).exists():
        _open_to_all(place)


def _open_to_all(place: Path) -> None:
    """The last steps of making a volume; that lost+found is gone says that they were taken."""
    place.chmod(0o777)
    (place / LOST).rmdir()


def _check_and_grow(image: Path, size: int) -> None:
    """Check and grow an image that is not in use."""
    held, clean = _formatted(image)
    grows = held < _with_overhead(size)
    if grows or not clean:
        run("e2fsck", "-p", *(["-f"] if grows else []), str(image), ends=(0, 1))
    if grows:
        os.truncate(image, _with_overhead(size))
        run("resize2fs", str(image))


@contextmanager
def _new_device(image: Path) -> Iterator[str]:
    """A loop device that is freed with its last user. It writes through from the start: switching later is slowest."""
    with image.open("r+b", buffering=0) as file, CONTROL.open("r+b", buffering=0) as control:
        config = LOOP_CONFIG.pack(file.fileno(), AUTOCLEAR | DIRECT_IO)
        while True:
            device = Path(f"/dev/loop{fcntl.ioctl(control, LOOP_CTL_GET_FREE)}")
            with device.open("r+b", buffering=0) as held:
                try:
                    fcntl.ioctl(held, LOOP_CONFIGURE, config)
                except OSError as error:
                    if error.errno != errno.EBUSY:  # somebody else took it first
                        raise
                else:
                    yield str(device)
                    return


def _holds(disk: os.statvfs_result, size: int) -> bool:
    return disk.f_blocks * disk.f_frsize >= size


def _may_grow_mounted() -> bool:
    """Whether the kernel allows it: it takes CAP_SYS_RESOURCE, which root has unless this machine is a container."""
    status = Path("/proc/self/status").read_text(encoding="utf-8")
    held = next(line.split()[1] for line in status.splitlines() if line.startswith("CapEff:"))
    return bool(int(held, 16) >> CAP_SYS_RESOURCE & 1)


def _formatted(image: Path) -> tuple[int, bool]:
    """How large the file system in an image is, and whether all is well with it, by its superblock."""
    with image.open("rb") as file:
        superblock = os.pread(file.fileno(), 1024, 1024)
    (low,), (high,) = struct.unpack_from("<I", superblock, 4), struct.unpack_from("<I", superblock, 0x150)
    (state,), (features,) = struct.unpack_from("<H", superblock, 0x3A), struct.unpack_from("<I", superblock, 0x60)
    return int(low | high << 32) * BLOCK, state == CLEAN and not features & RECOVER


def attach(image: Path) -> Path:
    """The loop device of an image. Raises OSError."""
    device = _device(image)
    if not device:
        device = run("losetup", "--find", "--show", str(image)).strip()
        _write_through(device)
    return Path(device)


def detach(image: Path) -> None:
    """Free the loop device of an image, if it has one, as soon as nobody uses it. Raises OSError."""
    for device in _open_devices(image):
        fcntl.ioctl(device, LOOP_CLR_FD)


def _device(image: Path) -> str:
    """The loop device that an image has; "" for none."""
    return next((device.name for device in _open_devices(image)), "")


def _open_devices(image: Path) -> Iterator[BinaryIO]:
    """The loop devices of an image. While one is open, the kernel does not free it and give it to another image."""
    found = image.stat()
    for path in Path("/dev").glob("loop[0-9]*"):
        with suppress(OSError), path.open("rb") as device:  # most have no image
            shown = LOOP_INFO.unpack(fcntl.ioctl(device, LOOP_GET_STATUS64, bytes(LOOP_INFO.size)))
            if shown == (found.st_dev, found.st_ino):
                yield device


def _write_through(device: str) -> None:
    """Keep what is read and written in memory once, not twice. Some file systems can't; it is only slower there."""
    with suppress(OSError):
        handle = os.open(device, os.O_RDWR | os.O_CLOEXEC)
        try:
            fcntl.ioctl(handle, LOOP_SET_DIRECT_IO, 1)
        finally:
            os.close(handle)


def grow(image: Path, size: int, place: Path | None) -> None:
    """Let an image that is in use hold `size` bytes, if it holds less. `place`: where its file system is mounted.

    Where the kernel does not let a mounted one grow, it does when it is mounted next. Raises OSError.
    """
    if place is not None and (_holds(os.statvfs(place), size) or not _may_grow_mounted()):
        return
    wanted = _with_overhead(size) if place is not None else _in_blocks(size)
    if image.stat().st_size < wanted:
        os.truncate(image, wanted)
    device = _device(image)
    run("losetup", "--set-capacity", device)
    if place is not None:
        run("resize2fs", device)


def remove(image: Path, place: Path) -> None:
    """Delete an image and the directory where it was mounted. Raises OSError."""
    kernel.unmount(place)
    detach(image)
    image.unlink()
    with suppress(FileNotFoundError):
        place.rmdir()
