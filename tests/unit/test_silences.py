"""The faults and the verdict of the generated test in tests/e2e/silences."""

from dataclasses import replace

import pytest

from tests.e2e.silences.plan import CLIENT_NODE, FOLLOWER, LEADER, MEMBERS, Fault, Kind, generate
from tests.e2e.silences.verdict import FailedRequest, Injection, JobResult, Record, Run, harms

EARLY_STOP = "stopped before its replacement was ready"
PAUSE = Fault(Kind.PAUSE, "node-1", 40)
REBOOT = Fault(Kind.REBOOT, "node-1", 40)


def verdict(*faults: Fault, **observed) -> list[str]:
    """The kinds of harm in a trial from 0 to 100 s, whose faults begin at 10 s."""
    injections = [Injection(fault, 10, 10 + fault.seconds) for fault in faults]
    record = Record(0, 100, injections, **{"writes": list(range(100)), **observed})
    return [harm.kind for harm in harms(record)]


def original(app: str = "slow", node: str = "node-1", **times) -> Run:
    return Run(app, f"original-{node}", node, "", started=-10, serving=-5, **times)


def replacement(app: str = "slow", **times) -> Run:
    return Run(app, "replacement", "node-2", "", started=25, **times)


def failure(time: float, *reachable: str) -> list[FailedRequest]:
    return [FailedRequest("slow", time, time + 2, "timed out", reachable)]


def test_seeds_cover_every_kind_on_nodes_and_members_alone_and_in_pairs():
    plans = [generate(seed) for seed in range(500)]
    covered = {(fault.kind, fault.is_on_member, len(plan)) for plan in plans for fault in plan}
    assert len(covered) == len(Kind) * 2 * 2


def test_faults_are_short_overlap_and_spare_the_client():
    for plan in map(generate, range(500)):
        assert plan[-1].delay_s < plan[0].seconds
        assert all(5 <= fault.seconds <= 60 and fault.host != CLIENT_NODE for fault in plan)


@pytest.mark.parametrize(("time", "is_harm"), [(7, True), (9, False), (45, False), (51, False), (53, True)])
def test_request_is_excused_only_while_its_pod_is_unreachable(time, is_harm):
    assert bool(verdict(PAUSE, runs=[original()], failed_requests=failure(time))) == is_harm


@pytest.mark.parametrize(
    "fault",
    [
        replace(PAUSE, host="node-2"),
        replace(PAUSE, host=LEADER),
        replace(PAUSE, kind=Kind.DISK_STALL),
        replace(PAUSE, kind=Kind.CUT, peers=MEMBERS),
    ],
    ids=str,
)
def test_fault_that_leaves_the_pod_reachable_excuses_no_request(fault):
    assert verdict(fault, runs=[original()], failed_requests=failure(20)) == ["failed request"]


@pytest.mark.parametrize(
    ("faults", "time", "is_harm"),
    [
        ([PAUSE], 29, False),
        ([PAUSE], 31, True),
        ([REBOOT], 31, True),
        ([replace(PAUSE, kind=Kind.LOSS)], 31, False),
        ([PAUSE, replace(PAUSE, host=LEADER)], 31, False),
    ],
)
def test_requests_must_move_to_a_reachable_pod(faults, time, is_harm):
    runs = [original(ended=10.1, lost_power=True) if REBOOT in faults else original(), original(node="node-2")]
    assert bool(verdict(*faults, runs=runs, failed_requests=failure(time, "original-node-2"))) == is_harm


@pytest.mark.parametrize(("time", "is_harm"), [(20, False), (94, False), (96, True)])
def test_power_loss_excuses_requests_until_the_pod_could_have_started_again(time, is_harm):
    runs = [original(ended=10.1, lost_power=True), replacement(serving=60)]
    assert bool(verdict(REBOOT, runs=runs, failed_requests=failure(time))) == is_harm


@pytest.mark.parametrize("stop", [{"stopping": 50}, {"ended": 50}])
@pytest.mark.parametrize(("serving", "expected"), [(49, []), (51, [EARLY_STOP])])
def test_pod_may_stop_only_after_its_replacement_serves(stop, serving, expected):
    assert verdict(runs=[original(**stop), replacement(serving=serving)]) == expected


def test_surplus_replacement_may_stop():
    assert verdict(runs=[original(), replacement(serving=30, stopping=50)]) == []


@pytest.mark.parametrize(("restarted", "expected"), [(29, []), (31, ["stopped for a pod that started later"])])
def test_starting_replacement_may_not_give_way_to_a_much_later_restart(restarted, expected):
    restart = replace(original(), started=restarted, serving=restarted + 15)
    assert verdict(runs=[original(ended=10.1, lost_power=True), replacement(stopping=28), restart]) == expected


def test_original_and_replacement_may_not_both_stop():
    assert verdict(runs=[original(stopping=51), replacement(serving=30, stopping=50)]) == [EARLY_STOP]


def test_one_replacement_does_not_replace_two_pods():
    runs = [original("anti-affinity", node, stopping=50) for node in ("node-1", "node-2")]
    assert verdict(runs=[*runs, replacement("anti-affinity", serving=30)]) == [EARLY_STOP]


@pytest.mark.parametrize(("app", "expected"), [("slow", []), ("recreate", ["ran twice"]), ("stateful", ["ran twice"])])
def test_only_some_servers_may_run_twice(app, expected):
    assert verdict(runs=[original(app), replacement(app)]) == expected


def test_job_may_not_be_stopped_and_repeated():
    runs = [original("job", ended=20), replacement("job", completed=60, ended=60)]
    assert verdict(runs=runs, jobs=[JobResult("job", 6, is_complete=True)]) == ["Job stopped", "ran twice"]


def test_job_may_be_repeated_after_a_power_loss():
    runs = [original("job", ended=10.1, lost_power=True), replacement("job", completed=60, ended=60)]
    assert verdict(REBOOT, runs=runs, jobs=[JobResult("job", 6, is_complete=True)]) == []


@pytest.mark.parametrize(("lost_power", "limit", "is_harm"), [(True, 0, False), (True, 6, True), (False, 0, True)])
def test_job_may_fail_only_if_a_power_loss_used_its_last_attempt(lost_power, limit, is_harm):
    runs = [original("job", ended=10.1, lost_power=lost_power)]
    assert ("Job failed" in verdict(runs=runs, jobs=[JobResult("job", limit, is_complete=False)])) == is_harm


@pytest.mark.parametrize(("members", "expected"), [([LEADER], ["no writes"]), ([LEADER, FOLLOWER], [])])
def test_writes_must_continue_while_a_majority_is_healthy(members, expected):
    faults = [Fault(Kind.DISK_STALL, member, 40) for member in members]
    assert verdict(*faults, writes=[9, *range(50, 100)]) == expected


@pytest.mark.parametrize(("time", "is_harm"), [(40.1, False), (42, True)])
def test_requests_move_to_a_replacement_once_its_probe_has_had_a_turn(time, is_harm):
    runs = [original(), replacement(serving=40)]
    assert bool(verdict(PAUSE, runs=runs, failed_requests=failure(time, "replacement"))) == is_harm
