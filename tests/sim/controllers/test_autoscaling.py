"""An autoscaler that does not know leaves the pods alone, and says why under Kubernetes' reasons: one fault a test."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from typing import Any

import pytest

from steersman import ApiError
from steersman.types import Deployment
from steersman.v1 import node_pb2
from steersman_common.backups import savedobjects
from steersman_common.pods import surges
from steersman_control.autoscale.prometheus.source import Prometheus
from steersman_control.simulation.nodes import SAMPLES_S
from tests.sim.controllers.autoscaling import AT_ONCE, HPA, QUEUE, RULES, Monitoring, Scaled
from tests.sim.controllers.conftest import deployment

CPU = {"type": "Resource", "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}}}
RATE = {"type": "Pods", "pods": {"metric": {"name": "rate"}, "target": {"type": "AverageValue", "averageValue": "10"}}}


@pytest.fixture
async def scaled(simulation: Callable[..., Any]) -> AsyncIterator[Scaled]:
    monitoring = Monitoring()
    async with simulation(prometheus=Prometheus(monitoring, RULES)) as world:
        for number in (1, 2):
            await world.nodes.add(f"node-{number}")
        await world.apply(deployment())
        world.nodes.load = lambda _: 50
        await world.advance(330, step=30.0)  # what a pod's CPU says in its first five minutes is another matter
        yield Scaled(world, monitoring)


async def test_without_a_fault_load_scales_up_and_its_end_scales_down(scaled: Scaled) -> None:
    await scaled.by(CPU)
    assert await scaled.replicas() == 4
    scaled.loaded(390)
    await scaled.rounds(4)
    assert await scaled.replicas() == 8
    scaled.loaded(20)
    await scaled.rounds(4)
    assert await scaled.replicas() == 1
    assert "SuccessfulRescale" in await scaled.event_reasons()


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("metric", "reason"), [(RATE, "FailedGetPodsMetric"), (QUEUE, "FailedGetExternalMetric")], ids=["pods", "external"]
)
async def test_a_missing_metric_changes_nothing(scaled: Scaled, metric: dict[str, Any], reason: str) -> None:
    await scaled.by(metric)
    assert await scaled.replicas() == 4
    status, why, message = (await scaled.conditions())["ScalingActive"]
    assert (status, why) == ("False", reason)
    assert "no metrics returned from" in message
    assert {reason, "FailedComputeMetricsReplicas"} <= await scaled.event_reasons()


@pytest.mark.release
async def test_a_dead_prometheus_keeps_pods_that_look_idle_and_not_pods_that_are_busy(scaled: Scaled) -> None:
    scaled.monitoring.dead = True
    scaled.loaded(20)
    await scaled.by(CPU, QUEUE)
    assert await scaled.replicas() == 4, "the queue may be what keeps them busy"
    status, why, message = (await scaled.conditions())["ScalingActive"]
    assert (status, why) == ("False", "FailedGetExternalMetric")
    assert "connection refused" in message
    scaled.loaded(290)
    await scaled.rounds(4)
    assert await scaled.replicas() == 6, "CPU alone asks for more"
    scaled.monitoring.dead, scaled.monitoring.series = False, {"queue": [({}, 1.0)]}
    scaled.loaded(20)
    await scaled.rounds(4)
    assert await scaled.replicas() == 1


async def test_pods_without_requests_are_not_scaled_by_a_share_of_them(scaled: Scaled) -> None:
    free = deployment()
    del free["spec"]["template"]["spec"]["containers"][0]["resources"]
    await scaled.world.client.update({**free, "metadata": {"name": "web"}})
    await scaled.by(CPU)
    assert await scaled.replicas() == 4
    status, why, message = (await scaled.conditions())["ScalingActive"]
    assert (status, why) == ("False", "FailedGetResourceMetric")
    assert "missing request for cpu in container c of Pod web-" in message


async def test_a_metric_of_an_object_of_no_kind_is_said(scaled: Scaled) -> None:
    about = {"apiVersion": "example.com/v1", "kind": "Queue", "name": "mail"}
    wanted = {"type": "Value", "value": "1"}
    await scaled.by(
        {"type": "Object", "object": {"describedObject": about, "metric": {"name": "rate"}, "target": wanted}}
    )
    status, why, message = (await scaled.conditions())["ScalingActive"]
    assert (status, why) == ("False", "FailedGetObjectMetric")
    assert 'no matches for kind "Queue" in version "example.com/v1"' in message


async def test_a_target_that_does_not_exist_is_said_and_taken_up_when_it_comes(scaled: Scaled) -> None:
    await scaled.by(CPU, target="later")
    status, why, message = (await scaled.conditions())["AbleToScale"]
    assert (status, why) == ("False", "FailedGetScale")
    assert 'deployments.apps "later" not found' in message
    assert "FailedGetScale" in await scaled.event_reasons()
    await scaled.world.apply(deployment("later", replicas=1))
    await scaled.rounds()
    assert (await scaled.conditions())["AbleToScale"][0] == "True"


async def test_more_pods_at_least_than_at_most_are_refused(scaled: Scaled) -> None:
    with pytest.raises(ApiError, match="must be greater than or equal to `minReplicas`"):
        await scaled.by(CPU, low=5, high=2)


async def test_a_target_at_zero_is_left_there_until_somebody_wakes_it(scaled: Scaled) -> None:
    await scaled.world.client.patch(Deployment, "web", {"spec": {"replicas": 0}})
    await scaled.by(CPU, low=2)
    assert await scaled.replicas() == 0
    assert (await scaled.conditions())["ScalingActive"][:2] == ("False", "ScalingDisabled")
    await scaled.world.client.patch(Deployment, "web", {"spec": {"replicas": 1}})
    await scaled.rounds()
    assert await scaled.replicas() == 2


async def test_a_paused_deployment_is_scaled_all_the_same(scaled: Scaled) -> None:
    await scaled.world.client.patch(Deployment, "web", {"spec": {"paused": True}})
    scaled.loaded(290)
    await scaled.by(CPU)
    assert await scaled.replicas() == len(scaled.world.ready(app="web")) == 6


@pytest.mark.release
@pytest.mark.parametrize("shared", [True, False], ids=["its work goes to the others", "its work is gone"])
async def test_the_silence_of_a_lost_node_is_no_reason_to_scale(scaled: Scaled, shared: bool) -> None:
    if shared:
        scaled.loaded(200)
    await scaled.by(CPU)
    lost = {pod.name for pod in scaled.world.pods() if pod.spec.node_name == "node-2"}
    assert len(lost) == 2
    scaled.world.nodes.starts = lambda _: False  # replacements take their time
    scaled.world.nodes.alive.discard("node-2")
    for _ in range(10):
        await scaled.rounds(1)
        assert await scaled.replicas() == 4
    assert not lost & {pod.name for pod in scaled.world.ready()}


@pytest.mark.release
@pytest.mark.parametrize("ending", ["deleted", "an hour"])
async def test_replaced_pods_of_a_silent_node_block_scaling_down_by_cpu(scaled: Scaled, ending: str) -> None:
    await scaled.by(CPU)
    scaled.world.nodes.alive.discard("node-2")
    await scaled.world.advance(700, step=10.0)
    assert len(scaled.world.ready(app="web")) == 4
    scaled.loaded(20)
    await scaled.rounds(4)
    conditions = await scaled.conditions()
    assert await scaled.replicas() == 4
    assert (conditions["ScalingActive"][0], conditions["ScalingLimited"][1]) == ("True", "NodeSilent")
    if ending == "deleted":
        await scaled.world.client.delete("nodes", "node-2")
    else:
        await scaled.world.advance(3000, step=30.0)
    await scaled.rounds(4)
    assert await scaled.replicas() == 1


async def test_silent_node_does_not_block_a_metric_that_it_cannot_carry(scaled: Scaled) -> None:
    scaled.world.nodes.alive.discard("node-2")
    await scaled.rounds()
    scaled.monitoring.series = {"queue": [({}, 1.0)]}
    await scaled.by(QUEUE)
    assert await scaled.replicas() == 1


async def test_lowering_min_replicas_while_prometheus_is_down_removes_no_pod(scaled: Scaled) -> None:
    """Kubernetes' issues 105187 and 99394."""
    scaled.loaded(20)
    scaled.monitoring.series = {"queue": [({}, 1.0)]}
    await scaled.by(CPU, QUEUE, low=4)
    scaled.monitoring.dead = True
    await scaled.by(CPU, QUEUE, low=1)
    assert await scaled.replicas() == 4


