"""Measures the CPU time of `compose ps` and of an unchanged `compose up`, beside Docker Compose and `steer get pods`.

The project has 20 services. Each figure is the median CPU time of the command and its children, without the servers'.
The commands take turns, so all see the same load. A first round, which is not counted, fills the page cache.
"""

from __future__ import annotations

import json
import os
import resource
import subprocess
import tarfile
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from shutil import which
from statistics import median
from typing import Final

from bench.harness import STEER, Figure, at_most, running_lab
from steersman_cli.compose.loading import _program
from tests.e2e.dockerengine import engine

SERVICES: Final = 20
ROUNDS: Final = 9
PS_LIMIT: Final = 1.5  # times the CPU time of `steer get pods`
PROJECT: Final = "twenty"
SERVICE: Final = {"image": "busybox", "command": ["/bin/busybox", "sleep", "3600"], "restart": "always"}


def _cpu_ms(command: Sequence[str], directory: Path, variables: Mapping[str, str]) -> float:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run(command, cwd=directory, env={**os.environ, **variables}, check=True, capture_output=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return (after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime) * 1000


def measure(lab: str) -> list[Figure]:
    """Run the project in a lab and in a Docker Engine of its own, and time the commands."""
    with tempfile.TemporaryDirectory() as temporary, engine(Path(temporary, "docker")) as docker:
        directory = Path(temporary, PROJECT)
        directory.mkdir()
        services = {f"service{number}": SERVICE for number in range(SERVICES)}
        (directory / "compose.yaml").write_text(json.dumps({"services": services}))
        with tarfile.open(directory / "image.tar", "w", dereference=True) as image:
            image.add(which("busybox") or "/bin/busybox", "bin/busybox")
        _cpu_ms(("docker", "import", "image.tar", "busybox"), directory, docker.variables)
        steer = (STEER, "--cluster", lab)
        commands = {
            "up": (*steer, "compose", "up", "--detach"),
            "docker up": (str(_program.find()), "up", "--detach"),
            "ps": (*steer, "compose", "ps"),
            "docker ps": (str(_program.find()), "ps"),
            "get": (*steer, "get", "pods", "--namespace", PROJECT),
        }
        _cpu_ms((*steer, "compose", "up", "--wait"), directory, {})
        times: dict[str, list[float]] = {name: [] for name in commands}
        for _ in range(ROUNDS + 1):
            for name, command in commands.items():
                times[name].append(_cpu_ms(command, directory, docker.variables))
    cpu = {name: median(values[1:]) for name, values in times.items()}
    return [
        at_most("compose ps", cpu["ps"], "ms of CPU", PS_LIMIT, beside="steer get pods", beside_value=cpu["get"]),
        Figure("compose ps", cpu["ps"], "ms of CPU", "Docker Compose", cpu["docker ps"]),
        Figure("compose up, unchanged", cpu["up"], "ms of CPU", "Docker Compose", cpu["docker up"]),
    ]


def run() -> list[Figure]:
    with running_lab(1, 1) as topology:
        return measure(topology.name)
