"""Drains containers' output while no agent runs. Otherwise a container would block once its pipe is full.

Each agent starts a standby process. At first it is only a shell, which needs almost no memory. When the agent exits,
the shell's standard input closes, and it runs `main`.

If a new agent starts within `PAUSE_S`, the standby exits. Otherwise it takes the agent's lock, writes its PID into the
lock file, and runs a `LogWriter`. The next agent stops the standby before it reads the pipes.
"""

from __future__ import annotations

import fcntl
import logging
import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from steersman._children import module_command
from steersman_common.process.limits import allow_all_open_files

if TYPE_CHECKING:
    from steersman_node.runtime.interface import Stream

log = logging.getLogger("node.runtime.stdio.standby")

PAUSE_S: Final = 3.0  # how long to wait for a new agent; a container's pipe holds 1 MiB meanwhile
POLL_S: Final = 1.0  # how often the standby checks whether it is still needed
HOLDER_BYTES: Final = 20  # the fixed size of the lock file
AGENT: Final = 0  # written to the lock file instead of a pid while an agent holds it
LOG: Final = "log"  # the name of the link to a container's log file, beside its pipes


def start(data_dir: Path) -> None:
    """Start a standby process that waits for this agent to exit. The agent continues even if this fails."""
    read_end, _write_end = os.pipe()  # only this process has the write end, so the pipe closes when it exits
    reader = module_command("steersman_node.runtime.stdio.standby", str(data_dir.absolute()))
    # With `setsid --fork`, the standby is not our child, so we need not reap it.
    argv = ["setsid", "--fork", "sh", "-c", 'read -r _; exec "$@"', "steer-standby", *reader]
    try:
        subprocess.run(argv, stdin=read_end, cwd="/", check=True)
    except (OSError, subprocess.SubprocessError) as error:
        log.warning("container output will not be collected while the agent is stopped: %s", error)
    os.close(read_end)


def lock(data_dir: Path) -> int:
    """Lock the data directory for this agent, stopping a standby process. The lock lasts while the descriptor is open.

    Raises:
        BlockingIOError: another agent holds the lock.
    """
    lock_fd = os.open(data_dir / "lock", os.O_RDWR | os.O_CREAT, 0o644)
    try:
        fcntl.flock(lock_fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        standby = int(os.pread(lock_fd, HOLDER_BYTES, 0) or AGENT)
        if standby == AGENT:
            os.close(lock_fd)
            raise
        os.kill(standby, signal.SIGTERM)
        fcntl.flock(lock_fd, fcntl.LOCK_EX)
    _write_holder(lock_fd, AGENT)
    return lock_fd


def _write_holder(lock_fd: int, holder: int) -> None:
    """Write the standby's pid into the lock file. The length is fixed, so that this works on a full disk."""
    with suppress(OSError):
        os.pwrite(lock_fd, f"{holder:<{HOLDER_BYTES}}".encode(), 0)


def main() -> None:
    """Read from shortly after an agent's exit until the next agent starts."""
    data_dir = Path(sys.argv[1])
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    signal.sigtimedwait([signal.SIGTERM], PAUSE_S)
    with suppress(BlockingIOError, FileNotFoundError):  # there is an agent, or the node has left the cluster
        lock_fd = os.open(data_dir / "lock", os.O_RDWR)
        fcntl.flock(lock_fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        _write_holder(lock_fd, os.getpid())
        _read(data_dir)


def _read(data_dir: Path) -> None:
    """Copy containers' output to their log files until SIGTERM arrives or the node's data directory is removed."""
    from steersman.clock import SystemClock  # noqa: PLC0415
    from steersman_common.process import logs  # noqa: PLC0415
    from steersman_node.runtime.stdio.logs import LogWriter  # noqa: PLC0415 - most standby processes exit before they need it

    logs.setup()
    allow_all_open_files()
    homes = list((data_dir / "runtime" / "containers").iterdir())
    if not homes:
        return
    writer = LogWriter(SystemClock())
    writer.start()
    streams: tuple[Stream, ...] = ("stdout", "stderr")
    for home in homes:
        with suppress(OSError):  # the container has exited, or has no log file
            log_path = str((home / LOG).readlink())
            writer.open(home.name, log_path, {s: home / s for s in streams if (home / s).is_fifo()})
    while _is_needed(data_dir / "lock") and signal.sigtimedwait([signal.SIGTERM], POLL_S) is None:
        pass
    writer.stop()


def _is_needed(lock: Path) -> bool:
    """Return False if an agent wants to take over. It empties the lock file on each attempt."""
    return lock.exists() and lock.stat().st_size > 0


if __name__ == "__main__":
    main()