async def test_two_autoscalers_of_the_same_pods_stop_and_name_each_other(scaled: Scaled) -> None:
    await scaled.by(CPU)
    found = await scaled.world.client.get("autoscaling/v2/HorizontalPodAutoscaler", "web")
    twin = {"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": "twin"}}
    await scaled.world.apply({**twin, "spec": {**found["spec"], "minReplicas": 6}})
    scaled.world.nodes.load = lambda _: 100
    await scaled.rounds()
    assert await scaled.replicas() == 4
    status, why, message = (await scaled.conditions())["ScalingActive"]
    assert (status, why) == ("False", "AmbiguousSelector")
    assert message.endswith("twin, web")


async def surge(scaled: Scaled, millicores: int, pods: Any = None, node: str = "") -> int:
    """Report surges as the agents would, and return the replicas one second later."""
    rates: dict[str, dict[str, int]] = {}
    for pod in pods or scaled.world.ready(app="web"):
        rates.setdefault(node or pod.spec.node_name, {})[surges.key(pod.uid)] = millicores
    for name, of_node in rates.items():
        for report in ({}, of_node):
            message = node_pb2.AgentMessage(cpu_surges=node_pb2.CpuRates(millicores=report))
            scaled.world.nodes._metrics_cache.take(name, message)
    await scaled.world.advance(1, step=0.25)
    return await scaled.replicas()


