"""A small size of `bench/run scale`: hollow nodes with many pods, beside a real node with a bystander's."""

import asyncio
from pathlib import Path

import pytest

from bench.crowd import bystander, count_lost_nodes, crowd_of, scaled
from steersman import AsyncClient
from steersman.types import Pod
from steersman_lab import faults
from tests.e2e.labs import raised

NODES, PODS = 30, 300


@pytest.mark.release
async def test_many_pods_and_a_restart_of_the_member_disturb_nobody(store: str, tmp_path: Path) -> None:
    with raised("h", 1, 1, tmp_path, "--control-flag=--node-lease=60s", store=store) as lab:
        topology = lab.topology
        async with (
            AsyncClient.connect(topology.name, path=tmp_path / "config.yaml") as client,
            crowd_of(topology, NODES) as crowd,
        ):
            container = await bystander(client, topology)
            await crowd.connected()
            await scaled(client, PODS)
            before = {pod.uid: pod.spec.node_name for pod in await client.list(Pod, labels="app=load")}
            assert len(set(before.values())) == NODES

            await crowd.ask()
            await asyncio.to_thread(faults.kill_service, topology, topology.controls[0], "control")
            await crowd.recovered()
            await scaled(client, PODS + 1)
            after = {pod.uid for pod in await client.list(Pod, labels="app=load")}
            assert len(after - before.keys()) == 1
            assert await count_lost_nodes(client) == 0
            assert await bystander(client, topology) == container
