"""Measures what a planned move and a dead node cost PostgreSQL, with 1 GB on a replicated volume under steady load.

The node dies just as a round begins, when its failover copy is oldest. PostgreSQL comes from Debian's package `postgresql`.
"""

from __future__ import annotations

import json
import os
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from bench.harness import Figure, at_most, timed
from steersman.clock import parse_time
from steersman.document import Document
from steersman.types import Node, Pod
from steersman_lab import hosts
from steersman_lab.drill.applications import stateful_set
from tests.e2e.datahistories import classes, database
from tests.e2e.labs import raised
from tests.e2e.raised import Lab, eventually

NAME, POD, NAMESPACE = "db", "db-0", "default"
SIZE: Final = "2Gi"
INITIALIZE: Final = "--initialize --quiet --scale=8 --fillfactor=10"  # 1 GB, without the CPU time for many rows
LOAD: Final = "--no-vacuum --client=4 --rate=100 --time=3600"
SETTINGS: Final = "-c shared_buffers=128MB -c max_wal_size=256MB"
ROUNDS: Final = 2  # under load, before each measurement
LAST_COMMIT: Final = "select extract(epoch from max(mtime)) from pgbench_history"
MOVE_GOAL_S, LOSS_GOAL_S, RECOVERY_GOAL_S = 15, 60, 30


def _workload(directory: Path) -> Document:
    spec = database.sidecar(directory, is_new=False)
    command = spec["containers"][0]["command"]
    command[-1] = f"[ -e /data/{database.DIRECTORY} ] || tar xf /new.tar -C /data; {command[-1]} {SETTINGS}"
    spec["volumes"].append({"name": "data", "persistentVolumeClaim": {"claimName": NAME}})
    spec["containers"][0]["lifecycle"] = {"preStop": {"exec": {"command": ["kill", "-INT", "1"]}}}
    workload = stateful_set(NAME, 1)
    workload["spec"]["template"]["spec"] = spec
    return workload


def _client(lab: Lab, program: str, arguments: str) -> list[str]:
    """Return the command line that runs a client on the database's node."""
    pod = lab.client.get(Pod, POD, NAMESPACE)
    assert pod.ready, "the pod is not ready"
    script = f"exec {database.program(program)} -h {pod.status.pod_ip} -U postgres {arguments} postgres"
    return lab.shell_argv(pod.spec.node_name, script)


def _ask(lab: Lab, query: str = "select 1") -> str:
    """Wait until the database answers."""

    def answer() -> str:
        command = _client(lab, "psql", f"-Atc '{query}'")
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout

    return eventually(answer, "PostgreSQL answers", every=0.3)


def _wait_for_round(lab: Lab, *, is_complete: bool) -> None:
    """Wait until the other node is receiving a snapshot, or has one from later than now."""
    (keeper,) = set(lab.nodes) - {lab.client.get(Pod, POD, NAMESPACE).spec.node_name}
    volumes = lab.topology.host_directory(lab.topology.host(keeper)) / "state" / "volumes"
    now = time.time()

    def is_receiving() -> bool:
        return any("btrfs --quiet receive" in command for command in lab.processes(keeper).values())

    def has_received() -> bool:
        records = [json.loads(file.read_text()) for file in volumes.glob(".*.failover.json")]
        return any(parse_time(record["copy"]["time"]).timestamp() > now for record in records)

    # On a fast disk, a snapshot is received in a fraction of a second.
    eventually(has_received if is_complete else is_receiving, "a round", every=0.2 if is_complete else 0.01)


@contextmanager
def _steady_load(lab: Lab) -> Iterator[None]:
    """The load ends with the database."""
    with subprocess.Popen(_client(lab, "pgbench", LOAD), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as load:
        try:
            for _ in range(ROUNDS):
                _wait_for_round(lab, is_complete=True)
            _wait_for_round(lab, is_complete=False)
            assert load.poll() is None, "pgbench has ended"
            yield
        finally:
            load.kill()


def _move(lab: Lab) -> None:
    lab.steer("scale", "statefulset", NAME, "--replicas=0")
    eventually(lambda: not lab.pods(NAMESPACE), "the pod is gone")
    lab.steer("volume", "move", NAME)
    lab.steer("scale", "statefulset", NAME, "--replicas=1")
    _ask(lab)


def _recover(lab: Lab, node: str) -> None:
    lab.steer("node", "recover", node, "--yes")
    _ask(lab)


def _figure(what: str, seconds: float, goal_s: float) -> Figure:
    return at_most(f"{what}, at a load of {os.getloadavg()[0]:.0f}", seconds, "s", goal_s)


def run() -> list[Figure]:
    with tempfile.TemporaryDirectory() as directory, raised("p", 1, 2, Path(directory), "--offline") as lab:
        lab.apply(classes.claim(NAME, classes.REPLICATED, SIZE), _workload(Path(directory)))
        _ask(lab)
        subprocess.run(_client(lab, "pgbench", INITIALIZE), stdout=subprocess.DEVNULL, check=True)
        with _steady_load(lab):
            figures = [_figure("planned move: the database is stopped", timed(lambda: _move(lab)), MOVE_GOAL_S)]
        node = lab.client.get(Pod, POD, NAMESPACE).spec.node_name
        with _steady_load(lab):
            hosts.kill(lab.topology, lab.topology.host(node))
            died_at = time.time()
        lab.wait(Node, node, lambda dead: not dead.ready)
        figures.append(_figure("node recover, until an answer", timed(lambda: _recover(lab, node)), RECOVERY_GOAL_S))
        figures.append(_figure("dead node: lost commits", died_at - float(_ask(lab, LAST_COMMIT)), LOSS_GOAL_S))
    return figures