async def enable_surges(scaled: Scaled, value: str | None = None) -> None:
    metadata = {"name": "kube-system", "annotations": {surges.ENABLED: value} if value else {}}
    await scaled.world.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})


@pytest.mark.release
@pytest.mark.parametrize(
    ("enabled", "scale_up", "replicas"),
    [
        ("true", None, 8),
        ("true", {"policies": [{"type": "Pods", "value": 1, "periodSeconds": 60}]}, 5),
        ("true", {"stabilizationWindowSeconds": 1}, 4),
        ("false", None, 4),
    ],
)
async def test_surges_scale_up_at_once_within_the_behavior(scaled: Scaled, enabled, scale_up, replicas) -> None:
    await enable_surges(scaled, enabled)
    await scaled.by(CPU, high=100, behavior=scale_up and {"scaleUp": scale_up})
    assert [await surge(scaled, 500), await surge(scaled, 500)] == [replicas, replicas]


async def test_a_surge_counts_only_after_the_start_and_from_the_pods_own_node(scaled: Scaled) -> None:
    await enable_surges(scaled)
    await scaled.by(CPU, behavior=None)
    assert await surge(scaled, 500, node="another") == 4
    for pod in scaled.world.ready(app="web"):
        await scaled.world.client.delete("pods", pod.name, pod.namespace)
    await scaled.world.advance(16, step=1.0)
    assert await surge(scaled, 500) == 4
    await scaled.world.advance(3, step=1.0)
    assert await surge(scaled, 500) == 8


async def test_load_that_moves_to_one_pod_scales_nothing(scaled: Scaled) -> None:
    await enable_surges(scaled)
    await scaled.by(CPU)
    assert await surge(scaled, 4 * 50, scaled.world.ready(app="web")[:1]) == 4


@pytest.mark.release
@pytest.mark.parametrize(("busy_s", "scales"), [(14, False), (60, True)])
@pytest.mark.parametrize("offset_s", [1, 6, 11])
async def test_a_start_up_spike_scales_nothing_but_lasting_load_does(scaled: Scaled, offset_s, busy_s, scales) -> None:
    await enable_surges(scaled)
    await scaled.by(CPU, behavior=None)
    await scaled.world.advance(offset_s, step=1.0)
    for pod in scaled.world.ready(app="web"):
        await scaled.world.client.delete("pods", pod.name, pod.namespace)
    scaled.world.nodes.load = lambda _: 500
    await scaled.world.advance(busy_s + SAMPLES_S, step=1.0)  # a sample's window reaches back into the spike
    scaled.world.nodes.load = lambda _: 50
    await scaled.rounds()
    assert (await scaled.replicas() > 4) == scales


async def test_pods_that_are_warming_up_are_not_scaled_away(scaled: Scaled) -> None:
    await enable_surges(scaled)
    await scaled.by(CPU)
    await scaled.world.client.patch(Deployment, "web", {"spec": {"replicas": 8}})
    await scaled.world.advance(SAMPLES_S + 2, step=1.0)
    scaled.world.nodes.load = lambda _: 44
    for _ in range(45):
        await scaled.world.advance(1, step=1.0)
        assert await scaled.replicas() == 8


