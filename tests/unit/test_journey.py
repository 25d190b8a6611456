"""The plan and the verdict of the generated test in tests/e2e/journey."""

from math import inf
from random import Random

import pytest

from tests.e2e.journey import excuses, messages, plan, verdict
from tests.e2e.journey.plan import Step
from tests.e2e.journey.record import (
    Disruption,
    Job,
    Kind,
    Loss,
    Notice,
    Period,
    Placement,
    Promise,
    Reading,
    Record,
    Request,
    StepRun,
)
from tests.e2e.timelines import Harm

HOMES = {"ledger": "a", "front": "a", "web": "a", "site": "b", "notes": "b", "prometheus": "c", "standby": "b"}


def disruption(kind: Kind, subject: str = "a", began: float = 100, seconds: float = 60) -> Disruption:
    return Disruption(began, kind, subject, ended=began + seconds)


def journey(*disruptions: Disruption, replaced: dict[str, float] | None = None, **observed) -> Record:
    """A journey from 0 to 1,000 s. `replaced` has the times at which pods left their homes for the node c."""
    placements = []
    for app, node in HOMES.items():
        moved = (replaced or {}).get(app, inf)
        placements.append(Placement(0, app, node, ended=moved))
        if moved < inf:
            placements.append(Placement(moved, app, "c"))
    observed = {"heartbeats": list(range(0, 1000, 60)), **observed}
    return Record(0, 1000, disruptions=list(disruptions), placements=placements, **observed)


def kinds(record: Record) -> list[str]:
    return [harm.kind for harm in verdict.harms(record)]


def failure(app: str, time: float, entry: str = "c") -> Request:
    return Request(app, entry, time, time + 1, "timed out")


def is_excused(request: Request, *disruptions: Disruption, **observed) -> bool:
    return not list(excuses.unexcused(journey(*disruptions, requests=[request], **observed)))


def notice(time: float, subject: str = "node/a", *, started: float = 0, is_firing: bool = True, **fields) -> Notice:
    fields = {"alert": "KubeNodeNotReady", "namespace": "", **fields}
    return Notice(time, is_firing, object=subject, started=started or time - 5, **fields)


# --- requests ---


@pytest.mark.parametrize("kind", [Kind.DOWN, Kind.FULL, Kind.STALLED, Kind.DRAINED])
def test_a_fault_excuses_only_the_applications_on_its_host(kind):
    assert is_excused(failure("ledger", 110), disruption(kind))
    assert not is_excused(failure("notes", 110), disruption(kind))
    assert not is_excused(failure("ledger", 90), disruption(kind))


@pytest.mark.parametrize(
    ("time", "answer", "is_harm"),
    [
        (90, "proxy=1 image=7", False),
        (99.5, "proxy=1 image=7", False),
        (101, "proxy=1 image=7", True),
        (101, "proxy=1 image=6", False),
        (101, "proxy=7 image=6", True),
    ],
)
def test_no_part_of_a_refused_release_may_serve_or_take_a_job_again(time, answer, is_harm):
    old = frozenset({"proxy=1", "image=6"})
    promises = [Promise(50, old | {"proxy=7", "image=7"}), Promise(100, old)]
    request = Request("shop", "c", time, time + 1, answer=answer)
    record = journey(requests=[request], jobs={Job(time, answer)}, promises=promises)
    assert kinds(record) == (["the wrong release served", "the wrong release took a job"] if is_harm else [])


@pytest.mark.parametrize(
    ("ended", "faults", "harms"),
    [
        (115, [], []),
        (125, [], ["two migrations at once"]),
        (inf, [], ["migration cut short"]),
        (inf, [disruption(Kind.DRAINED)], []),
    ],
)
def test_a_migration_must_end_before_the_next_one_begins(ended, faults, harms):
    migrations = {1: Period(110, ended=ended), 2: Period(120, ended=130)}
    assert kinds(journey(*faults, migrations=migrations)) == harms


