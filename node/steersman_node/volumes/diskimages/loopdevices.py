"""The loop devices of disk images.

A mounted image's device is freed with its last mount, and a block volume's device stays until it is detached. An existing
device (from a previous agent, or held by a container's mount) is always reused, because two devices would not see each
other's writes.

Direct I/O avoids caching data twice, but is used only on ext4 and XFS. A page may change while it is being written, and
Btrfs before Linux 6.15 then stores a wrong checksum, so that the page is unreadable after a power cut.

Every device states its sector size. The kernel would otherwise take the alignment of direct I/O for it, which can be more
than the image's file system accepts. Where the sectors are too small for direct I/O, the kernel uses its cache instead.
"""

from __future__ import annotations

import errno
import fcntl
import os
import stat
import struct
import threading
from collections.abc import Generator, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import BinaryIO, Final

from steersman_common import strictpath
from steersman_node.host import mounts

CONTROL: Final = Path("/dev/loop-control")
SECTOR_BYTES: Final = 512  # partition tables and applications with direct I/O rely on it, so it must never grow
DIRECT_IO_FILE_SYSTEMS: Final = ("ext4", "xfs")
# From linux/loop.h.
LOOP_CLR_FD, LOOP_SET_STATUS64, LOOP_GET_STATUS64, LOOP_SET_DIRECT_IO = 0x4C01, 0x4C04, 0x4C05, 0x4C08
LOOP_SET_CAPACITY, LOOP_CONFIGURE, LOOP_CTL_GET_FREE = 0x4C07, 0x4C0A, 0x4C82
LOOP_CONFIG: Final = struct.Struct("=II52xI240x")  # loop_config: the image's descriptor, the sector size, …, flags, …
AUTOCLEAR, DIRECT_IO = 4, 16  # loop_config flags
LOOP_INFO: Final = struct.Struct("=QQ216x")  # loop_info64: device and inode of the image, …
LOOP_FLAGS: Final = struct.Struct("=52sI176s")  # loop_info64: …, flags, …
_attaching = threading.Lock()


def unsupported_reason() -> str:
    """Return why this host cannot use disk images, or "" if it can."""
    try:
        os.close(os.open(CONTROL, os.O_RDWR | os.O_CLOEXEC))
    except OSError as error:
        return f"loop devices are not available ({error.strerror})"
    return ""


def attach(image: Path, *, cancel_detach: bool = False) -> Path:
    """Return an image's loop device, attaching one if necessary. Raises OSError.

    `cancel_detach` is for a block volume that a pod will use. If an earlier `detach` still waited for a user of the
    device, the device would be freed afterwards, and could then belong to another volume.
    """
    for existing in _open_devices(image):
        before, flags, after = LOOP_FLAGS.unpack(fcntl.ioctl(existing, LOOP_GET_STATUS64, bytes(LOOP_FLAGS.size)))
        if cancel_detach and flags & AUTOCLEAR:
            fcntl.ioctl(existing, LOOP_SET_STATUS64, LOOP_FLAGS.pack(before, flags & ~AUTOCLEAR, after))
        return Path(existing.name)
    with new_device(image, is_permanent=True) as device:
        return Path(device)


def detach(image: Path) -> None:
    """Free the loop device of an image, if it has one, as soon as nobody uses it. Raises OSError."""
    for device in _open_devices(image):
        fcntl.ioctl(device, LOOP_CLR_FD)


def follow_size(image: Path) -> None:
    """Give an image's loop device the size that the file has now. Raises OSError."""
    for device in _open_devices(image):
        if device.seek(0, os.SEEK_END) < image.stat().st_size:
            fcntl.ioctl(device, LOOP_SET_CAPACITY)


def device_of(image: Path) -> str:
    """Return the loop device that an image is attached to, or "" if it is not attached."""
    return next((device.name for device in _open_devices(image)), "")


def is_mounted(image: Path) -> bool:
    """Whether an image's file system is mounted, in any mount namespace. Raises OSError."""
    if not (device := Path(device_of(image)).name):
        return False
    return strictpath.exists(Path("/proc/fs/ext4", device)) or any(Path("/sys/fs/btrfs").glob(f"*/devices/{device}"))


@contextmanager
def held_device(image: Path) -> Iterator[str]:
    """Yield an image's loop device, which is not freed during the block. An image must never get a second one."""
    with ExitStack() as stack:
        with _attaching:
            existing = next(stack.enter_context(closing(_open_devices(image))), None)
            device = existing.name if existing else stack.enter_context(new_device(image))
        yield device


@contextmanager
def new_device(image: Path, *, is_permanent: bool = False) -> Iterator[str]:
    """Attach a loop device. Unless it is permanent, it is freed with its last user."""
    flags = (0 if is_permanent else AUTOCLEAR) | (DIRECT_IO if _allows_direct_io(image) else 0)
    with image.open("r+b", buffering=0) as file:
        config = LOOP_CONFIG.pack(file.fileno(), SECTOR_BYTES, flags)
        while True:
            device = _free_device()
            with device.open("r+b", buffering=0) as loop_file:
                try:
                    fcntl.ioctl(loop_file, LOOP_CONFIGURE, config)
                except OSError as error:
                    if error.errno != errno.EBUSY:  # EBUSY: another process took the device first, so try the next
                        raise
                else:
                    yield str(device)
                    return


def _allows_direct_io(image: Path) -> bool:
    return mounts.type_at(image) in DIRECT_IO_FILE_SYSTEMS


def end_unsafe_direct_io(image: Path) -> None:
    """Apply the rule for direct I/O to a device that has outlived an earlier agent. Raises OSError."""
    if not _allows_direct_io(image):
        for device in _open_devices(image):
            fcntl.ioctl(device, LOOP_SET_DIRECT_IO, 0)


def _free_device() -> Path:
    """Return an unused loop device. A container's /dev lacks the devices that are newer than the container."""
    with CONTROL.open("r+b", buffering=0) as control:
        device = Path(f"/dev/loop{fcntl.ioctl(control, LOOP_CTL_GET_FREE)}")
    if not strictpath.exists(device):
        major, minor = map(int, Path("/sys/block", device.name, "dev").read_text(encoding="utf-8").split(":"))
        with suppress(FileExistsError):
            os.mknod(device, stat.S_IFBLK | 0o600, os.makedev(major, minor))
    return device


def _open_devices(image: Path) -> Generator[BinaryIO, None, None]:
    """Yield an image's loop devices as open files. The kernel cannot reassign a device while it is open."""
    status = image.stat()
    for path in Path("/dev").glob("loop[0-9]*"):
        with suppress(OSError), path.open("rb") as device:  # most have no image
            backing_file = LOOP_INFO.unpack(fcntl.ioctl(device, LOOP_GET_STATUS64, bytes(LOOP_INFO.size)))
            if backing_file == (status.st_dev, status.st_ino):
                yield device
