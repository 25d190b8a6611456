"""Nomad: one agent that is both server and client, with its data on disk, and Docker as the task driver."""

from __future__ import annotations

import json
from typing import Any, ClassVar

from bench.peers.host import ADDRESS, Host, run
from bench.peers.systems.swarm import dockerd
from bench.peers.systems.system import UPDATE_PARALLELISM, VALUE, System
from bench.servers import request_of


class Nomad(System):
    name = "nomad"
    port = 4646
    programs = ("nomad", "dockerd", "containerd")
    created_status = 200
    lacks: ClassVar = {
        "port-forward": "Nomad cannot forward a port through its API",
        "dns": "Nomad has no DNS server; its users add Consul",
        "services": "Nomad has no virtual IP addresses for services",
        "kubernetes-api": "Nomad does not have Kubernetes' API",
    }

    def __init__(self, host: Host) -> None:
        super().__init__(host)
        self._nomad = (
            "env",
            f"NOMAD_ADDR=https://127.0.0.1:{self.port}",
            f"NOMAD_CACERT={self.ca}",
            f"NOMAD_CLIENT_CERT={self.certificate}",
            f"NOMAD_CLIENT_KEY={self.key}",
            "nomad",
        )

    def start(self) -> None:
        host = self.host
        host.start("dockerd", *dockerd(host))
        socket = host.path("/run/docker.sock")
        host.wait_for(
            lambda: run("curl", "--silent", "--unix-socket", socket, "http://docker/_ping"), "dockerd answers"
        )
        tls = {"ca_file": self.ca, "cert_file": self.server_certificate, "key_file": self.server_key}
        # These fingerprinters would contact other servers.
        skipped = "env_aws,env_gce,env_azure,env_digitalocean,consul,vault"
        config = {
            "data_dir": "/var/lib/nomad",
            "disable_update_check": True,
            "advertise": dict.fromkeys(("http", "rpc", "serf"), ADDRESS),
            "server": {"enabled": True, "bootstrap_expect": 1},
            "client": {
                "enabled": True,
                "network_interface": "eth0",
                "cpu_total_compute": 10_000,
                "options": {"fingerprint.denylist": skipped},
            },
            "consul": {"auto_advertise": False, "server_auto_join": False, "client_auto_join": False},
            "limits": {"http_max_conns_per_client": 0, "rpc_max_conns_per_client": 0},
            "tls": {"http": True, "verify_https_client": True, **tls},
        }
        host.start("nomad", "nomad", "agent", "-config", host.write("nomad.json", json.dumps(config)))
        host.wait_for(
            lambda: any(
                node["Status"] == "ready" and node["Drivers"]["docker"]["Healthy"] for node in self.get("/v1/nodes")
            ),
            "the node is ready",
        )

    def version(self) -> str:
        return str(self.get("/v1/agent/self")["member"]["Tags"]["build"])

    def deploy(self, replicas: int, image: str, version: str = "1") -> None:
        task = {
            "Name": "main",
            "Driver": "docker",
            "Config": {"image": image},
            "Env": {"VERSION": version},
            "Resources": {"CPU": 20, "MemoryMB": 64},
            "LogConfig": {"MaxFiles": 1, "MaxFileSizeMB": 1},
        }
        group = {
            "Name": "work",
            "Count": replicas,
            "Tasks": [task],
            "EphemeralDisk": {"SizeMB": 10},
            "Update": {"MaxParallel": UPDATE_PARALLELISM, "HealthCheck": "task_states", "MinHealthyTime": 0},
        }
        job = {"ID": "work", "Type": "service", "TaskGroups": [group]}
        run(*self._nomad, "job", "run", "-detach", "-json", "-", stdin=json.dumps({"Job": job}))
        job_version = self.get("/v1/job/work")["Version"]
        self.host.wait_for(
            lambda: [allocation["JobVersion"] for allocation in self._running()] == [job_version] * replicas,
            "the job's allocations run",
        )

    def update(self, replicas: int, image: str) -> None:
        self.deploy(replicas, image, "2")

    def _running(self) -> list[Any]:
        return list(self.get("/v1/allocations?task_states=false&filter=ClientStatus==running"))

    def remove(self) -> None:
        run(*self._nomad, "job", "stop", "-detach", "work")
        self.host.wait_for(lambda: not self._running(), "the allocations have stopped")

    def create_request(self, name: str) -> bytes:
        return request_of("PUT", f"/v1/var/{name}", json.dumps({"Items": {"key": VALUE}}).encode())

    def get_request(self, name: str) -> bytes:
        return request_of("GET", f"/v1/var/{name}")

    def exec_command(self, *, stdin: bool) -> list[str]:
        return [*self._nomad, "alloc", "exec", f"-i={stdin}", "-t=false", self._running()[0]["ID"]]