def test_the_shop_is_no_longer_excused_once_it_has_served_steadily():
    successes = [Request("shop", "c", 161 + n / 5, 161 + n / 5) for n in range(excuses.STEADY_REQUESTS)]
    stop = disruption(Kind.STOPPED, "shop")
    assert kinds(journey(stop, requests=[*successes[1:], failure("shop", 170)])) == []
    assert kinds(journey(stop, requests=[*successes, failure("shop", 170)])) == ["failed request"]


def test_a_drain_excuses_the_shop_if_any_of_its_pods_was_on_that_node():
    record = journey(disruption(Kind.DRAINED), requests=[failure("shop", 110)])
    record.placements += [Placement(0, "shop", "b"), Placement(0, "shop-servers", "c")]
    assert kinds(record) == ["failed request"]
    record.placements.append(Placement(0, "shop-servers", "a", ended=105))
    assert kinds(record) == []


@pytest.mark.parametrize("kind", [Kind.SILENT, Kind.NO_MEMBERS])
def test_a_silence_excuses_no_request(kind):
    assert not is_excused(failure("front", 120), disruption(kind), replaced={"front": 116})


@pytest.mark.parametrize("kind", [Kind.CHANGED, Kind.BAD_RELEASE])
def test_a_release_excuses_no_request(kind):
    assert not is_excused(failure("web", 110), disruption(kind, "web"))


def test_a_drain_does_not_excuse_an_application_with_two_replicas():
    assert not is_excused(failure("web", 110), disruption(Kind.DRAINED))


def test_a_full_disk_excuses_a_deployment_only_after_an_eviction():
    full = disruption(Kind.FULL)
    assert not is_excused(failure("web", 150), full)
    assert is_excused(failure("web", 150), full, replaced={"web": 145})


def test_a_dead_host_excuses_a_deployment_only_until_its_replacement_is_due():
    dead = disruption(Kind.DOWN, seconds=300)
    assert is_excused(failure("web", 137), dead, replaced={"web": 116})
    assert not is_excused(failure("web", 139), dead, replaced={"web": 116})
    assert not is_excused(failure("web", 410), dead, replaced={"web": 116})


def test_a_dead_host_excuses_a_database_until_it_returns_or_is_recovered():
    dead = disruption(Kind.DOWN, seconds=300)
    assert is_excused(failure("ledger", 450), dead)
    assert not is_excused(failure("ledger", 465), dead)
    assert not is_excused(failure("ledger", 235), dead, replaced={"ledger": 200})


def test_a_slow_machine_extends_an_excuse_but_creates_none():
    dead, slowness = disruption(Kind.DOWN, seconds=300), [(100.0, 3.0)]
    assert is_excused(failure("web", 160), dead, replaced={"web": 116}, slowness=slowness)
    assert not is_excused(failure("notes", 110), dead, slowness=slowness)


def test_stopped_members_delay_a_start_that_is_due():
    stop, outage = disruption(Kind.STOPPED, "notes", seconds=10), disruption(Kind.NO_MEMBERS, "", 112, 200)
    assert not is_excused(failure("notes", 300), stop)
    assert is_excused(failure("notes", 300), stop, outage)


def test_a_silence_does_not_delay_a_replacement_on_another_node():
    disruptions = disruption(Kind.DRAINED, seconds=200), disruption(Kind.SILENT, began=101, seconds=150)
    assert not is_excused(failure("front", 200), *disruptions, replaced={"front": 102})
    assert is_excused(failure("ledger", 280), *disruptions)


def test_a_site_may_not_fail_while_it_wakes_up_even_without_prometheus():
    quiet = disruption(Kind.ASLEEP, "site")
    assert not is_excused(failure("site", 161), quiet)
    assert not is_excused(failure("site", 161), quiet, disruption(Kind.DRAINED, "c", 150, 100))


def test_a_site_may_fail_while_its_visitors_node_cannot_reach_the_leader():
    quiet, silence = disruption(Kind.ASLEEP, "site"), disruption(Kind.SILENT, "a", 150, 100)
    assert is_excused(failure("site", 200, entry="a"), quiet, silence)
    assert not is_excused(failure("site", 200, entry="c"), quiet, silence)


