"""LimitRange, storage classes, priority and runtime classes: what they fill in and what they refuse."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import pytest

from steersman_control.admission import (
    CREATE,
    UPDATE,
    Request,
    View,
    defaultingressclass,
    limitranger,
    podresize,
    priority,
    runtimeclass,
    storageclass,
)
from steersman_control.registry import REGISTRY
from tests.support.objects import pod

Objects = Mapping[str, Sequence[Mapping[str, Any]]]


def view(**objects: Any) -> View:
    """A cluster that has these objects, by kind."""

    def find(kind: str, _namespace: str, name: str) -> Mapping[str, Any] | None:
        return next((one for one in objects.get(kind, ()) if one["metadata"]["name"] == name), None)

    return View({"metadata": {"name": "ka"}}, find=find, objects=lambda kind, _namespace: objects.get(kind, ()))


def pod_request(*resources: dict[str, Any], **spec: Any) -> Request:
    containers = [{"name": f"c{index}", "resources": one} for index, one in enumerate(resources or ({},))]
    return Request(CREATE, REGISTRY.find(kind="Pod"), pod("a", namespace="ka", containers=containers, **spec))


def claim(size: str = "1Gi", old: Any = None, **spec: Any) -> Request:
    document = {
        "metadata": {"name": "a", "namespace": "ka"},
        "spec": {"resources": {"requests": {"storage": size}}, **spec},
    }
    kind = REGISTRY.find(kind="PersistentVolumeClaim")
    return Request(UPDATE if old else CREATE, kind, document, old)


def bounds(**limit: Any) -> View:
    limit.setdefault("type", "Container")
    return view(LimitRange=[{"metadata": {"name": "l"}, "spec": {"limits": [limit]}}])


def passed(request: Any, view: Any) -> Any:
    """What both steps say: the chain's, and the one after the webhooks."""
    return limitranger.admit(request, view) or limitranger.validate(request, view)


def message_of(refusal: Any) -> str:
    assert refusal is not None
    assert refusal.code == 403
    return str(refusal.message)


def test_a_container_that_names_no_amounts_gets_the_default_ones() -> None:
    write = pod_request({}, {"limits": {"cpu": "2"}, "requests": {"cpu": "2"}})
    defaults = bounds(default={"cpu": "500m", "memory": "1Gi"}, defaultRequest={"cpu": "100m"})
    assert passed(write, defaults) is None
    first, second = (one["resources"] for one in write.subject["spec"]["containers"])
    assert first == {"limits": {"cpu": "500m", "memory": "1Gi"}, "requests": {"cpu": "100m"}}
    assert second == {"limits": {"cpu": "2", "memory": "1Gi"}, "requests": {"cpu": "2"}}
    assert write.subject["metadata"]["annotations"][limitranger.ANNOTATION] == (
        "LimitRanger plugin set: cpu request for container c0; cpu, memory limit for container c0; "
        "memory limit for container c1"
    )


@pytest.mark.parametrize(
    ("resources", "limit", "why"),
    [
        ({"requests": {"cpu": "50m"}}, {"min": {"cpu": "100m"}}, "minimum cpu usage per Container is 100m, but request is 50m"),
        ({}, {"min": {"cpu": "100m"}}, "minimum cpu usage per Container is 100m.  No request is specified"),
        ({"limits": {"cpu": "2"}}, {"max": {"cpu": "1"}}, "maximum cpu usage per Container is 1, but limit is 2"),
        ({}, {"max": {"memory": "1Gi"}}, "maximum memory usage per Container is 1Gi.  No limit is specified"),
        ({"limits": {"memory": "2Gi"}}, {"max": {"memory": "1Gi"}}, "but limit is 2Gi"),
        (
            {"limits": {"cpu": "1"}, "requests": {"cpu": "250m"}},
            {"maxLimitRequestRatio": {"cpu": "2"}},
            "cpu max limit to request ratio per Container is 2, but provided ratio is 4.000000",
        ),
        ({"limits": {"cpu": "1"}}, {"maxLimitRequestRatio": {"cpu": "2"}}, "but no request is specified or request is 0"),
        ({"limits": {"cpu": "1"}}, {"type": "Pod", "max": {"cpu": "500m"}}, "maximum cpu usage per Pod is 500m, but limit is 1"),
    ],
)  # fmt: skip
def test_amounts_outside_of_the_bounds_are_refused_with_numbers(
    resources: dict[str, Any], limit: dict[str, Any], why: str
) -> None:
    assert why in message_of(passed(pod_request(resources), bounds(**limit)))


def test_a_claim_keeps_to_the_bounds_of_its_size() -> None:
    bound = bounds(type="PersistentVolumeClaim", min={"storage": "1Gi"}, max={"storage": "2Gi"})
    assert passed(claim("2Gi"), bound) is None
    assert "maximum storage usage per PersistentVolumeClaim is 2Gi, but request is 3Gi" in message_of(
        passed(claim("3Gi"), bound)
    )
    assert "minimum storage usage" in message_of(passed(claim("1Mi"), bound))


