"""Members that return at other IP addresses, which are loopback addresses here."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from steersman_common.network.ipfamilies import host_of
from steersman_control.member.relocation import record_moves
from tests.integration.raft.conftest import THREE, Lab, start_all, write
from tests.support.patience import until


@pytest.mark.sample(1)
@pytest.mark.parametrize("count", [1, 2, 3])
async def test_moved_members_find_each_other_and_are_recorded(raft_lab: Lab, count: int) -> None:
    """If all move, one of them gets hints, which do not say who is where."""
    await start_all(raft_lab)
    await write(raft_lab, b"before")
    for name in THREE:
        await raft_lab.kill(name)
    for number, name in enumerate(THREE[:count], 2):
        raft_lab.addresses[name] = raft_lab.addresses[name].replace("127.0.0.1", f"127.0.0.{number}")
    expected = {name: raft_lab.addresses[name] for name in THREE}
    hints = {THREE[0]: tuple(map(host_of, expected.values()))} if count == 3 else {}
    raft_lab.adjust = lambda config: replace(config, peer_hints=hints.get(config.name, ()))
    nodes = [await raft_lab.start(name) for name in THREE]
    tasks = [asyncio.create_task(record_moves(node)) for node in nodes]
    try:
        await until(lambda: all(node.addresses == expected for node in nodes), "every log has the new addresses")
        await until(lambda: all(b"before" in state.history for state in raft_lab.machines.values()), "nothing is lost")
    finally:
        for task in tasks:
            task.cancel()