def test_a_redeploy_excuses_a_held_request_only_after_the_limit():
    assert not is_excused(failure("notes", 105), disruption(Kind.REDEPLOYED, "notes", seconds=20))
    assert is_excused(failure("notes", 131), disruption(Kind.REDEPLOYED, "notes", seconds=40))


def test_a_silent_entry_excuses_only_requests_to_pods_that_a_step_has_changed():
    silence, request = disruption(Kind.SILENT, seconds=200), failure("site", 250, entry="a")
    assert not is_excused(request, silence)
    assert is_excused(request, silence, disruption(Kind.DRAINED, "b", 110, 10), replaced={"site": 115})


def test_a_visitor_who_gets_a_bad_release_is_a_harm():
    assert kinds(journey(requests=[Request("web", "a", 1, 2, answer="bad")])) == ["a bad release served"]


def test_a_time_limit_starts_again_after_another_steps_fault():
    dead = disruption(Kind.DOWN)
    assert excuses.deadline(journey(), 90, 20) == 130
    assert excuses.deadline(journey(dead), 90, 20) == 230
    assert excuses.deadline(journey(dead), 90, 20, despite=[dead]) == 130


# --- rows ---


@pytest.mark.parametrize(
    ("losses", "harms"),
    [
        ([], ["lost rows"]),
        ([Loss("ledger", 40, 100)], []),
        ([Loss("ledger", 60, 100)], ["lost rows"]),
        ([Loss("ledger", 10, 40)], ["lost rows"]),
        ([Loss("notes", 40, 100)], ["lost rows"]),
    ],
)
def test_only_a_stated_loss_excuses_a_missing_row_which_is_reported_once(losses, harms):
    writes = [Request("ledger", "a", 20, 21, row=1), Request("ledger", "a", 50, 51, row=2)]
    readings = [Reading("ledger", time, frozenset({1})) for time in (30, 200, 300)]
    assert kinds(journey(requests=writes, readings=readings, losses=losses)) == harms


# --- messages ---


@pytest.mark.parametrize(
    ("seconds", "notices", "harms"),
    [
        (300, [notice(180), notice(450, started=175, is_firing=False)], []),
        (30, [], []),
        (300, [], ["no message"]),
        (300, [notice(250)], ["no message"]),
        (300, [notice(180), notice(200, "member/a", alert="SteersmanMemberDown")], ["second message"]),
        (300, [notice(180), notice(300, started=175, is_firing=False)], ["resolved while it fails"]),
        (300, [notice(180), notice(200, "node/b")], ["message without a problem"]),
        (30, [notice(400)], ["message without a problem"]),
    ],
)
def test_a_lasting_outage_sends_one_true_message(seconds, notices, harms):
    assert kinds(journey(disruption(Kind.DOWN, seconds=seconds), notices=notices)) == harms


@pytest.mark.parametrize(("started", "harms"), [(160, []), (215, ["message without a problem"])])
def test_no_alert_starts_about_a_node_that_is_ready_again(started, harms):
    dead = Disruption(100, Kind.DOWN, "a", ended=120, repaired=122)
    assert kinds(journey(dead, notices=[notice(started + 1, started=started)], slowness=[(150, 4)])) == harms


def test_no_message_is_due_while_another_step_keeps_prometheus_from_working():
    assert not kinds(journey(disruption(Kind.DOWN, seconds=300), disruption(Kind.DRAINED, "c")))


def test_the_standby_owes_the_message_about_prometheus_host():
    assert kinds(journey(disruption(Kind.DOWN, "c", seconds=300))) == ["no message"]


def test_a_failed_job_is_not_resolved_while_the_members_are_away():
    job = {"subject": "job/export", "alert": "SteersmanApplicationFailing", "namespace": "exports", "started": 120}
    notices = [notice(130, **job), notice(300, is_firing=False, **job)]
    disruptions = disruption(Kind.FAILED_JOB, "exports", seconds=400), disruption(Kind.NO_MEMBERS, "", 200, 100)
    assert kinds(journey(*disruptions, notices=notices)) == ["resolved while it fails"]


