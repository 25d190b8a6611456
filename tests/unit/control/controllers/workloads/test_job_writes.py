"""The writes of Jobs and CronJobs in full, and the edges of their limits. The expected values are Kubernetes'."""

from __future__ import annotations

import datetime as dt

import msgspec
import pytest

from steersman._reconciliation.intents import Create, Delete, Failure, Patch, RecordEvent
from steersman.clock import rfc3339
from steersman_control.controllers.workloads import cronjob, job_indexes, job_pods, job_policies
from steersman_control.controllers.workloads.job import View, reconcile
from tests.unit.control.controllers.workloads import cronjobs
from tests.unit.control.controllers.workloads.intents import DELETING, NOON, condition, event, of, status_of
from tests.unit.control.controllers.workloads.jobs import BEGAN, gone, job, job_pod

READY = {"conditions": [{"type": "Ready", "status": "True"}]}
INDEXED = {"completionMode": "Indexed", "completions": 3, "parallelism": 3}
REACHED = "True CompletionsReached Reached expected number of succeeded pods"


def policy(action):
    rule = {"action": action, "onExitCodes": {"operator": "In", "values": [42]}}
    return {"podFailurePolicy": {"rules": [rule]}, "podReplacementPolicy": "Failed"}


def restarted(count, phase="Running", field="containerStatuses"):
    return job_pod(f"p{count}", phase, status={field: [{"restartCount": count}]})


def ending(result):
    return "".join(one["reason"] for one in status_of(result).get("conditions", ())[:1])


def untracked(result):
    return [patch.name for patch in of(result, Patch) if patch.format == "strategic"]


def test_a_running_jobs_status_in_full(now):
    counted = {"succeeded": 4, "failed": 2, "uncountedTerminatedPods": {"succeeded": ["x"], "failed": ["y"]}}
    work = job(counted | {"startTime": None}, completions=9, parallelism=2, podReplacementPolicy="Failed")
    pods = job_pod("a", status=READY), job_pod("b"), job_pod("c", meta=gone()), job_pod("d", "Failed")
    assert status_of(reconcile(View(work, pods), now)) == {
        "active": 2,
        "ready": 1,
        "succeeded": 5,
        "failed": 3,
        "terminating": 1,
        "startTime": NOON,
        "completionTime": None,
        "completedIndexes": None,
        "failedIndexes": None,
        "uncountedTerminatedPods": {"succeeded": None, "failed": ["uid-d"]},
    }


@pytest.mark.parametrize(
    ("status", "spec", "conditions", "recorded"),
    [
        ({"succeeded": 1}, {"parallelism": 2}, [f"SuccessCriteriaMet {REACHED}", f"Complete {REACHED}"],
         "Normal Completed Job completed"),
        ({"completedIndexes": "0,1", "failedIndexes": "2"}, INDEXED | {"backoffLimitPerIndex": 0, "maxFailedIndexes": 1},
         [f"{kind} True FailedIndexes Job has failed indexes" for kind in ("FailureTarget", "Failed")],
         "Warning FailedIndexes Job has failed indexes"),
        ({}, {"suspend": True, "activeDeadlineSeconds": 1}, ["Suspended True JobSuspended Job suspended"],
         "Normal Suspended Job suspended"),
        ({"conditions": [condition("Suspended True")]}, {}, ["Suspended False JobResumed Job resumed"],
         "Normal Resumed Job resumed"),
    ],
)  # fmt: skip
def test_a_jobs_conditions_and_events_in_full(now, status, spec, conditions, recorded):
    work = job(status, **spec)
    result = reconcile(View(work), now)
    assert status_of(result)["conditions"] == [condition(text, lastProbeTime=NOON) for text in conditions]
    assert of(result, RecordEvent) == [event(work, recorded)]


