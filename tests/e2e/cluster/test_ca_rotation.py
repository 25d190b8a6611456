"""The CA of a lab with three members is rotated under a steady writer and mesh traffic."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import threading
import time
from itertools import count
from pathlib import Path

import pytest

from steersman import ApiError, Client
from steersman.types import Node
from tests.e2e.labs import raised
from tests.e2e.raised import ROOT, Lab, eventually, pod
from tests.support.patience import PATIENCE_S

pytestmark = [pytest.mark.release, pytest.mark.timeout(1800)]
ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"


class Writer(threading.Thread):
    """Applies one ConfigMap after the other. Like a user, it reconnects when its files have changed."""

    def __init__(self, lab: Lab) -> None:
        super().__init__(daemon=True)
        self._lab = lab
        self.written: list[str] = []
        self.failures: list[str] = []
        self.longest_s = 0.0
        self.reconnect, self.stopping = threading.Event(), threading.Event()

    def run(self) -> None:
        names = (f"written-{number}" for number in count())
        while not self.stopping.is_set():
            self.reconnect.clear()
            with Client.connect(path=self._lab.config) as client:
                while not self.reconnect.is_set() and not self.stopping.wait(0.1):
                    self._write(client, next(names))

    def _write(self, client: Client, name: str) -> None:
        began = time.monotonic()
        try:
            client.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}, check=True)
            self.written.append(name)
        except ApiError as error:
            self.failures.append(f"{name}: {error}")
        self.longest_s = max(self.longest_s, time.monotonic() - began)


def restart(lab: Lab, host: str, service: str) -> None:
    before = lab.pid(host, service)
    os.kill(before, signal.SIGTERM)
    eventually(lambda: lab.pid(host, service) not in (0, before), f"{service} runs again on {host}")


def take_step(lab: Lab, writer: Writer, *words: str) -> None:
    """One step, as docs/operating/certificates.md describes it."""
    topology = lab.topology
    copies = [f"--copy-to={topology.host_directory(host) / 'etc' / 'pki'}" for host in topology.controls]
    tool = ROOT / ".venv" / "bin" / "steer-control"
    subprocess.run([tool, "pki", "rotate-ca", *words, "--dir", topology.directory / "pki", *copies], check=True)
    writer.reconnect.set()
    lab.client.close()
    lab.client = Client.connect(path=lab.config)
    for member in lab.members:
        if lab.leader() == member:
            lab.steer("cluster", "transfer-leader", next(other for other in lab.members if other != member))
        restart(lab, member, "control")
        eventually(lambda: json.loads(lab.steer("cluster", "members", "-o", "json"))["well"] == 3, "all are healthy")
        lab.settle()
    lab.steer("cluster", "ca", "--wait", str(PATIENCE_S / 2))


def test_the_ca_is_rotated_without_a_failed_write_or_a_restarted_container(tmp_path: Path) -> None:
    with raised("c", 3, 2, tmp_path) as lab:
        first, second = lab.nodes
        lab.apply(
            pod("client", node=first), pod("web", "echo hello > /tmp/index.html; httpd -f -p 8080 -h /tmp", node=second)
        )
        lab.steer("label", "pod", "web", "app=web")
        lab.steer("expose", "pod", "web", "--port", "80", "--target-port", "8080")
        lab.steer("label", "service", "web", "steersman.io/mesh=strict")
        containers = lab.incarnations(pods := lab.wait_ready("default", "client", "web"))

        def mesh_works(client: str = "client") -> bool:
            return "hello" in lab.in_pod("default", client, "timeout 10 wget -qO- http://web || true")

        eventually(lambda: all(node.condition("MeshReady") for node in lab.client.list(Node)), "the mesh is ready")
        eventually(mesh_works, "the mesh works")
        old_user = tmp_path / "old-user"
        lab.steer("user", "add", "old", "--role", "view", "-n", "default", "--file", str(old_user))
        old_hash = lab.steer("cluster", "ca").split()[3]

        writer = Writer(lab)
        writer.start()
        for words in (["start"], ["switch"], ["finish", "--force"]):
            take_step(lab, writer, *words)
            assert mesh_works(), words
        writer.stopping.set()
        writer.join()
        print(f"{len(writer.written)} writes, {len(writer.failures)} failed, the longest took {writer.longest_s:.1f} s")

        assert writer.failures == []
        assert set(writer.written) <= {entry["metadata"]["name"] for entry in lab.client.list("configmaps", "default")}
        assert lab.incarnations(pods) == containers
        assert old_hash not in lab.steer("cluster", "ca")
        assert lab.run("--kubeconfig", str(old_user), "get", "pods").returncode == 1
        new_ca = (lab.topology.directory / "pki" / "ca.crt").read_text().partition("\n")[2]  # after the identity
        eventually(lambda: lab.in_pod("default", "client", f"cat {ACCOUNT}/ca.crt") == new_ca, "pods have the new CA")

        lab.apply(pod("latecomer", node=first))
        lab.wait_ready("default", "latecomer")
        eventually(lambda: mesh_works("latecomer"), "a new connection through the mesh works")

        # The agents still have the old --ca-hash. One is restarted, and the other must join again.
        restart(lab, first, "node")
        lab.steer("delete", "node", second)
        eventually(lambda: not lab.running(second), "the deleted node has stopped its pods")
        restart(lab, second, "node")
        eventually(lambda: lab.client.get(Node, second).ready, "the deleted node has joined again")
        lab.settle()
        lab.in_pod("default", "client", "true")
