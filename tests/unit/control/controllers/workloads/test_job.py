from __future__ import annotations

import datetime as dt
from typing import Any

import pytest

from steersman._reconciliation.intents import Create, Delete, Failure, Patch, RecordEvent, UpdateStatus
from steersman.clock import rfc3339
from steersman_control.controllers.workloads import job_indexes
from steersman_control.controllers.workloads import job_policies as policies
from steersman_control.controllers.workloads.job import View, reconcile, waiting_for
from steersman_control.controllers.workloads.job_pods import FAILURES, FINALIZER, INDEX, pod_document, surplus
from steersman_control.views.kinds import Pod
from tests.unit.control.controllers.workloads.jobs import BEGAN, gone, job, job_pod


def of(result: Any, kind: type) -> list[Any]:
    return [intent for intent in result.intents if isinstance(intent, kind)]


def status_of(result: Any) -> dict[str, Any]:
    (written,) = of(result, UpdateStatus)
    return written.status


def held(result: Any) -> list[tuple[str, str]]:
    return [(c["type"], c["reason"]) for c in status_of(result).get("conditions", ())]


@pytest.mark.parametrize(
    ("spec", "active", "succeeded", "created", "deleted"),
    [
        ({"completions": 5, "parallelism": 3}, 0, 0, 3, 0),
        ({"completions": 5, "parallelism": 3}, 1, 3, 1, 0),
        ({"completions": 5, "parallelism": 3}, 2, 4, 0, 1),
        ({"completions": 5, "parallelism": 1}, 3, 0, 0, 2),
        ({"completions": 5, "parallelism": 0}, 0, 0, 0, 0),
        ({"parallelism": 3}, 1, 0, 2, 0),
        ({"parallelism": 3}, 1, 1, 0, 0),  # a work queue: the first success says that nothing is left to begin
        ({"completions": 2, "parallelism": 2, "suspend": True}, 2, 0, 0, 2),
    ],
)
def test_as_many_pods_run_as_are_left_to_do(
    now: Any, spec: Any, active: int, succeeded: int, created: int, deleted: int
) -> None:
    pods = tuple(job_pod(f"p{n}") for n in range(active))
    result = reconcile(View(job({"succeeded": succeeded}, **spec), pods), now)
    assert (len(of(result, Create)), len(of(result, Delete))) == (created, deleted)


def test_a_pod_is_counted_once_in_three_steps(now: Any) -> None:
    ended = job_pod("p", "Succeeded")
    first = status_of(reconcile(View(job(), (ended,)), now))
    assert first["uncountedTerminatedPods"] == {"succeeded": ["uid-p"], "failed": None}
    assert (first["succeeded"], [c["type"] for c in first["conditions"]]) == (None, ["SuccessCriteriaMet"])

    written = {**first, "uncountedTerminatedPods": {"succeeded": ["uid-p"]}}
    written = {key: value for key, value in written.items() if value is not None}
    second = reconcile(View(job(written), (ended,)), now)
    (patch,) = second.intents
    assert (patch.uid, patch.patch) == (
        "uid-p",
        {"metadata": {"$deleteFromPrimitiveList/finalizers": [FINALIZER]}},
    )

    for pods in ((job_pod("p", "Succeeded", tracked=False),), ()):  # let go, or deleted meanwhile
        third = reconcile(View(job(written), pods), now)
        assert status_of(third)["succeeded"] == 1
        assert status_of(third)["uncountedTerminatedPods"] == {"succeeded": None, "failed": None}
        assert held(third) == [("SuccessCriteriaMet", "CompletionsReached"), ("Complete", "CompletionsReached")]
        assert status_of(third)["completionTime"] == rfc3339(now)
        assert [event.reason for event in of(third, RecordEvent)] == ["Completed"]


def test_pods_that_were_counted_are_not_counted_again(now: Any) -> None:
    result = reconcile(
        View(job({"failed": 1}, backoffLimit=3), (job_pod("p", "Failed", tracked=False), job_pod("q"))), now
    )
    assert (status_of(result)["failed"], status_of(result)["active"]) == (1, 1)