@pytest.mark.parametrize(
    ("status", "spec", "pods", "reason"),
    [
        ({"failed": 1}, {"backoffLimit": 1}, [], ""),
        ({"failed": 1, "uncountedTerminatedPods": {"failed": ["x"]}}, {"backoffLimit": 1}, [], "BackoffLimitExceeded"),
        ({"uncountedTerminatedPods": {"failed": ["uid-p"]}}, {"backoffLimit": 1}, [job_pod("p", "Failed")], ""),
        ({}, {"backoffLimit": 1}, [job_pod("p", "Failed")], ""),
        ({}, {"backoffLimit": 0, **policy("Ignore")}, [job_pod("p", "Failed", code=42)], ""),
        ({}, {"backoffLimit": 0}, [restarted(1)], ""),
        ({}, {"backoffLimit": 0, "restart": "OnFailure"}, [restarted(0)], ""),
        ({}, {"backoffLimit": 0, "restart": "OnFailure"}, [restarted(1)], "BackoffLimitExceeded"),
        ({}, {"backoffLimit": 3, "restart": "OnFailure"}, [restarted(2)], ""),
        ({}, {"backoffLimit": 3, "restart": "OnFailure"}, [restarted(2), restarted(1, "Pending", "initContainerStatuses")],
         "BackoffLimitExceeded"),
        ({}, {"activeDeadlineSeconds": 3601}, [], ""),
        ({"startTime": None}, {"activeDeadlineSeconds": 1}, [], ""),
        ({"succeeded": 1}, {"parallelism": 2}, [job_pod("p")], ""),
        ({}, {"parallelism": 2}, [], ""),
        ({}, {"completions": 0}, [], "CompletionsReached"),
        ({"completedIndexes": "0,1"}, INDEXED, [job_pod("p", "Succeeded", index=3)], ""),
        ({"completedIndexes": "0"}, INDEXED | {"backoffLimitPerIndex": 0, "maxFailedIndexes": 0},
         [job_pod("p", "Failed", index=0), job_pod("q", "Failed", index=3)], ""),
    ],
)  # fmt: skip
def test_the_edges_of_a_jobs_limits(now, status, spec, pods, reason):
    assert ending(reconcile(View(job(status, **spec), tuple(pods)), now)) == reason


def test_a_deadline_runs_on_the_steady_clock_if_the_start_is_in_the_future(now):
    work = job({"startTime": "2027-01-01T00:00:00Z"}, activeDeadlineSeconds=60)
    assert reconcile(View(work, steady_s=45), now).requeue_after == 15


@pytest.mark.parametrize(
    ("spec", "pod", "is_released"),
    [
        ({"suspend": True}, job_pod("p"), True),
        ({"meta": DELETING}, job_pod("p"), True),
        (INDEXED, job_pod("p", "Succeeded", index=3), True),
        (INDEXED | {"successPolicy": {"rules": [{"succeededCount": 0}]}}, job_pod("p", index=0), True),
        ({}, job_pod("p"), False),
    ],
)
def test_a_pod_that_will_never_count_loses_its_finalizer(now, spec, pod, is_released):
    result = reconcile(View(job(**spec), (job_pod("counted", "Failed"), pod)), now)
    assert untracked(result) == ["p"] * is_released
    assert status_of(result)["uncountedTerminatedPods"]["failed"] == ["uid-counted"]


@pytest.mark.parametrize(("replacement", "indexes"), [("Failed", ["1", "2"]), ("TerminatingOrFailed", ["0", "1", "2"])])
def test_a_terminating_pod_holds_its_index_if_only_failed_pods_are_replaced(now, replacement, indexes):
    view = View(job(**INDEXED, podReplacementPolicy=replacement), (job_pod("p", index=0, meta=gone()),))
    assert [one.document["metadata"]["labels"][job_pods.INDEX] for one in of(reconcile(view, now), Create)] == indexes


def test_a_pod_that_could_not_be_stopped_is_deleted(now):
    view = View(
        job(restart="OnFailure", backoffLimit=1), (restarted(1),), failure=Failure("Forbidden", "no", "Pod", "patch")
    )
    assert [one.name for one in of(reconcile(view, now), Delete)] == ["p1"]


