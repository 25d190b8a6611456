"""Packs and unpacks volumes with tar. `steersman_common.volumes.archives` defines the format."""

from __future__ import annotations

import os
import subprocess
import tempfile
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO, Final

from steersman._files import memfd_create
from steersman._streamframes import FRAME_BYTES, enlarge_pipe
from steersman_common.volumes import archives
from steersman_node.volumes.files import speciallinks
from steersman_node.volumes.files.longpaths import LongPaths
from steersman_node.volumes.files.setgid import SetgidBits

CHUNK: Final = FRAME_BYTES
ERROR_TAIL: Final = 1000  # how much of tar's error output is reported
FULL_ERRORS: Final = ("Wrote only", "No space left", "Disk quota exceeded")
# That profile lacks CAP_MKNOD and CAP_SETFCAP, which device files and file capabilities need.
APPARMOR_ADVICE: Final = "If `aa-status` on the node lists a profile for tar, run `aa-disable /usr/bin/tar` there"


@contextmanager
def packing(
    source: Path, *, block: bool = False, changed: threading.Event | None = None, names: Sequence[bytes] | None = None
) -> Iterator[Iterator[bytes]]:
    """Yield the chunks of a volume's archive. Raises OSError at the end if the archive is incomplete.

    With `changed`, files may change while they are read, and the event is set at the end if tar has noticed that.
    With `names`, it has only these entries. tar would follow a link that replaces a directory, so nothing may change.
    """
    command = archives.create_command(source, block=block) if names is None else archives.create_listed_command(source)
    inodes = {} if block else speciallinks.find(source)
    with os.fdopen(memfd_create("names"), "w+b") as name_list:
        name_list.writelines(name + b"\0" for name in names or ())
        name_list.seek(0)
        with _tar(command, changed, name_list) as (_, output):
            yield speciallinks.linked(output, inodes, CHUNK) if inodes else iter(lambda: output.read(CHUNK), b"")


@contextmanager
def reading(archive: Path) -> Iterator[Iterator[bytes]]:
    """Yield the chunks of an archive that is a file."""
    with archive.open("rb") as file:
        yield iter(lambda: file.read(CHUNK), b"")


@contextmanager
def unpacking(directory: Path, *, block: bool = False) -> Iterator[Callable[[bytes], None]]:
    """Yield a function that takes the chunks of an archive, and unpacks them into an empty directory. Raises OSError."""
    with _tar(archives.extract_command(directory, block=block)) as (tar_input, _):

        def write(data: bytes | memoryview) -> None:
            with suppress(BrokenPipeError):  # tar has reached the archive's end, or failed with an exit code
                tar_input.write(data)

        setgid_bits = SetgidBits()
        paths = LongPaths(directory, write, setgid_bits.note)
        yield paths.write
    paths.finish()
    setgid_bits.restore(directory)


@contextmanager
def _tar(
    command: Sequence[str], changed: threading.Event | None = None, source: IO[bytes] | None = None
) -> Iterator[tuple[IO[bytes], IO[bytes]]]:
    """Run tar, and yield its input, which is `source` or a pipe, and its output. Raises OSError with its messages if it fails."""
    with tempfile.TemporaryFile() as messages:
        process = subprocess.Popen(
            command,
            stdin=source or subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=messages,
            env=archives.environment(),
        )
        tar_input = source or process.stdin
        assert tar_input is not None
        assert process.stdout is not None
        enlarge_pipe((process.stdin or process.stdout).fileno())
        try:
            yield tar_input, process.stdout
        except BaseException:
            process.kill()
            raise
        finally:
            with suppress(BrokenPipeError):
                tar_input.close()
            process.stdout.close()
            process.wait()
        messages.seek(0)
        text = " ".join(messages.read(ERROR_TAIL).decode(errors="replace").split())
        if process.returncode and any(error in text for error in FULL_ERRORS):
            raise OSError(f"the data does not fit into the volume: enlarge the claim, or use a larger one ({text})")
        has_failed = process.returncode != 0
        if changed is not None and process.returncode == archives.FILES_CHANGED:
            changed.set()
            has_failed = False
        # For an extended attribute that it cannot set, tar only prints a warning.
        if has_failed or "Cannot set" in text:
            if "Operation not permitted" in text:
                text = f"{text}. {APPARMOR_ADVICE}"
            raise OSError(text or f"tar exited with {process.returncode}")
