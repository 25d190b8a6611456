"""One core's answer to one input, at the edges of the rules. Section numbers refer to the Raft paper and dissertation."""

from __future__ import annotations

import pytest

from steersman_control.raft import core as raft
from steersman_control.raft import membership as changes
from steersman_control.raft.core import Core, CoreConfig, ReadState, Role, StoredState
from steersman_control.raft.interface import BusyError, MembershipError, NotLeaderError
from steersman_control.raft.log import Log
from steersman_control.raft.messages import (
    Append,
    AppendResponse,
    Entry,
    EntryKind,
    HardState,
    Heartbeat,
    HeartbeatResponse,
    InstallSnapshot,
    ReadIndex,
    ReadIndexResponse,
    SnapshotMeta,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
    size,
)
from steersman_control.raft.tracker import Progress, ProgressState
from tests.unit.control.raft.harness import Fabric, describe, entries, membership, stored


class Jitter:
    def jitter(self) -> float:
        return 0.5


def follower(*terms: int, leader: str = "", vote: str = "", voters: str = "abc") -> Core:
    """The member a in term 2."""
    core = Core(CoreConfig(name="a"), stored(voters, *terms, term=2, vote=vote), Jitter())
    if leader:
        answers(core, Heartbeat(leader, "a", 2, 0))
    return core


def answers(core: Core, *messages) -> list[str]:
    """Step through messages, write at once, and describe what is sent. `durable` marks what waited for a write."""
    for message in messages:
        core.step(message)
    sent = []
    while core.has_ready:
        ready = core.ready()
        sent += [describe(message).removeprefix("a -> ") for message in ready.messages]
        if ready.batch:
            core.advance(ready.batch)
            sent += [f"{describe(message).removeprefix('a -> ')} durable" for message in ready.batch.messages]
    return sent


SNAPSHOT = SnapshotMeta(9, 2, membership("abc"))


@pytest.mark.parametrize(
    ("message", "answer", "term"),
    [
        (Append("b", "a", 1, 0, 0, (), 0), "b AppendResponse term=2 refused=0 hint=0/0", 2),
        (Heartbeat("b", "a", 1, 0), "b AppendResponse term=2 refused=0 hint=0/0", 2),
        (InstallSnapshot("b", "a", 1, SNAPSHOT), "b AppendResponse term=2 refused=0 hint=0/0", 2),
        (VoteRequest("b", "a", 1, 9, 9, pre=True), "b VoteResponse term=2 refused pre", 2),
        (TimeoutNow("b", "a", 1), "", 2),
        (Heartbeat("b", "a", 3, 0, 7), "b HeartbeatResponse term=3 round=7", 3),
        (AppendResponse("b", "a", 3, 0), "", 3),
        (ReadIndex("b", "a", 2, 1), "", 2),
        (VoteResponse("b", "a", 3, granted=True, pre=True), "", 2),
        (VoteResponse("b", "a", 3, granted=False, pre=True), "", 3),
        (VoteRequest("b", "a", 3, 3, 2, pre=True), "b VoteResponse term=3 granted pre", 2),
        (VoteRequest("b", "a", 3, 2, 2, pre=True), "b VoteResponse term=2 refused pre", 2),
        (VoteRequest("b", "a", 3, 9, 1), "b VoteResponse term=3 refused durable", 3),
        (Append("b", "a", 2, 9, 2, (), 0), "b AppendResponse term=2 refused=9 hint=3/2", 2),
        (Append("b", "a", 2, 3, 1, (), 0), "b AppendResponse term=2 refused=3 hint=1/1", 2),
        (Append("b", "a", 2, 1, 1, entries(1, 2)[1:], 9), "b AppendResponse term=2 accepted=2", 2),
        (InstallSnapshot("b", "a", 2, SnapshotMeta(2, 2, membership("abc"))), "b AppendResponse term=2 accepted=2", 2),
        (InstallSnapshot("b", "a", 2, SNAPSHOT), "b AppendResponse term=2 accepted=9 durable", 2),
    ],
)
def test_a_followers_answer_with_the_log_1_2_2(message, answer, term):
    core = follower(1, 2, 2)
    assert ("".join(answers(core, message)), core.term) == (answer, term)


@pytest.mark.parametrize(
    ("state", "request_", "answer"),
    [
        ({"vote": "b"}, VoteRequest("b", "a", 2, 0, 0), "term=2 granted"),
        ({"vote": "c"}, VoteRequest("b", "a", 2, 0, 0), "term=2 refused"),
        ({"vote": "c"}, VoteRequest("b", "a", 2, 0, 0, pre=True), "term=2 refused pre"),
        ({"vote": "c"}, VoteRequest("b", "a", 3, 0, 0, pre=True), "term=3 granted pre"),
        ({"leader": "c"}, VoteRequest("b", "a", 2, 0, 0), "term=2 refused"),
        ({"leader": "c"}, VoteRequest("b", "a", 3, 0, 0), ""),
        ({"leader": "c"}, VoteRequest("b", "a", 3, 0, 0, transfer=True), "term=3 granted durable"),
    ],
)
def test_5_2_who_gets_a_vote(state, request_, answer):
    assert "".join(answers(follower(**state), request_)).removeprefix("b VoteResponse ") == answer


