"""Running members whose disks hang. `tests/sim/raft/stalls.py` checks the deadlines and counts the elections."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import AsyncIterator, Callable
from typing import Any

import pytest

from steersman_control.raft.interface import MembershipError
from steersman_control.raft.node import RaftNode
from tests.support.played import PlayedThread
from tests.unit.control.raft.nodes import RaftNodes

HUNG_S = 0.3  # long enough for a hand-over, with the period below


class HungThread(PlayedThread):
    """Replaces a member's log thread, and runs no job until it is `resumed`."""

    def __init__(self, node: RaftNode) -> None:
        self.resumed = asyncio.Event()
        node._log_thread = self

    def do(self, function: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:
        async def run() -> Any:
            await self.resumed.wait()
            return function(*args)

        return asyncio.ensure_future(run())


@pytest.fixture
async def cluster(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[RaftNodes]:
    monkeypatch.setattr("steersman_control.raft.node.PERIOD_S", 0.1)
    monkeypatch.setattr("steersman_control.raft.node.RETRY_DISK_S", 0.1)
    nodes = RaftNodes()
    yield nodes
    for name in list(nodes.nodes):
        await nodes.crash(name)


async def stall_leader(cluster: RaftNodes) -> tuple[RaftNode, HungThread]:
    await cluster.start("a", "b", "c")
    stalled = await cluster.leader()
    thread = HungThread(stalled)
    await asyncio.wait_for(stalled.propose(b"first"), HUNG_S)
    await asyncio.sleep(HUNG_S)
    return stalled, thread


async def write(cluster: RaftNodes, count: int) -> None:
    leader = await cluster.leader()
    for number in range(count):
        await leader.propose(b"%100d" % number)


async def assert_members_agree(cluster: RaftNodes) -> None:
    await asyncio.gather(*(node.barrier() for node in cluster.nodes.values()))
    assert len({tuple(machine.values) for machine in cluster.machines.values()}) == 1


async def test_a_former_leader_serves_reads_beyond_the_flow_control_window(cluster: RaftNodes) -> None:
    cluster.settings["max_inflight_bytes"] = 1000
    stalled, _ = await stall_leader(cluster)
    assert not stalled.is_leader
    await write(cluster, 50)
    await assert_members_agree(cluster)


async def test_a_stall_is_logged_and_reported_while_it_lasts(
    cluster: RaftNodes, caplog: pytest.LogCaptureFixture
) -> None:
    stalled, thread = await stall_leader(cluster)
    leader = await cluster.leader()
    assert "disk stalled: a write to the log" in caplog.text
    assert [member.name for member in leader.status().members if member.problem] == [stalled.config.name]
    assert "disk stalled" in leader.election_cause
    thread.resumed.set()
    await cluster.until(lambda: not any(member.problem for member in leader.status().members))


async def test_a_transfer_to_a_stalled_member_is_refused(cluster: RaftNodes) -> None:
    stalled, _ = await stall_leader(cluster)
    with pytest.raises(MembershipError, match="disk stalled"):
        await (await cluster.leader()).transfer_leadership(stalled.config.name)


async def test_a_single_member_keeps_leading_and_acknowledges_nothing(cluster: RaftNodes) -> None:
    await cluster.start("a", members="a")
    node = await cluster.leader()
    thread = HungThread(node)
    proposal = node.propose(b"x")
    await asyncio.sleep(HUNG_S)
    await node.barrier()
    assert node.is_leader
    assert not proposal.done()
    thread.resumed.set()
    assert await proposal == 1


async def test_no_entry_is_applied_twice_if_the_stalled_write_fails(cluster: RaftNodes) -> None:
    stalled, thread = await stall_leader(cluster)
    await write(cluster, 5)
    await stalled.barrier()
    disk = cluster.disks[stalled.config.name]
    disk.fail_sync = OSError(errno.EIO, "Input/output error")
    thread.resumed.set()
    await cluster.until(lambda: stalled.status().role == "stopped")
    disk.fail_sync = None
    await cluster.until(lambda: bool(stalled.leader))
    await write(cluster, 1)
    await assert_members_agree(cluster)


async def test_a_member_restarts_from_a_snapshot_that_is_ahead_of_its_log(cluster: RaftNodes) -> None:
    cluster.settings["snapshot_entries"] = 10
    stalled, _ = await stall_leader(cluster)
    await write(cluster, 20)
    await cluster.until(lambda: stalled.status().snapshot_index > 0)
    await cluster.crash(stalled.config.name)
    await cluster.start(stalled.config.name)
    await assert_members_agree(cluster)


async def test_a_member_halts_when_too_much_is_unwritten_and_resumes_with_its_disk(cluster: RaftNodes) -> None:
    cluster.settings["max_uncommitted_bytes"] = 1000
    stalled, thread = await stall_leader(cluster)
    await write(cluster, 20)
    await cluster.until(lambda: "waiting to be written" in stalled.status().problem)
    thread.resumed.set()
    await cluster.until(lambda: bool(stalled.leader))
    await assert_members_agree(cluster)


async def test_a_stalled_member_that_needs_a_snapshot_halts_until_its_disk_returns(cluster: RaftNodes) -> None:
    cluster.settings |= {"snapshot_entries": 10, "trailing_entries": 0}
    stalled, thread = await stall_leader(cluster)
    cluster.wire.cut.add(stalled.config.name)
    await write(cluster, 20)
    cluster.wire.cut.clear()
    await cluster.until(lambda: "no longer has the entries" in stalled.status().problem)
    thread.resumed.set()
    await cluster.until(lambda: bool(stalled.leader))
    await assert_members_agree(cluster)
