"""Stops a lab and keeps its data, giving containers time to finish first."""

from __future__ import annotations

import os
import signal
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from steersman.clock import SystemClock
from steersman_cli.machine.progress import Progress
from steersman_lab import cgroups, cluster, hosts
from steersman_lab.topology import Topology

GRACE_S: Final = 30.0  # Kubernetes' default for a pod
POLL_S: Final = 0.05


def stop(topology: Topology, progress: Progress, *, grace: float = GRACE_S) -> bool:
    """Switch every host off; returns whether the lab was running. Raises LabError.

    Members and agents are stopped first, so that no container is restarted, and no Job counts an exit on SIGTERM as a
    success. When the lab starts again, its nodes find their pods as they would after a reboot.
    """
    cluster.check_root()
    with cluster.lab_lock(topology.name, progress):
        was_running = cluster.is_running(topology)
        for host in topology.controls:
            cgroups.signal_all(f"{topology.cgroup}/{host.name}")
        containers: list[int] = []
        for host in topology.workers:
            group = f"{topology.cgroup}/{host.name}"
            if agent := hosts.services(topology, host).get("node"):
                _send(agent, signal.SIGSTOP)  # a killed agent would be restarted
            cgroups.thaw_all(group)
            containers += _main_processes(set(cgroups.processes(group)) - set(cgroups.processes(f"{group}/host")))
        try:
            _terminate(containers, grace, progress)
        finally:  # Ctrl-C ends the wait, and must not leave agents frozen
            for host in topology.workers:  # stop the nodes before the host that serves their shared storage
                hosts.wait_empty(f"{topology.cgroup}/{host.name}")
            cluster.release(topology.name)
    return was_running


def _main_processes(pids: set[int]) -> list[int]:
    """Return the processes that the container runtime started and that react to SIGTERM.

    PID 1 of a container ignores SIGTERM unless it has a handler, so waiting for a program such as `sleep` is pointless.
    """
    main = []
    for pid in pids:
        status = _status(pid)
        if status and int(status["PPid"]) not in pids:
            handled = int(status["SigCgt"], 16) | int(status["SigBlk"], 16)
            # Tini waits in sigtimedwait, and SigBlk then omits the signal.
            waits_for_signals = "sigtimedwait" in _read(pid, "wchan")
            if handled >> (signal.SIGTERM - 1) & 1 or waits_for_signals or status["NSpid"].split()[-1] != "1":
                main.append(pid)
    return main


def _terminate(pids: list[int], grace: float, progress: Progress) -> None:
    if not pids:
        return
    progress(f"waiting up to {grace:g} s for {len(pids)} container{'s' * (len(pids) != 1)} to exit")
    for pid in pids:
        _send(pid, signal.SIGTERM)
    clock = SystemClock()
    deadline = clock.monotonic() + grace
    while pids := [pid for pid in pids if _status(pid).get("State", "Z")[0] != "Z"]:
        if clock.monotonic() >= deadline:
            progress(f"killing processes that did not exit: {', '.join(_status(pid).get('Name', '?') for pid in pids)}")
            return
        time.sleep(POLL_S)


def _send(pid: int, number: int) -> None:
    with suppress(ProcessLookupError):
        os.kill(pid, number)


def _status(pid: int) -> dict[str, str]:
    """The fields of /proc/PID/status; none when the process is gone."""
    fields = (line.partition(":") for line in _read(pid, "status").splitlines())
    return {name: value.strip() for name, _, value in fields}


def _read(pid: int, file: str) -> str:
    try:
        return Path(f"/proc/{pid}/{file}").read_text(errors="replace")
    except OSError:
        return ""
