"""What a running member tells its callers, its transport and its metrics, and when it writes a snapshot."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import AsyncIterator
from unittest.mock import Mock

import pytest

from steersman_control.raft.interface import LogDamagedError, MembershipError, NotLeaderError, RaftError, RaftStatus
from steersman_control.raft.messages import Heartbeat, SnapshotMeta
from steersman_control.raft.node import RaftNode
from tests.unit.control.raft.nodes import RaftNodes


@pytest.fixture
async def cluster(monkeypatch) -> AsyncIterator[RaftNodes]:
    monkeypatch.setattr("steersman_control.raft.node.RETRY_DISK_S", 0.01)
    made = RaftNodes()
    yield made
    for name in list(made.nodes):
        await made.crash(name)


async def alone(cluster: RaftNodes, **settings) -> RaftNode:
    cluster.settings |= settings
    await cluster.start("a", members="a")
    return await cluster.leader()


async def three(cluster: RaftNodes) -> tuple[RaftNode, RaftNode]:
    """Return the leader, and a follower that knows it."""
    await cluster.start("a", "b", "c")
    leader = await cluster.leader()
    follower = next(node for node in cluster.nodes.values() if node is not leader)
    await follower.barrier()
    return leader, follower


def value(metric, *labels) -> float:
    return (metric.labels(*labels) if labels else metric)._value.get()


async def test_the_only_voter_leads_before_its_first_tick_and_is_alone_until_a_promotion(cluster):
    began = asyncio.get_running_loop().time()
    node = await alone(cluster)
    assert asyncio.get_running_loop().time() - began < 4 * node.config.tick_s
    await cluster.start("b", members="")
    assert (cluster.nodes["b"].cluster_id, cluster.nodes["b"].is_alone) == ("", False)
    await node.add_member("b", "b:1")
    assert node.is_alone
    await node.promote_member("b")
    assert not node.is_alone
    assert node.addresses == cluster.wire.ends["a"].members == {"a": "a:1", "b": "b:1"}


async def test_the_cluster_id_is_derived_from_the_first_members_in_every_release(cluster):
    await cluster.start("a", members="ba")
    assert cluster.nodes["a"].cluster_id == "4913b0f039da3818"
    cluster.settings["cluster_id"] = "given"
    await cluster.start("b")
    assert cluster.nodes["b"].cluster_id == "given"


async def test_the_limits_reach_the_core(cluster):
    limits = {
        "heartbeat_ticks": 3,
        "election_ticks": 11,
        "max_append_bytes": 5,
        "max_inflight_bytes": 6,
        "max_uncommitted_bytes": 7,
    }
    cluster.settings |= limits
    await cluster.start("a")
    assert {name: getattr(cluster.nodes["a"]._core.config, name) for name in limits} == limits


async def test_an_entry_may_fill_its_limit(cluster):
    node = await alone(cluster, max_entry_bytes=3)
    assert await node.propose(b"abc") == 1


async def test_a_stopped_member_refuses_everything(cluster):
    node = await alone(cluster)
    proposal, states = node.propose(b"x"), node.leadership()
    await anext(states)
    await node.stop()
    assert str(proposal.exception()) == "the member is stopping"
    assert node.status() == RaftStatus("a", "", "stopped", 1, "", 0, 1, 0, 0, 0, (), "")
    assert (node.addresses, node.cluster_id, node.is_leader, await anext(states, None)) == ({}, "", False, None)
    for call in (node.barrier, node.snapshot, lambda: node.propose(b"")):
        with pytest.raises(NotLeaderError, match=r"^a is not running$"):
            await call()
    with pytest.raises(RaftError, match=r"^this member is not running$"):
        await node.purge()


async def test_only_the_leader_turns_strangers_away_and_it_cannot_remove_itself(cluster):
    leader, follower = await three(cluster)
    assert leader.stranger("x") == "x is not a member of this cluster, or was removed: stop it, or add it again"
    assert follower.stranger("x") == leader.stranger(follower.config.name) == ""
    with pytest.raises(
        MembershipError, match=r"^. is the leader: transfer leadership to another voter, and remove it there$"
    ):
        await leader.remove_member(leader.config.name)
    with pytest.raises(NotLeaderError):
        await follower.remove_member(follower.config.name)


async def test_new_addresses_are_stored_in_the_log(cluster):
    leader, follower = await three(cluster)
    cluster.wire.ends[leader.config.name].moved = lambda: {"b": "new:1"}
    await leader.record_moves()
    await follower.barrier()
    assert follower.addresses["b"] == "new:1"


async def test_a_transfer_that_nobody_answers_blocks_proposals_and_times_out(cluster):
    leader, follower = await three(cluster)
    follower.receive = lambda _: None
    transfer = asyncio.create_task(leader.transfer_leadership(follower.config.name))
    await asyncio.sleep(0)
    with pytest.raises(NotLeaderError, match=f"^{leader.leader} is transferring leadership to {follower.config.name}$"):
        leader.propose(b"x")
    with pytest.raises(
        TimeoutError, match=f"^. did not become the leader within 0.15 s; current leader: {leader.leader}$"
    ):
        await transfer


async def test_a_read_that_times_out_names_the_last_leader_and_is_counted(cluster):
    leader, follower = await three(cluster)
    cluster.wire.cut.add(follower.config.name)
    with pytest.raises(NotLeaderError, match=r"^no leader confirmed a read within 0.01 s$") as refused:
        await follower.barrier(0.01)
    assert (refused.value.leader, value(follower.metrics.barriers, "refused")) == (leader.config.name, 1)


async def test_a_member_that_lost_entries_halts_and_tells_its_peers(cluster):
    leader, follower = await three(cluster)
    follower.receive([Heartbeat(leader.config.name, follower.config.name, leader.term, 99)])
    await asyncio.sleep(0.05)
    status = follower.status()
    assert (status.role, status.leader, status.term) == ("stopped", "", leader.term)
    assert "entry 99 is committed" in status.problem == cluster.wire.ends[follower.config.name].problem_here


@pytest.mark.parametrize("limit", [{"snapshot_entries": 4}, {"snapshot_bytes": 32 + 3 * 1000}], ids=str)
async def test_a_snapshot_is_written_exactly_at_its_limit_and_keeps_a_tail(cluster, limit):
    node = await alone(cluster, trailing_entries=1, **limit)
    written = []
    for _ in range(4):
        await node.propose(bytes(1000 - 32))
        await asyncio.sleep(2 * node.config.tick_s)
        written.append(value(node.metrics.snapshots, "written"))
    assert written == [0, 0, 1, 1]
    metrics = node.metrics
    assert [value(gauge) for gauge in (metrics.commit_index, metrics.applied_index, metrics.log_entries)] == [5, 5, 2]
    assert [value(counter) for counter in (metrics.saved_entries, metrics.saved_bytes, metrics.leader_changes)] == [
        5,
        4032,
        1,
    ]
    (name,) = (name for name in cluster.disks["a"].names() if name.startswith("snapshot-"))
    assert value(metrics.snapshot_bytes) == cluster.disks["a"].open(name).size()


async def test_a_snapshot_for_a_backup_is_at_the_last_applied_entry(cluster):
    node = await alone(cluster)
    await node.propose(b"x")
    meta, chunks = node.snapshot()
    assert (meta, list(chunks)) == (SnapshotMeta(2, 1, node._core.membership), [b"x"])


async def test_a_failed_snapshot_is_reported_until_one_succeeds(cluster, monkeypatch):
    def failing():
        yield b""
        raise OSError(errno.EIO, "bad")

    node = await alone(cluster)
    with monkeypatch.context() as patch:
        patch.setattr(cluster.machines["a"], "snapshot", failing)
        with pytest.raises(RaftError, match=r"^cannot write a snapshot \(the last is at entry 0\): \[Errno 5\] bad$"):
            await node.purge()
    assert (node.status().problem[:23], value(node.metrics.snapshots, "failed")) == ("cannot write a snapshot", 1)
    await node.purge()
    assert node.status().problem == ""


async def test_a_follower_that_installs_a_snapshot_can_be_read_at_once(cluster):
    leader, follower = await three(cluster)
    cluster.wire.cut.add(follower.config.name)
    await leader.propose(b"x")
    await leader.purge()
    cluster.wire.cut.clear()
    assert await follower.barrier() == follower.snapshot()[0].index == 2
    assert (value(leader.metrics.snapshots, "sent"), value(follower.metrics.snapshots, "installed")) == (1, 1)


async def test_a_disk_failure_is_announced_and_counted_until_the_disk_recovers(cluster):
    node = await alone(cluster)
    cluster.disks["a"].fail_sync = OSError(errno.EIO, "bad")
    await asyncio.gather(node.propose(b"x"), return_exceptions=True)
    problem = node.status().problem
    await asyncio.sleep(0.03)
    assert node.status().problem == cluster.wire.ends["a"].problem_here == problem != ""
    cluster.disks["a"].fail_sync = None
    await cluster.leader()
    assert (cluster.wire.ends["a"].problem_here, value(node.metrics.disk_failures)) == ("", 1)


async def test_an_installed_snapshot_replaces_the_followers_own(cluster):
    leader, follower = await three(cluster)
    await follower.purge()
    cluster.wire.cut.add(follower.config.name)
    await leader.propose(b"x")
    await leader.purge()
    cluster.wire.cut.clear()
    await follower.barrier()
    await asyncio.sleep(0.02)
    assert sum(name.startswith("snapshot-") for name in cluster.disks[follower.config.name].names()) == 1


async def test_a_snapshot_that_cannot_be_opened_is_sent_later(cluster, monkeypatch):
    leader, follower = await three(cluster)
    cluster.wire.cut.add(follower.config.name)
    await leader.propose(b"x")
    await leader.purge()
    snapshots = leader._wal.snapshots
    failures, real = [OSError(errno.EMFILE, "too many open files")], snapshots.open

    def open_snapshot(meta):
        if failures:
            raise failures.pop()
        return real(meta)

    monkeypatch.setattr(snapshots, "open", open_snapshot)
    cluster.wire.cut.clear()
    assert (await follower.barrier(), failures, leader.is_leader) == (2, [], True)


async def test_a_purge_says_that_it_cannot_start_a_segment(cluster, monkeypatch):
    node = await alone(cluster)
    monkeypatch.setattr(node._wal, "roll", Mock(side_effect=OSError("bad")))
    with pytest.raises(RaftError, match=r"^cannot create a new log segment: bad$"):
        await node.purge()


async def test_a_disk_that_returns_damaged_keeps_the_member_halted(cluster, monkeypatch):
    node = await alone(cluster)
    cluster.disks["a"].fail_sync = OSError(errno.EIO, "bad")
    await asyncio.gather(node.propose(b"x"), return_exceptions=True)
    monkeypatch.setattr(
        "steersman_control.raft.node.Wal.open", opening := Mock(side_effect=LogDamagedError("a frame is lost"))
    )
    cluster.disks["a"].fail_sync = None
    await asyncio.sleep(0.1)
    assert (node.status().role, opening.call_count) == ("stopped", 1)
    assert "a frame is lost" in node.status().problem == cluster.wire.ends["a"].problem_here


async def test_a_member_says_how_much_of_a_snapshot_it_has_received(cluster):
    node = await alone(cluster)
    meta = SnapshotMeta(9, 2, node._core.membership)
    await node.receive_snapshot(meta, 0, b"abc")
    assert await node.incoming_size(meta) == 3