@pytest.mark.parametrize(("ticks", "count"), [(9, 0), (10, 1)])
def test_4_2_3_a_leader_is_protected_for_the_minimum_election_timeout(ticks, count):
    core = follower(leader="c")
    for _ in range(ticks):
        core.tick()
    assert len(answers(core, VoteRequest("b", "a", 3, 0, 0, pre=True))) == count


def ticks_until_campaign(core: Core) -> int:
    return next(count for count in range(1, 99) if core.tick() or core.role is not Role.FOLLOWER)


@pytest.mark.parametrize(
    ("message", "ticks"),
    [
        (Heartbeat("c", "a", 2, 0), 15),
        (Append("c", "a", 2, 0, 0, (), 0), 15),
        (InstallSnapshot("c", "a", 2, SNAPSHOT), 15),
        (VoteRequest("b", "a", 2, 0, 0), 15),
        (VoteRequest("b", "a", 2, 0, 0, pre=True), 12),
    ],
)
def test_5_2_only_the_leader_and_a_real_vote_restart_the_timer(message, ticks):
    core = follower(leader="c", vote="b")
    for _ in range(3):
        core.tick()
    core.step(message)
    assert ticks_until_campaign(core) == ticks


def test_the_first_timeout_is_short_and_a_learner_only_forgets_its_leader():
    assert ticks_until_campaign(follower()) == 2 * 2 + 5
    learner = follower(leader="c", voters="bc")
    learner.campaign()
    for _ in range(15):
        learner.tick()
    assert (answers(learner, TimeoutNow("c", "a", 2)), learner.leader, learner.read_index(1)) == ([], "", False)


@pytest.mark.parametrize(
    ("responses", "role"),
    [
        ([VoteResponse("b", "a", 3, granted=True, pre=True)], Role.CANDIDATE),
        ([VoteResponse("b", "a", 2, granted=True, pre=True)], Role.PRE_CANDIDATE),
        ([VoteResponse("b", "a", 2, granted=True)], Role.PRE_CANDIDATE),
        ([VoteResponse(name, "a", 2, granted=False, pre=True) for name in "bc"], Role.FOLLOWER),
        ([Heartbeat("b", "a", 2, 0)], Role.FOLLOWER),
    ],
)
def test_9_6_only_answers_to_this_pre_vote_count(responses, role):
    core = follower(leader="c")
    core.campaign()
    assert core.leader == ""
    answers(core, *responses)
    assert core.role is role


@pytest.mark.parametrize(("hint", "applied", "commit"), [(9, 0, 3), (1, 2, 2), (2, 1, 2)])
def test_a_restart_continues_after_what_was_applied(hint, applied, commit):
    disk = StoredState(HardState(2, "", hint), SnapshotMeta(0, 0, membership("abc")), entries(1, 2, 2))
    committed = Core(CoreConfig(name="a"), disk, Jitter(), applied=applied).ready().committed
    assert committed == entries(1, 2, 2)[applied:commit]


def test_5_3_a_follower_commits_only_what_is_known_to_match():
    core = follower(1, 2, 2)
    answers(core, Append("b", "a", 2, 2, 2, (), 3))
    assert core.log.commit == 2
    late = Append("b", "a", 2, 0, 0, (), 0), InstallSnapshot("b", "a", 2, SnapshotMeta(1, 1, membership("abc")))
    assert answers(core, *late) == ["b AppendResponse term=2 accepted=2"] * 2


def test_an_acknowledgement_of_an_older_term_is_never_sent():
    core = follower()
    first, second = Append("b", "a", 2, 0, 0, entries(2), 0), Append("c", "a", 3, 0, 0, entries(3), 0)
    assert answers(core, first, second) == ["c AppendResponse term=3 accepted=1 durable"]


def test_7_a_snapshot_brings_its_membership_and_supersedes_a_write_in_progress():
    core, meta = follower(), SnapshotMeta(9, 2, membership("abd"))
    core.step(Append("b", "a", 2, 0, 0, entries(2), 0))
    earlier = core.ready().batch
    core.step(InstallSnapshot("b", "a", 2, meta))
    core.advance(earlier)
    assert answers(core, Append("b", "a", 2, 9, 2, (), 9)) == ["b AppendResponse term=2 accepted=9 durable"]
    assert (core.snapshot, core.membership, core.log.last_term) == (meta, meta.membership, 2)
    assert answers(core, Append("b", "a", 2, 9, 2, (), 9)) == ["b AppendResponse term=2 accepted=9"]