@pytest.mark.parametrize(
    ("action", "counts", "is_last"),
    [("Count", ("3", "5"), True), ("Ignore", ("2", "6"), False), ("FailIndex", ("3", "5"), True)],
)
def test_a_replacement_carries_its_indexes_failures(action, counts, is_last):
    keys = job_pods.FAILURES, job_pods.IGNORED_FAILURES
    failed = job_pod("p", "Failed", index=0, code=42, annotations=dict(zip(keys, "25", strict=True)))
    work = job(**INDEXED, **policy(action), backoffLimitPerIndex=9 if action == "FailIndex" else 2)
    assert tuple(map(job_pods.pod_document(work, 0, failed)["metadata"]["annotations"].get, keys)) == counts
    assert job_pods.index_failed(failed, work) == is_last


def test_the_last_failure_of_an_index_has_the_most_failures_before_it():
    def failed(name, index, counted, ignored="", at=BEGAN):
        annotations = {job_pods.FAILURES: counted, job_pods.IGNORED_FAILURES: ignored}
        return job_pod(name, "Failed", index=index, annotations=annotations, at=at)

    pods = [
        job_pod("running", index=2),
        failed("beyond", 3, "0"),
        failed("most", 0, "1", "2"),
        failed("later", 0, "2", at=NOON),
        failed("latest", 1, "0", at=NOON),
        failed("earlier", 1, "0"),
    ]
    assert {index: pod.name for index, pod in job_pods.last_failures(pods, job(**INDEXED), set()).items()} == {
        0: "most",
        1: "latest",
    }


def test_the_index_with_the_shortest_back_off_sets_the_next_round(now):
    failures = {index: job_pod("p", "Failed", at=f"2026-01-01T11:59:{second}Z") for index, second in ((0, 51), (1, 55))}
    assert job_pods.next_indexes(job(**INDEXED), 3, set(), failures, now) == ([2], 1)


def test_the_index_variable_reaches_init_containers_and_respects_the_users_own():
    own = [{"name": "JOB_COMPLETION_INDEX", "value": "mine"}]
    spec = {"initContainers": [{"env": [{"name": "A"}]}], "containers": [{"env": own}]}
    template = {"metadata": {"finalizers": [job_pods.FINALIZER, "a"]}, "spec": spec}
    document = job_pods.pod_document(job(**INDEXED, template=template), 1)
    assert [variable["name"] for variable in document["spec"]["initContainers"][0]["env"]] == [
        "A",
        "JOB_COMPLETION_INDEX",
    ]
    assert (document["spec"]["containers"], document["metadata"]["finalizers"]) == (
        [{"env": own}],
        ["a", job_pods.FINALIZER],
    )


def terminated(minute):
    return {"state": {"terminated": {"finishedAt": f"2026-01-01T11:{minute}:00Z"}}}


UNREADY = [{"type": "Ready", "status": "False", "lastTransitionTime": "2026-01-01T11:30:00Z"}]


@pytest.mark.parametrize(
    ("status", "meta", "time"),
    [
        ({"containerStatuses": [terminated(20), terminated(10)]}, {}, "11:20:00"),
        ({"phase": "Failed", "containerStatuses": [terminated(20), {}], "conditions": UNREADY}, {}, "11:30:00"),
        ({"conditions": UNREADY}, gone(10), "12:00:20"),
        ({}, DELETING, "11:59:00"),
        ({"phase": "Failed"}, {}, "11:00:00"),
    ],
)
def test_when_a_pod_ended(status, meta, time):
    assert rfc3339(job_policies.ended_at(job_pod("p", status=status, meta=meta))) == f"2026-01-01T{time}Z"


def test_a_failure_policy_names_the_first_matching_rule():
    rules = [
        {"action": "FailJob", "onExitCodes": {"operator": "NotIn", "values": [1]}},
        {"action": "Ignore", "onPodConditions": [{"type": "Ready", "status": "False"}]},
    ]
    pod = job_pod("p", "Failed", code=0, status={"conditions": UNREADY})
    verdict = job_policies.verdict(pod, job(podFailurePolicy={"rules": rules}))
    assert verdict == ("Ignore", "Pod default/p has condition Ready matching Ignore rule at index 1")


