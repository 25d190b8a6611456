"""Applies a stream of `btrfs send` to the mounted image of a failover copy. All functions block, and raise OSError."""

from __future__ import annotations

import errno
import os
import subprocess
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from steersman_common.volumes.archives import environment
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.copying.filecopy import ending_with_agent
from steersman_node.volumes.diskimages import btrfs, diskimage
from steersman_node.volumes.records import provisioned
from steersman_node.volumes.space.room import Allowance, Room


class StreamError(OSError):
    """A whole stream could not be applied."""


class ImageFullError(OSError):
    """A stream does not fit beside the copy's snapshot."""


def keep_only(top: Path, names: set[str]) -> None:
    """Delete all other snapshots, and free their space."""
    if others := btrfs.subvolumes(top) - names:
        btrfs.delete(top, others)
        btrfs.wait_for_deletions(top)


@contextmanager
def within_floor(
    volume: PersistentVolume, image: Path, chunks: Iterable[bytes], room: Room | None
) -> Iterator[Iterable[bytes]]:
    """Yield chunks that stop before a sparse image takes its disk below the floor. Raises NoRoomError."""
    if room is None or not diskimage.unallocated(image):
        yield chunks
        return
    with room.writing([image.parent], namespace=provisioned.namespace_of(volume)) as allowance:
        try:
            yield _checked(image, chunks, allowance)
        except (StreamError, ImageFullError):
            allowance.check()  # another writer may have filled the disk
            raise


def _checked(image: Path, chunks: Iterable[bytes], allowance: Allowance) -> Iterator[bytes]:
    expected = diskimage.allocated(image)
    for chunk in chunks:
        expected += len(chunk)
        allowance.check(max(0, expected - diskimage.allocated(image)))  # the rest is only in the cache
        yield chunk


def apply(top: Path, name: str, chunks: Iterable[bytes]) -> None:
    """Receive and sync the snapshot `name`. If that fails, its space is freed."""
    before = btrfs.subvolumes(top)
    try:
        _run_receive(top, chunks)
        if not btrfs.is_complete(top / name):
            raise OSError("the stream did not hold the announced snapshot")
        btrfs.sync(top)
    except OSError:
        with suppress(OSError):  # the next round tries again
            keep_only(top, before)
        raise


def _run_receive(top: Path, chunks: Iterable[bytes]) -> None:
    """`btrfs receive` trusts its stream, so it can see only the image."""
    command = ending_with_agent("btrfs", "--quiet", "receive", "--chroot", "-e", str(top))
    with tempfile.TemporaryFile() as messages:
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=messages, stderr=messages, env=environment())
        assert process.stdin is not None
        tail, is_cut = b"", False
        try:
            with suppress(BrokenPipeError):  # its exit code and its message say why
                for chunk in chunks:
                    process.stdin.write(chunk)
                    tail = (tail + chunk[-len(btrfs.STREAM_END) :])[-len(btrfs.STREAM_END) :]
                is_cut = tail != btrfs.STREAM_END
        finally:
            with suppress(BrokenPipeError):
                process.stdin.close()
            process.wait()
        if is_cut:
            raise OSError("the stream was cut before its end")
        if process.returncode:
            messages.seek(0)
            last_line = messages.read(1 << 16).decode(errors="replace").strip().rpartition("\n")[2]
            message = f"btrfs receive failed: {last_line or f'exit code {process.returncode}'}"
            if os.strerror(errno.ENOSPC) in last_line:
                raise ImageFullError(message)
            raise OSError(message) if process.returncode < 0 else StreamError(message)
