"""The test's process, which starts envtest's programs: reports to its user, and cleanup after it is killed."""

from __future__ import annotations

import os
import signal
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final, TextIO

CHECK_PERIOD_S: Final = 0.25  # between checks that the test is still running
TEMPORARY_PREFIX: Final = "k8s_test_framework_"  # of the directories that envtest creates, and deletes in Stop()
APPEND_TIMEOUT_S: Final = 3600  # the longest wait for a log file's other writers, one of which may be a daemon

# Prints a line when a process has ended, which closes its stderr.
_APPEND_LATER: Final = """
import os, sys, time
_, pid, timeout_s, line = sys.argv
deadline = time.monotonic() + int(timeout_s)
while os.path.exists(f"/proc/{pid}/fd/2") and time.monotonic() < deadline:
    time.sleep(0.05)
sys.stdout.write(line)
"""


class Parent:
    """The process that has started this one."""

    def __init__(self, pid: int) -> None:
        self._pid = pid

    @property
    def is_running(self) -> bool:
        return os.getppid() == self._pid

    def tell(self, message: str) -> None:
        """Print a message. envtest discards our output by default, so it then goes where the user looks."""
        line = f"steer envtest: {message}\n"
        sys.stderr.write(line)
        sys.stderr.flush()
        if not os.path.samestat(os.fstat(sys.stderr.fileno()), Path(os.devnull).stat()):
            return
        signal.signal(signal.SIGTTOU, signal.SIG_IGN)  # envtest has put us in a background process group
        with suppress(OSError), _open(Path("/dev/tty")) as terminal:
            terminal.write(line)
            return
        for pid in self._reporters():
            with suppress(OSError):
                _write_to_stderr_of(pid, line)
                return

    def _reporters(self) -> list[int]:
        """Return the processes whose stderr may reach the user, best first. `go test` hides that of a passing test."""
        with suppress(OSError):
            runner = _parent_of(self._pid)
            output = _stderr_of(runner)
            if Path(f"/proc/{runner}/comm").read_bytes() == b"go\n" and (output.is_fifo() or output.is_file()):
                return [runner, self._pid]
        return [self._pid]


def _write_to_stderr_of(pid: int, line: str) -> None:
    """Add a line to another process's stderr. Raises OSError.

    After `2>FILE`, that process and its parents write at a position of their own, and would overwrite the line. So a
    small process appends it when they have ended.
    """
    import subprocess  # noqa: PLC0415 - etcd must start within envtest's first poll

    with _open(_stderr_of(pid)) as output:
        if not _stderr_of(pid).is_file() or _appends(pid):
            output.write(line)
            return
        arguments = (str(_last_writer(pid)), str(APPEND_TIMEOUT_S), line)
        subprocess.Popen(
            (sys.executable, "-I", "-S", "-c", _APPEND_LATER, *arguments),
            stdin=subprocess.DEVNULL,
            stdout=output,
            cwd="/",
            start_new_session=True,
        )


def _last_writer(pid: int) -> int:
    """Return the outermost of a process and its ancestors that share its stderr."""
    with suppress(OSError):
        while _stderr_of(parent := _parent_of(pid)).samefile(_stderr_of(pid)):
            pid = parent
    return pid


def _appends(pid: int) -> bool:
    """Return whether a process has opened its stderr as `2>>FILE` does."""
    flags = Path(f"/proc/{pid}/fdinfo/2").read_text().partition("flags:")[2].split()[0]
    return bool(int(flags, 8) & os.O_APPEND)


def _parent_of(pid: int) -> int:
    return int(Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[1])


def _stderr_of(pid: int) -> Path:
    return Path(f"/proc/{pid}/fd/2")


def _open(path: Path) -> TextIO:
    return os.fdopen(os.open(path, os.O_WRONLY | os.O_APPEND | os.O_NONBLOCK | os.O_NOCTTY), "w")


def delete_temporary(*directories: Path) -> None:
    """Delete those directories that envtest would have deleted, had the test not been killed."""
    import shutil  # noqa: PLC0415 - etcd must start within envtest's first poll

    for directory in directories:
        if directory.name.startswith(TEMPORARY_PREFIX):
            shutil.rmtree(directory, ignore_errors=True)