def test_ignored_failures_cause_no_back_off():
    pods = [
        job_pod("b", "Failed", at=NOON),
        job_pod("a", "Failed"),
        job_pod("c", "Failed", code=42, at="2026-01-01T13:00:00Z"),
    ]
    count, last = job_policies.failures_in_a_row(pods, job(**policy("Ignore")))
    assert (count, rfc3339(last)) == (2, NOON)


def test_malformed_indexes_are_skipped_and_too_many_are_refused(monkeypatch):
    monkeypatch.setattr(job_indexes, "INDEX_LIMIT", 3)
    assert job_indexes.parse("a,1-b,2-4", 9) == {2, 3, 4}
    with pytest.raises(ValueError, match=r"^the status lists more than 3 indexes$"):
        job_indexes.parse("0,2-4", 9)


# --- CronJobs ---


def test_a_cron_job_records_each_creation_and_deletion(now):
    tick, running = cronjobs.cron(concurrencyPolicy="Replace"), cronjobs.job(-1)
    (create,) = of(cronjob.reconcile(cronjob.View(tick, ()), now), Create)
    assert (create.document["apiVersion"], create.kind_name, create.namespace) == ("batch/v1", "Job", "default")
    assert create.done == event(tick, "Normal SuccessfulCreate Created job {name}")
    assert create.failed == event(tick, "Warning FailedCreate Error creating job: ")
    done = event(tick, f"Normal SuccessfulDelete Deleted job {running.name}")
    failed = event(tick, f"Warning FailedDelete Error deleting job {running.name}: ")
    deletion = Delete.of(running, propagation="Background", done=done, failed=failed)
    assert of(cronjob.reconcile(cronjob.View(tick, (running,)), now), Delete) == [deletion]
    assert of(cronjob.reconcile(cronjob.View(tick, (cronjobs.job(-1, **DELETING),)), now), Create) == [create]


EARLIER = f"tick-{cronjobs.MINUTES - 60}"
WAS_ACTIVE = {"status": {"active": [{"name": EARLIER, "uid": "uid--1"}]}}
TOO_MANY = "too many missed start times. Set or decrease .spec.startingDeadlineSeconds or check clock skew"


@pytest.mark.parametrize(
    ("spec", "conditions", "text"),
    [
        (WAS_ACTIVE, [], f"Normal MissingJob Active job went missing: {EARLIER}"),
        (WAS_ACTIVE, ["Complete"], f"Normal SawCompletedJob Saw completed job: {EARLIER}, condition: Complete"),
        (WAS_ACTIVE, ["Failed"], f"Normal SawCompletedJob Saw completed job: {EARLIER}, condition: Failed"),
        ({"concurrencyPolicy": "Forbid"}, [""],
         "Normal JobAlreadyActive Not starting job because prior execution is running and concurrency policy is Forbid"),
        ({"schedule": "* * * * *", "cron_job": "2026-01-01T10:19:00Z"}, [], f"Warning TooManyMissedTimes {TOO_MANY}"),
        ({"schedule": "* * * * *", "cron_job": "2026-01-01T10:20:00Z"}, [], ""),
    ],
)  # fmt: skip
def test_a_cron_jobs_events(now, spec, conditions, text):
    tick = cronjobs.cron(**spec)
    result = cronjob.reconcile(cronjob.View(tick, tuple(cronjobs.job(-1, kind) for kind in conditions)), now)
    assert of(result, RecordEvent) == ([event(tick, text)] if text else [])


@pytest.mark.parametrize(
    ("spec", "start"),
    [
        ({"schedule": "x"}, 'UnparseableSchedule unparseable schedule: "x" : '),
        ({"timeZone": "X"}, 'UnknownTimeZone invalid timeZone: "X": '),
    ],
)
def test_an_unreadable_schedule_is_quoted_in_a_warning(now, spec, start):
    tick = cronjobs.cron(**spec)
    (recorded,) = cronjob.reconcile(cronjob.View(tick, ()), now).intents
    assert (recorded.about.uid, recorded.type) == (tick.uid, "Warning")
    assert f"{recorded.reason} {recorded.message}".startswith(start)