@pytest.mark.parametrize(
    ("replacement", "grace", "counts"),
    [("TerminatingOrFailed", 30, True), ("Failed", 30, False), ("Failed", 0, True)],
)
def test_a_deleted_pod_is_replaced_when_the_policy_says(now: Any, replacement: str, grace: int, counts: bool) -> None:
    spec = {"podReplacementPolicy": replacement, "completions": 1}
    deleted = job_pod("p", meta=gone(grace))
    result = reconcile(View(job(**spec), (deleted,)), now)
    assert status_of(result)["uncountedTerminatedPods"]["failed"] == (["uid-p"] if counts else None)
    assert status_of(result)["terminating"] == 1
    assert len(of(result, Create)) == (replacement == "TerminatingOrFailed")


@pytest.mark.parametrize(("failures", "pause"), [(1, 10), (2, 20), (3, 40), (6, 320), (7, 360), (40, 360)])
def test_the_pause_doubles_to_six_minutes(now: Any, failures: int, pause: float) -> None:
    assert policies.backoff_remaining(failures, now, now) == pause
    assert policies.backoff_remaining(failures, now - dt.timedelta(seconds=pause + 1), now) == 0


def test_a_success_ends_the_row_of_failures() -> None:
    pods = [
        job_pod("a", "Failed", at="2026-01-01T11:00:01Z"),
        job_pod("b", "Succeeded", at="2026-01-01T11:00:02Z"),
        job_pod("c", "Failed", at="2026-01-01T11:00:03Z"),
        job_pod("d", "Failed", at="2026-01-01T11:00:04Z", meta=gone()),
    ]
    count, last = policies.failures_in_a_row(pods, job())
    assert (count, last and rfc3339(last)) == (1, "2026-01-01T11:00:03Z")


def test_no_pod_is_made_during_the_pause(now: Any) -> None:
    ended = job_pod("p", "Failed", at="2026-01-01T11:59:56Z")
    result = reconcile(View(job(), (ended,)), now)
    assert of(result, Create) == []
    assert result.requeue_after == 6.0


@pytest.mark.parametrize(
    ("what", "reason", "message"),
    [
        (
            lambda: View(job(backoffLimit=0), (job_pod("p", "Failed"), job_pod("q"))),
            "BackoffLimitExceeded",
            "Job has reached the specified backoff limit",
        ),
        (
            lambda: View(
                job(restart="OnFailure", backoffLimit=2),
                (job_pod("p", status={"containerStatuses": [{"name": "c", "restartCount": 2}]}),),
            ),
            "BackoffLimitExceeded",
            "Job has reached the specified backoff limit",
        ),
        (
            lambda: View(job(activeDeadlineSeconds=3600), (job_pod("p"),)),
            "DeadlineExceeded",
            "Job was active longer than specified deadline",
        ),
        (
            lambda: View(
                job(
                    completions=9,
                    completionMode="Indexed",
                    parallelism=9,
                    backoffLimitPerIndex=0,
                    maxFailedIndexes=0,
                    backoffLimit=99,
                ),
                (job_pod("p", "Failed", index=3), job_pod("q", index=1)),
            ),
            "MaxFailedIndexesExceeded",
            "Job has exceeded the specified maximal number of failed indexes",
        ),
    ],
)
def test_a_job_that_fails_says_why_and_stops_what_runs(now: Any, what: Any, reason: str, message: str) -> None:
    view = what()
    result = reconcile(view, now)
    active = [one.name for one in view.pods if one.active]
    stopped = [patch for patch in of(result, Patch) if "spec" in patch.patch]
    assert [intent.name for intent in (*of(result, Delete), *stopped)] == active
    assert held(result) == [("FailureTarget", reason)]
    assert status_of(result)["conditions"][0]["message"] == message
    assert sorted(status_of(result)["uncountedTerminatedPods"]["failed"]) == sorted(one.uid for one in view.pods)
    assert of(result, Create) == []


