"""Runs a job in a forked process that can harm nothing, and ends it when it loops or hangs.

A mutant of the code that erases volumes may erase anything. So the process sees all file systems read-only, except for
its own empty /run. Its parent must run in a closed network, which also hides all other processes.

No limit counts wall time, because a busy machine would then make a surviving mutant look caught. A loop is ended by
its CPU time, and a hang by the time in which neither the process nor its children wanted to run.
"""

from __future__ import annotations

import json
import os
import resource
import select
import signal
import subprocess
import sys
import tempfile
import traceback
import uuid
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from steersman_common.volumes.mountpoints import unescaped
from steersman_node.host import mounts

POLL_S: Final = 0.25
IDLE_LIMIT_S: Final = 20.0  # between two messages of a job
MEMORY_BYTES: Final = 4 << 30
DISK_BYTES: Final = 2 << 30

Send = Callable[[Any], None]


def limit_cpu(seconds: float) -> None:
    """Have the kernel kill this process after so much further CPU time."""
    signal.setitimer(signal.ITIMER_PROF, seconds)


def run(job: Callable[[Send], None]) -> list[Any]:
    """Run a job, and return what it sent before it ended or was killed. Raises RuntimeError if it did not start."""
    scratch = f"mutant-{uuid.uuid4().hex[:12]}"
    reading, writing = os.pipe()
    sys.stdout.flush()
    if (pid := os.fork()) == 0:
        _serve(job, writing, scratch)
    os.close(writing)
    try:
        lines = b"".join(_output(pid, reading)).split(b"\n")[:-1]
    finally:
        with suppress(ProcessLookupError):
            os.killpg(pid, signal.SIGKILL)
        os.waitpid(pid, 0)
        os.close(reading)
        _detach_disks(scratch)
    if not lines:
        raise RuntimeError("the sandbox did not start; it needs root, and --privileged in a container")
    return [json.loads(line) for line in lines[1:]]


def _serve(job: Callable[[Send], None], pipe: int, scratch: str) -> None:
    def send(message: Any) -> None:
        os.write(pipe, json.dumps(message).encode() + b"\n")

    try:
        os.setpgid(0, 0)
        _confine(scratch)
        send("confined")
        job(send)
    except BaseException:
        traceback.print_exc()
    finally:
        os._exit(0)


def _confine(scratch: str) -> None:
    mounts.unshare(mounts.CLONE_NEWNS)
    mounts.mount("none", "/", flags=mounts.MS_REC | mounts.MS_PRIVATE)
    for point in [unescaped(fields[4]) for fields in mounts.table()]:
        try:
            mounts.mount("none", point, flags=mounts.MS_REMOUNT | mounts.MS_BIND | mounts.MS_RDONLY)
        except OSError:
            if os.access(point, os.W_OK):  # otherwise another mount hides it
                raise
    mounts.mount_tmpfs(Path("/run"), f"size={DISK_BYTES}")  # this also hides the sockets of daemons
    os.environ["TMPDIR"] = tempfile.tempdir = f"/run/{scratch}"
    Path(tempfile.tempdir).mkdir()
    resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES, MEMORY_BYTES))
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))


def _output(pid: int, pipe: int) -> Iterator[bytes]:
    idle_s = 0.0
    while idle_s < IDLE_LIMIT_S:
        if select.select([pipe], [], [], POLL_S)[0]:
            if not (data := os.read(pipe, 1 << 16)):
                return
            idle_s = 0.0
            yield data
        elif not _wants_to_run(pid):
            idle_s += POLL_S


def _wants_to_run(pid: int) -> bool:
    """Return whether a thread of the process or of a descendant runs, or waits for a core or a disk."""
    for thread in Path(f"/proc/{pid}/task").glob("*"):
        with suppress(OSError):
            if (thread / "stat").read_text().rpartition(") ")[2][0] in "RD":
                return True
            if any(_wants_to_run(int(child)) for child in (thread / "children").read_text().split()):
                return True
    return False


def _detach_disks(scratch: str) -> None:
    """Free the loop devices that a killed test has left. They belong to no namespace."""
    for backing_file in Path("/sys/block").glob("loop*/loop/backing_file"):
        with suppress(OSError):
            if f"/{scratch}/" in backing_file.read_text():
                subprocess.run(["losetup", "--detach", f"/dev/{backing_file.parts[3]}"], check=False)
