"""A CronJob keeps the failure of a Job that the cluster has cleaned up, until a later run succeeds."""

import pytest

from steersman._mergepatch import merge_patch
from steersman_common.backups.savedobjects import first_version
from steersman_control.controllers.workloads.failedruns import FAILED_RUN
from steersman_control.simulation.pods.host import Behavior
from tests.sim.health.applications import Application
from tests.sim.problems.recorded import simulated

RUN_S = 120  # between two runs
HISTORY_LIMIT = {"failedJobsHistoryLimit": 0, "successfulJobsHistoryLimit": 0}
TIME_TO_LIVE = {"jobTemplate": {"spec": {"ttlSecondsAfterFinished": 0}}}


def with_job(spec):
    return {"jobTemplate": {"spec": spec}}


def with_image(image):
    return with_job({"template": {"spec": {"containers": [{"name": "main", "image": image}]}}})


async def change(world, spec):
    await world.admin.patch("cronjobs", "report", {"spec": spec}, "default")


async def fail_once(world, spec):
    """Create a CronJob, and wait until its first Job has failed."""
    (cron_job,) = Application("report", "CronJob", "crashes", 1, has_service=False).documents()
    cron_job["spec"]["jobTemplate"]["spec"]["backoffLimit"] = 0
    await world.apply(merge_patch(cron_job, {"spec": spec}))
    while not await world.records():
        await world.pause(5)
    await world.pause(10)


async def why(world, user=None):
    return await (user or world.admin).why("cronjobs", "report", "default")


async def jobs(world):
    return [job["metadata"]["name"] for job in await world.admin.list("jobs", "default")]


@pytest.mark.sample(1)
@pytest.mark.parametrize("cleanup", [TIME_TO_LIVE, HISTORY_LIMIT], ids=["time-to-live", "history-limit"])
@simulated
async def test_a_failure_outlasts_its_job_until_a_run_succeeds(world, cleanup):
    await fail_once(world, cleanup)
    assert await jobs(world) == []
    answer = await why(world, await world.grant("bob", "default", ["get"], "cronjobs"))
    assert (answer.state, answer.reason, answer.code) == ("wrong", "Failed", "job-failed")
    await change(world, with_image("healthy"))
    answer = await why(world)
    assert (answer.state, answer.code) == ("wrong", "job-failed")
    await world.pause(RUN_S)
    assert await jobs(world) == []
    assert (await why(world)).state == "fine"
    assert FAILED_RUN not in str(await world.admin.get("cronjobs", "report", "default"))


@pytest.mark.release
@pytest.mark.parametrize("cleanup", [{}, with_job({"ttlSecondsAfterFinished": 60})])
@simulated
async def test_deleting_the_last_failed_job_also_ends_the_failures_before_it(world, cleanup):
    await fail_once(world, cleanup)
    await world.pause(RUN_S)
    (second,) = await jobs(world)
    await world.admin.delete("jobs", second, "default", propagation="Background")
    await world.pause(5)
    assert (await why(world)).state == "fine"


@pytest.mark.release
@simulated
async def test_a_successful_run_by_hand_ends_the_failure(world):
    await fail_once(world, TIME_TO_LIVE)
    cron_job = await world.admin.get("cronjobs", "report", "default")
    (job,) = Application("by-hand", "Job", "healthy", 1, has_service=False).documents()
    owner = {"apiVersion": "batch/v1", "kind": "CronJob", "name": "report", "uid": cron_job["metadata"]["uid"]}
    job["metadata"]["ownerReferences"] = [owner | {"controller": True}]
    job["spec"]["ttlSecondsAfterFinished"] = 0
    await world.apply(job)
    await world.pause(20)
    assert (await why(world)).state == "fine"


@pytest.mark.release
@simulated
async def test_a_recreated_cron_job_does_not_inherit_the_failure(world):
    await fail_once(world, TIME_TO_LIVE)
    saved = await world.admin.get("cronjobs", "report", "default")
    assert FAILED_RUN in saved["metadata"]["annotations"]
    await world.admin.delete("cronjobs", "report", "default")
    await world.admin.create(first_version(saved))
    assert (await why(world)).state == "fine"


@pytest.mark.release
@simulated
async def test_a_problem_record_without_the_annotation_is_no_failure(world):
    """An earlier version leaves this state."""
    await fail_once(world, TIME_TO_LIVE)
    await world.admin.patch("cronjobs", "report", {"metadata": {"annotations": {FAILED_RUN: None}}}, "default")
    await world.pause(5)
    assert await world.records()
    assert (await why(world)).state == "fine"


@pytest.mark.release
@simulated
async def test_a_job_keeps_its_failure_when_its_pods_go_with_their_node(world):
    await fail_once(world, {})
    (pod,) = await world.admin.list("pods", "default")
    await world.admin.delete("nodes", pod["spec"]["nodeName"])
    await world.admin.delete("pods", pod["metadata"]["name"], "default", grace=0)
    await world.pause(5)
    assert (await why(world)).state == "wrong"


@pytest.mark.release
@simulated
async def test_a_record_names_no_change_that_came_between_two_failed_runs(world):
    await fail_once(world, TIME_TO_LIVE)
    bob = await world.grant("bob", "default", ["patch"], "cronjobs")
    await bob.patch("cronjobs", "report", {"spec": with_job({"activeDeadlineSeconds": 500})}, "default")
    await world.pause(RUN_S + 30)
    assert [(record.change.author, record.count) for record in await world.records()] == [("alice", 2)]


@pytest.mark.release
@simulated
async def test_restoring_a_failed_job_is_no_new_failure(world):
    await fail_once(world, {})
    (saved,) = await world.admin.list("jobs", "default")
    await world.namespace("copy")
    saved["metadata"]["namespace"] = "copy"
    await world.admin.create(first_version(saved))
    await world.pause(60)
    assert not await world.records("copy")


@pytest.mark.release
@simulated
async def test_a_later_success_ends_the_failures_of_jobs_that_are_kept(world):
    await fail_once(world, {"failedJobsHistoryLimit": 3})
    await change(world, with_image("healthy"))
    await world.pause(RUN_S)
    assert len(await jobs(world)) == 2
    for name in await jobs(world):
        assert (await world.admin.why("jobs", name, "default")).state == "fine"
    assert (await why(world)).state == "fine"


@pytest.mark.release
@simulated
async def test_a_run_that_succeeds_at_its_second_attempt_is_no_failure(world):
    exit_codes = {}

    def first_pod_fails(pod, _container, _run):
        return Behavior(run_s=2, exit_code=exit_codes.setdefault(pod.name, 0 if exit_codes else 1))

    world.cluster.nodes.host.behavior = first_pod_fails
    (cron_job,) = Application("report", "CronJob", "flaky", 1, has_service=False).documents()
    await world.apply(merge_patch(cron_job, {"spec": TIME_TO_LIVE}))
    await world.pause(RUN_S + 60)
    assert await world.records()
    assert (await why(world)).state == "fine"
