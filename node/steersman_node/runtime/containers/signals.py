"""Parses signal names, and signals a container's processes directly, which avoids running runc."""

from __future__ import annotations

import os
import re
import signal
from contextlib import suppress
from pathlib import Path

from steersman_node.host import syscalls

KILL = int(signal.SIGKILL)


def number_of(name: str) -> int:
    """Parse a StopSignal such as "SIGTERM", "TERM", "15" or "SIGRTMIN+3". An empty or unknown name means SIGTERM."""
    match = re.fullmatch(r"(?:SIG)?([A-Z0-9]*?)(?:([+-]\d+))?", name.upper())
    word, offset = match.groups() if match else ("", None)
    if word.isdigit():
        return int(word)
    try:
        number = int(signal.Signals[f"SIG{word}"]) + int(offset or 0)
    except KeyError:
        return int(signal.SIGTERM)
    return number if 0 < number <= signal.SIGRTMAX else int(signal.SIGTERM)


def canonical_name(name: str) -> str:
    """Return a StopSignal as Kubernetes spells it, or "" for a number that is no signal."""
    number = number_of(name)
    if signal.SIGRTMIN < number < signal.SIGRTMAX:
        above, below = number - signal.SIGRTMIN, signal.SIGRTMAX - number
        return f"SIGRTMIN+{above}" if above <= below else f"SIGRTMAX-{below}"
    return next((known.name for known in signal.Signals if known == number), "")


def is_ignored(pid: int, number: int) -> bool:
    """Whether a process is certain to do nothing about a signal, as `sleep` does when it is a container's PID 1.

    The kernel discards a signal to PID 1 that is neither caught nor blocked. Init programs such as tini block it and call
    sigtimedwait, which hides the block. So only a single thread that sleeps in another call counts.
    """
    process = Path(f"/proc/{pid}")
    try:
        before = (process / "wchan").read_text()
        lines = (process / "status").read_text(errors="replace").splitlines()
        sleeps_in = (process / "wchan").read_text()
    except OSError:
        return False
    if number < 1 or sleeps_in != before or sleeps_in in ("", "0") or "sigtimedwait" in sleeps_in:
        return False
    status = {name: value.split() for name, _, value in (line.partition(":") for line in lines)}
    is_init = status.get("NSpid", [])[-1:] == ["1"]
    noticed = int(status["SigCgt"][0], 16) | int(status["SigBlk"][0], 16)
    return is_init and status["Threads"] == ["1"] and not noticed >> (number - 1) & 1


def send(pid: int, container_id: str, number: int) -> bool:
    """Signal a process if its cgroup shows that it still belongs to the container. Return whether it was signalled."""
    try:
        handle = syscalls.pidfd_open(pid)
    except OSError:
        return False
    try:
        if _belongs_to(pid, container_id):
            syscalls.pidfd_send_signal(handle, number)
            return True
    except OSError:
        pass  # the process has just exited
    finally:
        os.close(handle)
    return False


def kill_group(pid: int, container_id: str) -> None:
    """Kill the process group that a process leads, if the process still belongs to the container."""
    with suppress(OSError):  # the process has exited
        if _belongs_to(pid, container_id) and os.getpgid(pid) == pid:
            os.killpg(pid, KILL)


def _belongs_to(pid: int, container_id: str) -> bool:
    """Whether a process is in the container's cgroup. Its ID may have been reused. Raises OSError."""
    return container_id in Path(f"/proc/{pid}/cgroup").read_text()
