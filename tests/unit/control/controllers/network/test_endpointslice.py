from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from steersman._reconciliation.intents import Create, Patch
from steersman.types import EndpointSlice, Service
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_control.controllers.network.endpointslice import (
    SLICE_MAX,
    TRIGGER_TIME,
    View,
    _endpoint_fields,
    reconcile,
)

CREATED = "2026-01-01T10:00:00Z"


def service(**spec: Any) -> Service:
    spec = {"selector": {"app": "web"}, "ports": [{"name": "http", "port": 80, "targetPort": "web"}], **spec}
    return Service.from_dict(
        {"metadata": {"name": "web", "namespace": "default", "uid": "s", "creationTimestamp": CREATED}, "spec": spec}
    )


def stored(create: Create, name: str) -> EndpointSlice:
    document = create.document
    return EndpointSlice.from_dict({**document, "metadata": {**document["metadata"], "name": name, "uid": name}})


@pytest.fixture
def backend(pod: Any) -> Any:
    def build(number: int, port: int = 8080, **more: Any) -> Any:
        container = {"name": "c", "ports": [{"name": "web", "containerPort": port}]}
        ip = f"10.0.{number // 250}.{number % 250 + 1}"
        return pod(f"p{number:04}", node="n1", ip=ip, containers=[container], **more)

    return build


def only(result: Any, kind: type) -> list[Any]:
    assert all(isinstance(intent, kind) for intent in result.intents), result.intents
    return list(result.intents)


@pytest.mark.parametrize(
    ("more", "publish", "conditions"),
    [
        ({}, False, (True, True, False)),
        ({"ready": False}, False, (False, False, False)),
        ({"meta": {"deletionTimestamp": "2026-01-01T11:59:00Z"}}, False, (False, True, True)),
        ({"ready": False}, True, (True, False, False)),
    ],
)
def test_endpoint_conditions(backend: Any, now: Any, more: Any, publish: bool, conditions: tuple[bool, ...]) -> None:
    view = View(service(publishNotReadyAddresses=publish), (backend(1, **more),), (), {"n1": "zone-a"})
    (create,) = only(reconcile(view, now), Create)
    (endpoint,) = create.document["endpoints"]
    assert tuple(endpoint["conditions"].values()) == conditions
    assert (endpoint["zone"], endpoint["nodeName"], endpoint["targetRef"]["name"]) == ("zone-a", "n1", "p0001")
    assert create.document["ports"] == [{"name": "http", "port": 8080, "protocol": "TCP"}]


def test_a_pod_that_was_ready_when_its_node_fell_silent_still_serves(backend: Any, now: Any) -> None:
    lost = {"type": "Ready", "status": "False", "reason": "NodeNotReady"}
    for containers, serving in (("True", True), ("False", False)):
        conditions = [lost, {"type": "ContainersReady", "status": containers}]
        view = View(service(), (backend(1, status={"conditions": conditions, "podIP": "10.0.0.1"}),), ())
        (create,) = only(reconcile(view, now), Create)
        written = create.document["endpoints"][0]["conditions"]
        assert (written["ready"], written["serving"]) == (False, serving)


@pytest.mark.parametrize(
    ("labels", "has_replacement", "expected"),
    [
        ({COMPOSE_PROJECT: "shop"}, True, ["p0002"]),
        ({COMPOSE_PROJECT: "shop"}, False, ["p0001"]),
        ({}, True, ["p0001", "p0002"]),
    ],
)
def test_a_deleted_pod_of_a_compose_project_is_published_only_until_another_is_ready(
    backend, now, labels, has_replacement, expected
):
    pods = [backend(1, meta={"deletionTimestamp": "2026-01-01T11:59:00Z"}, labels={"app": "web", **labels})]
    if has_replacement:
        pods.append(backend(2))
    (create,) = only(reconcile(View(service(publishNotReadyAddresses=True), tuple(pods), ()), now), Create)
    assert [endpoint["targetRef"]["name"] for endpoint in create.document["endpoints"]] == expected


def test_finished_pods_and_pods_without_address_are_no_endpoints(backend: Any, pod: Any, now: Any) -> None:
    view = View(service(), (backend(1, phase="Succeeded"), pod("young")), ())
    (create,) = only(reconcile(view, now), Create)
    assert create.document["endpoints"] == []


def test_the_slice_without_endpoints_has_no_ports_until_the_first_one_comes(backend: Any, now: Any) -> None:
    numbered = service(ports=[{"port": 80}])
    (create,) = only(reconcile(View(numbered, (), ()), now), Create)
    assert create.document["ports"] == []
    (patch,) = only(reconcile(View(numbered, (backend(1),), (stored(create, "web-0"),)), now), Patch)
    assert [port["port"] for port in patch.patch["ports"]] == [80]
    assert len(patch.patch["endpoints"]) == 1


def test_named_ports_may_differ_between_pods(backend: Any, now: Any) -> None:
    creates = only(reconcile(View(service(), (backend(1), backend(2, port=9090)), ()), now), Create)
    assert sorted(c.document["ports"][0]["port"] for c in creates) == [8080, 9090]


def test_a_slice_holds_at_most_a_hundred_and_changes_touch_one(backend: Any, now: Any) -> None:
    pods = [backend(n) for n in range(250)]
    creates = only(reconcile(View(service(), tuple(pods), ()), now), Create)
    assert [len(c.document["endpoints"]) for c in creates] == [SLICE_MAX, SLICE_MAX, 50]
    slices = tuple(stored(create, f"web-{n}") for n, create in enumerate(creates))
    assert reconcile(View(service(), tuple(pods), slices), now).intents == ()
    (patch,) = only(reconcile(View(service(), tuple(pods[:7] + pods[8:]), slices), now), Patch)
    assert (patch.name, len(patch.patch["endpoints"])) == ("web-0", 99)
    (patch,) = only(reconcile(View(service(), (*pods, backend(900)), slices), now), Patch)
    assert (patch.name, len(patch.patch["endpoints"])) == ("web-2", 51)
    replaced = tuple(pods[:7] + pods[8:] + [backend(900)])
    (patch,) = only(reconcile(View(service(), replaced, slices), now), Patch)
    assert (patch.name, len(patch.patch["endpoints"])) == ("web-0", 100)


