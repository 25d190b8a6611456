"""Measures whether a pod costs the agent more on a full node than on an empty one.

A Deployment's single pod is started and deleted again and again, beside no other pods and beside 100. The figure is the
CPU time of all of the agent's threads, including the kernel's part and the work that follows within `SETTLE_S`. What the
agent uses in the same time without any change is subtracted, because it probes and samples its running pods anyway.
"""

from __future__ import annotations

import ctypes
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final

from bench.harness import CLOCK, Figure, at_most
from bench.peers import images
from bench.peers.host import booted
from bench.peers.main import prepare_environment
from bench.peers.systems.kubernetes_api import PODS, deployment
from bench.peers.systems.ours import Steersman

OTHERS: Final = 100
ROUNDS: Final = 15
SETTLE_S: Final = 1.5  # covers a check for drift, and the report of Events
LIMIT: Final = 1.2


def _agent_clock(system: Steersman) -> Callable[[], float]:
    """Return a function that reads the agent's CPU time in seconds."""
    parent = system.host.programs["steer-node"].pid
    agent = int(Path(f"/proc/{parent}/task/{parent}/children").read_text())
    clock = ctypes.c_int()
    if ctypes.CDLL(None).clock_getcpuclockid(agent, ctypes.byref(clock)):
        raise OSError("cannot read the agent's CPU time")
    return partial(time.clock_gettime, clock.value)


def _scale(system: Steersman, name: str, replicas: int) -> None:
    def is_complete() -> bool:
        phases = [pod["status"]["phase"] for pod in system.get(f"{PODS}?labelSelector=app={name}")["items"]]
        return phases == ["Running"] * replicas

    system.apply(deployment(name, replicas, images.SMALL))
    system.host.wait_for(is_complete, f"{name} has {replicas} pods")
    time.sleep(SETTLE_S)


def _costs_ms(system: Steersman) -> dict[str, float]:
    """Return the median CPU time of a start and of a deletion."""
    cpu_s = _agent_clock(system)
    costs: dict[str, list[float]] = {"starting": [], "deleting": []}
    for _ in range(ROUNDS):
        before = cpu_s()
        time.sleep(SETTLE_S)
        idle_share = (cpu_s() - before) / SETTLE_S
        for step, replicas in (("starting", 1), ("deleting", 0)):
            before, began = cpu_s(), CLOCK.monotonic()
            _scale(system, "work", replicas)
            costs[step].append(cpu_s() - before - idle_share * (CLOCK.monotonic() - began))
    return {step: 1000 * median(seconds) for step, seconds in costs.items()}


def measure(system: Steersman) -> list[Figure]:
    system.start()
    for replicas in (1, 0):  # pulls the image
        _scale(system, "work", replicas)
    alone = _costs_ms(system)
    _scale(system, "others", OTHERS)
    beside_others = _costs_ms(system)
    return [
        at_most(
            f"the agent's CPU time for {step} a pod beside {OTHERS}",
            beside_others[step],
            "ms",
            LIMIT,
            beside="beside none",
            beside_value=alone[step],
        )
        for step in alone
    ]


def run() -> list[Figure]:
    prepare_environment(())
    with (
        tempfile.TemporaryDirectory(prefix="steersman-fullnode-") as directory,
        booted(Path(directory, "host")) as host,
        images.registry(host, Path(directory, "registry"), 0),
    ):
        return measure(Steersman(host))