def test_failed_follows_when_nothing_runs_and_all_is_counted(now: Any) -> None:
    target = {"type": "FailureTarget", "status": "True", "reason": "BackoffLimitExceeded", "message": "m"}
    status = {"conditions": [target], "uncountedTerminatedPods": {"failed": ["uid-p"]}}
    still = reconcile(View(job(status), (job_pod("p", "Running", meta=gone(), tracked=False),)), now)
    assert held(still) == [("FailureTarget", "BackoffLimitExceeded")]
    done = reconcile(View(job(status)), now)
    assert held(done) == [("FailureTarget", "BackoffLimitExceeded"), ("Failed", "BackoffLimitExceeded")]
    assert (status_of(done)["failed"], status_of(done)["completionTime"]) == (1, None)
    assert [(e.type, e.reason) for e in of(done, RecordEvent)] == [("Warning", "BackoffLimitExceeded")]


@pytest.mark.parametrize(
    ("rule", "code", "what"),
    [
        ({"action": "FailJob", "onExitCodes": {"operator": "In", "values": [42]}}, 42, "fails"),
        ({"action": "FailJob", "onExitCodes": {"operator": "NotIn", "values": [42]}}, 42, "counts"),
        ({"action": "FailJob", "onExitCodes": {"operator": "NotIn", "values": [42]}}, 1, "fails"),
        (
            {"action": "FailJob", "onExitCodes": {"operator": "In", "values": [42], "containerName": "other"}},
            42,
            "counts",
        ),
        ({"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget", "status": "True"}]}, 1, "ignored"),
        ({"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget", "status": "False"}]}, 1, "counts"),
        ({"action": "Count", "onExitCodes": {"operator": "In", "values": [42]}}, 42, "counts"),
    ],
)
def test_the_failure_policy_says_what_a_failure_means(now: Any, rule: Any, code: int, what: str) -> None:
    made = job(podFailurePolicy={"rules": [rule]}, podReplacementPolicy="Failed", backoffLimit=5)
    condition = {"type": "DisruptionTarget", "status": "True"}
    ended = job_pod("p", "Failed", code=code, status={"conditions": [condition]})
    result = reconcile(View(made, (ended,)), now)
    uncounted = status_of(result)["uncountedTerminatedPods"]["failed"]
    if what == "fails":
        assert held(result) == [("FailureTarget", "PodFailurePolicy")]
        message = status_of(result)["conditions"][0]["message"]
        assert message == (
            f"Container c for pod default/p failed with exit code {code} matching FailJob rule at index 0"
        )
    assert uncounted == (None if what == "ignored" else ["uid-p"])
    assert len(of(result, Patch)) == (what == "ignored")


def indexed(**more: Any) -> dict[str, Any]:
    return {"completions": 5, "parallelism": 3, "completionMode": "Indexed", **more}


def test_indexed_pods_know_their_index(now: Any) -> None:
    result = reconcile(View(job({"completedIndexes": "0", "succeeded": 1}, **indexed()), (job_pod("p", index=1),)), now)
    made = [create.document for create in of(result, Create)]
    assert [document["metadata"]["annotations"][INDEX] for document in made] == ["2", "3"]
    (first, _) = made
    assert first["metadata"]["labels"] == {"job-name": "work", INDEX: "2"}
    assert first["metadata"]["generateName"] == "work-2-"
    assert first["spec"]["hostname"] == "work-2"
    assert first["spec"]["containers"][0]["env"] == [
        {
            "name": "JOB_COMPLETION_INDEX",
            "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": f"metadata.labels['{INDEX}']"}},
        }
    ]
    assert first["spec"]["futureField"] == 1
    assert first["metadata"]["finalizers"] == [FINALIZER]
    long = job(meta={"name": "x" * 63}, **indexed())
    assert len(pod_document(long, 12)["metadata"]["generateName"]) == 58


def test_an_index_is_written_before_its_pod_is_let_go(now: Any) -> None:
    ended = job_pod("p", "Succeeded", index=2)
    first = reconcile(View(job({"completedIndexes": "0,1", "succeeded": 2}, **indexed()), (ended,)), now)
    assert (status_of(first)["completedIndexes"], status_of(first)["succeeded"]) == ("0-2", 3)
    assert of(first, Patch) == []
    second = reconcile(View(job({"completedIndexes": "0-2", "succeeded": 3}, **indexed()), (ended,)), now)
    assert len(of(second, Patch)) == 1


