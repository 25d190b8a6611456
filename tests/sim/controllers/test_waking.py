"""The state of the workloads behind a route that holds requests, and how a waiting request wakes them."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from typing import Any

import pytest

from steersman.types import Deployment, StatefulSet
from steersman.types.proxy import ASLEEP, STOPPED
from steersman.v1 import node_pb2
from steersman_common import scaledtozero
from steersman_control.autoscale.prometheus.source import Prometheus
from steersman_control.autoscale.waking import KEEP_AWAKE_S, KEEP_STARTING_S, REPORT_EXPIRY_S
from steersman_control.controllers.workloads import podautoscaler
from steersman_control.simulation.pods.host import Behavior
from tests.sim.controllers.autoscaling import AT_ONCE, HPA, QUEUE, RULES, Monitoring, Scaled, autoscaler
from tests.sim.controllers.conftest import deployment

WEB = ("default", "web")
IDLE = {"queue": [({}, 0.0)]}


class Held(Scaled):
    """A Deployment behind a Service, whose route holds requests. `states` has each state that the route had."""

    def __init__(self, world: Any, monitoring: Monitoring) -> None:
        super().__init__(world, monitoring)
        self.waking = world.nodes._metrics_cache.waking
        self.states: list[str] = []
        self.waking.on_state = lambda: self.states.append(self.waking.workload_of(WEB))
        self.waking.follow({WEB: True})

    async def sleep(self, **spec: Any) -> None:
        self.monitoring.series = IDLE
        await self.by(QUEUE, low=0, **spec)
        assert await self.replicas() == 0

    def report(self) -> None:
        message = node_pb2.AgentMessage(waiting_requests=node_pb2.WaitingRequests(services=["default/web"]))
        self.world.nodes._metrics_cache.take("node-1", message)

    async def request(self) -> int:
        """Report a waiting request, and return the replicas that follow at once."""
        self.report()
        await self.world.fixpoint()
        return await self.replicas()

    async def scale(self, replicas: int) -> None:
        await self.world.client.patch(Deployment, "web", {"spec": {"replicas": replicas}})
        await self.world.fixpoint()

    async def add_canary(self, replicas: int) -> None:
        canary = deployment("canary", replicas)
        canary["spec"]["template"]["metadata"]["labels"] = {"app": "canary", "tier": "front"}
        await self.world.apply(canary)
        await self.world.fixpoint()


@pytest.fixture
async def held(simulation: Callable[..., Any]) -> AsyncIterator[Held]:
    monitoring = Monitoring()
    async with simulation(prometheus=Prometheus(monitoring, RULES)) as world:
        await world.nodes.add("node-1")
        web = deployment(replicas=1)
        web["spec"]["template"]["spec"]["containers"][0]["readinessProbe"] = {"tcpSocket": {"port": 8080}}
        web["spec"]["template"]["metadata"]["labels"] = {"app": "web", "tier": "front"}
        await world.apply(web)
        spec = {"selector": {"tier": "front"}, "ports": [{"port": 80}]}
        await world.apply({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec})
        held = Held(world, monitoring)
        await world.fixpoint()
        yield held


@pytest.mark.parametrize("is_shuffled", [False, True])
async def test_request_wakes_workload_that_never_looks_stopped(held: Held, is_shuffled: bool) -> None:
    held.world.shuffled = is_shuffled
    await held.sleep()
    assert await held.request() == 1
    assert held.states == ["", ASLEEP, ""]


async def test_request_wakes_workload_while_no_autoscaler_runs(held: Held) -> None:
    """A round of the autoscalers can take ten seconds if Prometheus is slow."""
    await held.sleep()
    runtimes = held.world.controllers.runtimes
    runtimes[:] = [runtime for runtime in runtimes if runtime.name != podautoscaler.NAME]
    assert await held.request() == 1


async def test_workload_is_not_stopped_if_autoscaler_status_overtakes_scale(held: Held) -> None:
    await held.sleep()
    awake = {"currentReplicas": 1, "desiredReplicas": 1, "conditions": [{"type": "ScalingActive", "status": "True"}]}
    runtimes = held.world.controllers.runtimes
    runtimes[:] = [runtime for runtime in runtimes if runtime.name != podautoscaler.NAME]
    await held.world.client.patch(HPA, "web", {"status": awake}, subresource="status")
    await held.world.fixpoint()
    assert held.states == ["", ASLEEP, ""]


@pytest.mark.release
@pytest.mark.parametrize("is_metric_missing", [False, True])
async def test_woken_workload_stays_while_requests_wait(held: Held, is_metric_missing: bool) -> None:
    await held.sleep()
    held.monitoring.dead = is_metric_missing
    for _ in range(4):
        assert await held.request() == 1
        await held.world.advance(KEEP_AWAKE_S - 1, step=4.0)
    assert held.states == ["", ASLEEP, ""]
    held.monitoring.dead = False
    await held.rounds()
    assert held.states == ["", ASLEEP, "", ASLEEP]


@pytest.mark.release
@pytest.mark.parametrize("starter", ["request", "owner"])
async def test_stabilization_window_counts_from_start(held: Held, starter: str) -> None:
    """Otherwise `compose up` would see a new release put to sleep before it could fail."""
    await held.sleep()
    await held.world.advance(120, step=15.0)
    await held.world.client.patch(HPA, "web", {"spec": {"behavior": {"scaleDown": {"stabilizationWindowSeconds": 99}}}})
    await (held.request() if starter == "request" else held.scale(1))
    await held.world.advance(90, step=10.0)
    assert await held.replicas() == 1
    await held.world.advance(60, step=10.0)
    assert await held.replicas() == 0


@pytest.mark.parametrize("history", ["no autoscaler", "awake", "just woken"])
async def test_workload_stopped_by_hand_stays_stopped(held: Held, history: str) -> None:
    if history == "awake":
        await held.by(QUEUE, low=0)
    if history == "just woken":
        await held.sleep()
        await held.request()
    await held.scale(0)
    assert held.states[-1] == STOPPED
    assert await held.request() == 0


async def test_round_that_began_before_a_stop_does_not_undo_it(held: Held, monkeypatch: pytest.MonkeyPatch) -> None:
    """`steer compose stop` changes the status, here while the autoscaler waits for a slow metric."""
    await held.sleep()
    observe = podautoscaler.HorizontalPodAutoscalerController.observe
    stopped = {"conditions": [{"type": "ScalingActive", "status": "False", "reason": scaledtozero.DISABLED}]}

    async def observe_and_stop(controller: Any, key: Any, failure: Any) -> Any:
        view = await observe(controller, key, failure)
        monkeypatch.undo()
        changed = await held.world.client.patch(HPA, "web", {"status": stopped}, subresource="status")
        await held.world.controllers.caches["HorizontalPodAutoscaler"].reached(
            int(changed["metadata"]["resourceVersion"])
        )
        return view

    monkeypatch.setattr(podautoscaler.HorizontalPodAutoscalerController, "observe", observe_and_stop)
    await held.rounds()
    assert await held.request() == 0


async def test_disabled_scale_up_keeps_workload_stopped(held: Held) -> None:
    await held.sleep(behavior={**AT_ONCE, "scaleUp": {"selectPolicy": "Disabled"}})
    assert await held.request() == 0
    assert held.states == ["", STOPPED]


async def test_workload_is_stopped_once_its_autoscaler_is_deleted(held: Held) -> None:
    await held.sleep()
    await held.world.client.delete(HPA, "web")
    await held.world.fixpoint()
    assert held.states[-1] == STOPPED


async def test_route_with_only_monitor_paths_wakes_nothing(held: Held) -> None:
    held.waking.follow({WEB: False})
    await held.sleep()
    assert await held.request() == 0
    assert held.states[-1] == ASLEEP


async def test_old_report_does_not_wake_workload(held: Held) -> None:
    disabled = {"selectPolicy": "Disabled"}
    await held.sleep(behavior={**AT_ONCE, "scaleUp": disabled})
    await held.request()
    await held.world.advance(REPORT_EXPIRY_S)
    await held.world.client.patch(HPA, "web", {"spec": {"behavior": {"scaleUp": {"selectPolicy": "Max"}}}})
    await held.world.fixpoint()
    assert (held.states[-1], await held.replicas()) == (ASLEEP, 0)


async def test_service_is_stopped_only_if_all_its_workloads_are(held: Held) -> None:
    await held.add_canary(1)
    await held.scale(0)
    assert held.states == [""]
    await held.add_canary(0)
    assert held.states == ["", STOPPED]


async def test_request_wakes_only_the_sleeping_one_of_two_workloads(held: Held) -> None:
    await held.add_canary(0)
    await held.sleep()
    assert await held.request() == 1
    assert (await held.world.client.get(Deployment, "canary")).spec.replicas == 0


async def test_mark_of_a_restart_holds_for_one_generation(held: Held) -> None:
    generation = (await held.world.client.get(Deployment, "web")).metadata.generation
    metadata = {"annotations": {scaledtozero.RESTARTING: str(generation + 1)}}
    await held.world.client.patch(Deployment, "web", {"metadata": metadata, "spec": {"replicas": 0}})
    await held.world.fixpoint()
    await held.scale(1)
    assert held.states == [""]
    await held.scale(0)
    assert held.states == ["", STOPPED]


# --- cases that users of other systems have reported ---


@pytest.mark.release
async def test_slow_pod_may_finish_starting_after_its_request_has_timed_out(held: Held) -> None:
    """knative/serving#2155."""
    await held.sleep()
    held.world.nodes.host.behavior = lambda *_: Behavior(ready=False)
    await held.request()
    await held.world.advance(KEEP_STARTING_S - 20, step=20.0)
    assert held.states == ["", ASLEEP, ""]
    await held.world.advance(60, step=10.0)
    assert held.states == ["", ASLEEP, "", ASLEEP]