async def test_target_is_found_through_a_version_that_is_no_longer_served(scaled: Scaled) -> None:
    await scaled.by(CPU, low=6, scaleTargetRef={"apiVersion": "apps/v1beta2", "kind": "Deployment", "name": "web"})
    assert await scaled.replicas() == 6


# --- zero ---


async def queue_has(scaled: Scaled, jobs: float) -> int:
    """Return the replicas that a queue of this length leads to."""
    scaled.monitoring.series = {"queue": [({}, jobs)]}
    await scaled.rounds()
    return await scaled.replicas()


async def idle_at_zero(scaled: Scaled, *metrics: Any, **spec: Any) -> None:
    await scaled.by(QUEUE, *metrics, low=0, **spec)
    scaled.loaded(0)
    await scaled.rounds()
    assert await queue_has(scaled, 0) == 0
    assert (await scaled.conditions())["ScaledToZero"][:2] == ("True", "ScaledToZero")


@pytest.mark.release
@pytest.mark.parametrize("others", [(), (CPU,)], ids=["alone", "with cpu"])
async def test_a_queue_scales_to_zero_and_back(scaled: Scaled, others: tuple[Any, ...]) -> None:
    await idle_at_zero(scaled, *others)
    assert (await scaled.conditions())["ScalingActive"][0] == "True"
    assert await queue_has(scaled, 100) == 1
    assert (await scaled.conditions())["ScaledToZero"][:2] == ("False", "NotScaledToZero")


@pytest.mark.release
@pytest.mark.parametrize("started_by", ["nobody", "autoscaler", "user"])
async def test_a_target_that_was_stopped_by_hand_stays_stopped(scaled: Scaled, started_by: str) -> None:
    if started_by == "nobody":
        await scaled.by(QUEUE, low=0)  # without a metric, its desiredReplicas is 0 too
    else:
        await idle_at_zero(scaled)
        scaled.monitoring.series = {"queue": [({}, 100)]} if started_by == "autoscaler" else {}
        if started_by == "user":
            await scaled.world.client.patch(Deployment, "web", {"spec": {"replicas": 1}})
            await scaled.rounds()
        while not await scaled.replicas():
            await scaled.world.advance(1)
        await scaled.world.advance(1)
    await scaled.world.client.patch(Deployment, "web", {"spec": {"replicas": 0}})
    assert await queue_has(scaled, 500) == 0
    assert (await scaled.conditions())["ScalingActive"][:2] == ("False", "ScalingDisabled")


@pytest.mark.release
@pytest.mark.parametrize("outdated", [[], [{"type": "ScaledToZero", "status": "False"}]], ids=["upgrade", "rollback"])
@pytest.mark.parametrize(("active", "reason"), [("True", "ValidMetricFound"), ("False", "FailedGetExternalMetric")])
async def test_a_target_that_an_older_version_scaled_to_zero_starts(
    scaled: Scaled, outdated: list[Any], active: str, reason: str
) -> None:
    await idle_at_zero(scaled)
    conditions = [{"type": "ScalingActive", "status": active, "reason": reason}, *outdated]
    await scaled.world.client.patch(HPA, "web", {"status": {"conditions": conditions}}, subresource="status")
    assert await queue_has(scaled, 100) == 1


@pytest.mark.release
@pytest.mark.parametrize("is_stopped", [False, True])
async def test_a_restored_autoscaler_knows_who_chose_zero(scaled: Scaled, is_stopped: bool) -> None:
    client = scaled.world.client
    if is_stopped:
        await client.patch(Deployment, "web", {"spec": {"replicas": 0}})
        await scaled.by(QUEUE, low=0)
    else:
        await idle_at_zero(scaled)
    saved = await client.get(HPA, "web")
    await client.delete(HPA, "web")
    await client.create(savedobjects.first_version(saved))
    assert await queue_has(scaled, 100) == (0 if is_stopped else 1)


@pytest.mark.release
async def test_raising_the_minimum_starts_a_target_without_a_metric(scaled: Scaled) -> None:
    await idle_at_zero(scaled)
    scaled.monitoring.dead = True
    await scaled.by(QUEUE, low=2)
    assert await scaled.replicas() == 2


async def test_a_policy_in_percent_can_leave_zero(scaled: Scaled) -> None:
    doubling = {"policies": [{"type": "Percent", "value": 100, "periodSeconds": 15}]}
    await idle_at_zero(scaled, behavior={**AT_ONCE, "scaleUp": doubling})
    assert await queue_has(scaled, 100) == 1