@pytest.fixture
def leader() -> Core:
    """The leader a of term 1, whose first entry is committed."""
    return Fabric().elect("a")


def refusal(action, *arguments) -> str:
    with pytest.raises((NotLeaderError, MembershipError, BusyError)) as refused:
        action(*arguments)
    return str(refused.value)


def test_a_follower_names_the_leader_in_each_refusal():
    core = follower(leader="c")
    for action, argument in ((core.propose, []), (core.change_membership, None), (core.transfer, "b")):
        with pytest.raises(NotLeaderError, match=r"^a is not the leader$") as refused:
            action(argument)
        assert refused.value.leader == "c"


def test_3_10_a_transfer_waits_for_the_targets_log_and_blocks_proposals(leader):
    assert refusal(leader.transfer, "a") == "cannot transfer leadership to a: choose another of the voters a, b, c"
    assert refusal(leader.transfer, "x")
    leader.propose([b"x"])
    answers(leader)
    leader.transfer("b")
    assert refusal(leader.propose, [b"y"]) == "a is transferring leadership to b"
    assert answers(leader) == ["b Append term=1 after=2/1 commit=1"]
    assert answers(leader, AppendResponse("b", "a", 1, 2))[0] == "b TimeoutNow term=1"


def test_a_resigning_leader_asks_the_most_advanced_voter(leader):
    leader.propose([b"x"])
    answers(leader)
    answers(leader, AppendResponse("b", "a", 1, 2))
    leader.resign()
    assert (answers(leader), leader.term, leader.leader) == (["b TimeoutNow term=1"], 1, "")


@pytest.mark.parametrize(("heard", "ticks"), [("", 10), ("b", 20)])
def test_6_2_a_leader_steps_down_at_the_first_check_without_a_majority(leader, heard, ticks):
    for _ in range(10):
        leader.tick()
    answers(leader, *(HeartbeatResponse(name, "a", 1) for name in heard))
    assert next(count for count in range(1, 99) if leader.tick() or leader.role is Role.FOLLOWER) == ticks


def test_heartbeats_come_at_their_interval_and_commit_only_what_a_peer_has(leader):
    leader.propose([b"x"])
    answers(leader)
    answers(leader, AppendResponse("b", "a", 1, 2))
    beat = ["b Heartbeat term=1 commit=2 round=0", "c Heartbeat term=1 commit=1 round=0"]
    assert [leader.tick() or answers(leader) for _ in range(5)] == [beat, [], beat, [], beat]


def test_6_4_only_an_answer_to_the_current_round_confirms_a_read(leader):
    for number in (1, 2):
        assert len(answers(leader, ReadIndex("c", "a", 1, 70 + number))) == 2
        assert answers(leader, HeartbeatResponse("b", "a", 1, number - 1)) == []
        confirmed = answers(leader, HeartbeatResponse("b", "a", 1, number))
        assert confirmed == [f"c ReadIndexResponse term=1 context={70 + number} index=1"]
    core = follower(leader="c")
    assert (core.read_index(5), answers(core)) == (True, ["c ReadIndex term=2 context=5"])
    core.step(ReadIndexResponse("c", "a", 2, 5, 9))
    assert core.ready().reads == (ReadState(5, 9),)


@pytest.mark.parametrize(("arrived", "after"), [(True, ["c Append term=1 after=2/1 commit=2"]), (False, [])])
def test_7_after_a_snapshot_the_leader_probes_at_once_only_if_it_arrived(leader, arrived, after):
    leader.propose([b"x"])
    answers(leader)
    answers(leader, AppendResponse("b", "a", 1, 2))
    leader.compact(SnapshotMeta(2, 1, leader.membership), 2)
    resent = ["c InstallSnapshot term=1 snapshot=2/1"]
    assert answers(leader, AppendResponse("c", "a", 1, 2, rejected=True)) == resent
    leader.report_unreachable("c")
    assert answers(leader, HeartbeatResponse("c", "a", 1), AppendResponse("c", "a", 1, 1)) == []
    leader.report_snapshot("b", arrived=arrived)
    leader.report_snapshot("c", arrived=arrived)
    assert answers(leader) == after
    assert answers(leader, HeartbeatResponse("c", "a", 1)) == (after or resent)


def test_uncommitted_bytes_may_reach_their_limit_and_a_commit_frees_them():
    net = Fabric(max_uncommitted_bytes=2 << 20)
    core = net.elect("a")
    for _ in range(2):
        core.propose([bytes((1 << 20) - 32)])
        assert refusal(core.propose, [bytes((1 << 20) + 1)]) == (
            "1 MiB of proposals are waiting to be committed: new proposals are rejected until a majority of the members "
            "catches up"
        )
        core.propose([b"x" * (1 << 20)])
        net.settle()
    assert core.propose([bytes(3 << 20)]) == 6  # a large entry is accepted if nothing else waits


