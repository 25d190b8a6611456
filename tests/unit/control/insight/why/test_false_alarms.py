"""Healthy objects are no problems, and objects that still work are not critical."""

import pytest

from control.ingress import proxyservice
from control.insight.why.answer import overview
from control.member import bootstrap
from steersman_common.nodes.inspections import CountBackends, FindRoute
from tests.unit.control.insight.why.situations import (
    OWNED,
    SECRET,
    running,
    site,
    with_certificate,
)
from tests.unit.control.insight.why.world import Scene, node, pod

EXITED = {"state": {"terminated": {"exitCode": 255, "reason": "Error"}}}


def severities(world):
    return [problem.severity for problem in overview.answer(world.view(), "", lambda: False).problems]


@pytest.mark.parametrize(("count", "state"), [(1, "fine"), (None, "fine"), (0, "wrong")])
def test_built_in_services(count, state):
    world = Scene()
    metadata, ports = {"name": "ingress", "namespace": "kube-system"}, [proxyservice.ServicePort("TCP", 80, 80)]
    for document in (
        *bootstrap.services("10.96.0.0/16", "10.96.0.10"),
        *bootstrap.api_endpoints(["192.0.2.1:6443"]),
        *proxyservice.documents(metadata, ports, {"node-1": ["192.0.2.2"]}),
    ):
        world.put(document)
    world.agents.replies[CountBackends] = None if count is None else {"https": count, "tcp-80": count}
    for answer in (world.why("Service", "kubernetes"), world.why("Service", "ingress", "kube-system")):
        assert answer.state == state
        assert "manually" not in answer.answer
        assert "port name" not in answer.fix


def test_a_node_with_custom_conditions():
    world, document = Scene(), node()
    document["status"]["conditions"].append({"type": "KernelReady", "status": "True"})
    world.put(document)
    assert not severities(world)


def test_a_job_that_completed_after_retries():
    world = running()
    world.put("""
        apiVersion: batch/v1
        kind: Job
        metadata: {name: job, uid: job}
        spec: {selector: {matchLabels: {job: job}}}
        status: {failed: 1, succeeded: 1, conditions: [{type: Complete, status: "True"}]}
    """)
    owner = {"apiVersion": "batch/v1", "kind": "Job", "name": "job", "uid": "job"}
    world.put(pod("job-a", EXITED, labels={"job": "job"}, owner=owner, status={"phase": "Failed"}))
    assert not severities(world)


def test_a_completed_pod_with_a_killed_container():
    world = running()
    world.put(pod("done", EXITED, status={"phase": "Succeeded"}))
    assert not severities(world)


@pytest.mark.parametrize("kind", ["Service", "Ingress"])
def test_an_external_name_needs_no_pods(kind):
    world = site()
    world.change("Service", "web", spec={"type": "ExternalName", "externalName": "web.example"})
    assert not world.why(kind, "web" if kind == "Service" else "shop").severity


def test_an_ingress_that_another_controller_gave_an_address():
    world = site()
    world.put("{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: alb}, spec: {controller: a/b}}")
    world.change("Ingress", "shop", metadata={"annotations": {"kubernetes.io/ingress.class": "alb"}})
    assert not severities(world)
    world.change("Ingress", "shop", status={})
    assert world.why("Ingress", "shop").severity == "info"


def test_the_default_certificate_is_a_warning():
    world = site()
    world.agents.replies[FindRoute] = with_certificate(secret="")
    assert severities(world) == ["warning"]


def test_a_change_that_has_not_reached_ready_pods_is_a_note():
    world = running()
    world.later(60)
    world.put(SECRET % "Yg==")
    assert severities(world) == severities(running(paused=True)) == []
    assert "Secret db changed" in overview.answer(world.view(), "", lambda: False).notes[0].cause


def test_a_failed_pod_that_was_replaced_is_a_warning_for_a_while():
    world = running()
    world.put(pod("web-1-b", status={"phase": "Failed", "reason": "Evicted"}, **OWNED))
    assert severities(world) == ["warning"]
    world.later(7200)
    assert not severities(world)
    world.delete("Pod", "web-1-a")
    assert severities(world) == ["critical"]
