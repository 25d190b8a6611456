"""Stops writes to volumes while they are copied, by freezing their file systems or their pods.

Nothing stays frozen. A separate process (`freezer`) does the freezing, and thaws when the agent dies or a time limit
passes. If that process is killed, the agent thaws. If both are killed, the next agent thaws the targets, which it finds
listed in a file in the directory `notes`.
"""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from node.volumes import freezer
from steersman._files import write_atomically

NOTE_PREFIX: Final = ".frozen-"
CGROUP_ROOT: Final = Path("/sys/fs/cgroup")
_frozen: list[Path] = []  # by this agent


def is_frozen(target: Path) -> bool:
    """Whether this agent has stopped the writes to a target on purpose."""
    return target in _frozen


def cgroup_target(cgroup: str) -> Path | None:
    """The target that freezes all processes of a cgroup. None: the cgroup does not exist, or has no freezer."""
    relative = cgroup.lstrip("/")
    candidates = (CGROUP_ROOT / "freezer" / relative / freezer.CGROUP_V1, CGROUP_ROOT / relative / freezer.CGROUP_V2)
    return next(filter(Path.exists, candidates), None)


@contextmanager
def frozen(targets: Sequence[Path], notes: Path, limit_s: int = 0) -> Iterator[None]:
    """Freeze mount points and cgroups in the given order, for at most `limit_s` seconds (0: no limit).

    Raises:
        OSError: a target cannot be frozen, or was thawed before the block ended.
    """
    if not targets:
        yield
        return
    notes.mkdir(parents=True, exist_ok=True)
    note = notes / f"{NOTE_PREFIX}{targets[-1].parent.name}-{targets[-1].name}"
    write_atomically(note, "\n".join(map(str, targets)))
    command = (sys.executable, "-I", "-S", "-B", freezer.__file__, str(limit_s), *map(str, targets))
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True, start_new_session=True) as process:
        assert process.stdout is not None
        _frozen.extend(targets)
        try:
            if process.stdout.readline():
                yield
        finally:
            for target in targets:
                _frozen.remove(target)
            _, reason = process.communicate()
            if process.returncode < 0:
                _thaw_noted(note)
            note.unlink(missing_ok=True)
    if process.returncode:
        raise OSError(reason.strip() or "the process that froze the volumes was killed")


def thaw(notes: Path) -> None:
    """Thaw what an earlier agent froze."""
    for note in notes.glob(f"{NOTE_PREFIX}*"):
        _thaw_noted(note)
        note.unlink()


def _thaw_noted(note: Path) -> None:
    for target in reversed(note.read_text().splitlines()):
        with suppress(OSError, ValueError):  # a power cut can leave a note full of zeros
            freezer.thaw(Path(target))
