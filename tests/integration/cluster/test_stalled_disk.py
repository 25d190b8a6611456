"""A real leader whose Raft log and standard error both hang."""

from __future__ import annotations

import logging
import os
import time
from functools import partial
from pathlib import Path

import pytest

from steersman.v1 import cluster_pb2
from steersman_common.checks import elections
from steersman_control.raft.files import OsFile
from tests.integration.cluster.conftest import MemberProcesses
from tests.support.patience import PATIENCE_S

NAMES = ("a", "b", "c")


def hang_while_exists(marker: Path) -> None:
    """Make this process's syncs, and both ways of writing to standard error, wait for the marker's removal."""

    def hanging(function, applies=lambda _: True):
        def call(target, *args):
            while applies(target) and marker.exists():
                time.sleep(0.05)
            return function(target, *args)

        return call

    OsFile.sync = hanging(OsFile.sync)
    logging.StreamHandler.emit = hanging(logging.StreamHandler.emit)
    os.write = hanging(os.write, lambda descriptor: descriptor == 2)


@pytest.mark.release
async def test_a_hung_leader_hands_over_and_keeps_serving_its_clients(world: MemberProcesses) -> None:
    for name in NAMES:
        prepare = partial(hang_while_exists, world.folder / f"{name}.hung")
        world.member(name).start("--initial-cluster", world.initial(*NAMES), prepare=prepare)
    hung = await world.led(*NAMES)
    (world.folder / f"{hung}.hung").touch()

    async with world.client(hung) as client:

        async def write_and_read(name: str) -> None:
            config_map = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
            await client.create(config_map, namespace="default", timeout=PATIENCE_S)
            await client.get("configmaps", name, "default")

        async def has_handed_over() -> bool:
            events = await client.list("v1/Event", elections.NAMESPACE, fields=f"reason={elections.REASON}")
            return any(f"{hung} reported: disk stalled" in event["message"] for event in events.items)

        await write_and_read("before")
        await world.until(has_handed_over)
        await write_and_read("after")
        (member,) = [member for member in (await client.members()).members if member.name == hung]
        assert member.role == cluster_pb2.Member.FOLLOWER
        assert "disk stalled" in member.problem
