"""A pod is unready on purpose only if an annotation says so. The advice names that annotation."""

import datetime as dt

import pytest

from steersman.clock import rfc3339
from steersman_common.annotations import EXPECTED_UNREADY
from steersman_control.insight.why.answer import overview
from tests.unit.control.insight.why.situations import OWNED, RUNNING, WEB, running, service, spec
from tests.unit.control.insight.why.world import START, Scene, crashed, node, pod, waiting

IS_LEADER = {"readinessProbe": {"exec": {"command": ["is-leader"]}}}
DECLARED = {"annotations": {EXPECTED_UNREADY: "true"}}


def with_standby(declared_on=None, state=RUNNING, container=IS_LEADER):
    world = running()
    world.put(service(WEB))
    world.change("Deployment", "web", spec=spec(replicas=2))
    world.put(pod("web-1-b", state, container=container, **OWNED))
    world.event("Pod", "web-1-b", "Unhealthy", "Readiness probe failed: ", container="c")
    if declared_on:
        world.change(*declared_on, metadata=DECLARED)
    world.later(600)
    return world


def verdict(world, kind="Pod", name="web-1-b"):
    answer = world.why(kind, name)
    return answer.state, answer.reason, answer.code


def problems(world):
    return [problem.severity for problem in overview.answer(world.view(), "", lambda: False).problems]


@pytest.mark.parametrize("holder", [("Pod", "web-1-b"), ("ReplicaSet", "web-1"), ("Deployment", "web")])
def test_a_declared_standby_is_fine(holder):
    world = with_standby(holder)
    assert verdict(world) == ("fine", "Standby", "standby")
    assert verdict(world, "Deployment", "web") == ("fine", "Healthy", "standby")
    assert problems(world) == []


@pytest.mark.parametrize("log", [[], ["failed to acquire the lease"] * 2])
def test_neither_a_probe_nor_a_log_declares_a_standby(log):
    world = with_standby()
    world.logs["web-1-b"] = log
    assert verdict(world)[:2] == ("wrong", "NotReady")
    assert problems(world) == ["warning"]


def test_the_answer_for_an_unready_replica_names_the_annotation():
    assert f"deployment/web with {EXPECTED_UNREADY}=true" in with_standby().why("Deployment", "web").answer


def test_a_standby_is_critical_once_no_pod_serves():
    world = with_standby(("Deployment", "web"))
    world.delete("Pod", "web-1-a")
    assert world.why("Deployment", "web").severity == "critical"


def test_the_annotation_hides_no_crash():
    assert verdict(with_standby(("Deployment", "web"), crashed(1)))[:2] == ("wrong", "CrashLooping")


def test_the_annotation_hides_no_failing_startup_probe():
    container = {"startupProbe": IS_LEADER["readinessProbe"]}
    world = with_standby(("Deployment", "web"), RUNNING | {"started": False}, container)
    assert verdict(world)[:2] == ("wrong", "NotReady")


def test_a_deployment_with_standbys_may_miss_its_deadline():
    world = with_standby(("Deployment", "web"))
    late = {"type": "Progressing", "status": "False", "reason": "ProgressDeadlineExceeded"}
    world.change("Deployment", "web", status={"readyReplicas": 1, "updatedReplicas": 2, "conditions": [late]})
    assert verdict(world, "Deployment", "web")[0] == "fine"


@pytest.mark.parametrize(
    ("priority", "metadata", "expected"),
    [
        (-10, DECLARED, ("fine", "Standby", "standby")),
        (-10, {}, ("unknown", "Unschedulable", "request-exceeds-nodes")),
        (0, DECLARED, ("wrong", "Unschedulable", "request-exceeds-nodes")),
    ],
)
def test_a_placeholder_has_a_negative_priority_and_the_annotation(priority, metadata, expected):
    world = Scene()
    world.put(node())
    world.put(pod(on="", priority=priority, container={"resources": {"requests": {"cpu": "4"}}}))
    world.change("Pod", "web", metadata=metadata)
    assert verdict(world, name="web") == expected
    assert (EXPECTED_UNREADY in world.why("Pod", "web").command) == (expected[0] == "unknown")


@pytest.mark.parametrize(("metadata", "expected"), [({}, ("unknown", "NotReady")), (DECLARED, ("fine", "Standby"))])
def test_a_program_that_completes_and_is_restarted_is_not_assumed_to_be_a_worker(metadata, expected):
    world = Scene()
    run = {"exitCode": 0, "startedAt": rfc3339(START - dt.timedelta(seconds=30)), "finishedAt": rfc3339(START)}
    world.put(pod(state=waiting("CrashLoopBackOff") | {"lastState": {"terminated": run}, "restartCount": 5}))
    world.change("Pod", "web", metadata=metadata)
    assert verdict(world, name="web")[:2] == expected
