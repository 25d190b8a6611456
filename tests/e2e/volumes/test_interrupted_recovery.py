"""The leader's child process is interrupted at the steps of a node's recovery, and the recovery is repeated.

A node dies only once, so each scenario recovers the database of one namespace, and does not see the others.
"""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from steersman.client import AsyncClient
from steersman.types import Node
from steersman.v1 import cluster_pb2 as pb
from steersman_storage.backup.noderecovery import job, planning, survey
from steersman_storage.backup.repository.restic import Restic
from tests.e2e.raised import Lab, eventually, own_topology
from tests.e2e.sampledata import database, repository_flags
from tests.interruptions import Scenario, interrupt_each_step

pytestmark = [pytest.mark.release, pytest.mark.timeout(900)]
DEAD = "node-2"
POINTS = (
    "kill at Objects.Create #1",  # the first claim's data is on the new node
    "kill at Objects.Delete #1",  # its old volume has no finalizers
    "kill at Objects.Create #2",  # it has no volume
    "lost-reply at Objects.Create #2",
    "kill at Objects.Create #3",  # the claims are on different nodes
)


def recover(directory: Path, namespace: str) -> int:
    read_objects = planning.read_objects

    async def read_namespace(client: AsyncClient) -> survey.Objects:
        objects = await read_objects(client)
        return replace(objects, claims=[c for c in objects.claims if c["metadata"]["namespace"] == namespace])

    async def run() -> pb.NodeRecoveryPlan:
        restic = Restic(str(directory / "repository"), directory / "password", ["--no-cache"])
        status = {"repository_id": json.loads(restic.read_config(0))["id"], "tag": "schedule=1"}
        async with AsyncClient.connect() as client:
            request = pb.BackupJob(status=status, recovery={"node": DEAD})
            return await job.recover(client, request, lambda: restic, job.StepReporter(print))

    planning.read_objects = read_namespace
    print(plan := asyncio.run(run()))
    return int(any(claim.problem for claim in plan.claims))


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Lab]:
    lab = Lab(own_topology("q", 1, 2), tmp_path / "config.yaml")
    try:
        lab.up("--offline")
        yield lab
    finally:
        lab.down()


def test_an_interrupted_recovery_can_be_repeated(cluster: Lab, tmp_path: Path) -> None:
    lab, document = cluster, database()
    template, claims = document["spec"]["template"], document["spec"]["volumeClaimTemplates"]
    claims.append({**claims[0], "metadata": {"name": "wal"}})
    template["spec"]["containers"][0]["volumeMounts"].append({"name": "wal", "mountPath": "/wal"})
    namespaces = [f"db-{index}" for index in range(1 + len(POINTS))]
    lab.steer("cordon", "node-1")
    for namespace in namespaces:
        lab.client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}})
        lab.apply(document, namespace=namespace)
    for namespace in namespaces:
        lab.wait_count(namespace, "", 1)
        lab.in_pod(namespace, "db-0", "echo saved >/data/rows; echo saved >/wal/rows")
        lab.client.patch("statefulsets", "db", {"spec": {"replicas": 0}}, namespace)
    for namespace in namespaces:
        eventually(lambda namespace=namespace: not lab.pods(namespace), "the pod has stopped")
    lab.steer("uncordon", "node-1")
    lab.steer("backup", "create", *repository_flags(tmp_path))
    lab.command("kill", DEAD)
    lab.wait(Node, DEAD, lambda node: not node.ready)

    def state(namespace: str) -> object:
        lab.client.patch("statefulsets", "db", {"spec": {"replicas": 1}}, namespace)
        lab.wait_count(namespace, "", 1)
        volumes = json.loads(lab.steer("volume", "list", "--node", "node-1", "-o", "json"))["volumes"]
        return lab.in_pod(namespace, "db-0", "cat /data/rows /wal/rows"), {volume["status"] for volume in volumes}

    @contextmanager
    def prepare() -> Iterator[Scenario]:
        namespace = namespaces.pop()
        environment = {"STEERSMAN_CONFIG": os.fspath(lab.config)}
        yield Scenario(partial(recover, tmp_path, namespace), partial(state, namespace), env=environment)

    # Only these points at any scale, because each needs a namespace.
    tried = interrupt_each_step(prepare, where=lambda point: point.id in POINTS, always=POINTS)
    assert len(tried) == len(POINTS)
