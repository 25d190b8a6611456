"""Temporary volumes beside the real ones: the copy that a backup reads, and the volume that a restore or clone fills.

They are on the same disk as their volume, so that a copy can share its blocks and a restored volume can be renamed into
place. Each is recorded in a note file, so that the next agent can delete it if this agent is killed.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from steersman._files import write_atomically
from steersman_common import strictpath
from steersman_common.kubelet.sources import ConfigError
from steersman_node.volumes.files import disks
from steersman_node.volumes.locks import KeyedLocks
from steersman_node.volumes.records import deletion

log = logging.getLogger(__name__)

NOTE_PREFIX: Final = ".staging-"
_in_use: set[Path] = set()  # the notes of the temporary volumes that this agent is using
_locks = KeyedLocks()  # by note


@contextmanager
def staged(volume_path: Path, purpose: str, notes: Path) -> Iterator[Path]:
    """Yield an unused path for a temporary volume, and delete the volume when the block ends. Raises OSError."""
    path = volume_path.with_name(f".{volume_path.name}.{purpose}")
    note = notes / f"{NOTE_PREFIX}{path.name}"
    notes.mkdir(parents=True, exist_ok=True)
    with _locks[note]:
        write_atomically(note, str(path), durable=True)
        _in_use.add(note)
    try:
        remove(path)
        yield path
    finally:
        with _locks[note]:
            _in_use.discard(note)
            _discard(note)


def remove(path: Path) -> None:
    """Delete a temporary volume. Its name starts with a dot, as no real volume's does. Raises OSError."""
    if not path.name.startswith("."):
        raise OSError(f"{path} is not a temporary volume")
    deletion.remove(path)


def sweep(notes: Path, in_directory: Callable[[Path], bool] = lambda _: True) -> bool:
    """Delete the temporary volumes that an earlier agent or a failed deletion left. Returns whether there were any."""
    has_swept = False
    for note in list(notes.glob(f"{NOTE_PREFIX}*")):
        with suppress(FileNotFoundError):
            if note in _in_use or not in_directory(Path(note.read_text()).parent):
                continue
            with _locks[note]:  # waits for another thread that is deleting it
                if note not in _in_use and strictpath.exists(note):
                    _discard(note)
                has_swept |= not strictpath.exists(note)
    return has_swept


def _discard(note: Path) -> None:
    try:
        path = Path(note.read_text())
        if note.name == f"{NOTE_PREFIX}{path.name}":  # a power cut can leave a note incomplete
            disks.check(path.parent, note.parent)
            remove(path)
            remove(path.with_name(f".{path.name}"))  # what was still being created
            note.with_name(path.name).unlink(missing_ok=True)  # the note of its layout
        note.unlink()
    except (ConfigError, OSError) as error:
        log.warning("the temporary volume noted in %s cannot be deleted: %s", note, error)
