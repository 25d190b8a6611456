"""Compares slirp4netns, a lab's uplink, with pasta and with a direct connection.

It runs in the tests' simulated internet (`World`). pasta (the package passt) is left out where it is not installed.
"""

from __future__ import annotations

import json
import math
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from bench.harness import Figure
from tests.world import World, names

ROUNDS = 3
NAMESPACE = "uplink"
SETUP = "link set tap0 up mtu 1500\naddress add 10.0.2.100/24 dev tap0\nroute add default via 10.0.2.2\n"
STACKS = {
    "slirp4netns": ("--netns-type=path", f"/run/netns/{NAMESPACE}", "tap0"),
    "pasta": (
        "--foreground",
        "--runas=0",
        "--ipv4-only",
        "--address=10.0.2.100",
        "--netmask=24",
        "--gateway=10.0.2.2",
        "--ns-ifname=tap0",
        *("-t", "none"),
        *("-u", "none"),
        *("-T", "none"),
        *("-U", "none"),
        f"--netns=/run/netns/{NAMESPACE}",
    ),
}
START_S = 30
REFUSAL_LIMIT_S = 3
CONNECT = f"""
import socket, time
began = time.monotonic()
try:
    socket.create_connection(("{names.WEB_ADDRESS}", 81), {REFUSAL_LIMIT_S})
except TimeoutError:
    print("inf")
except ConnectionRefusedError:
    print(1000 * (time.monotonic() - began))
"""


@contextmanager
def _running(command: Sequence[str]) -> Iterator[None]:
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.kill()


def _measure(world: World, *prefix: str) -> list[float]:
    """Download and upload in MB/s, and milliseconds until a connection to a closed port is refused, if ever."""

    def transfer(*flags: str) -> float:
        deadline = time.monotonic() + START_S
        while (
            done := world.run(*prefix, "iperf3", "-c", names.WEB_ADDRESS, "-t2", "-J", *flags, check=False)
        ).returncode:
            if time.monotonic() > deadline:
                raise RuntimeError(f"iperf3 failed: {done.stdout[-300:]}")
            time.sleep(0.1)  # the server is not listening yet
        return json.loads(done.stdout)["end"]["sum_received"]["bits_per_second"] / 8e6

    rates = [median(transfer(*flags) for _ in range(ROUNDS)) for flags in (("--reverse",), ())]
    return [*rates, float(world.run(*prefix, sys.executable, "-c", CONNECT).stdout)]


def _measure_stack(world: World, stack: str) -> list[float]:
    world.run("ip", "netns", "add", NAMESPACE)
    with _running(world.command([stack, *STACKS[stack]])):
        while world.run("ip", "-n", NAMESPACE, "link", "show", "tap0", check=False).returncode:
            time.sleep(0.05)
        world.run("ip", "-n", NAMESPACE, "-batch", "-", input=SETUP)
        results = _measure(world, "ip", "netns", "exec", NAMESPACE)
    world.run("ip", "netns", "delete", NAMESPACE)
    return results


def run() -> list[Figure]:
    rows = (("download", "MB/s"), ("upload", "MB/s"), ("closed port", "ms"))
    with (
        TemporaryDirectory() as directory,
        World.create(Path(directory)) as world,
        _running(["nsenter", f"--target={world.pid('internet')}", "--net", "iperf3", "--server"]),
    ):
        direct = _measure(world)
        return [
            Figure(f"{stack}: {label}", value, unit, "direct", floor)
            if math.isfinite(value)
            else Figure(f"{stack}: {label}, no response in {REFUSAL_LIMIT_S} s", 1, "timeout")
            for stack in filter(shutil.which, STACKS)
            for (label, unit), value, floor in zip(rows, _measure_stack(world, stack), direct, strict=True)
        ]
