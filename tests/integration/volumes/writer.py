"""A program that changes a volume in every way that it can. As a script, it runs until it is killed."""

from __future__ import annotations

import mmap
import os
import random
import shutil
import stat
import struct
import sys
from contextlib import suppress
from pathlib import Path

NAMES = ("a", "b", "c", "d e", "\udcff\n")
SECRET = b"this is outside the volume"
PAGE = mmap.PAGESIZE
ACL_ENTRIES = ((1, 7, -1), (2, 5, 70), (4, 5, -1), (16, 5, -1), (32, 0, -1))
ACL = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in ACL_ENTRIES)
DATABASE = "database"  # its first and its last eight bytes count the changes
DATABASE_BYTES = 16 << 20


def make_outside(directory: Path, depth: int = 2) -> None:
    """Create the place to which the writer's links lead. It has a secret under names that the volume has too."""
    directory.mkdir()
    for name in NAMES:
        if depth and name == NAMES[0]:
            make_outside(directory / name, depth - 1)
        else:
            (directory / name).write_bytes(SECRET)


class Writer:
    """Makes random changes below `root`. A change that the file system refuses is none."""

    def __init__(self, root: Path, outside: Path, seed: int) -> None:
        self._root = root
        self._outside = outside
        self._rng = random.Random(seed)
        self._maps: list[mmap.mmap] = []
        self._changes = [getattr(self, name) for name in dir(self) if name.startswith("_do_")]

    def change(self) -> None:
        with suppress(OSError, IndexError, ValueError):
            self._rng.choice(self._changes)()

    def fill(self) -> None:
        for _ in range(12):
            for change in (self._do_mkdir, self._do_create, self._do_create, self._do_map, self._do_write_mapped):
                with suppress(OSError, IndexError, ValueError):
                    change()
            self.change()

    def _paths(self, *kinds: int) -> list[Path]:
        paths = []
        for parent, directories, others in os.walk(self._root):
            paths += [Path(parent, name) for name in (*directories, *others) if name != DATABASE]
        return sorted(path for path in paths if not kinds or stat.S_IFMT(path.lstat().st_mode) in kinds)

    def _any(self, *kinds: int) -> Path:
        return self._rng.choice(self._paths(*kinds))

    def _place(self) -> Path:
        return self._rng.choice([self._root, *self._paths(stat.S_IFDIR)]) / self._rng.choice(NAMES)

    def _vacated(self) -> Path:
        """Return a name that a file or a directory has just had."""
        path = self._any()
        path.rename(self._root / f"moved-{self._rng.randrange(10**6)}")
        return path

    def _do_create(self) -> None:
        with self._place().open("xb") as file:
            file.seek(self._rng.choice((0, 0, 1 << 20)))
            file.write(self._rng.randbytes(self._rng.choice((0, 1, 2 * PAGE, 600_000))))

    def _do_mkdir(self) -> None:
        self._place().mkdir()

    def _do_overwrite_and_keep_times(self) -> None:
        path = self._any(stat.S_IFREG)
        status = path.stat()
        with path.open("r+b") as file:
            file.seek(self._rng.randrange(status.st_size))
            file.write(self._rng.choice((b"\0", self._rng.randbytes(1))))
        os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns))

    def _do_truncate(self) -> None:
        """Growing again leaves a hole where there was data. Mapped pages stay."""
        path = self._any(stat.S_IFREG)
        os.truncate(path, PAGE)
        os.truncate(path, self._rng.choice((PAGE, 700_000, 2 << 20)))

    def _do_map(self) -> None:
        with self._any(stat.S_IFREG).open("r+b") as file:
            self._maps = [*self._maps[-20:], mmap.mmap(file.fileno(), PAGE)]

    def _do_write_mapped(self) -> None:
        for page in self._rng.sample(self._maps, min(3, len(self._maps))):
            page[self._rng.randrange(PAGE)] = self._rng.randrange(256)

    def _do_rename(self) -> None:
        self._any().rename(self._place())

    def _do_link(self) -> None:
        os.link(self._any(stat.S_IFREG, stat.S_IFIFO, stat.S_IFLNK), self._place(), follow_symlinks=False)

    def _do_swap_in_link(self) -> None:
        self._vacated().symlink_to(self._rng.choice((self._outside, self._outside / NAMES[1])))

    def _do_swap_in_fifo(self) -> None:
        os.mkfifo(self._vacated())

    def _do_swap_in_endless_device(self) -> None:
        os.mknod(self._vacated(), stat.S_IFCHR | 0o600, Path("/dev/zero").stat().st_rdev)

    def _do_change_type(self) -> None:
        """The new file usually gets the inode number of the old one."""
        path = self._any()
        if stat.S_ISDIR(path.lstat().st_mode):
            shutil.rmtree(path)
            path.write_bytes(b"file")
        else:
            path.unlink()
            path.mkdir()

    def _do_delete(self) -> None:
        self._any().unlink()

    def _do_set_owner_and_mode(self) -> None:
        path = self._rng.choice([self._root, *self._paths(stat.S_IFREG, stat.S_IFDIR)])
        os.chown(path, self._rng.randrange(3), self._rng.randrange(3))
        path.chmod(self._rng.choice((0o555, 0o4700, 0o2770)))

    def _do_set_attribute(self) -> None:
        path = self._rng.choice([self._root, *self._paths(stat.S_IFREG, stat.S_IFDIR)])
        attributes = {
            "user.note": self._rng.randbytes(4),
            "system.posix_acl_access": ACL,
            "system.posix_acl_default": ACL,
        }
        name = self._rng.choice(list(attributes))
        if name in os.listxattr(path):
            os.removexattr(path, name)
        else:
            os.setxattr(path, name, attributes[name])


def counters_in(root: Path) -> list[int]:
    """The first one is ahead by at most 1 at any moment."""
    content = (root / DATABASE).read_bytes()
    return [int.from_bytes(counter, "little") for counter in (content[:8], content[-8:])]


def main(root: Path, outside: Path, seed: int) -> None:
    writer = Writer(root, outside, seed)
    writer.fill()
    with (root / DATABASE).open("w+b", buffering=0) as file:
        file.write(b"x" * DATABASE_BYTES)
        counters = memoryview(mmap.mmap(file.fileno(), 0)).cast("Q")
    counters[0] = counters[-1] = 0
    print("running", flush=True)
    while True:
        writer.change()
        counters[0] += 1
        counters[-1] += 1


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]), int(sys.argv[3]))