@pytest.mark.parametrize(("started", "harms"), [(200, []), (300, ["message without a problem"])])
def test_a_routes_alert_needs_a_request_that_has_just_failed(started, harms):
    requests = [failure("site", 170), Request("site", "c", 180, 181)]
    alert = notice(started + 10, "ingress/site", started=started, alert="SteersmanRouteFailing", namespace="site")
    assert kinds(journey(disruption(Kind.STOPPED, "site"), requests=requests, notices=[alert])) == harms


@pytest.mark.parametrize(
    ("subject", "fields", "harms"),
    [
        ("node/a", {"alert": "SteersmanNodeDiskFillingUp"}, []),
        ("pvc/runaway", {"alert": "KubePersistentVolumeFillingUp", "namespace": "uploads"}, []),
        ("node/c", {"alert": "SteersmanNodeDiskFillingUp"}, ["message without a problem"]),
        ("node/a", {"alert": "KubeNodeNotReady"}, ["message without a problem"]),
    ],
)
def test_a_runaway_writer_explains_only_the_alerts_of_its_disk_and_its_namespace(subject, fields, harms):
    assert kinds(journey(disruption(Kind.RUNAWAY, seconds=100), notices=[notice(150, subject, **fields)])) == harms


def test_a_runaway_writer_excuses_no_failed_request():
    assert kinds(journey(disruption(Kind.RUNAWAY, seconds=100), requests=[failure("ledger", 150)])) == [
        "failed request"
    ]


def test_an_alert_owes_its_closing_message_unless_prometheus_was_down():
    assert messages.unresolved(journey(notices=[notice(180)]), 900)
    assert not messages.unresolved(journey(disruption(Kind.DOWN, "c", 200), notices=[notice(180)]), 900)


def test_a_long_pause_of_the_heartbeat_is_a_harm():
    assert kinds(journey(heartbeats=[200, 400, 800])) == ["no heartbeat"]


def test_a_known_fault_covers_only_its_harm_after_its_step():
    known = (verdict.KnownFault("failed request: notes", "full_disk", "a reason"),)
    record = journey(steps=[StepRun(100, "full_disk")])
    harms = [Harm(200, "failed request", "notes"), Harm(50, "failed request", "notes"), Harm(200, "lost rows", "notes")]
    assert [verdict.known_reason(record, harm, known) for harm in harms] == ["a reason", "", ""]


# --- the plan ---


@pytest.mark.parametrize("seed", range(3))
def test_rounds_cover_all_possible_pairs_and_no_others(seed):
    steps = {f"step-{number}": Step(print, frozenset({"hosts"} if number < 4 else ()), 0) for number in range(12)}
    draw, tried = Random(seed), set()
    for _ in range(12):  # random rounds would need about three times as many
        tried |= plan.pairs_of(plan.next_round(steps, tried, draw))
    assert tried == plan.possible_pairs(steps)


def test_a_step_that_needs_everything_gets_rounds_of_its_own():
    steps = {f"step-{number}": Step(print, frozenset(), 0) for number in range(6)}
    steps["alone"] = Step(print, frozenset({plan.EVERYTHING}), 0)
    draw = Random(0)
    rounds = [plan.next_round(steps, (), draw) for _ in range(30)]
    assert {len(names) for names in rounds if "alone" in names} == {1}


def test_a_pair_is_covered_only_if_its_steps_overlapped():
    runs = [StepRun(0, "drain", ended=50), StepRun(40, "burst", ended=90), StepRun(60, "prune", ended=70)]
    assert plan.covered_pairs(runs) == {("burst", "drain"), ("burst", "prune")}


def test_a_migration_may_fail_only_if_a_host_went_down_during_its_release():
    release = disruption(Kind.CHANGED, "shop")
    failed = notice(170, "job/migrate", alert="SteersmanApplicationFailing", namespace="shop")
    assert kinds(journey(release, notices=[failed])) == ["message without a problem"]
    assert kinds(journey(release, disruption(Kind.DOWN), notices=[failed])) == []
