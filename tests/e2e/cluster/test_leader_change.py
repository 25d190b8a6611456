"""Streams and pods' connections while the leader changes or dies, with default settings and with sessions at followers."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

import pytest

from steersman_lab.topology import REST_PORT
from tests.e2e.labs import assert_no_traceback, raised
from tests.e2e.raised import STEER, Lab, eventually, pod
from tests.peers.kubectl.versions import newest
from tests.support.patience import PATIENCE_S

pytestmark = pytest.mark.release

TICKING = "while :; do echo tick; sleep 0.5; done"
FLAGS = {"default": (), "followers": ("--control-flag=--follower-sessions-from=0",)}


@pytest.fixture(scope="module", params=FLAGS)
def lab(request: pytest.FixtureRequest, store: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    with raised("l", 3, 1, tmp_path_factory.mktemp("leaders"), *FLAGS[request.param], store=store) as lab:
        box = pod("box", f"nc -ll -p 7000 -e sh -c '{TICKING}' & {TICKING}")
        box["spec"]["tolerations"] = [{"operator": "Exists"}]
        lab.apply(box)
        yield lab
        assert_no_traceback(lab)


@pytest.fixture(autouse=True)
def _repaired(lab: Lab) -> None:
    lab.command("heal")
    for host in lab.topology.hosts:
        if not lab.processes(host.name):
            lab.command("start", host.name)
    lab.settle()
    lab.wait_ready("default", "box")


class Client(NamedTuple):
    process: subprocess.Popen[bytes]
    output: Path

    def ticks(self) -> int:
        return self.output.read_text().count("tick")


@contextmanager
def streams(lab: Lab, directory: Path) -> Iterator[dict[str, Client]]:
    """Open each kind of stream through each member, over REST and gRPC."""
    environment = lab.environment | {"STEERSMAN_CONFIG": str(lab.member_config(directory))}
    clients = {}

    def start(name: str, *argv: str) -> Client:
        path = directory / name
        with path.open("wb") as output:
            process = subprocess.Popen(lab.switch_argv(*argv), stdout=output, stderr=output, env=environment)
        stack.enter_context(process)
        stack.callback(process.kill)
        return Client(process, path)

    with ExitStack() as stack:
        for port, host in enumerate(lab.topology.controls, 17000):
            server = f"--server=https://{host.address}:{REST_PORT}"
            kubectl = (str(newest().path), f"--kubeconfig={lab.topology.kubeconfig}", server)
            steer = (str(STEER), "--cluster", host.name)
            forward = start(f"{host.name} listener", *kubectl, "port-forward", "box", f"{port}:7000")
            eventually(lambda forward=forward: "Forwarding" in forward.output.read_text(), "kubectl listens")
            for kind, argv in {
                "exec": (*kubectl, "exec", "box", "--", "sh", "-c", TICKING),
                "attach": (*kubectl, "attach", "box"),
                "logs": (*kubectl, "logs", "-f", "box"),
                "port": ("bash", "-c", f"exec cat </dev/tcp/127.0.0.1/{port}"),
                "gRPC exec": (*steer, "exec", "box", "--", "sh", "-c", TICKING),
                "gRPC logs": (*steer, "logs", "-f", "box"),
            }.items():
                clients[f"{host.name} {kind}"] = start(f"{host.name} {kind}", *argv)
        assert_flowing(clients)
        yield clients


def assert_flowing(clients: dict[str, Client], ticks: int = 2) -> None:
    wanted = {name: client.ticks() + ticks for name, client in clients.items()}
    for name, client in clients.items():
        eventually(lambda n=name, c=client: c.ticks() >= wanted[n] or c.process.poll() is not None, f"{name} flows")
        assert client.process.poll() is None, f"{name}: {client.output.read_text()[-300:]}"


def transfer(lab: Lab) -> None:
    lab.steer("cluster", "transfer-leader", min(set(lab.members) - {lab.leader()}))


def test_a_transfer_and_an_election_end_no_stream(lab: Lab, tmp_path: Path) -> None:
    with streams(lab, tmp_path) as clients:
        leader = lab.leader()
        election = "is the leader in term"

        def elections() -> int:
            return sum(log.read_text().count(election) for log in lab.topology.directory.glob("hosts/*/log/control*"))

        for kind in (
            "gRPC exec",
            "gRPC logs",
        ):  # these leave a frozen member after 3 s, and an election may take longer
            del clients[f"{leader} {kind}"]
        before = elections()
        lab.command("pause", leader)
        try:
            eventually(lambda: elections() > before, "another member leads")
        finally:
            lab.command("resume", leader)
        lab.settle()
        assert_flowing(clients)
        transfer(lab)
        assert_flowing(clients, ticks=10)


def test_streams_to_a_node_that_lost_power_fail_after_a_transfer(lab: Lab, tmp_path: Path) -> None:
    with streams(lab, tmp_path) as clients:
        transfer(lab)
        lab.command("kill", "node-1")
        for name, client in clients.items():
            code = client.process.wait(PATIENCE_S)
            assert code != 0 or name.endswith("port"), f"{name} looks like a success"


def test_a_node_that_is_cut_off_from_the_leader_only_is_served_by_a_follower(lab: Lab) -> None:
    lab.command("cut", lab.leader(), "node-1")
    lab.apply(pod("late"))
    lab.wait_ready("default", "late")
    assert lab.in_pod("default", "late", "echo served") == "served\n"