def test_one_empty_slice_stays(backend: Any, now: Any) -> None:
    pods = tuple(backend(n) for n in range(150))
    creates = only(reconcile(View(service(), pods, ()), now), Create)
    slices = tuple(stored(create, f"web-{n}") for n, create in enumerate(creates))
    result = reconcile(View(service(), (), slices), now)
    assert [(type(i).__name__, i.name) for i in result.intents] == [("Patch", "web-0"), ("Delete", "web-1")]


def test_a_service_that_selects_nothing_any_more_keeps_its_slices(backend: Any, now: Any) -> None:
    (create,) = only(reconcile(View(service(), (backend(1),), ()), now), Create)
    result = reconcile(View(service(selector={}), (), (stored(create, "web-0"),)), now)
    assert result.intents == ()


def test_headless_services_publish_hostnames(backend: Any, now: Any) -> None:
    found = service(clusterIP="None")
    (create,) = only(reconcile(View(found, (backend(1, hostname="db-0", subdomain="web"),), ()), now), Create)
    assert create.document["endpoints"][0]["hostname"] == "db-0"
    assert create.document["metadata"]["labels"]["service.kubernetes.io/headless"] == ""


@pytest.mark.parametrize(
    ("distribution", "hints"),
    [
        (None, None),
        ("PreferClose", {"forZones": ({"name": "zone-a"},)}),
        ("PreferSameZone", {"forZones": ({"name": "zone-a"},)}),
        ("PreferSameNode", {"forZones": ({"name": "zone-a"},), "forNodes": ({"name": "n1"},)}),
    ],
)
def test_traffic_distribution_says_whose_clients_an_endpoint_is_for(
    backend: Any, now: Any, distribution: str | None, hints: Any
) -> None:
    pods = backend(1), backend(2, ready=False)
    view = View(service(trafficDistribution=distribution), pods, (), {"n1": "zone-a"})
    (create,) = only(reconcile(view, now), Create)
    assert [endpoint.get("hints") for endpoint in create.document["endpoints"]] == [hints, None]


def test_hints_by_zone_leave_out_endpoints_that_are_not_ready(backend: Any, pod: Any, now: Any) -> None:
    found = service(trafficDistribution="PreferSameNode")
    found = replace(
        found, metadata=replace(found.metadata, annotations={"service.kubernetes.io/topology-mode": "Auto"})
    )
    pods = (*(backend(n) for n in range(4)), backend(9, ready=False))
    view = View(found, pods, (), {"n1": "a"}, {"a": 4.0, "b": 4.0})
    (create,) = only(reconcile(view, now), Create)
    hints = [endpoint.get("hints") for endpoint in create.document["endpoints"]]
    zones = [hint["forZones"][0]["name"] if hint else None for hint in hints]
    assert sorted(zones[:4]) == ["a", "a", "b", "b"]
    assert zones[4] is None


def test_a_returned_node_that_reports_its_pod_as_unready_triggers_an_update(backend: Any) -> None:
    def unready(reason: str, containers_ready: str) -> Any:
        ready = {"type": "Ready", "status": "False", "reason": reason}
        return backend(1, status={"conditions": [ready, {"type": "ContainersReady", "status": containers_ready}]})

    assert _endpoint_fields(unready("NodeNotReady", "True")) != _endpoint_fields(unready("ContainersNotReady", "False"))


def test_first_slice_is_triggered_by_the_creation_of_the_service(backend: Any, now: Any) -> None:
    (create,) = only(reconcile(View(service(), (backend(1),), ()), now), Create)
    assert create.document["metadata"]["annotations"] == {TRIGGER_TIME: CREATED}


def test_trigger_time_is_that_of_the_pod_whose_readiness_changed(backend: Any, now: Any) -> None:
    (create,) = only(reconcile(View(service(), (backend(1), backend(2)), ()), now), Create)
    pods = (backend(1), backend(2, ready=False, since="2026-01-01T11:59:00Z"))
    (patch,) = only(reconcile(View(service(), pods, (stored(create, "web-0"),)), now), Patch)
    assert patch.patch["metadata"] == {"annotations": {TRIGGER_TIME: "2026-01-01T11:59:00Z"}}


def test_recreated_service_takes_over_the_slices_of_its_predecessor(backend: Any, now: Any) -> None:
    (create,) = only(reconcile(View(service(), (backend(1),), ()), now), Create)
    recreated = replace(service(), metadata=replace(service().metadata, uid="new"))
    (patch,) = only(reconcile(View(recreated, (backend(1),), (stored(create, "web-0"),)), now), Patch)
    assert [owner["uid"] for owner in patch.patch["metadata"]["ownerReferences"]] == ["new"]


def test_terminating_service_has_its_slices_updated_but_not_recreated(backend: Any, now: Any) -> None:
    (create,) = only(reconcile(View(service(), (backend(1),), ()), now), Create)
    terminating = replace(service(), metadata=replace(service().metadata, deletion_timestamp=CREATED))
    assert len(only(reconcile(View(terminating, (backend(2),), (stored(create, "web-0"),)), now), Patch)) == 1
    assert reconcile(View(terminating, (backend(2),), ()), now).intents == ()
