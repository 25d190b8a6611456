"""Working setups for which other tools have raised false alarms. A docstring names the public report."""

import pytest

from tests.unit.control.insight.why.situations import RUNNING, WEB, client_and_service, service, site, spec
from tests.unit.control.insight.why.world import pod, waiting

ALB = "{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: alb}, spec: {controller: aws/alb}}"
BACKEND = {"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}}


def test_a_tls_entry_needs_no_secret():
    """k8sgpt-ai/k8sgpt#1075"""
    world = site()
    world.change("Ingress", "shop", spec=BACKEND | {"tls": [{"hosts": ["shop.example"]}]})
    world.agents.replies = {}
    assert world.why("Ingress", "shop").state == "fine"


def test_another_controller_may_serve_a_class_that_has_no_object():
    """k8sgpt-ai/k8sgpt#849"""
    world = site()
    world.change("Ingress", "shop", metadata={"annotations": {"kubernetes.io/ingress.class": "gce"}})
    assert world.why("Ingress", "shop").state == "unknown"


@pytest.mark.parametrize("forbidden", [set(), {"ingressclasses"}])
def test_a_hidden_class_is_not_missing(forbidden):
    """k8sgpt-ai/k8sgpt#1668"""
    world = site()
    world.put(ALB)
    world.change("Ingress", "shop", spec=BACKEND | {"ingressClassName": "alb"})
    world.forbidden = forbidden
    assert world.why("Ingress", "shop").state == "fine"


def test_another_controller_need_not_write_an_address():
    """argoproj/argo-cd#14607"""
    world = site()
    world.put(ALB)
    world.change("Ingress", "shop", spec=BACKEND | {"ingressClassName": "alb"}, status={})
    assert world.why("Ingress", "shop").state == "unknown"


def test_a_load_balancer_with_external_ips_has_an_address():
    """argoproj/argo-cd#17702"""
    world = client_and_service(type="LoadBalancer", externalIPs=["192.0.2.8"])
    world.later(600)
    assert world.why("Service", "web").state == "fine"


def test_a_standby_that_holds_up_the_next_pod_is_not_fine():
    """bank-vaults/bank-vaults#758"""
    world = client_and_service()
    metadata = {"name": "vault", "uid": "vault", "annotations": {"steersman.io/expected-unready": "true"}}
    world.put({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": metadata, "spec": spec(replicas=3)})
    own = {"labels": WEB, "owner": {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "vault", "uid": "vault"}}
    world.put(pod("vault-0", ready=True, **own))
    world.put(pod("vault-1", RUNNING, container={"readinessProbe": {"tcpSocket": {"port": 80}}}, **own))
    world.later(600)
    assert [world.why(*obj).state for obj in (("Pod", "vault-1"), ("StatefulSet", "vault"))] == ["fine", "waiting"]


def test_a_command_that_names_a_broken_service_does_not_make_a_start_wrong():
    world = client_and_service()
    world.put(service({"app": "none"}) | {"metadata": {"name": "db"}})
    wait = {"name": "wait", "image": "busybox", "command": ["sh", "-c", "until nc -z db 80; do sleep 1; done"]}
    status = {"initContainerStatuses": [{"name": "wait", **RUNNING}]}
    world.put(pod("app", waiting("PodInitializing"), initContainers=[wait], status=status))
    world.later(60)
    answer = world.why("Pod", "app")
    assert (answer.state, answer.code) == ("waiting", "selector-matches-nothing")


def test_the_address_of_the_built_in_proxies_confirms_no_other_controller():
    world = site()
    world.put(ALB)
    status = {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}
    world.put(service() | {"metadata": {"name": "ingress", "namespace": "kube-system"}, "status": status})
    world.change("Ingress", "shop", spec=BACKEND | {"ingressClassName": "alb"})
    assert world.why("Ingress", "shop").state == "unknown"
