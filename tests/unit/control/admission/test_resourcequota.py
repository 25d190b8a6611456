"""What objects count for in a ResourceQuota, in which scopes, and the message of a refusal."""

from __future__ import annotations

from decimal import Decimal
from typing import Any

import pytest

from steersman.errors import ApiError
from steersman_common.pods.resources import from_spec, total_requests
from steersman_control.admission import resourcequota
from steersman_control.registry import REGISTRY
from tests.support.objects import pod

PODS, SERVICES, CLAIMS = (REGISTRY.find(kind=kind) for kind in ("Pod", "Service", "PersistentVolumeClaim"))


def pod_using(cpu: str = "", phase: str = "Pending", **spec: Any) -> dict[str, Any]:
    resources = {"requests": {"cpu": cpu}, "limits": {"cpu": cpu}} if cpu else {}
    return pod("a", namespace="ka", container={"resources": resources}, status={"phase": phase}, **spec)


def quota(used: dict[str, str], scopes: Any = (), terms: Any = (), **hard: str) -> dict[str, Any]:
    hard = {name.replace("_", "."): value for name, value in hard.items()}
    spec: dict[str, Any] = {"hard": hard}
    if scopes:
        spec["scopes"] = list(scopes)
    if terms:
        spec["scopeSelector"] = {"matchExpressions": list(terms)}
    return {"metadata": {"name": "q", "namespace": "ka"}, "spec": spec, "status": {"hard": hard, "used": used}}


def used(result: Any) -> dict[str, str]:
    assert isinstance(result, dict)
    found: dict[str, str] = result["status"]["used"]
    return found


def test_a_pod_counts_what_its_containers_ask_for_at_once() -> None:
    def one(cpu: str, **more: Any) -> dict[str, Any]:
        return {"name": "c", "resources": {"requests": {"cpu": cpu}}, **more}

    spec = {
        "containers": [one("1"), one("500m")],
        "initContainers": [one("100m", restartPolicy="Always"), one("3")],
        "overhead": {"cpu": "10m"},
    }
    assert total_requests(from_spec(spec)) == {"cpu": Decimal("3.11")}
    assert resourcequota.usage(PODS, {"spec": spec})["requests.cpu"] == Decimal("3.11")


def test_finished_pods_count_as_objects_only() -> None:
    assert resourcequota.usage(PODS, pod_using("1", phase="Succeeded")) == {"count/pods": 1}
    assert resourcequota.usage(PODS, pod_using("1"))["pods"] == 1


@pytest.mark.parametrize(
    ("spec", "counted"),
    [
        ({"type": "ClusterIP", "ports": [{}]}, {}),
        ({"type": "NodePort", "ports": [{}, {}]}, {"services.nodeports": 2}),
        ({"type": "LoadBalancer", "ports": [{}]}, {"services.loadbalancers": 1, "services.nodeports": 1}),
        (
            {"type": "LoadBalancer", "allocateLoadBalancerNodePorts": False, "ports": [{}]},
            {"services.loadbalancers": 1, "services.nodeports": 0},
        ),
    ],
)
def test_services_count_their_ports_and_balancers(spec: Any, counted: dict[str, int]) -> None:
    found = resourcequota.usage(SERVICES, {"metadata": {}, "spec": spec})
    assert found == {"count/services": 1, "services": 1, **counted}


def test_claims_count_for_their_class_too() -> None:
    spec = {"storageClassName": "fast", "resources": {"requests": {"storage": "2Gi"}}}
    assert resourcequota.usage(CLAIMS, {"metadata": {}, "spec": spec}) == {
        "count/persistentvolumeclaims": 1,
        "persistentvolumeclaims": 1,
        "requests.storage": 2 << 30,
        "fast.storageclass.storage.k8s.io/requests.storage": 2 << 30,
        "fast.storageclass.storage.k8s.io/persistentvolumeclaims": 1,
    }


def test_kinds_of_other_groups_count_by_their_full_name() -> None:
    assert resourcequota.usage(REGISTRY.find(kind="Deployment"), {"metadata": {}}) == {"count/deployments.apps": 1}
    assert not resourcequota.is_counted(REGISTRY.find(kind="Event"))
    assert not resourcequota.is_counted(REGISTRY.find(kind="Node"))


