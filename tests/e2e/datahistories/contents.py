"""What pods write to volumes, and how it is recognized in a directory, a disk image and a backup's archive.

Each write has a label of its own. The file `rows` repeats the label, and the label's last word says which files the
directory `more` has.
"""

from __future__ import annotations

import io
import os
import subprocess
import tarfile
import tempfile
from contextlib import suppress
from functools import cache
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from tests.e2e.datahistories import btrfsimages

# The contents of a claim or a volume are the label of the last write, or one of these.
GONE = "(no claim)"
EMPTY = "(empty)"
WAITING = "(waits for its data)"  # the objects name data that is not there
DAMAGED = "damaged"  # begins the description of anything else
NO_DATA = frozenset((GONE, EMPTY, WAITING))
REHEARSED = "rehearsed"  # begins the label of a write in a second cluster

FILE_BYTES = 256 << 10
BLOCK_BYTES = 4096
EXT4_MAGIC, EXT4_MAGIC_OFFSET = b"\x53\xef", 1080


class Shape(NamedTuple):
    """The number of files in `more`, and the size of each."""

    files: int
    file_bytes: int


PLAIN = "plain"
SHAPES = {
    PLAIN: Shape(0, 0),
    "small": Shape(1000, 1),  # twice as large on a disk as in an archive
    "large": Shape(1, 6 << 20),
}


def shape_of(label: str) -> Shape:
    return SHAPES.get(label.rpartition("-")[2], SHAPES[PLAIN])


def directory_bytes(directory: Path, label: str) -> int:
    """How much of a disk a directory takes, without its path that is longer than PATH_MAX."""
    size = 0
    for parent, directories, files in os.walk(directory):
        directories[:] = [name for name in directories if name not in ("deep", "more")]
        size += sum(os.lstat(f"{parent}/{name}").st_blocks * 512 for name in files)
    files, file_bytes = shape_of(label)
    return size + BLOCK_BYTES + files * max(BLOCK_BYTES, file_bytes)


def block_script(label: str) -> str:
    """The same as `write_script` for a block device, which begins with the bytes of `rows`."""
    return f"head -c {FILE_BYTES} /data; yes {label} | head -c {FILE_BYTES} | dd of=/data bs=64k conv=fsync"


def write_script(label: str, *, long_path: bool) -> str:
    """The shell script that prints a volume's `rows`, and replaces its contents."""
    files, file_bytes = shape_of(label)
    commands = ["cd /data", "cat rows || true", "rm -rf more", f"yes {label} | head -c {FILE_BYTES} >rows"]
    if files:
        fill = "printf x" if file_bytes == 1 else f"yes | head -c {file_bytes}"
        commands += ["mkdir more", f"for name in $(seq {files}); do {fill} >more/$name; done"]
    if long_path:  # longer than PATH_MAX
        nest = f"mkdir up; mv deep up/{'d' * 250}; mv up deep"
        commands.append(f"if mkdir deep; then for _ in $(seq 17); do {nest}; done; fi")
    return "; ".join([*commands, "sync -f rows"])


def of_rows(rows: bytes) -> str:
    """The label that a file repeats. Every byte is compared."""
    if not rows.strip(b"\0"):
        return EMPTY
    line = rows[:40].partition(b"\n")[0] + b"\n"
    is_whole = rows == (line * (FILE_BYTES // len(line) + 1))[:FILE_BYTES]
    return line.decode().strip() if is_whole else f"{DAMAGED}: {len(rows)} bytes of {line!r}"


def _of_files(rows: bytes, sizes: list[int]) -> str:
    label = of_rows(rows)
    files, file_bytes = shape_of(label)
    return (
        label if sizes == [file_bytes] * files else f"{DAMAGED}: {label} with {len(sizes)} files of {sum(sizes)} bytes"
    )


def of_directory(directory: Path) -> str:
    rows, sizes = b"", []
    with suppress(FileNotFoundError):
        rows = (directory / "rows").read_bytes()
        with os.scandir(directory / "more") as entries:
            sizes = [entry.stat().st_size for entry in entries]
    return _of_files(rows, sizes)


def has_ext4(image: Path) -> bool:
    with image.open("rb") as file:
        return os.pread(file.fileno(), len(EXT4_MAGIC), EXT4_MAGIC_OFFSET) == EXT4_MAGIC


def of_image(image: Path) -> str:
    """The contents of a disk image that is not mounted."""
    return _of_image(image, image.stat().st_ctime_ns)


@cache
def _of_image(image: Path, _changed_at: int) -> str:
    def debugfs(request: str) -> bytes:
        return subprocess.run(["/sbin/debugfs", "-R", request, image], capture_output=True, check=False).stdout

    if btrfsimages.is_btrfs(image):
        with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
            btrfsimages.extract(image, ("rows", "more"), Path(directory))
            return of_directory(Path(directory))
    if not has_ext4(image):
        with image.open("rb") as file:
            return of_rows(file.read(FILE_BYTES))
    entries = [line.split(b"/") for line in debugfs("ls -p /more").split()]  # /inode/mode/user/group/name/size/
    return _of_files(debugfs("cat /rows"), [int(entry[6]) for entry in entries if entry[6] and entry[1] != b"0"])


def of_archive(archive: bytes) -> str:
    rows, sizes = b"", []
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        for entry in tar:
            path = PurePosixPath(entry.name)
            if str(path) == "rows":
                rows = tar.extractfile(entry).read()
            elif str(path) == "block.img":
                rows = tar.extractfile(entry).read(FILE_BYTES)
            elif str(path.parent) == "more":
                sizes.append(entry.size)
    return _of_files(rows, sizes)
