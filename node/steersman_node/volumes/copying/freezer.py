"""The process that freezes file systems and pods, and thaws them whatever happens to the agent.

    python freezer.py SECONDS TARGET...

A target is a mount point, or the freezer file of a cgroup. The process prints "frozen" when all are frozen. It thaws
them when its standard input closes (as it does when the agent dies), when it gets a signal, or after SECONDS (0: no
limit). It exits with 0 only in the first case. It imports only the standard library, so that it starts at once.

Several of these processes can freeze one cgroup. Each holds a shared lock on its file, and the last one thaws it.
"""

from __future__ import annotations

import errno
import fcntl
import os
import signal
import sys
import time
from contextlib import ExitStack, suppress
from pathlib import Path

FIFREEZE, FITHAW = 0xC0045877, 0xC0045878  # linux/fs.h
CGROUP_V1, CGROUP_V2 = "freezer.state", "cgroup.freeze"
GONE = (errno.ENOENT, errno.ENODEV)  # the pod has just stopped
POLL_S, POLLS = 0.002, 15000  # how often, and how many times, to check whether a cgroup is frozen
TOO_LONG = 3  # the exit code after SECONDS
SIGNALS = (signal.SIGALRM, signal.SIGHUP, signal.SIGINT, signal.SIGTERM)


def thaw(target: Path) -> None:
    """Thaw a target, unless it is gone or not frozen. Raises OSError."""
    try:
        if target.name in (CGROUP_V1, CGROUP_V2):
            target.write_text("THAWED" if target.name == CGROUP_V1 else "0")
        else:
            _ioctl(target, FITHAW)
    except OSError as error:
        if error.errno not in (*GONE, errno.EINVAL):
            raise


def thaw_unless_locked(target: Path) -> None:
    """Thaw a cgroup, unless another of these processes keeps it frozen. Raises OSError."""
    with suppress(FileNotFoundError, BlockingIOError), target.open("rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        thaw(target)


def _freeze_cgroup(target: Path) -> None:
    state, frozen = (target, "FROZEN") if target.name == CGROUP_V1 else (target.with_name("cgroup.events"), "frozen 1")
    for _ in range(POLLS):
        try:
            target.write_text("FROZEN" if target.name == CGROUP_V1 else "1")
            if frozen in state.read_text():
                return
        except OSError as error:
            if error.errno not in GONE:
                raise
            return
        time.sleep(POLL_S)
    raise OSError(f"the processes of {target.parent} do not stop")


def _ioctl(mount_point: Path, request: int) -> None:
    handle = os.open(mount_point, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.ioctl(handle, request, 0)
    finally:
        os.close(handle)


def _freeze(target: Path, undo: ExitStack) -> None:
    if target.name in (CGROUP_V1, CGROUP_V2):
        undo.callback(thaw_unless_locked, target)
        with suppress(FileNotFoundError):
            fcntl.flock(undo.enter_context(target.open("rb")), fcntl.LOCK_SH)
            _freeze_cgroup(target)
        return
    try:
        _ioctl(target, FIFREEZE)
    except OSError as error:
        if error.errno != errno.EBUSY:  # a backup hook has frozen it, and will thaw it
            raise OSError(f"{target} cannot be frozen: {error.strerror}") from None
    else:
        undo.callback(thaw, target)


def main(seconds: int, targets: list[Path]) -> None:
    """Freeze the targets, wait, and thaw them.

    Signals are blocked except while waiting, so that none interrupts freezing or thawing halfway.
    """

    def interrupt(number: int, _frame: object) -> None:
        signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
        sys.exit(TOO_LONG if number == signal.SIGALRM else "interrupted")

    signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
    for number in SIGNALS:
        signal.signal(number, interrupt)
    with ExitStack() as undo:
        for target in targets:
            _freeze(target, undo)
        signal.alarm(seconds)
        print("frozen", flush=True)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, SIGNALS)
        sys.stdin.read()
        signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)


if __name__ == "__main__":
    try:
        main(int(sys.argv[1]), [Path(target) for target in sys.argv[2:]])
    except OSError as failure:
        sys.exit(str(failure))
