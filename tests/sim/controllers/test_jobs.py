"""Jobs and CronJobs under the whole control plane: nothing is counted twice, nothing is lost, whatever happens to pods."""

from __future__ import annotations

import datetime as dt
from typing import Any

import pytest

from steersman import ApiError
from steersman.clock import rfc3339
from steersman.types import CronJob, Job, Pod

TEMPLATE = {"spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]}}


def job(**spec: Any) -> dict[str, Any]:
    meta = {"name": "work"}
    return {"apiVersion": "batch/v1", "kind": "Job", "metadata": meta, "spec": {"template": TEMPLATE, **spec}}


async def end(world: Any, pod: Any, code: int = 0) -> None:
    now = rfc3339(world.clock.now())
    ended = {"exitCode": code, "finishedAt": now, "startedAt": now, "reason": "Completed" if code == 0 else "Error"}
    status = {
        "phase": "Failed" if code else "Succeeded",
        "conditions": [{"type": "Ready", "status": "False"}],
        "containerStatuses": [
            {
                "name": "c",
                "image": "i",
                "imageID": "",
                "ready": False,
                "restartCount": 0,
                "state": {"terminated": ended},
            }
        ],
    }
    await world.client.patch(Pod, pod.name, {"status": status}, pod.namespace, format="strategic", subresource="status")


def running(world: Any) -> list[Any]:
    return [pod for pod in world.pods() if pod.status.phase == "Running" and not pod.deleting]


@pytest.fixture
async def node(world: Any) -> Any:
    await world.nodes.add("node-1", cpu="64")
    await world.fixpoint()
    return world


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", [1, 2, 3])
@pytest.mark.parametrize("mode", ["NonIndexed", "Indexed"])
async def test_every_end_is_counted_once_though_pods_are_deleted_at_any_moment(
    simulation: Any, seed: int, mode: str
) -> None:
    async with simulation(seed) as world:
        await world.nodes.add("node-1", cpu="64")
        await world.fixpoint()  # a pod that meets a new node's taint would wait for the scheduler's back-off
        world.shuffled = True
        await world.apply(job(completions=12, parallelism=5, completionMode=mode, backoffLimit=100))
        won = lost = 0
        for step in range(60):
            await world.fixpoint()
            pods = running(world)
            if not pods:
                break
            pod = pods[seed * step % len(pods)]
            if step % 3 == 1:  # it is deleted while it runs: that is a failure
                lost += 1
            else:
                won += 1
                await end(world, pod)
            if step % 3 == 1 or step % 2:
                await world.client.delete(Pod, pod.name, pod.namespace)
        done = await world.client.get(Job, "work")
        assert done.status.holds("Complete")
        assert (done.status.succeeded, done.status.failed) == (won, lost) == (12, lost)
        assert lost > 0
        assert not any(pod.metadata.finalizers for pod in world.pods())
        if mode == "Indexed":
            assert done.status.completed_indexes == "0-11"


async def test_a_failed_pod_is_tried_again_after_a_growing_pause(node: Any) -> None:
    await node.apply(job(backoffLimit=2))
    for pause in (10.0, 20.0):
        await node.fixpoint()
        (pod,) = running(node)
        await end(node, pod, code=1)
        await node.fixpoint()
        await node.advance(pause - 1.0)
        assert running(node) == []
        await node.advance(2.0)
        assert len(running(node)) == 1
    await end(node, running(node)[0], code=1)
    await node.fixpoint()
    done = await node.client.get(Job, "work")
    assert [(c.type, c.reason) for c in done.status.conditions] == [
        ("FailureTarget", "BackoffLimitExceeded"),
        ("Failed", "BackoffLimitExceeded"),
    ]
    assert done.status.failed == 3


@pytest.mark.parametrize("propagation", ["Background", "Foreground", "Orphan"])
async def test_a_deleted_job_leaves_no_finalizer(node: Any, propagation: Any) -> None:
    await node.apply(job(parallelism=3, completions=3))
    await node.fixpoint()
    await end(node, running(node)[0])
    await node.client.delete(Job, "work", propagation=propagation)
    await node.advance(2.0)
    with pytest.raises(ApiError, match="not found"):
        await node.client.get(Job, "work")
    left = node.pods()
    assert len(left) == (3 if propagation == "Orphan" else 0)
    assert not any(pod.metadata.finalizers or pod.metadata.owner_references for pod in left)


async def test_a_finished_job_is_orphaned_and_deleted(node: Any) -> None:
    await node.apply(job())
    await node.fixpoint()
    await end(node, running(node)[0])
    await node.fixpoint()
    await node.client.delete(Job, "work", propagation="Orphan")
    await node.fixpoint()
    with pytest.raises(ApiError, match="not found"):
        await node.client.get(Job, "work")


async def test_a_suspended_job_gives_its_pods_up_without_counting_them(node: Any) -> None:
    await node.apply(job(parallelism=3, completions=3))
    await node.fixpoint()
    first = (await node.client.get(Job, "work")).status
    await node.client.patch(Job, "work", {"spec": {"suspend": True}})
    await node.fixpoint()
    held = (await node.client.get(Job, "work")).status
    assert (held.active, held.failed, node.pods(), held.holds("Suspended")) == (0, 0, [], True)
    await node.advance(5.0)
    await node.client.patch(Job, "work", {"spec": {"suspend": False}})
    await node.fixpoint()
    again = (await node.client.get(Job, "work")).status
    assert (again.active, again.holds("Suspended")) == (3, False)
    assert again.start_time > first.start_time


async def test_a_finished_job_goes_with_its_pods_when_its_time_is_over(node: Any) -> None:
    await node.apply(job(ttlSecondsAfterFinished=30))
    await node.fixpoint()
    await end(node, running(node)[0])
    await node.advance(29.0)
    assert len(node.pods()) == 1
    await node.advance(2.0)
    assert node.pods() == []
    with pytest.raises(ApiError, match="not found"):
        await node.client.get(Job, "work")


@pytest.mark.release
async def test_a_cron_job_makes_a_job_each_minute_and_keeps_a_short_history(node: Any) -> None:
    spec = {"schedule": "* * * * *", "jobTemplate": {"spec": {"template": TEMPLATE}}, "successfulJobsHistoryLimit": 2}
    made = {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "tick"}, "spec": spec}
    await node.apply(made)
    await node.fixpoint()
    second = node.clock.now().second
    await node.advance(61.0 - second, step=5.0)
    minutes = []
    for _ in range(4):
        (pod,) = running(node)
        status = (await node.client.get(CronJob, "tick")).status
        assert [ref.name for ref in status.active] == [pod.metadata.controller.name]
        minutes.append(int(pod.metadata.controller.name.removeprefix("tick-")))
        assert status.last_schedule_time == rfc3339(dt.datetime.fromtimestamp(minutes[-1] * 60, dt.UTC))
        await end(node, pod)
        await node.advance(60.0, step=5.0)
    assert minutes == list(range(minutes[0], minutes[0] + 4))
    jobs = (await node.client.list(Job)).items
    assert sorted(one.name for one in jobs if one.status.finished) == [f"tick-{minutes[2]}", f"tick-{minutes[3]}"]
    assert (await node.client.get(CronJob, "tick")).status.last_successful_time