def test_of_two_pods_with_one_index_the_one_further_on_stays() -> None:
    pods = [
        job_pod("a", index=0),
        job_pod("b", "Pending", index=0),
        job_pod("c"),
        job_pod("d", index=7),
        job_pod("e", index=1),
    ]
    assert sorted(one.name for one in surplus(job(**indexed()), pods, 5)) == ["b", "c", "d"]


def test_each_index_has_its_own_limit_and_pause(now: Any) -> None:
    spec = indexed(backoffLimitPerIndex=1, backoffLimit=2**31 - 1, parallelism=5)
    first, last = "2026-01-01T11:59:57Z", "2026-01-01T11:00:00Z"
    pods = (
        job_pod("fresh", "Failed", index=0, at=first, annotations={FAILURES: "0"}),
        job_pod("old", "Failed", index=1, at=last, annotations={FAILURES: "0"}),
        job_pod("spent", "Failed", index=2, at=last, annotations={FAILURES: "1"}),
    )
    result = reconcile(View(job({"failedIndexes": ""}, **spec), pods), now)
    made = {c.document["metadata"]["annotations"][INDEX]: c.document for c in of(result, Create)}
    assert {key: one["metadata"]["annotations"][FAILURES] for key, one in made.items()} == {
        "1": "1",
        "3": "0",
        "4": "0",
    }
    status = status_of(result)
    assert (status["failedIndexes"], result.requeue_after) == ("2", 7.0)
    assert status["uncountedTerminatedPods"]["failed"] == ["uid-spent"], "the others are kept for their successors"


def test_a_job_with_failed_indexes_fails_when_the_others_are_done(now: Any) -> None:
    status = {"completedIndexes": "0-3", "failedIndexes": "4", "succeeded": 4}
    result = reconcile(View(job(status, **indexed(backoffLimitPerIndex=1))), now)
    assert held(result) == [("FailureTarget", "FailedIndexes"), ("Failed", "FailedIndexes")]


@pytest.mark.parametrize(
    ("rule", "done", "met"),
    [
        ({"succeededCount": 2}, "0,3", True),
        ({"succeededCount": 3}, "0,3", False),
        ({"succeededIndexes": "0,3"}, "0,3", True),
        ({"succeededIndexes": "0-3"}, "0,3", False),
        ({"succeededIndexes": "0-3", "succeededCount": 2}, "0,3", True),
        ({"succeededIndexes": "1-4", "succeededCount": 2}, "0,3", False),
    ],
)
def test_the_success_policy_ends_a_job_early(now: Any, rule: Any, done: str, met: bool) -> None:
    made = job({"completedIndexes": done, "succeeded": 2}, **indexed(successPolicy={"rules": [rule]}))
    result = reconcile(View(made, (job_pod("p", index=1), job_pod("q", index=2), job_pod("r", index=4))), now)
    assert [delete.name for delete in of(result, Delete)] == (["p", "q", "r"] if met else [])
    assert (held(result) == [("SuccessCriteriaMet", "SuccessPolicy")]) == met
    assert status_of(result)["uncountedTerminatedPods"]["failed"] is None, "what is stopped by success did not fail"


def test_suspension_and_resumption_are_reported_and_reset_the_start_time(now: Any) -> None:
    result = reconcile(View(job({"startTime": BEGAN}, suspend=True)), now)
    assert held(result) == [("Suspended", "JobSuspended")]
    condition = {"type": "Suspended", "status": "True", "reason": "JobSuspended", "message": "Job suspended"}
    result = reconcile(View(job({"conditions": [condition]}, activeDeadlineSeconds=60)), now)
    assert status_of(result)["startTime"] == rfc3339(now)
    assert status_of(result)["conditions"][0]["status"] == "False"
    assert result.requeue_after == 60.0


@pytest.mark.parametrize(
    ("text", "indexes"), [("", []), ("0", [0]), ("0,1", [0, 1]), ("0-2,5,7-9", [0, 1, 2, 5, 7, 8, 9])]
)
def test_indexes_are_written_shortly(text: str, indexes: list[int]) -> None:
    assert job_indexes.text(indexes) == text
    assert job_indexes.parse(text, 100) == set(indexes)
    assert job_indexes.parse(text, 2) == {index for index in indexes if index < 2}


