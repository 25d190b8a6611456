"""The running member, on in-memory disks and an in-memory network."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import AsyncIterator, Iterator

import pytest

from steersman_control.raft.interface import BusyError, MembershipError, NotLeaderError
from steersman_control.raft.node import LeaderState
from tests.support.patience import PATIENCE_S
from tests.unit.control.raft.nodes import Newest, RaftNodes, Tally


@pytest.fixture
async def cluster() -> AsyncIterator[RaftNodes]:
    made = RaftNodes()
    yield made
    for name in list(made.nodes):
        await made.crash(name)


async def test_a_proposal_gets_its_result_and_every_member_applies_it(cluster: RaftNodes) -> None:
    await cluster.start("a", "b", "c")
    leader = await cluster.leader()
    assert await asyncio.gather(*(leader.propose(b"%d" % n) for n in range(100))) == list(range(1, 101))
    await asyncio.gather(*(node.barrier() for node in cluster.nodes.values()))
    assert {tuple(machine.values) for machine in cluster.machines.values()} == {tuple(b"%d" % n for n in range(100))}


async def test_proposals_made_together_share_one_write(cluster: RaftNodes) -> None:
    await cluster.start("a", members="a")
    node = await cluster.leader()
    before = node._wal._number
    await asyncio.gather(*(node.propose(b"x") for _ in range(500)))
    assert node._wal._number - before == 1


async def test_a_member_that_does_not_lead_says_who_does(cluster: RaftNodes) -> None:
    await cluster.start("a", "b", "c")
    leader = await cluster.leader()
    other = next(node for node in cluster.nodes.values() if node is not leader)
    await cluster.until(lambda: other.leader == leader.config.name)
    with pytest.raises(NotLeaderError) as refused:
        await other.propose(b"x")
    assert (refused.value.leader, refused.value.uncertain) == (leader.config.name, False)
    with pytest.raises(ValueError, match="larger than the limit"):
        await leader.propose(bytes(leader.config.max_entry_bytes + 1))


async def test_a_leader_that_is_cut_off_reports_that_the_outcome_is_uncertain(cluster: RaftNodes) -> None:
    await cluster.start("a", "b", "c")
    leader = await cluster.leader()
    cluster.wire.cut.add(leader.config.name)
    with pytest.raises(NotLeaderError) as refused:
        await leader.propose(b"lost?")
    assert refused.value.uncertain
    with pytest.raises(NotLeaderError, match="no leader confirmed"):
        await leader.barrier(timeout_s=0.01)


async def test_acknowledged_writes_survive_power_loss_of_everyone(cluster: RaftNodes) -> None:
    await cluster.start("a", "b", "c")
    leader = await cluster.leader()
    for number in range(20):
        await leader.propose(b"%d" % number)
    for name in "abc":
        await cluster.crash(name)
    await cluster.start("a", "b", "c")
    leader = await cluster.leader()
    assert cluster.machines[leader.config.name].values == [b"%d" % number for number in range(20)]


async def test_a_new_leader_has_applied_everything_before_it_says_so(cluster: RaftNodes) -> None:
    await cluster.start("a", "b", "c")
    leader = await cluster.leader()
    for number in range(50):
        await leader.propose(b"%d" % number)
    name = leader.config.name
    await cluster.crash(name)
    follower = await cluster.leader()
    assert len(cluster.machines[follower.config.name].values) == 50


async def test_snapshots_shorten_the_log_and_bring_a_member_up_to_date(cluster: RaftNodes) -> None:
    cluster.settings |= {"snapshot_entries": 50, "trailing_entries": 5}
    await cluster.start("a", "b", "c")
    leader = await cluster.leader()
    away = next(name for name in "abc" if name != leader.config.name)
    await cluster.crash(away)
    values = [b"%d" % number for number in range(200)]
    for value in values:
        await leader.propose(value)
    await cluster.until(lambda: leader.status().first_index > 100)
    await cluster.start(away)
    await cluster.nodes[away].barrier()
    assert cluster.machines[away].values == values
    assert cluster.nodes[away].status().first_index > 100  # by snapshot, not by the log
    await cluster.crash(away)
    await cluster.start(away)
    await cluster.nodes[away].barrier()
    assert cluster.machines[away].values == values


async def test_a_quiet_member_releases_a_long_log_but_not_a_short_one(cluster: RaftNodes) -> None:
    cluster.settings |= {"quiet_snapshot_bytes": 5_000, "trailing_entries": 2}
    await cluster.start("a", members="a")
    leader = await cluster.leader()
    await leader.propose(b"short")
    await leader.release_log()
    assert leader.status().snapshot_index == 0

    for _ in range(10):
        await leader.propose(b"x" * 500)
    assert leader.status().first_index == 1
    await leader.release_log()

    assert leader.status().first_index > 10  # the caller trims the heap next
    await cluster.crash("a")
    await cluster.start("a", members="a")
    await (await cluster.leader()).barrier()
    assert cluster.machines["a"].values == [b"short", *[b"x" * 500] * 10]


async def test_a_purge_leaves_nothing_of_the_past_on_the_disk_and_followers_that_are_behind_get_the_state(
    cluster: RaftNodes,
) -> None:
    await cluster.start("a", "b", "c")
    leader = await cluster.leader()
    name = leader.config.name
    away = next(other for other in "abc" if other != name)
    await cluster.crash(away)
    await leader.propose(b"overwritten-in-the-next-state")
    await leader.propose(b"kept")
    machine = cluster.machines[name]
    await cluster.until(lambda: len(machine.values) == 2)
    machine.values[0] = b"-"
    await leader.purge()
    disk = cluster.disks[name]
    assert not [file for file in disk.names() if b"overwritten" in disk.open(file).read(0, 1 << 20)]
    assert [file for file in disk.names() if b"kept" in disk.open(file).read(0, 1 << 20)]
    await leader.propose(b"after")
    await cluster.start(away)
    await cluster.nodes[away].barrier()
    assert cluster.machines[away].values == [b"-", b"kept", b"after"]


async def test_a_leader_whose_disk_is_full_hands_over_says_so_and_is_well_again_when_there_is_room(
    cluster: RaftNodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("steersman_control.raft.node.RETRY_DISK_S", 0.01)
    await cluster.start("a", "b", "c")
    leader = await cluster.leader()
    name = leader.config.name
    disk = cluster.disks[name]
    disk.capacity = disk.used
    acknowledged = 0
    try:
        while True:
            await leader.propose(bytes(1000))
            acknowledged += 1
    except NotLeaderError as error:
        assert not error.uncertain  # handed over in order: everything that was taken is there
        assert leader.status().problem.startswith("disk full: the log in memory: is using its reserved space")
    others = [other for other in "abc" if other != name]
    successor = await cluster.leader(*others)
    assert leader.status().role == "follower"  # it goes on, on what it had in reserve
    assert len(cluster.machines[successor.config.name].values) >= acknowledged
    assert not successor.deletions_only_reason  # two of three have room
    problems: set[str] = set()
    while leader.status().role != "stopped":  # until that is spent too
        await successor.propose(bytes(1000))
        problems.update(member.problem[:9] for member in successor.status().members)
    assert "disk full" in problems
    assert "resumes when disk space is available" in leader.status().problem
    disk.capacity = None
    await cluster.until(lambda: leader.status().problem == "" and leader.status().role == "follower")
    await leader.barrier()
    assert cluster.machines[name].values == cluster.machines[successor.config.name].values


async def test_when_no_majority_has_room_the_leader_says_so_until_there_is(
    cluster: RaftNodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("steersman_control.raft.node.RETRY_DISK_S", 0.01)
    cluster.settings["segment_bytes"] = 1 << 17  # the leader learns of its followers' disks by the next tick or two
    await cluster.start("a", "b", "c")
    await cluster.leader()
    for disk in cluster.disks.values():
        disk.capacity = disk.used

    def deletions_only_reason() -> str:
        return next(
            (
                node.deletions_only_reason
                for node in cluster.nodes.values()
                if node.is_leader and node.deletions_only_reason
            ),
            "",
        )

    async def written(data: bytes) -> None:
        async with asyncio.timeout(PATIENCE_S):
            while True:
                try:
                    await (await cluster.leader()).propose(data)
                    return
                except NotLeaderError:  # handing over to one that has room yet
                    await asyncio.sleep(0)

    async with asyncio.timeout(PATIENCE_S):
        while not (problem := deletions_only_reason()):
            await written(bytes(1000))
    assert "too few members have free disk space" in problem
    for _ in range(3):  # removals, as far as the store is concerned: they still go through
        await written(b"small")
    for disk in cluster.disks.values():
        disk.capacity = None
    await cluster.until(
        lambda: not any(node.deletions_only_reason or node.status().problem for node in cluster.nodes.values())
    )
    await written(bytes(1000))


async def test_a_log_that_fills_the_disk_makes_room_by_a_snapshot(
    cluster: RaftNodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The state stays small, however much is written: so a disk that is large enough for it is large enough forever."""
    monkeypatch.setattr("steersman_control.raft.node.RETRY_DISK_S", 0.01)
    cluster.machine = Newest
    await cluster.start("a", members="a")
    node = await cluster.leader()
    cluster.disks["a"].capacity = cluster.disks["a"].used + (1 << 14)
    times = 0
    for _ in range(100):
        await node.propose(bytes(1000))
        times += node.deletions_only_reason != ""
        await cluster.until(lambda: not node.deletions_only_reason)
    assert times > 3
    assert node.status().role == "leader"
    assert cluster.disks["a"].used < 5 << 14


