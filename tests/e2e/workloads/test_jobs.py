"""Jobs with real containers: exit codes decide, deleted pods are made up for, and what is deleted leaves nothing."""

from __future__ import annotations

from typing import Any

import pytest

from steersman import ApiError
from steersman.types import CronJob, Job, Pod
from tests.e2e.raised import BUSYBOX, Lab, eventually


def job(name: str, script: str, **spec: Any) -> dict[str, Any]:
    container = {"name": "c", "image": BUSYBOX, "command": ["sh", "-c", script]}
    body = {"restartPolicy": "Never", "terminationGracePeriodSeconds": 1, "containers": [container]}
    body |= spec.pop("pod", {})
    return {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {"name": name},
        "spec": {"template": {"spec": body}, **spec},
    }


def ended(lab: Lab, namespace: str, name: str) -> Job:
    return lab.wait(Job, name, lambda one: one.status.finished, namespace)


def test_each_index_ends_once_and_its_pod_finds_itself_by_name(lab: Lab, namespace: str) -> None:
    script = "test $(hostname) = ix-$JOB_COMPLETION_INDEX && echo $JOB_COMPLETION_INDEX"
    lab.apply(job("ix", script, completions=5, parallelism=3, completionMode="Indexed"), namespace=namespace)
    done = ended(lab, namespace, "ix")
    assert done.status.holds("Complete")
    assert (done.status.succeeded, done.status.failed, done.status.completed_indexes) == (5, 0, "0-4")
    logs = [lab.log(namespace, pod.name) for pod in lab.pods(namespace, "job-name=ix")]
    assert sorted(logs) == [[str(index)] for index in range(5)]
    assert not any(pod.metadata.finalizers for pod in lab.pods(namespace, "job-name=ix"))


def test_an_exit_code_that_cannot_be_helped_fails_the_job_at_once(lab: Lab, namespace: str) -> None:
    rule = {"action": "FailJob", "onExitCodes": {"operator": "In", "values": [42]}}
    lab.apply(job("bug", "exit 42", podFailurePolicy={"rules": [rule]}, backoffLimit=6), namespace=namespace)
    done = ended(lab, namespace, "bug")
    (reason, message) = next((c.reason, c.message) for c in done.status.conditions if c.type == "Failed")
    assert (reason, done.status.failed) == ("PodFailurePolicy", 1)
    assert "failed with exit code 42 matching FailJob rule at index 0" in message


@pytest.mark.release
def test_restarts_in_place_count_against_the_limit(lab: Lab, namespace: str) -> None:
    lab.apply(
        job("again", "echo reason-$((6 * 7)); exit 3", backoffLimit=1, pod={"restartPolicy": "OnFailure"}),
        namespace=namespace,
    )
    done = ended(lab, namespace, "again")
    assert [c.reason for c in done.status.conditions if c.type == "Failed"] == ["BackoffLimitExceeded"]
    (pod,) = lab.pods(namespace)
    assert (pod.status.phase, pod.deleting) == ("Failed", False)
    assert "reason-42" in lab.run("why", "-n", namespace, "job/again").stdout


@pytest.mark.release
def test_a_deleted_pod_is_replaced_when_it_has_ended(lab: Lab, namespace: str) -> None:
    lab.apply(job("kept", "sleep 3600", podReplacementPolicy="Failed"), namespace=namespace)
    (first,) = lab.wait_count(namespace, "job-name=kept", 1)
    lab.client.delete(Pod, first.name, namespace)

    def second() -> Pod | None:
        return next((pod for pod in lab.ready_pods(namespace, "job-name=kept") if pod.uid != first.uid), None)

    eventually(second, "another pod runs")
    lab.wait(Job, "kept", lambda one: (one.status.failed, one.status.active) == (1, 1), namespace)
    eventually(lambda: first.name not in {pod.name for pod in lab.pods(namespace)}, "counted, it is let go")

    lab.client.delete(Job, "kept", namespace, propagation="Foreground")
    eventually(lambda: not lab.pods(namespace, "job-name=kept"), "its pods go")


@pytest.mark.release
def test_a_cron_job_makes_jobs_and_goes_with_them(lab: Lab, namespace: str) -> None:
    template = {"spec": {**job("", "echo tick")["spec"], "ttlSecondsAfterFinished": 600}}
    spec = {"schedule": "@every 1s", "jobTemplate": template, "successfulJobsHistoryLimit": 1}
    made = {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "tick"}, "spec": spec}
    lab.apply(made, namespace=namespace)
    eventually(lambda: lab.client.get(CronJob, "tick", namespace).status.last_successful_time, "a Job succeeded")
    lab.client.delete(CronJob, "tick", namespace)

    def nothing() -> bool:
        try:
            lab.client.get(CronJob, "tick", namespace)
        except ApiError:
            return not lab.pods(namespace) and not lab.client.list(Job, namespace).items
        return False

    eventually(nothing, "nothing of it is left")
