"""Starts 50 pods with runc and with crun, each beside bare containerd with the same runtime.

Steersman's part is the row `pods` of `bench.peers`, and the baseline is that of `bench.pods`. They alternate on one host.
"""

from __future__ import annotations

import tempfile
from pathlib import Path
from statistics import median

from bench import apiserver
from bench.harness import CLOCK, Figure, timed
from bench.peers import images
from bench.peers.host import Host, booted
from bench.peers.main import prepare_environment
from bench.peers.rows.row import FULL, deployed
from bench.peers.systems.ours import Steersman
from bench.pods import floor_delete_script, floor_start_script


class _WithRuntime(Steersman):
    def __init__(self, host: Host, runtime: str) -> None:
        super().__init__(host)
        self._runtime = runtime

    def agent_command(self) -> list[str]:
        return [*super().agent_command(), f"--default-runtime={self._runtime}"]


def _measure(host: Host, runtime: str) -> Figure:
    system, count = _WithRuntime(host, runtime), FULL.many_pods
    system.start()
    host.run("ctr", "-n", "floor", "images", "pull", "--plain-http", images.SMALL)
    host.run("ctr", "-n", "floor", "run", "--rm", "--runc-binary", runtime, images.SMALL, "check", "true")
    with deployed(system, 1):  # pulls the image
        pass
    start_script = floor_start_script(count, images.SMALL, images.WORKLOAD, runtime)
    ours, floor = [], []
    for _ in range(FULL.rounds):
        floor.append(timed(lambda: host.run("sh", "-c", start_script)))
        host.run("sh", "-c", floor_delete_script(count))
        began = CLOCK.monotonic()
        with deployed(system, count):
            ours.append(CLOCK.monotonic() - began)
    return Figure(f"start {count} pods with {runtime}", median(ours), "s", "ctr run -d", median(floor))


def run() -> list[Figure]:
    prepare_environment(())
    apiserver.require_programs("crun", "docker-registry", *Steersman.programs)
    figures = []
    with tempfile.TemporaryDirectory(prefix="steersman-crun-") as directory:
        for runtime in ("runc", "crun"):
            with booted(Path(directory, runtime)) as host, images.registry(host, Path(directory, "registry"), 0):
                figures.append(_measure(host, runtime))
    return figures