def test_a_claim_without_a_class_takes_the_newest_default_one() -> None:
    def storage_class(name: str, made: str, default: str) -> dict[str, Any]:
        annotations = {"storageclass.kubernetes.io/is-default-class": default}
        return {"metadata": {"name": name, "creationTimestamp": made, "annotations": annotations}}

    known = view(
        StorageClass=[
            storage_class("old", "2026-01-01T00:00:00Z", "true"),
            storage_class("new", "2026-02-01T00:00:00Z", "true"),
            storage_class("not", "2026-03-01T00:00:00Z", "false"),
        ]
    )
    plain, none = claim(), claim(storageClassName="")
    assert storageclass.admit(plain, known) is None
    assert plain.subject["spec"]["storageClassName"] == "new"
    assert storageclass.admit(none, known) is None
    assert none.subject["spec"]["storageClassName"] == ""


def test_an_ingress_without_a_class_takes_the_default_one() -> None:
    default = {"name": "d", "annotations": {defaultingressclass.DEFAULT: "true"}}
    known = view(IngressClass=[{"kind": "IngressClass", "metadata": metadata} for metadata in ({"name": "a"}, default)])
    kind = REGISTRY.find(kind="Ingress")
    plain = Request(CREATE, kind, {"metadata": {"name": "i", "namespace": "ka"}, "spec": {}})
    named = Request(CREATE, kind, {"metadata": {"name": "i", "namespace": "ka"}, "spec": {"ingressClassName": "a"}})
    for write, chosen in ((plain, "d"), (named, "a")):
        assert defaultingressclass.admit(write, known) is None
        assert write.subject["spec"]["ingressClassName"] == chosen


def test_a_claim_grows_when_it_is_bound_and_its_class_allows_it() -> None:
    old = {
        "metadata": {"name": "a", "namespace": "ka"},
        "spec": {"storageClassName": "s", "resources": {"requests": {"storage": "1Gi"}}},
        "status": {"phase": "Bound"},
    }
    grows = view(StorageClass=[{"metadata": {"name": "s"}, "allowVolumeExpansion": True}])
    assert storageclass.admit(claim("2Gi", old), grows) is None
    assert "only dynamically provisioned" in message_of(storageclass.admit(claim("2Gi", old), view()))
    pending = {**old, "status": {"phase": "Pending"}}
    assert storageclass.admit(claim("2Gi", pending), view()) is None  # left to validation


def test_the_default_priority_class_is_that_of_pods_that_name_none() -> None:
    classes = view(
        PriorityClass=[
            {"metadata": {"name": "high"}, "value": 100, "preemptionPolicy": "Never"},
            {"metadata": {"name": "usual"}, "value": 5, "globalDefault": True},
        ]
    )
    plain, high = pod_request(), pod_request(priorityClassName="high")
    assert priority.admit(plain, classes) is None
    assert {name: plain.subject["spec"][name] for name in ("priority", "priorityClassName", "preemptionPolicy")} == {
        "priority": 5,
        "priorityClassName": "usual",
        "preemptionPolicy": "PreemptLowerPriority",
    }
    assert priority.admit(high, classes) is None
    assert (high.subject["spec"]["priority"], high.subject["spec"]["preemptionPolicy"]) == (100, "Never")
    assert "no PriorityClass with name x" in message_of(priority.admit(pod_request(priorityClassName="x"), classes))
    second = Request(CREATE, REGISTRY.find(kind="PriorityClass"), {"metadata": {"name": "b"}, "globalDefault": True})
    assert "usual is already marked as default" in message_of(priority.admit(second, classes))


def test_a_runtime_class_adds_its_overhead_and_its_nodes() -> None:
    known = view(
        RuntimeClass=[
            {
                "metadata": {"name": "kata"},
                "overhead": {"podFixed": {"cpu": "250m"}},
                "scheduling": {"nodeSelector": {"vm": "yes"}, "tolerations": [{"key": "vm", "operator": "Exists"}]},
            }
        ]
    )
    write = pod_request(runtimeClassName="kata")
    assert runtimeclass.admit(write, known) is None
    spec = write.subject["spec"]
    assert (spec["overhead"], spec["nodeSelector"], spec["tolerations"]) == (
        {"cpu": "250m"},
        {"vm": "yes"},
        [{"key": "vm", "operator": "Exists"}],
    )
    assert "not found" in message_of(runtimeclass.admit(pod_request(runtimeClassName="x"), known))
    assert "doesn't match" in message_of(
        runtimeclass.admit(pod_request(runtimeClassName="kata", overhead={"cpu": "1"}), known)
    )
    assert "conflict" in message_of(
        runtimeclass.admit(pod_request(runtimeClassName="kata", nodeSelector={"vm": "no"}), known)
    )
    assert "without corresponding" in message_of(runtimeclass.admit(pod_request(overhead={"cpu": "1"}), known))


@pytest.mark.parametrize(("cpu", "refused"), [("2", False), ("2001m", True)])
def test_a_resize_beyond_the_nodes_allocatable_resources_is_refused(cpu: str, refused: bool) -> None:
    cluster = view(Node=[{"metadata": {"name": "n"}, "status": {"allocatable": {"cpu": "2", "memory": "1Gi"}}}])
    old, new = (pod_request({"requests": {"cpu": amount}}, nodeName="n").document for amount in ("1", cpu))
    refusal = podresize.validate(Request(UPDATE, REGISTRY.find(kind="Pod"), new, old, "resize"), cluster)
    assert (refusal is not None) == refused
    if refusal is not None:
        assert refusal.message.endswith("enough allocatable resources: cpu, requested: 2001, allocatable: 2000")
        assert [cause.reason for cause in refusal.causes] == ["NodeCapacity"]
