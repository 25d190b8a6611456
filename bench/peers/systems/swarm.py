"""Docker Swarm: one Docker Engine that is both manager and worker."""

from __future__ import annotations

import base64
import json
from typing import Any, ClassVar

from bench.peers.host import ADDRESS, Host, run
from bench.peers.systems.system import UPDATE_PARALLELISM, VALUE, System
from bench.servers import request_of


def dockerd(host: Host) -> tuple[str, ...]:
    """The command of an engine that ignores the machine's configuration."""
    config = host.write("daemon.json", json.dumps({"exec-opts": ["native.cgroupdriver=cgroupfs"]}))
    return "dockerd", f"--config-file={config}", "--host=unix:///run/docker.sock"


class Swarm(System):
    name = "swarm"
    port = 2376
    programs = ("dockerd", "docker", "containerd")
    lacks: ClassVar = {
        "port-forward": "Swarm cannot forward a port through its API",
        "services": "a Swarm service cannot share another's tasks, so each service would need its own container",
        "kubernetes-api": "Swarm does not have Kubernetes' API",
    }

    def __init__(self, host: Host) -> None:
        super().__init__(host)
        self._docker = (
            "docker",
            f"--config={host.directory / 'client'}",
            f"--host=tcp://127.0.0.1:{self.port}",
            "--tlsverify",
            f"--tlscacert={self.ca}",
            f"--tlscert={self.certificate}",
            f"--tlskey={self.key}",
        )

    def start(self) -> None:
        self.host.start(
            "dockerd",
            *dockerd(self.host),
            f"--host=tcp://127.0.0.1:{self.port}",
            "--tlsverify",
            f"--tlscacert={self.ca}",
            f"--tlscert={self.server_certificate}",
            f"--tlskey={self.server_key}",
        )
        self.host.wait_for(self.version, "dockerd answers")
        run(*self._docker, "swarm", "init", f"--advertise-addr={ADDRESS}")
        run(*self._docker, "network", "create", "--driver=overlay", "work")

    def version(self) -> str:
        return str(self.get("/version")["Version"])

    def deploy(self, replicas: int, image: str) -> None:
        run(
            *self._docker,
            *("service", "create"),
            "--detach",
            "--name=work",
            f"--replicas={replicas}",
            "--network=work",
            "--endpoint-mode=dnsrr",  # a virtual IP needs IPVS, which not every kernel has
            f"--update-parallelism={UPDATE_PARALLELISM}",
            "--update-monitor=1ms",
            "--env=VERSION=1",
            image,
        )
        self._wait_for_tasks(replicas, "1")

    def update(self, replicas: int, image: str) -> None:
        run(*self._docker, "service", "update", "--detach", f"--image={image}", "--env-add=VERSION=2", "work")
        self._wait_for_tasks(replicas, "2")

    def _wait_for_tasks(self, replicas: int, version: str) -> None:
        def is_complete() -> bool:
            environments = [task["Spec"]["ContainerSpec"]["Env"] for task in self._running_tasks()]
            return environments == [[f"VERSION={version}"]] * replicas

        self.host.wait_for(is_complete, "the service's tasks run")

    def _running_tasks(self) -> list[Any]:
        return [task for task in self.get("/tasks") if task["Status"]["State"] == "running"]

    def remove(self) -> None:
        run(*self._docker, "service", "rm", "work")
        self.host.wait_for(lambda: not self.get("/containers/json?limit=1"), "the containers are gone")

    def create_request(self, name: str) -> bytes:
        config = {"Name": name, "Labels": {"app": "bench"}, "Data": base64.b64encode(VALUE.encode()).decode()}
        return request_of("POST", "/configs/create", json.dumps(config).encode())

    def get_request(self, name: str) -> bytes:
        return request_of("GET", f"/configs/{name}")

    def exec_command(self, *, stdin: bool) -> list[str]:
        """Swarm has no exec. Its users connect to the engine of the task's node."""
        container = self._running_tasks()[0]["Status"]["ContainerStatus"]["ContainerID"]
        return [*self._docker, "exec", f"--interactive={stdin}", container]

    def dns_name(self) -> str:
        return "work"
