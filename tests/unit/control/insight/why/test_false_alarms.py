"""Healthy objects are no problems, and objects that still work are not critical."""

import pytest

from steersman_common.nodes.inspections import CountBackends, FindRoute
from steersman_control.ingress import proxyservice
from steersman_control.insight.why.answer import overview
from steersman_control.member import bootstrap
from tests.unit.control.insight.why.situations import (
    OWNED,
    SECRET,
    running,
    site,
    with_certificate,
)
from tests.unit.control.insight.why.world import Scene, node, pod

EXITED = {"state": {"terminated": {"exitCode": 255, "reason": "Error"}}}

OVER_LIMIT = 'Usage of EmptyDir volume "cache" exceeds the limit "1Mi".'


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


def evicted(message):
    world = running()
    world.put(pod("web-1-b", status={"phase": "Failed", "reason": "Evicted", "message": message}, **OWNED))
    return world


def test_a_pod_that_exceeded_its_own_limit_is_a_warning_until_its_replacement_has_lasted():
    world = evicted(OVER_LIMIT)
    assert severities(world) == ["warning"]
    world.later(600)
    assert not severities(world)
    world.delete("Pod", "web-1-a")
    assert severities(world) == ["critical"]


def test_a_pod_that_its_node_evicted_is_a_note_once_it_is_replaced():
    answer = evicted("The node was low on resource: memory.").why("Deployment", "web")
    assert (answer.state, answer.code) == ("fine", "evicted-by-node")


def test_an_eviction_is_over_when_its_template_is_replaced():
    world = evicted(OVER_LIMIT)
    newer = world.view().get("ReplicaSet", "default", "web-1")
    newer["metadata"] |= {"name": "web-2", "uid": "new"}
    world.put(newer)
    world.change("ReplicaSet", "web-1", spec=newer["spec"] | {"replicas": 0})
    world.delete("Pod", "web-1-a")
    world.put(pod("web-2-a", ready=True, **OWNED | {"owner": OWNED["owner"] | {"name": "web-2", "uid": "new"}}))
    answer = world.why("Deployment", "web")
    assert (answer.state, answer.code, answer.fix) == ("fine", "", "")
