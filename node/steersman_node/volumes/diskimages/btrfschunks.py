"""Reads and changes where a mounted Btrfs file system may write in its image. Everything blocks, and raises OSError.

Btrfs writes only into its chunks and its superblocks, and takes a new chunk from the lowest range that fits. With mixed
block groups, it never deletes an empty chunk by itself. The numbers are from linux/btrfs.h and linux/btrfs_tree.h.
"""

from __future__ import annotations

import errno
import fcntl
import os
import struct
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from steersman_common import strictpath
from steersman_node.host.commands import run
from steersman_node.volumes.diskimages.diskimage import MEBIBYTE

SYSFS: Final = Path("/sys/fs/btrfs")
LAST_SUPERBLOCK: Final = range(256 << 30, (256 << 30) + 4096)  # the other two are within the smallest size of a resize
LARGEST_CHUNK: Final = 1 << 30
SMALL_CHUNK: Final = 256 * MEBIBYTE  # the smallest size that can be asked for
SYSTEM_BYTES: Final = 5 * MEBIBYTE  # the start of an image and its system chunk, which never hold files
USED_COUNTERS: Final = ("bytes_used", "bytes_may_use", "bytes_reserved", "bytes_pinned", "bytes_readonly")

RESIZE: Final = 0x50009403
TREE_SEARCH: Final = 0xD0009411
DEV_INFO: Final = 0xD000941E
FS_INFO: Final = 0x8400941F
BALANCE_CTL: Final = 0x40049421
BALANCE_CANCEL: Final = 2
ARGUMENT_BYTES: Final = 4096
DEVICE_ID: Final = 1
DEVICE_TREE: Final = 4
DEVICE_EXTENT: Final = 204
MAX_KEY: Final = 2**64 - 1
# btrfs_ioctl_search_key: the tree; the lowest and highest object, offset, transaction and type; the number of items.
SEARCH_KEY: Final = struct.Struct("=Q2Q2Q2Q2II36x")
SEARCH_RESULT: Final = struct.Struct("=16xQ8x24xQ16x")  # a search header and a btrfs_dev_extent: offset and length
FILE_SYSTEM_ID: Final = struct.Struct("=16x4s2s2s2s6s")  # in btrfs_ioctl_fs_info_args: the groups of a UUID
DEVICE_SIZE: Final = struct.Struct("=32xQ")  # in btrfs_ioctl_dev_info_args


class FileSystem:
    """An open file system. All changes go through `handle`, so they cannot reach the disk below its mount point."""

    def __init__(self, handle: int) -> None:
        self._handle = handle
        info = bytearray(ARGUMENT_BYTES)
        fcntl.ioctl(handle, FS_INFO, info)
        self.id = "-".join(part.hex() for part in FILE_SYSTEM_ID.unpack_from(info))
        self._allocation = SYSFS / self.id / "allocation" / "mixed"

    def is_on(self, device: str) -> bool:
        return bool(device) and strictpath.exists(SYSFS / self.id / "devices" / Path(device).name)

    def size(self) -> int:
        """Return the present size. The superblock has it only after the next commit."""
        info = bytearray(struct.pack("=Q", DEVICE_ID).ljust(ARGUMENT_BYTES, b"\0"))
        fcntl.ioctl(self._handle, DEV_INFO, info)
        return int(DEVICE_SIZE.unpack_from(info)[0])

    def used(self) -> int:
        """Return the bytes that a write cannot get. Unlike statfs, this counts writes that are still in the cache."""
        return SYSTEM_BYTES + sum(int((self._allocation / name).read_bytes()) for name in USED_COUNTERS)

    def last_chunk(self, hint: int = 0) -> range:
        """Return the part of the image that has the highest chunk. `hint` is where an earlier call has found it."""
        last, start = None, hint
        while found := self._chunks_from(start):
            last, start = found[-1], found[-1].stop
        if last is None and not hint:
            raise OSError("the kernel lists no chunks for the volume's file system")
        return last or self.last_chunk()

    def _chunks_from(self, start: int) -> list[range]:
        limits = (DEVICE_ID, DEVICE_ID, start, MAX_KEY, 0, MAX_KEY, DEVICE_EXTENT, DEVICE_EXTENT)
        search = bytearray(SEARCH_KEY.pack(DEVICE_TREE, *limits, ARGUMENT_BYTES).ljust(ARGUMENT_BYTES, b"\0"))
        fcntl.ioctl(self._handle, TREE_SEARCH, search)
        count = SEARCH_KEY.unpack_from(search)[-1]
        results = search[SEARCH_KEY.size :][: count * SEARCH_RESULT.size]
        return [range(offset, offset + length) for offset, length in SEARCH_RESULT.iter_unpack(results)]

    def chunk_size(self) -> int:
        """Return the size of the next chunk, if it has room."""
        wanted = LARGEST_CHUNK
        with suppress(FileNotFoundError):
            wanted = int((self._allocation / "chunk_size").read_bytes())
        return min(wanted, LARGEST_CHUNK, self.size() // 10)

    def prefer_small_chunks(self) -> None:
        """Keep a nearly empty chunk from taking a gigabyte of the disk. This lasts until the last unmount.

        Linux before 5.19 cannot do it. A small file system refuses it, and has small chunks anyway.
        """
        with suppress(OSError):
            (self._allocation / "chunk_size").write_text(str(SMALL_CHUNK), encoding="ascii")

    def resize(self, size: int) -> None:
        """Set the size, and commit it. Afterwards no chunk lies beyond it, not even one that was created meanwhile."""
        try:
            fcntl.ioctl(self._handle, BALANCE_CTL, BALANCE_CANCEL)  # a relocation excludes a resize, and can wait
        except OSError as error:
            if error.errno != errno.ENOTCONN:  # none is running
                raise
        request = bytearray((bytes(8) + f"{DEVICE_ID}:{size}".encode()).ljust(ARGUMENT_BYTES, b"\0"))
        if fcntl.ioctl(self._handle, RESIZE, request):
            raise OSError(errno.EBUSY, "another operation is changing the chunks of the volume's file system")

    def relocate(self, chunk: range) -> None:
        """Move a chunk's data into other chunks, and delete the chunk. Btrfs creates a new one if it needs that."""
        selection = f"devid={DEVICE_ID},drange={chunk.start}..{chunk.stop}"
        place = f"/proc/{os.getpid()}/fd/{self._handle}"
        run("btrfs", "balance", "start", f"-d{selection}", f"-m{selection}", place)


@contextmanager
def opened(mount_point: Path) -> Iterator[FileSystem]:
    handle = os.open(mount_point, os.O_RDONLY | os.O_DIRECTORY)
    try:
        yield FileSystem(handle)
    finally:
        os.close(handle)
