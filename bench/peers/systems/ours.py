"""Steersman: a member, an agent and containerd, with their default settings."""

from __future__ import annotations

from bench.peers.host import ADDRESS, NAME
from bench.peers.systems.kubernetes_api import KubernetesApi
from steersman._children import module_command
from steersman.clock import SystemEntropy
from steersman.version import VERSION
from steersman_lab.hosts import CONTAINERD_CONFIG, EVICTION


class Steersman(KubernetesApi):
    name = "steersman"
    programs = ("containerd", "kubectl")

    def start(self) -> None:
        host, entropy = self.host, SystemEntropy()
        token = host.write("join-token", f"{entropy.token(6)}.{entropy.token(16)}\n")
        host.start("containerd", "containerd", "--config", host.write("containerd.toml", CONTAINERD_CONFIG))
        self.start_member(f"--initial-join-token-file={token}")
        host.start(
            "steer-node",
            "env",
            *(f"{name}={value}" for name, value in EVICTION.items()),
            *self.agent_command(),
            *("--name", NAME),
            *("--address", ADDRESS),
            *("--server", f"{ADDRESS}:7443"),
            *("--token-file", token),
            *("--ca-hash", self.authority.hash),
            *("--data-dir", "/var/lib/steersman/node"),
            *("--containerd", "/run/containerd/containerd.sock"),
        )
        self.wait_until_ready()

    def agent_command(self) -> list[str]:
        return module_command("steersman_node.main", "run")

    def member_command(self) -> list[str]:
        return module_command("steersman_control.main", "run")

    def start_member(self, *flags: str) -> None:
        self.host.start(
            "steer-control",
            *self.member_command(),
            *("--name", "control-1"),
            *("--data-dir", "/var/lib/steersman/control"),
            *("--pki-dir", self.pki),
            *flags,
            *("--raft-listen", f"{ADDRESS}:7444"),
            *("--advertise-grpc", f"{ADDRESS}:7443"),
            *("--grpc-listen", "0.0.0.0:7443"),
            *("--rest-listen", f"0.0.0.0:{self.port}"),
        )

    def version(self) -> str:
        return VERSION