@pytest.mark.parametrize(
    ("scopes", "terms", "document", "inside"),
    [
        (("Terminating",), (), pod_using("1", activeDeadlineSeconds=5), True),
        (("Terminating",), (), pod_using("1"), False),
        (("NotTerminating", "NotBestEffort"), (), pod_using("1"), True),
        (("BestEffort",), (), pod_using(), True),
        (("BestEffort",), (), pod_using("1"), False),
        ((), ({"scopeName": "PriorityClass", "operator": "In", "values": ["high"]},), pod_using(priorityClassName="high"), True),
        ((), ({"scopeName": "PriorityClass", "operator": "NotIn", "values": ["high"]},),
         pod_using(priorityClassName="high"), False),
        ((), ({"scopeName": "PriorityClass", "operator": "Exists"},), pod_using(), False),
        (
            ("CrossNamespacePodAffinity",),
            (),
            pod_using(affinity={"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"namespaces": ["b"]}]}}),
            True,
        ),
    ],
)  # fmt: skip
def test_scopes_choose_the_pods_that_count(scopes: Any, terms: Any, document: Any, inside: bool) -> None:
    assert resourcequota.concerns(quota({}, scopes, terms, pods="1"), PODS, document) is inside
    assert not resourcequota.concerns(quota({}, scopes, terms, pods="1"), SERVICES, {"metadata": {}, "spec": {}})


def test_creating_takes_removing_gives_back() -> None:
    held = quota({"pods": "1", "requests.cpu": "500m"}, pods="3", requests_cpu="2")
    taken = resourcequota.charged(held, PODS, None, pod_using("1"))
    assert used(taken) == {"pods": "2", "requests.cpu": "1500m"}
    assert isinstance(taken, dict)
    assert used(resourcequota.charged(taken, PODS, pod_using("1"), None)) == {"pods": "1", "requests.cpu": "500m"}
    assert used(resourcequota.charged(taken, PODS, pod_using("1"), pod_using("1", phase="Failed"))) == {
        "pods": "1",
        "requests.cpu": "500m",
    }
    assert resourcequota.charged(held, SERVICES, None, {"metadata": {"name": "s"}, "spec": {}}) is None


def test_a_refusal_lists_what_was_requested_used_and_allowed() -> None:
    held = quota({"pods": "2", "requests.cpu": "1500m"}, pods="2", requests_cpu="2")
    refusal = resourcequota.charged(held, PODS, None, pod_using("1"))
    assert isinstance(refusal, ApiError)
    assert refusal.code == 403
    assert refusal.message == (
        'pods "a" is forbidden: exceeded quota: q, requested: pods=1,requests.cpu=1, used: pods=2,requests.cpu=1500m, '
        "limited: pods=2,requests.cpu=2"
    )


def test_what_is_over_its_quota_may_still_shrink_and_change() -> None:
    held = quota({"pods": "5", "requests.cpu": "5"}, pods="2", requests_cpu="2")
    assert used(resourcequota.charged(held, PODS, pod_using("2"), pod_using("1"))) == {"pods": "5", "requests.cpu": "4"}
    assert resourcequota.charged(held, PODS, pod_using("1"), pod_using("1")) is None


def test_a_pod_must_say_what_a_quota_is_to_count() -> None:
    refusal = resourcequota.charged(quota({}, requests_cpu="2", limits_memory="1Gi"), PODS, None, pod_using())
    assert isinstance(refusal, ApiError)
    assert "failed quota: q: must specify limits.memory for: c; requests.cpu for: c" in refusal.message


def test_a_new_quota_counts_what_is_there() -> None:
    there = {
        "pods": [pod_using("1"), pod_using("500m"), pod_using("1", phase="Failed")],
        "services": [{"metadata": {}, "spec": {}}],
    }
    status = resourcequota.counted(
        quota({}, pods="5", requests_cpu="2", services="1"),
        REGISTRY.resources,
        lambda resource, _: there.get(resource.qualified, []),
    )
    assert status["used"] == {"pods": "2", "requests.cpu": "1500m", "services": "1"}
    assert status["hard"] == {"pods": "5", "requests.cpu": "2", "services": "1"}


@pytest.mark.parametrize(("hard", "size"), [("2Gi", "1500M"), ("4Gi", "2G"), ("2G", "1Gi"), ("2G", "1000Mi")])
def test_usage_is_written_like_the_request_and_not_like_the_limit(hard: str, size: str) -> None:
    claim = {"metadata": {"name": "c"}, "spec": {"resources": {"requests": {"storage": size}}}}
    assert used(resourcequota.charged(quota({}, requests_storage=hard), CLAIMS, None, claim)) == {
        "requests.storage": size
    }