async def test_request_during_the_step_to_zero_is_not_lost(held: Held) -> None:
    """knative/serving#2078. The report arrives with the write, before the leader knows that the workload is asleep."""

    def report_at_zero(_old: Any, new: Any) -> None:
        if new.spec.replicas == 0:
            held.report()

    held.world.controllers.caches["Deployment"].subscribe(report_at_zero)
    held.monitoring.series = IDLE
    await held.world.apply(autoscaler("web"))
    await held.world.advance(20, step=4.0)
    assert held.states == ["", ASLEEP, ""]


@pytest.mark.release
async def test_request_wakes_workload_after_a_long_sleep(held: Held) -> None:
    """kedacore/http-add-on#1692."""
    await held.sleep()
    await held.world.advance(3600, step=300.0)
    assert await held.request() == 1


async def test_request_wakes_all_sleeping_workloads_of_its_service(held: Held) -> None:
    """sablierapp/sablier#468."""
    await held.add_canary(1)
    await held.world.apply(autoscaler("canary"))
    await held.sleep()
    assert (await held.world.client.get(Deployment, "canary")).spec.replicas == 0
    assert await held.request() == 1
    assert (await held.world.client.get(Deployment, "canary")).spec.replicas == 1


async def test_request_wakes_a_stateful_set(held: Held) -> None:
    document = deployment("db", 1) | {"kind": "StatefulSet"}
    document["spec"]["template"]["metadata"]["labels"] = {"app": "db", "tier": "front"}
    await held.world.apply(document)
    await held.world.apply(autoscaler("db", "StatefulSet"))
    await held.sleep()
    assert (await held.world.client.get(StatefulSet, "db")).spec.replicas == 0
    await held.request()
    assert (await held.world.client.get(StatefulSet, "db")).spec.replicas == 1
