"""A sleeping application is called asleep, and gets no request."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from steersman.types.proxy import ASLEEP, STOPPED
from steersman_common.network.holding import HOLD_REQUESTS
from steersman_common.nodes.inspections import FindRoute, Response, SendRequest
from steersman_control.ingress import holding
from steersman_control.insight import healthreport
from tests.unit.control.insight.why.observe.ingress.asking import ask
from tests.unit.control.insight.why.situations import ROUTE, ROUTING, deployed, site
from tests.unit.control.insight.why.world import Scene, texts


def at_zero(**route: Any) -> Scene:
    world = site()
    for pod in world.view().list("Pod", "default"):
        world.delete("Pod", pod["metadata"]["name"])
    deployed(world, replicas=0)
    world.agents.replies[FindRoute] = replace(ROUTING, route=replace(ROUTE, **route))
    world.agents.replies[SendRequest] = Response(503, proxy_error="no healthy upstream")
    return world


def asleep(scale_up: str = "Max", **route: Any) -> Scene:
    world = at_zero(**route)
    world.put(f"""
        apiVersion: autoscaling/v2
        kind: HorizontalPodAutoscaler
        metadata: {{name: web}}
        spec:
          scaleTargetRef: {{apiVersion: apps/v1, kind: Deployment, name: web}}
          minReplicas: 0
          maxReplicas: 1
          behavior: {{scaleUp: {{selectPolicy: {scale_up}}}}}
        status:
          desiredReplicas: 0
          conditions: [{{type: ScalingActive, status: "True"}}, {{type: ScaledToZero, status: "True"}}]
    """)
    return world


def was_requested(world: Scene) -> bool:
    return any(isinstance(question, SendRequest) for question in world.agents.asked)


@pytest.mark.parametrize("route", [{}, {"hold": 30.0, "workload": ASLEEP}], ids=["plain", "held"])
def test_url_and_objects_are_asleep_and_get_no_request(route: dict[str, Any]) -> None:
    world = asleep(**route)
    answers = [ask(world), world.why("Ingress", "shop"), world.why("Service", "web"), world.why("Deployment", "web")]
    for answer in answers:
        assert (answer.state, answer.code) == ("fine", "scaled-to-zero")
        assert " is asleep because " in answer.answer
    assert not was_requested(world)


def test_url_without_holding_gets_advice_to_hold() -> None:
    assert "set the annotation steersman.io/hold-requests: 30s" in ask(asleep()).fix


def test_held_url_needs_no_fix() -> None:
    answer = ask(asleep(hold=30.0, workload=ASLEEP))
    assert (answer.fix, "a request wakes it, and waits up to 30s" in texts(answer)) == ("", True)


def test_held_ingress_needs_no_fix() -> None:
    world = asleep(hold=30.0, workload=ASLEEP)
    world.change("Ingress", "shop", metadata={"annotations": {HOLD_REQUESTS: "30s"}})
    answer = world.why("Ingress", "shop")
    assert (answer.fix, "a request wakes it, and waits up to 30s" in texts(answer)) == ("", True)


def test_warning_about_a_limit_ends_when_it_is_corrected() -> None:
    world = site()
    world.change("Ingress", "shop", metadata={"annotations": {HOLD_REQUESTS: "soon"}})
    world.event("Ingress", "shop", "UnsupportedSetting", *holding.read({HOLD_REQUESTS: "soon"}).problems)
    assert "'soon' is ignored" in texts(world.why("Ingress", "shop"))
    world.change("Ingress", "shop", metadata={"annotations": {HOLD_REQUESTS: "30s"}})
    assert "is ignored" not in texts(world.why("Ingress", "shop"))


def test_health_of_sleeping_application_is_asleep() -> None:
    objects = healthreport.report(asleep().view(), "default")["objects"]
    assert {entry["kind"] for entry in objects if entry["reason"] == "Asleep"} == {"Deployment", "Service", "Ingress"}


def test_workload_that_may_not_scale_up_is_not_asleep() -> None:
    assert "asleep" not in asleep("Disabled").why("Deployment", "web").answer


@pytest.mark.parametrize("route", [{}, {"hold": 30.0, "workload": STOPPED}], ids=["plain", "held"])
def test_stopped_url_is_not_blamed_on_the_protocol(route: dict[str, Any]) -> None:
    answer = ask(at_zero(**route))
    assert (answer.state, answer.code) == ("wrong", "scaled-to-zero")
    assert "TLS or gRPC" not in repr(answer)


def test_no_request_is_sent_that_would_wait() -> None:
    world = at_zero(hold=30.0)
    assert "a request would wait for a ready pod" in texts(ask(world))
    assert not was_requested(world)
