"""Measures a lab's startup time and its idle resource usage."""

from __future__ import annotations

import time
from pathlib import Path
from statistics import median

from bench.harness import CLOCK, Figure, at_most, cpu_s, rss_mb, running_lab
from steersman_lab import hosts
from steersman_lab.topology import Topology

ROUNDS = 3
SETTLE_S, WATCH_S = 10.0, 20.0  # the pause after the last change, and the time over which CPU usage is measured


def _process_tree(pid: int) -> list[int]:
    pids = [pid]
    for task in Path(f"/proc/{pid}/task").iterdir():
        for child in (task / "children").read_text().split():
            pids += _process_tree(int(child))
    return pids


def at_rest(topology: Topology) -> list[Figure]:
    """Measure the idle memory and CPU of members, agents, DNS servers and standbys. Report the maximum of each."""
    pids = {
        service: [hosts.services(topology, host)[service] for host in topology.hosts if host.role == role]
        for role, service in (("control", "control"), ("node", "node"), ("node", "dns"), ("node", "standby"))
    }
    time.sleep(SETTLE_S)
    before = {pid: sum(map(cpu_s, _process_tree(pid))) for service_pids in pids.values() for pid in service_pids}
    begin = CLOCK.monotonic()
    time.sleep(WATCH_S)
    passed = CLOCK.monotonic() - begin
    figures = []
    for service, label, memory in (
        ("control", "control member", 150.0),
        ("node", "node agent", 100.0),
        ("dns", "a node's DNS server", 40.0),
        ("standby", "who stands by for the agent", 20.0),
    ):
        figures.append(
            at_most(
                f"idle memory (RSS), {label}, largest",
                max(sum(map(rss_mb, _process_tree(p))) for p in pids[service]),
                "MB",
                memory,
            )
        )
        used = max((sum(map(cpu_s, _process_tree(p))) - before[p]) / passed * 100 for p in pids[service])
        figures.append(at_most(f"idle CPU, {label}, largest", used, "% core", 2.0))
    return figures


def run() -> list[Figure]:
    figures = []
    for control, nodes, limit in ((1, 1, 3.0), (3, 3, 8.0)):
        times = []
        for round_ in range(ROUNDS):
            begin = CLOCK.monotonic()
            with running_lab(control, nodes) as topology:
                times.append(CLOCK.monotonic() - begin)
                if (control, round_) == (3, ROUNDS - 1):
                    figures += at_rest(topology)
        figures.append(
            at_most(f"steer lab up, {control} control and {nodes} nodes, to all Ready", median(times), "s", limit)
        )
    return figures