def test_pods_of_a_job_that_is_gone_or_over_are_let_go(now: Any) -> None:
    stray = job_pod("p", "Succeeded")
    for view in (View(None, orphans=(stray,)), View(job(), (), (stray,))):
        assert [patch.name for patch in of(reconcile(view, now), Patch)] == ["p"]
    over = job({"conditions": [{"type": "Complete", "status": "True"}]})
    result = reconcile(View(over, (job_pod("p"), job_pod("q", tracked=False))), now)
    assert [type(intent) for intent in result.intents] == [Patch]


def test_a_pod_waits_for_its_job_or_for_nobody() -> None:
    assert waiting_for(job_pod("p")) == ("default/work",)
    assert waiting_for(job_pod("p", meta={"ownerReferences": []})) == ("default/",)
    assert waiting_for(job_pod("p", tracked=False)) == ()


def test_another_managers_job_is_left_alone(now: Any) -> None:
    assert reconcile(View(job(managedBy="acme.io/queue"), (job_pod("p", "Succeeded"),)), now).intents == ()


def test_orphans_are_adopted_with_the_finalizer(now: Any) -> None:
    free = job_pod("p", tracked=False, meta={"ownerReferences": []})
    (patch,) = of(reconcile(View(job(), (free,)), now), Patch)
    assert patch.patch["metadata"]["finalizers"] == [FINALIZER]
    assert patch.patch["metadata"]["ownerReferences"][0]["uid"] == "uid-work"


def test_refused_pods_are_tried_one_at_a_time(now: Any) -> None:
    failure = Failure("Forbidden", "exceeded quota: pods", "Pod", "create")
    result = reconcile(View(job(parallelism=50), failure=failure), now)
    assert len(of(result, Create)) == 1


def test_a_success_policy_may_name_billions_of_indexes(now: Any) -> None:
    policy = {"rules": [{"succeededIndexes": "0-1999999999"}]}
    huge = job(completions=2_000_000_000, parallelism=2, completionMode="Indexed", successPolicy=policy)
    assert len(of(reconcile(View(huge), now), Create)) == 2


def test_a_failed_job_stops_pods_that_kept_failing_and_deletes_the_others(now: Any) -> None:
    failing = job_pod("failing", status={"containerStatuses": [{"name": "c", "restartCount": 2}]})
    failed_job = job(restart="OnFailure", backoffLimit=2, parallelism=2)
    result = reconcile(View(failed_job, (failing, job_pod("healthy"))), now)
    assert [one.name for one in of(result, Delete)] == ["healthy"]
    assert [(one.name, one.patch["spec"]) for one in of(result, Patch)] == [("failing", {"activeDeadlineSeconds": 1})]

    (patch,) = of(result, Patch)
    document = failing.to_dict()
    stopped = Pod.from_dict({**document, **{part: document[part] | patch.patch[part] for part in patch.patch}})
    assert not of(reconcile(View(failed_job, (stopped,)), now), Delete)
    again = of(reconcile(View(failed_job, (stopped,)), now), Patch)
    assert not [one for one in again if "spec" in one.patch]


def test_suspending_a_job_clears_its_start_time(now: Any) -> None:
    assert status_of(reconcile(View(job(suspend=True)), now))["startTime"] is None


def test_job_that_ends_while_suspended_gets_a_start_time(now: Any) -> None:
    suspended = job(
        {"startTime": None, "succeeded": 1, "conditions": [{"type": "Suspended", "status": "True"}]}, suspend=True
    )
    assert status_of(reconcile(View(suspended), now))["startTime"] == rfc3339(now)


def test_an_index_in_back_off_keeps_its_place(now: Any) -> None:
    spec = indexed(backoffLimitPerIndex=1, backoffLimit=2**31 - 1, parallelism=1)
    failed = job_pod("fresh", "Failed", index=0, at="2026-01-01T11:59:57Z", annotations={FAILURES: "0"})
    result = reconcile(View(job({"failedIndexes": ""}, **spec), (failed,)), now)
    assert (of(result, Create), result.requeue_after) == ([], 7.0)