def test_4_2_1_a_learner_may_lag_by_the_limit_when_it_is_promoted(leader, monkeypatch):
    monkeypatch.setattr(raft, "PROMOTE_LAG_ENTRIES", 1)
    leader.change_membership(lambda current: changes.add_learner(current, "d", "d:1"))
    busy = "the previous membership change is not committed yet: try again in a moment"
    assert refusal(leader.change_membership, None) == busy
    answers(leader)
    answers(leader, AppendResponse("b", "a", 1, 2))

    def promote(current):
        return changes.promote(current, "d")

    assert refusal(leader.change_membership, promote).startswith("d is 2 entries behind: it can be promoted when")
    answers(leader, AppendResponse("d", "a", 1, 1))
    assert leader.change_membership(promote) == 3


def test_each_change_of_membership_in_full():
    current = membership("ab", "d")
    assert changes.add_learner(current, "e", "e:1") == membership("ab", "de")
    assert changes.promote(current, "d") == membership("abd")
    assert (changes.remove(current, "d"), changes.remove(current, "b")) == (membership("ab"), membership("a", "d"))
    assert changes.move(current, {"b": "new", "x": "new"}).addresses == {"a": "a:1", "b": "new", "d": "d:1"}
    assert refusal(changes.add_learner, current, "e", "") == "a new member needs a name and an address (host:port)"
    assert refusal(changes.add_learner, current, "d", "x") == "d is already a member (at d:1): remove it first"
    assert refusal(changes.promote, current, "x") == "x is not a member: add it first; members are a, b, d"
    assert refusal(changes.remove, current, "x") == "x is not a member; members are a, b, d"


def test_a_membership_holds_from_its_own_index():
    history = changes.MembershipHistory(2, membership("a"))
    for index, voters in ((2, "x"), (4, "ab"), (6, "abc")):
        history.append(Entry(index, 1, membership(voters).encode(), EntryKind.MEMBERSHIP))
    assert [len(history.at(index).voters) for index in range(2, 8)] == [1, 1, 2, 2, 3, 3]
    history.compact(5)
    history.truncate(6)
    assert (history.index, history.at(5)) == (4, membership("ab"))
    history.truncate(1)
    assert history.current == membership("ab")


def test_a_slice_and_a_tail_of_the_log_may_fill_their_limits():
    log, one = Log(SnapshotMeta(0, 0, membership("a")), entries(1, 1, 2, 2)), size(entries(1)[0])
    assert [len(log.slice(0, 9, limit)) for limit in (0, 2 * one - 1, 2 * one, 99 * one)] == [1, 1, 2, 4]
    assert [log.trailing(4, *limits) for limits in ((9, 2 * one), (9, 2 * one - 1), (3, 999), (9, 999))] == [2, 3, 1, 0]


def test_a_log_keeps_the_entries_that_overlap_its_snapshot():
    log = Log(SnapshotMeta(3, 2, membership("a")), entries(1, 1, 2, 2)[1:])
    assert [log.term(index) for index in range(1, 6)] == [None, 1, 2, 2, None]
    assert (log.commit, log.applied, log.stable, log.find_agreement(9, 0)) == (3, 3, 4, 2)


def test_a_write_of_replaced_entries_makes_nothing_durable():
    log = Log(SnapshotMeta(0, 0, membership("a")), entries(1, 1, 1))
    log.truncate(2)
    log.append(entries(1, 2, 2)[1:])
    log.stable_to(3, 1)
    assert log.unstable() == entries(1, 2, 2)[1:]


@pytest.mark.parametrize(("index", "retry_at", "next_index"), [(9, 5, 5), (9, 99, 9), (9, 0, 3), (8, 5, 10)])
def test_5_3_a_rejected_probe_goes_back_to_the_hint_but_not_behind_the_match(index, retry_at, next_index):
    peer = Progress(10, 100)
    peer.accepted(2)
    peer.sent(9, 0)
    peer.rejected(index, retry_at)
    assert (peer.next, peer.paused) == (next_index, index != 9)


def test_only_acknowledged_bytes_leave_the_window_and_a_probe_empties_it():
    peer = Progress(1, 100)
    peer.replicate()
    for index in (1, 2, 3):
        peer.sent(index, 50)
    assert [peer.accepted(index) and peer.full for index in (1, 2)] == [True, False]
    peer.rejected(2, 1)
    assert peer.state is ProgressState.REPLICATE
    peer.rejected(3, 1)
    assert (peer.state, peer.next) == (ProgressState.PROBE, 3)
    peer.replicate()
    peer.sent(3, 99)
    assert not peer.full
