"""Controllers carry on after a clock that was ahead has left its timestamps in their objects, or expired their Events."""

from __future__ import annotations

import datetime as dt
from typing import Any

import pytest

from steersman.clock import rfc3339
from steersman.types import CronJob, Deployment, Event, Job, Pod, PodDisruptionBudget, Service
from steersman_control.controllers.network import loadbalancer
from steersman_control.controllers.network.addresspool import parse_pool

POD = {"containers": [{"name": "c", "image": "i"}]}
JOB = {"template": {"spec": {**POD, "restartPolicy": "Never"}}}


def document(kind: Any, **spec: Any) -> dict[str, Any]:
    return {"apiVersion": kind.API_VERSION, "kind": kind.KIND, "metadata": {"name": "work"}, "spec": spec}


async def jump(world: Any, days: int) -> None:
    await world.fixpoint()
    world.clock._now += dt.timedelta(days=days)
    for runtime in world.controllers.runtimes:
        runtime.queue.end_delays()
    await world.fixpoint()


@pytest.fixture
async def ahead(world: Any) -> Any:
    await world.nodes.add("node-1", cpu="64")
    await jump(world, 1000)
    return world


@pytest.mark.sample(1)
@pytest.mark.parametrize("schedule", ["*/2 * * * *", "@every 2m"])
@pytest.mark.parametrize("wrong_for_s", [0, 130])
async def test_a_cronjob_continues(ahead: Any, schedule: str, wrong_for_s: int) -> None:
    await ahead.client.create(document(CronJob, schedule=schedule, jobTemplate={"spec": JOB}))
    await ahead.advance(wrong_for_s, step=10)
    await jump(ahead, -1000)
    before = len((await ahead.client.list(Job)).items)
    await ahead.advance(250, step=10)
    assert len((await ahead.client.list(Job)).items) == before + 2
    assert (await ahead.client.get(CronJob, "work")).status.last_schedule_time <= rfc3339(ahead.clock.now())


async def test_a_clock_that_is_behind_repeats_no_run(world: Any) -> None:
    await world.client.create(document(CronJob, schedule="0 12 * * *", jobTemplate={"spec": JOB}))
    await jump(world, 1)
    await world.client.delete(Job, (await world.client.list(Job)).items[0].name, propagation="Background")
    await jump(world, -1000)
    await jump(world, 1000)
    assert not (await world.client.list(Job)).items


async def test_a_jobs_deadline_and_ttl_end_neither_early_nor_years_late(ahead: Any) -> None:
    await ahead.client.create(document(Job, **JOB, activeDeadlineSeconds=60, ttlSecondsAfterFinished=60))
    await jump(ahead, -500)
    assert not (await ahead.client.get(Job, "work")).status.conditions
    await ahead.advance(70, step=10)
    await jump(ahead, -500)
    assert (await ahead.client.get(Job, "work")).status.holds("Failed")
    await ahead.advance(70, step=10)
    assert not (await ahead.client.list(Job)).items


@pytest.mark.parametrize(
    ("node_selector", "reason"), [({}, "NewReplicaSetAvailable"), ({"a": "b"}, "ProgressDeadlineExceeded")]
)
async def test_a_rollout_ends_and_no_event_stays_in_the_future(ahead: Any, node_selector: dict, reason: str) -> None:
    labels = {"app": "work"}
    template = {"metadata": {"labels": labels}, "spec": {**POD, "nodeSelector": node_selector}}
    times = {"minReadySeconds": 10, "progressDeadlineSeconds": 30}
    await ahead.client.create(document(Deployment, selector={"matchLabels": labels}, template=template, **times))
    await jump(ahead, -1000)
    await ahead.advance(40, step=10)
    assert reason in [condition.reason for condition in (await ahead.client.get(Deployment, "work")).status.conditions]
    assert all(event.last_timestamp <= rfc3339(ahead.clock.now()) for event in await ahead.client.list(Event))


@pytest.mark.parametrize(
    ("kind", "spec", "reason"),
    [
        (Service, {"type": "LoadBalancer", "loadBalancerIP": "192.0.2.9", "ports": [{"port": 80}]}, "AllocationFailed"),
        (PodDisruptionBudget, {"maxUnavailable": 1, "selector": {}}, "UnmanagedPods"),
    ],
)
async def test_a_warning_lasts_as_long_as_its_fault(ahead: Any, kind: Any, spec: dict, reason: str) -> None:
    (balancer,) = (runtime for runtime in ahead.controllers.runtimes if runtime.name == loadbalancer.NAME)
    balancer._controller._pool = parse_pool("192.0.2.1/32")
    await ahead.client.create(document(Pod, **POD) | {"metadata": {"name": "bare"}})
    await ahead.client.create(document(kind, **spec))
    for _ in range(3):
        await jump(ahead, 1)
        assert [event.reason for event in await ahead.client.list(Event)] == [reason]
    await ahead.client.delete(kind, "work")
    await jump(ahead, 1)
    assert not (await ahead.client.list(Event)).items
