"""Helpers for all benchmarks: a temporary lab, result rows, and a gauge of the machine's speed.

An absolute figure means little on a shared machine. So each row also has a goal, and the ratio to a peer system or to a
minimal baseline (the "floor") that was measured in the same run.
"""

from __future__ import annotations

import ctypes
import fcntl
import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass
from functools import cache
from pathlib import Path

from steersman.clock import SystemClock
from steersman_lab import cluster, hosts
from steersman_lab.topology import Topology

CLOCK = SystemClock()
STEER = str(Path(sys.executable).with_name("steer"))
BENCH_LAB = "bench"
GRPC_PORT, REST_PORT = 7643, 6643  # not the default ports, so that another lab can keep running


@dataclass(frozen=True, slots=True)
class Figure:
    """One row of results.

    `beside` names the baseline or peer. `reach` describes the goal, and `good` says whether it was met (None: not
    checked). The field names are also the keys of the JSON output.
    """

    what: str
    value: float
    unit: str
    beside: str = ""
    beside_value: float | None = None
    reach: str = ""
    good: bool | None = None

    @property
    def ratio(self) -> float | None:
        return self.value / self.beside_value if self.beside_value else None

    def line(self) -> str:
        parts = [f"{self.what:<58} {self.value:>9.2f} {self.unit:<9}"]
        if self.beside_value is not None:
            parts.append(f"{self.beside} {self.beside_value:.2f}  ratio {self.ratio:.2f}")
        if self.reach:
            mark = "" if self.good is None else ("reached" if self.good else "MISSED")
            parts.append(f"[{self.reach}] {mark}")
        return "  ".join(parts)


def show(figures: list[Figure], *, as_json: bool) -> None:
    """Print the rows, or one JSON document."""
    if as_json:
        print(json.dumps([{**asdict(f), "ratio": f.ratio} for f in figures], indent=1))
        return
    for figure in figures:
        print(figure.line(), flush=True)


def at_most(
    what: str, value: float, unit: str, limit: float, *, beside: str = "", beside_value: float | None = None
) -> Figure:
    """A row whose value, or whose ratio when it has a floor or peer, must not exceed `limit`."""
    measured = value / beside_value if beside_value else value
    reach = f"≤ {limit:g} ×" if beside_value else f"≤ {limit:g} {unit}"
    return Figure(what, value, unit, beside, beside_value, reach, measured <= limit)


@cache
def _lock_lab() -> None:
    """Lock the benchmark lab until this process exits, so that a second benchmark cannot delete it."""
    try:
        fcntl.flock(os.open("/run/steersman-bench.lock", os.O_CREAT), fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        sys.exit("bench: another benchmark is running on this machine: wait for its end")


@contextmanager
def running_lab(
    control: int,
    nodes: int,
    *,
    images: bool = True,
    control_flags: tuple[str, ...] = (),
    node_flags: tuple[str, ...] = (),
) -> Iterator[Topology]:
    """Start an offline lab for one benchmark, and delete it afterwards."""
    topology = Topology(BENCH_LAB, control, nodes, GRPC_PORT, REST_PORT, control_flags, node_flags)
    _lock_lab()
    cluster.down(BENCH_LAB, lambda _: None)
    arguments = [
        "--offline",
        "--control",
        str(control),
        "--nodes",
        str(nodes),
        "--grpc-port",
        str(GRPC_PORT),
        "--rest-port",
        str(REST_PORT),
    ]
    arguments += [f"--control-flag={flag}" for flag in control_flags]
    arguments += [f"--node-flag={flag}" for flag in node_flags]
    if not images:
        arguments.append("--no-images")
    try:
        subprocess.run(
            [STEER, "lab", "up", "--name", BENCH_LAB, *arguments], check=True, capture_output=True, text=True
        )
        yield topology
    except subprocess.CalledProcessError as error:
        print(error.stderr, file=sys.stderr)
        raise
    finally:
        cluster.down(BENCH_LAB, lambda _: None)


def client_environment(topology: Topology) -> dict[str, str]:
    """Return an environment in which the SDK and Kubernetes' clients all use the lab."""
    return {**os.environ, "KUBECONFIG": str(topology.kubeconfig), "STEERSMAN_CONFIG": str(topology.kubeconfig)}


def on_host(topology: Topology, host: str, script: str) -> str:
    """Run a shell script on a lab host; returns what it printed."""
    argv = hosts.enter_argv(topology, topology.host(host), ["sh", "-c", script])
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise RuntimeError(f"on {host}: {script[:80]!r} ended with {done.returncode}: {done.stderr.strip()[-500:]}")
    return done.stdout


def timed(work: object) -> float:
    """Seconds that `work()` takes."""
    begin = CLOCK.monotonic()
    work()  # type: ignore[operator]
    return CLOCK.monotonic() - begin


def cpu_s(pid: int) -> float:
    """Return the CPU time of all threads of a process. /proc is not used, because its resolution is only 10 ms."""
    clock = ctypes.c_int()
    if ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise ProcessLookupError(pid)
    return time.clock_gettime(clock.value)


def tree_cpu_s(pid: int) -> float:
    """Return the CPU time of a process and of all its descendants, also those that have ended."""
    total = 0.0
    with suppress(FileNotFoundError, ProcessLookupError):
        ticks = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:15]
        total += sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")
        for task in list(Path(f"/proc/{pid}/task").iterdir()):
            with suppress(FileNotFoundError, ProcessLookupError):
                total += sum(tree_cpu_s(int(child)) for child in (task / "children").read_text().split())
    return total


def rss_mb(pid: int, *, peak: bool = False) -> float:
    """Return a process's current or peak resident memory."""
    status = Path(f"/proc/{pid}/status").read_text()
    return int(status.partition("VmHWM:" if peak else "VmRSS:")[2].split()[0]) / 1024


def _spin(_: int) -> float:
    clock = SystemClock()
    begin = clock.monotonic()
    total = 0
    for i in range(5_000_000):
        total += i
    return clock.monotonic() - begin


def noise_gauge() -> Figure:
    """Time a fixed busy loop on both cores, to show how fast the machine is right now."""
    with ProcessPoolExecutor(2) as pool:
        return Figure("noise gauge: 5 million additions on both cores at once", max(pool.map(_spin, range(2))), "s")