def test_a_time_zone_shows_in_the_annotation_and_not_in_the_status(now):
    tick = cronjobs.cron("0 13 * * *", timeZone="Europe/Berlin")
    (create,) = of(cronjob.reconcile(cronjob.View(tick, ()), now), Create)
    annotations = create.document["metadata"]["annotations"]
    assert annotations[cronjob.SCHEDULED] == "2026-01-01T13:00:00+01:00"
    result = cronjob.reconcile(cronjob.View(tick, (cronjobs.job(0, annotations=annotations),)), now)
    assert status_of(result)["lastScheduleTime"] == NOON


@pytest.mark.parametrize(("late_s", "count"), [(59, 1), (60, 0)])
def test_after_a_future_run_only_a_time_of_the_last_minute_is_due(now, late_s, count):
    tick = cronjobs.cron(status={"lastScheduleTime": "2027-01-01T00:00:00Z"})
    assert len(of(cronjob.reconcile(cronjob.View(tick, ()), now + dt.timedelta(seconds=late_s)), Create)) == count


@pytest.mark.parametrize(("hours", "expected"), [(0, NOON), (-1, "2027-01-01T00:00:00Z")])
def test_only_a_new_run_replaces_a_future_time(now, hours, expected):
    tick = cronjobs.cron(status={"lastScheduleTime": "2027-01-01T00:00:00Z"})
    result = cronjob.reconcile(cronjob.View(tick, (cronjobs.job(hours), cronjobs.job(9))), now)
    assert status_of(result)["lastScheduleTime"] == expected


def test_history_loses_jobs_from_the_future_first_and_counts_no_terminating_job(now):
    jobs = (cronjobs.job(-1, "Failed"), cronjobs.job(9, "Failed"), cronjobs.job(-2, "Failed", **DELETING))
    result = cronjob.reconcile(cronjob.View(cronjobs.cron(suspend=True), jobs), now)
    assert [one.uid for one in of(result, Delete)] == ["uid-9"]


def test_a_cron_job_that_is_being_deleted_starts_nothing(now):
    tick = cronjobs.cron()
    deleting = msgspec.structs.replace(tick, metadata=msgspec.structs.replace(tick.metadata, deletion_timestamp=NOON))
    assert cronjob.reconcile(cronjob.View(deleting, ()), now).intents == ()


@pytest.mark.parametrize(
    ("suspend", "condition_status", "began", "expected"),
    [
        (False, "", BEGAN, BEGAN),
        (False, "False", BEGAN, BEGAN),
        (False, "True", BEGAN, NOON),
        (False, "True", None, NOON),
        (True, "", BEGAN, None),
        (True, "True", None, None),
    ],
)
def test_only_suspending_and_resuming_change_the_start_time(now, suspend, condition_status, began, expected):
    conditions = [{"type": "Suspended", "status": condition_status}] if condition_status else []
    work = job({"startTime": began, "conditions": conditions, "active": 5}, suspend=suspend)
    assert status_of(reconcile(View(work, ()), now)).get("startTime") == expected


def test_the_first_index_beyond_the_completions_is_surplus():
    pods = [job_pod(f"p{index}", index=index) for index in (2, 3)]
    assert [one.name for one in job_pods.surplus(job(**INDEXED), pods, 3)] == ["p3"]


def test_a_job_says_that_too_many_of_its_pods_are_pending(now, monkeypatch):
    monkeypatch.setattr("steersman_control.controllers.workloads.pods.PENDING_LIMIT", 1)
    work = job(parallelism=2)
    result = reconcile(View(work, (job_pod("p", "Pending"),)), now)
    text = "1 pods are Pending, and no more are created until they start. Add nodes, or request fewer pods"
    assert (of(result, Create), of(result, RecordEvent)) == ([], [event(work, f"Warning TooManyPendingPods {text}")])