async def test_on_a_small_disk_the_log_is_compacted_while_the_snapshot_fits(cluster: RaftNodes) -> None:
    cluster.machine = Newest
    await cluster.start("a", members="a")
    node = await cluster.leader()
    cluster.disks["a"].capacity = cluster.disks["a"].used + (6 << 14)
    for _ in range(200):  # twice the disk; the settings ask for a snapshot far later
        await node.propose(bytes(1000))
        await cluster.until(lambda: node._snapshotting is None)  # disks are slower than snapshots of one value
        assert not node.status().problem
    assert node.status().snapshot_index > 0


class Sprawling(Tally):
    """A state machine whose snapshot fits on no disk until it is notified of that."""

    fits = False

    def snapshot(self) -> Iterator[bytes]:
        yield from list(self.values)
        if not self.fits:
            raise OSError(errno.ENOSPC, "No space left on device")


async def test_a_snapshot_that_does_not_fit_is_reported_so_that_the_state_can_shrink(
    cluster: RaftNodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("steersman_control.raft.node.RETRY_DISK_S", 0.01)
    cluster.machine = Sprawling
    cluster.settings["snapshot_entries"] = 5
    await cluster.start("a", members="a")
    node, machine = await cluster.leader(), cluster.machines["a"]
    node.on_no_room = lambda: setattr(machine, "fits", True)
    for _ in range(10):
        await node.propose(bytes(500))
    await cluster.until(lambda: node.status().snapshot_index > 0 and not node.status().problem)


async def test_a_failed_fsync_never_acknowledges(cluster: RaftNodes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("steersman_control.raft.node.RETRY_DISK_S", 0.01)
    await cluster.start("a", members="a")
    node = await cluster.leader()
    await node.propose(b"kept")
    cluster.disks["a"].fail_sync = OSError(errno.EIO, "Input/output error")
    with pytest.raises(NotLeaderError) as refused:
        await node.propose(b"lost")
    assert refused.value.uncertain
    assert "disk error" in node.status().problem
    assert cluster.machines["a"].values == [b"kept"]
    cluster.disks["a"].fail_sync = None
    await cluster.leader()
    assert await node.propose(b"after") == 2


async def test_a_state_machine_that_raises_stops_the_member_for_good(cluster: RaftNodes) -> None:
    await cluster.start("a", members="a")
    node = await cluster.leader()
    with pytest.raises(NotLeaderError):
        await node.propose(b"poison")
    assert node.status().problem == "stopped after a fatal error: ZeroDivisionError: poison"
    with pytest.raises(NotLeaderError, match="poison"):
        await node.barrier()


async def test_leadership_can_be_followed_and_moved(cluster: RaftNodes) -> None:
    await cluster.start("a", "b", "c")
    leader = await cluster.leader()
    target = next(name for name in "abc" if name != leader.config.name)
    seen: list[LeaderState] = []

    async def follow() -> None:
        async for state in cluster.nodes[target].leadership():
            seen.append(state)
            if state.is_self:
                return

    following = asyncio.create_task(follow())
    await leader.transfer_leadership(target)
    await following
    assert seen[-1] == LeaderState(target, seen[-1].term, is_self=True)
    with pytest.raises(NotLeaderError):
        await leader.transfer_leadership("a")


async def test_nobody_waits_for_a_member_that_cannot_take_over(cluster: RaftNodes) -> None:
    await cluster.start("a", "b", "c")
    leader = await cluster.leader()
    target = next(name for name in "abc" if name != leader.config.name)
    cluster.wire.cut.add(target)
    with pytest.raises(TimeoutError, match="is unreachable"):
        await leader.transfer_leadership(target)
    await leader.propose(b"1")


async def test_a_stopping_leader_hands_over(cluster: RaftNodes) -> None:
    await cluster.start("a", "b", "c")
    leader = await cluster.leader()
    name, term = leader.config.name, leader.term
    await cluster.nodes.pop(name).stop()
    successor = await cluster.leader()
    assert successor.term == term + 1
    async for _ in leader.leadership():
        pytest.fail("a stopped member has nothing to tell")


async def test_members_are_added_promoted_and_removed_under_load(cluster: RaftNodes) -> None:
    await cluster.start("a", "b", "c")
    leader = await cluster.leader()
    done = asyncio.Event()

    async def load() -> int:
        count = 0
        while not done.is_set():
            await leader.propose(b"%d" % count)
            count += 1
        return count

    loading = asyncio.create_task(load())
    await leader.add_member("d", "d:1")
    with pytest.raises(MembershipError, match="already a member"):
        await leader.add_member("d", "d:2")
    await cluster.start("d", members="")
    await cluster.nodes["d"].barrier()
    await leader.promote_member("d")
    with pytest.raises(MembershipError, match="transfer leadership"):
        await leader.remove_member(leader.config.name)
    gone = next(name for name in "abc" if name != leader.config.name)
    await leader.remove_member(gone)
    done.set()
    count = await loading
    await cluster.nodes["d"].barrier()
    assert len(cluster.machines["d"].values) == count
    status = cluster.nodes["d"].status()
    assert sorted(member.name for member in status.members) == sorted({*"abcd"} - {gone})
    assert {member.role for member in status.members} == {"leader", "follower"}


async def test_too_much_waiting_is_refused(cluster: RaftNodes) -> None:
    cluster.settings["max_uncommitted_bytes"] = 1000
    await cluster.start("a", "b", "c")
    leader = await cluster.leader()
    cluster.wire.cut.add(leader.config.name)
    first = leader.propose(bytes(900))
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    with pytest.raises(BusyError):
        await leader.propose(bytes(900))
    with pytest.raises(NotLeaderError):
        await first


async def test_metrics_show_what_happened(cluster: RaftNodes) -> None:
    await cluster.start("a", members="a")
    node = await cluster.leader()
    await asyncio.gather(*(node.propose(b"x") for _ in range(7)))
    await node.barrier()
    assert node.metrics.proposals.labels("applied")._value.get() == 7
    assert node.metrics.barriers.labels("confirmed")._value.get() == 1


async def test_only_an_unplanned_election_has_a_cause(cluster: RaftNodes) -> None:
    await cluster.start("a", "b", "c")
    first = await cluster.leader()
    assert not first.election_cause
    await first.stop()  # as in an upgrade
    await cluster.start(first.config.name)
    second = await cluster.leader()
    assert not second.election_cause
    await asyncio.gather(*(node.barrier() for node in cluster.nodes.values()))
    await cluster.crash(second.config.name)
    assert (await cluster.leader()).election_cause == f"{second.config.name} stopped responding"
