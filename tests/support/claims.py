"""Labs that test runs leave behind when they are killed: the next run takes them down.

A run claims each lab by a file with its name, which it keeps locked. The kernel lets go of the lock when the run ends, however it
ends: so a claim that somebody else can lock is of a lab that nobody takes down any more. Such labs are in nobody's way,
because every run names its own, but their processes would go on taking time and memory.
"""

from __future__ import annotations

import contextlib
import fcntl
from collections.abc import Iterator
from pathlib import Path

from steersman.clock import SystemEntropy
from steersman_lab import cgroups, cluster
from steersman_lab.topology import Topology

CLAIMS = Path("/run/steersman-tests")  # gone after a boot, as the labs' processes are


def own_name(kind: str) -> str:
    """A lab's name that no other run uses. `kind` is one letter."""
    return f"{kind}{SystemEntropy().token(6)}"


class Claim:
    """A lab of this run."""

    def __init__(self, name: str) -> None:
        CLAIMS.mkdir(exist_ok=True)
        fresh = CLAIMS / f".{name}"
        self._file = fresh.open("w")
        fcntl.flock(self._file, fcntl.LOCK_EX)
        self._path = fresh.rename(CLAIMS / name)  # only now others see it, and find it locked

    def release(self) -> None:
        """The lab is down. Idempotent."""
        self._path.unlink(missing_ok=True)
        self._file.close()


@contextlib.contextmanager
def own_cgroup(kind: str) -> Iterator[str]:
    """A new cgroup for other servers than a lab's. It is named and claimed like a lab, so the next run clears it, too."""
    clear_abandoned()
    name = own_name(kind)
    claim, group = Claim(name), Topology(name).cgroup
    try:
        cgroups.create(group, everywhere=True)
        yield group
    finally:
        cluster.down(name, lambda _: None)
        claim.release()


def clear_abandoned() -> None:
    """Take down the labs of runs that are no more. Raises LabError when one cannot be."""
    for path in sorted(CLAIMS.glob("[a-z]*")):
        with contextlib.suppress(FileNotFoundError, BlockingIOError), path.open() as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            cluster.down(path.name, lambda _: None)
            path.unlink()
