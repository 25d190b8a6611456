"""Stops writes to volumes while they are copied, by freezing their file systems or their pods.

Nothing stays frozen. A separate process (`freezer`) does the freezing, and thaws when the agent dies or a time limit
passes. If that process is killed, the agent thaws. If both are killed, the next agent thaws all pods, and the file
systems that are listed in a file in the directory `notes`.

Pauses of one pod may overlap. It runs again when the last one ends. `PAUSES` tells the pods' workers about them.
"""

from __future__ import annotations

import math
import subprocess
import sys
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

from steersman._files import write_atomically
from steersman.clock import SystemClock
from steersman_common import strictpath
from steersman_node.volumes.copying import freezer
from steersman_node.volumes.copying.pauses import Pauses

NOTE_PREFIX: Final = ".frozen-"
HELD_NOTE: Final = (
    f"{NOTE_PREFIX}held"  # lists the containers that stay paused for the next agent (`steersman_node.pressure.pausing`)
)
CGROUP_ROOT: Final = Path("/sys/fs/cgroup")
_clock = SystemClock()
PAUSES: Final = Pauses(_clock)
_frozen: list[Path] = []  # by this agent

Check = Callable[[], None]


class TooLongError(OSError):
    """The writes have resumed, because their time limit has passed."""


def is_frozen(target: Path) -> bool:
    """Whether this agent has stopped the writes to a target on purpose, or is `about_to_freeze` it."""
    return target in _frozen


@contextmanager
def about_to_freeze(mount_point: Path) -> Iterator[None]:
    """Tell those who wait for a volume's lock that the block holds it for a copy, and not because a disk hangs."""
    _frozen.append(mount_point)
    try:
        yield
    finally:
        _frozen.remove(mount_point)


def cgroup_target(cgroup: str) -> Path | None:
    """The target that freezes all processes of a cgroup. None: the cgroup does not exist, or has no freezer."""
    relative = cgroup.lstrip("/")
    candidates = (CGROUP_ROOT / "freezer" / relative / freezer.CGROUP_V1, CGROUP_ROOT / relative / freezer.CGROUP_V2)
    return next(filter(strictpath.exists, candidates), None)


@contextmanager
def frozen(
    mount_points: Sequence[Path],
    notes: Path,
    limit_s: int = 0,
    *,
    pausing: Collection[str] = (),
    waiting: Collection[str] = (),
) -> Iterator[Check]:
    """Pause pods and freeze file systems, for at most `limit_s` seconds (0: no limit).

    `pausing` has the cgroups to pause, and `waiting` those of the pods that use the file systems. Yields a function that
    raises OSError once the writes have resumed.

    Raises:
        TooLongError: the limit passed before the block ended.
        OSError: a target cannot be frozen, or was thawed for another reason.
    """
    with ExitStack() as stack:
        if mount_points:
            notes.mkdir(parents=True, exist_ok=True)
            note = notes / f"{NOTE_PREFIX}{mount_points[-1].parent.name}-{mount_points[-1].name}"
            write_atomically(note, "\n".join(map(str, mount_points)))
            stack.callback(note.unlink, missing_ok=True)
        # From here on no container starts, so a pod that has no cgroup yet cannot write.
        stack.enter_context(PAUSES.recording({_uid_of(Path(cgroup)): None for cgroup in (*pausing, *waiting)}))
        pods = [target for cgroup in sorted(pausing) if (target := cgroup_target(cgroup))]
        stack.enter_context(PAUSES.recording({_uid_of(target.parent): target for target in pods}))
        targets = [*pods, *mount_points]  # pods first: a process that waits for a frozen file system cannot be paused
        yield stack.enter_context(_freezer(targets, limit_s)) if targets else lambda: None


@contextmanager
def _freezer(targets: Sequence[Path], limit_s: int) -> Iterator[Check]:
    command = (sys.executable, "-I", "-S", "-B", freezer.__file__, str(limit_s), *map(str, targets))
    pipe = subprocess.PIPE
    deadline = _clock.monotonic() + (limit_s or math.inf)  # earlier than the process's own, whose exit is seen too late
    too_long = TooLongError(f"the copy took longer than the {limit_s} s that writes may be frozen")
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True, start_new_session=True) as process:
        assert process.stdout is not None

        def check() -> None:
            if _clock.monotonic() >= deadline:
                raise too_long
            if process.poll() is not None:
                raise OSError("the volumes have been thawed")

        _frozen.extend(targets)
        try:
            if process.stdout.readline():
                yield check
        finally:
            for target in targets:
                _frozen.remove(target)
            _, reason = process.communicate()
            if process.returncode < 0:
                _thaw_abandoned(targets)
            # These errors replace one from the block, which may have failed only because the writes resumed.
            if process.returncode == freezer.TOO_LONG:
                raise too_long
            if process.returncode:
                raise OSError(reason.strip() or "the process that froze the volumes was killed")


def thaw(notes: Path) -> None:
    """Thaw the file systems that an earlier agent froze."""
    for note in notes.glob(f"{NOTE_PREFIX}*"):
        if note.name == HELD_NOTE:
            continue
        _thaw_abandoned([Path(line) for line in note.read_text().splitlines()])
        note.unlink()


def resume_pods(cgroup_parent: str) -> None:
    """Thaw the pods that an earlier agent paused."""
    parent = cgroup_parent.strip("/")
    patterns = (f"freezer/{parent}/pod*/{freezer.CGROUP_V1}", f"{parent}/pod*/{freezer.CGROUP_V2}")
    for pattern in patterns:
        _thaw_abandoned(list(CGROUP_ROOT.glob(pattern)))


def _thaw_abandoned(targets: Sequence[Path]) -> None:
    for target in reversed(targets):
        with suppress(OSError, ValueError):  # a power cut can leave a note full of zeros
            if _is_cgroup(target):
                freezer.thaw_unless_locked(target)
            else:
                freezer.thaw(target)


def _is_cgroup(target: Path) -> bool:
    return target.name in (freezer.CGROUP_V1, freezer.CGROUP_V2)


def _uid_of(cgroup: Path) -> str:
    return cgroup.name.removeprefix("pod")
