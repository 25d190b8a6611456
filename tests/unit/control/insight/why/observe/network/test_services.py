"""A Service, an Ingress, or a connection that does not come about: the missing link is named."""

from __future__ import annotations

from typing import Any

import pytest

from steersman_common.nodes.inspections import ListSockets, Outcome, Socket, Sockets
from tests.unit.control.insight.why.situations import WEB, service
from tests.unit.control.insight.why.world import Scene, above_evidence, node, pod, texts, waiting


def test_a_selector_that_no_pod_has_is_compared_with_the_nearest_pod() -> None:
    world = Scene()
    world.put(pod("web-1", ready=True, labels={"app": "web", "tier": "front"}))
    world.put(service({"app": "wbe"}))
    answer = world.why("Service", "web")
    assert "no pod in namespace default matches the selector app=wbe, but pods have app=web" in answer.cause
    assert "steer set selector service web app=web" in answer.remedy


def test_pods_in_another_namespace_and_workloads_scaled_to_nothing_are_found() -> None:
    world = Scene()
    world.put("{apiVersion: v1, kind: Namespace, metadata: {name: prod}}")
    elsewhere = pod("web-1", ready=True, labels=WEB)
    elsewhere["metadata"]["namespace"] = "prod"
    world.put(elsewhere)
    world.put(service(WEB))
    assert "matching pods are in namespace prod" in world.why("Service", "web").cause
    template = {"metadata": {"labels": WEB}, "spec": {"containers": []}}
    spec = {"replicas": 0, "selector": {"matchLabels": WEB}, "template": template}
    world.put({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec})
    assert world.why("Service", "web").remedy == "scale it up: steer scale deployment/web --replicas 1 -n default"


def test_when_no_pod_is_ready_the_pods_own_trouble_is_the_cause() -> None:
    world = Scene()
    world.put(node())
    world.put(pod("web-1", waiting("InvalidImageName"), labels=WEB, container={"image": "Nginx"}))
    world.put(service(WEB))
    answer = world.why("Service", "web")
    assert answer.answer.startswith('Service web is unreachable because "Nginx" is not a valid image name')
    assert "none of its 1 pod is ready" in texts(answer)


@pytest.mark.parametrize(
    ("target", "socket", "cause"),
    [
        ("http", None, "targetPort http is not a named port of its pods (they declare web=8080)"),
        (80, None, "port 80 routes to port 80, but its pods declare web=8080"),
        (
            80,
            Socket("TCP", "::", 8080),
            "routes to port 80, and pod web-1 does not listen on port 80 (it listens on 8080)",
        ),
        (8080, Socket("UDP", "0.0.0.0", 8080), "does not listen on TCP port 8080, but on UDP port 8080"),
        (8080, Socket("TCP", "127.0.0.1", 8080), "pod web-1 listens on port 8080 only on localhost (127.0.0.1)"),
    ],
)
def test_a_port_that_leads_nowhere_is_reported(target: int | str, socket: Socket | None, cause: str) -> None:
    world = Scene()
    if socket is not None:
        world.agents.replies[ListSockets] = Sockets((socket,), {int(target): Outcome.REFUSED})
    world.put(pod("web-1", ready=True, labels=WEB, container={"ports": [{"name": "web", "containerPort": 8080}]}))
    world.put(service(WEB, target))
    answer = world.why("Service", "web")
    assert cause in answer.cause
    assert answer.patch is None or len(answer.patch.changes) == 1
    assert (
        "listen on 0.0.0.0" if "localhost" in cause else "protocol" if "UDP" in cause else "targetPort"
    ) in answer.remedy


def test_a_policy_that_lets_nobody_in_is_named_and_one_client_can_be_asked_about() -> None:
    world = Scene()
    world.put(pod("web-1", ready=True, labels=WEB, status={"podIP": "10.0.0.1"}))
    world.put(pod("shell", on="node-2", ready=True, status={"podIP": "10.0.0.2"}))
    world.put(service(WEB))
    policy = """
        apiVersion: networking.k8s.io/v1
        kind: NetworkPolicy
        metadata: {name: shut}
        spec: {podSelector: {}, policyTypes: [Ingress]}
    """
    assert world.why("Service", "web").state == "fine"
    world.put(policy)
    assert "NetworkPolicy shut blocks all traffic to port 80 of its pods" in world.why("Service", "web").answer
    friends = {"from": [{"podSelector": {"matchLabels": {"role": "friend"}}}]}
    world.change("NetworkPolicy", "shut", spec={"podSelector": {}, "ingress": [friends]})
    answer = world.why("Service", "web")
    assert "limits who may reach port 80" in answer.answer
    answer = world.why("Service", "web", client="shell")
    assert (
        "unreachable from pod shell because NetworkPolicy shut blocks the incoming connections to port 80"
        in answer.answer
    )
    world.change("Pod", "shell", metadata={"labels": {"role": "friend"}})
    assert world.why("Service", "web", client="default/shell").state == "unknown"  # no agent answers


@pytest.mark.parametrize(
    ("spec", "cause"),
    [
        ({"ingressClassName": "haproxy"}, "its class haproxy does not exist"),
        ({"ingressClassName": "steersman", "service": "wbe"}, "Service wbe does not exist in namespace default"),
        ({"ingressClassName": "steersman", "port": 8080}, "Service web has no port 8080 (it has 80)"),
    ],
)
def test_an_ingress_names_its_missing_class_service_or_port(spec: dict[str, Any], cause: str) -> None:
    world = Scene()
    world.put(pod("web-1", ready=True, labels=WEB))
    world.put(service(WEB))
    backend = {"service": {"name": spec.pop("service", "web"), "port": {"number": spec.pop("port", 80)}}}
    rules = [{"host": "a.example", "http": {"paths": [{"path": "/", "backend": backend}]}}]
    body = {"rules": rules, **spec}
    world.put({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": "web"}, "spec": body})
    assert cause in world.why("Ingress", "web").cause


@pytest.mark.parametrize(
    ("selector", "apps", "suggested"),
    [
        ({"app": "wbe"}, ["anti", "web"], "app=web"),
        ({"app": "wbe"}, ["anti", "db"], ""),
        ({"app": "wbe"}, ["web", "wbee"], ""),
        ({"app": "web", "tier": "front"}, ["anti", "web"], ""),
    ],
)
def test_a_selector_is_suggested_only_for_an_unambiguous_typo(
    selector: dict[str, str], apps: list[str], suggested: str
) -> None:
    world = Scene()
    for app in apps:
        world.put(pod(app, ready=True, labels={"app": app}))
    world.put(service(selector))
    answer = world.why("Service", "web")
    if suggested:
        assert f"steer set selector service web {suggested} " in answer.remedy
    else:
        assert answer.patch is None
        assert all(f"app={app}" in above_evidence(answer) for app in apps)


def test_a_second_family_that_the_pods_lack_does_not_concern_an_ingress_or_hide_a_worse_fault() -> None:
    world = Scene()
    world.put(pod("web-1", ready=True, labels=WEB, status={"podIP": "10.0.0.1"}))
    world.put(service(WEB, ipFamilies=["IPv4", "IPv6"]))
    spec = {"ingressClassName": "steersman", "defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}}
    world.put({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": "web"}, "spec": spec})
    assert "IPv6" not in world.why("Ingress", "web").answer
    world.later(60)
    world.put(
        "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: shut}, spec: {podSelector: {}}}"
    )
    assert "shut" in world.why("Service", "web").answer
