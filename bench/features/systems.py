"""The lab and the Docker Engine that all rows share, and their clients."""

from __future__ import annotations

import shutil
from contextlib import ExitStack
from dataclasses import replace
from functools import cached_property, partial
from pathlib import Path
from typing import Final

from bench.features.programs import Program, RowError
from bench.harness import STEER, tree_cpu_s
from steersman import Client, config
from steersman_cli.compose.loading import _program
from steersman_lab import cgroups, cluster, images
from steersman_lab.drill.applications import BUSYBOX
from steersman_lab.topology import Topology
from tests.e2e.dockerengine import engine

PEER_PROGRAMS: Final = Path(__file__).parents[2] / ".tools/peers/bin"


def lab_cpu_s(topology: Topology) -> float:
    """Return the CPU time of all hosts of a lab, with their containers. A lab that does not run has none."""
    v1_usage = cgroups.ROOT / "cpuacct" / topology.cgroup / "cpuacct.usage"
    v2_usage = cgroups.ROOT / topology.cgroup / "cpu.stat"
    if v1_usage.exists():
        return int(v1_usage.read_text()) / 1e9
    if v2_usage.exists():
        return int(v2_usage.read_text().split()[1]) / 1e6
    return 0.0


def find(name: str) -> str:
    """Return the path of a peer's program. Raises RowError."""
    path = shutil.which(name, path=PEER_PROGRAMS) or shutil.which(name)
    if path is None:
        raise RowError(f"{name} is not installed: see bench/README.md")
    return path


class Systems:
    """Clients that use only this lab and this engine, and keep their settings and caches in `directory`."""

    def __init__(self, topology: Topology, directory: Path, stack: ExitStack) -> None:
        self.topology = topology
        self._directory = directory
        self._stack = stack
        configuration = self.configuration(topology.grpc_port)
        self._variables = {
            "STEERSMAN_CONFIG": str(configuration),
            "KUBECONFIG": str(topology.kubeconfig),
            "KUBECACHEDIR": str(directory / "kubectl"),
            "XDG_CACHE_HOME": str(directory / "cache"),
        }
        self.client = stack.enter_context(Client.connect(path=configuration))
        self.steer = self.on_lab("steer", STEER)

    def configuration(self, port: int) -> Path:
        """Write a configuration of `steer` that reaches the lab through this port on loopback."""
        path = self._directory / f"steer-{port}.yaml"
        config.save(replace(cluster.access(self.topology), members=(f"127.0.0.1:{port}",)), path)
        return path

    def on_lab(self, name: str, *command: str) -> Program:
        """Return a program that is a client of the lab."""
        return Program(name, command, self._variables, partial(lab_cpu_s, self.topology))

    @property
    def kubectl(self) -> Program:
        return self.on_lab("kubectl", find("kubectl"))

    @cached_property
    def docker(self) -> Program:
        """The client of a Docker Engine, which starts on first use and has the lab's busybox."""
        started = self._stack.enter_context(engine(self._directory / "docker"))
        docker = Program("Docker", ("docker",), started.variables, partial(tree_cpu_s, started.pid))
        archive = self._directory / "busybox.tar"
        archive.write_bytes(images.tar(images.busybox_files()))
        docker.run("import", "--change", "ENV PATH=/bin", archive, BUSYBOX)
        return docker

    @property
    def docker_compose(self) -> Program:
        return replace(self.docker, command=(str(_program.find()),))
