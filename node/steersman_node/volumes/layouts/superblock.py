"""Reads the superblock of an ext4 image, and computes the sizes that e2fsprogs gives such a file system."""

from __future__ import annotations

import os
import struct
import sys
from pathlib import Path
from typing import Final, NamedTuple

from steersman_node.volumes.diskimages.diskimage import BLOCK, MEBIBYTE, in_blocks

EXT4_MAGIC: Final = 0xEF53
CLEAN: Final = 1  # state: unmounted without errors
RECOVER: Final = 4  # feature: the journal must be replayed
META_BG: Final = 0x10  # ext4 feature: the group descriptors are spread over the file system, and need no reserve
SPARSE_INODES: Final = 8192  # inodes per block group in images from earlier versions: one per four blocks
GROUP_BYTES: Final = 8 * BLOCK * BLOCK  # one block of bitmap describes a block group
LARGEST_PAGE: Final = 64 << 10  # e2fsprogs rounds a file system down to whole pages
MIN_GROUP_BLOCKS: Final = 53  # resize2fs omits a last block group unless it has this many blocks besides its tables


class Superblock(NamedTuple):
    """`ext4` is false for an image with other contents, and the other fields then mean nothing."""

    size: int  # in bytes
    clean: bool
    needs_replay: bool
    dense: bool  # it has an inode for each block, so that small files can fill it
    ext4: bool
    errors: int  # since the last full check
    limit: int  # the size for which it has room for group descriptors, in bytes
    slack: int  # an image that exceeds the file system by fewer bytes may give resize2fs nothing to add

    @property
    def is_clean(self) -> bool:
        """Whether the file system is frozen or cleanly unmounted, and has had no errors."""
        return self.ext4 and self.clean and not self.errors

    def holds(self, size: int) -> bool:
        """Whether the file system is as large as e2fsprogs makes it for `size` bytes of files."""
        return with_overhead(size, dense=self.dense) < self.size + self.slack


def journal_size(size: int) -> int:
    """Return the size of the journal in a new file system that holds `size` bytes."""
    return min(64, max(4, size // MEBIBYTE // 32)) * MEBIBYTE


def with_overhead(size: int, *, dense: bool = True) -> int:
    """Return the size of an ext4 file system that holds `size` bytes, including inodes, reserve and journal."""
    total = size + size // 50 + min(size // 50, 16 * MEBIBYTE) + journal_size(size) + 3 * MEBIBYTE
    return in_blocks(total + (total // 18 if dense else 0))


def read(image: Path) -> Superblock:
    """Read an image's ext4 superblock, which is the 1,024 bytes at offset 1,024."""
    with image.open("rb") as file:
        raw = os.pread(file.fileno(), 1024, 1024).ljust(1024, b"\0")
    (low,), (high,) = struct.unpack_from("<I", raw, 4), struct.unpack_from("<I", raw, 0x150)
    (magic, state), (features,) = struct.unpack_from("<HH", raw, 0x38), struct.unpack_from("<I", raw, 0x60)
    (blocks_per_group,) = struct.unpack_from("<I", raw, 0x20)
    (inode_bytes,) = struct.unpack_from("<H", raw, 0x58)
    (inodes_per_group,) = struct.unpack_from("<I", raw, 0x28)
    (errors,) = struct.unpack_from("<I", raw, 0x194)
    (reserved_blocks,) = struct.unpack_from("<H", raw, 0xCE)
    (descriptor_size,) = struct.unpack_from("<H", raw, 0xFE)
    needs_replay = bool(features & RECOVER)
    size = int(low | high << 32) * BLOCK
    bytes_per_block = GROUP_BYTES * BLOCK // (descriptor_size or 32)  # what one block of descriptors covers
    descriptor_blocks = -(-size // bytes_per_block) + reserved_blocks
    limit = sys.maxsize if features & META_BG else descriptor_blocks * bytes_per_block
    slack = LARGEST_PAGE
    if blocks_per_group and size % (blocks_per_group * BLOCK) == 0:  # any growth needs another block group
        slack += inodes_per_group * inode_bytes + (descriptor_blocks + MIN_GROUP_BLOCKS) * BLOCK
    return Superblock(
        size=size,
        clean=state == CLEAN and not needs_replay,
        needs_replay=needs_replay,
        dense=inodes_per_group > SPARSE_INODES,
        ext4=magic == EXT4_MAGIC,
        errors=errors,
        limit=limit,
        slack=slack,
    )
