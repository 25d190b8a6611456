"""Endpoints say what EndpointSlices say."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from steersman._reconciliation.intents import Create, Delete, Patch
from steersman.types import EndpointSlice, Service
from steersman.types.apps import EndpointPort
from steersman_control.controllers.network.endpoints import MANAGED_BY, TRUNCATED, View, reconcile
from steersman_control.controllers.network.endpointslice import TRIGGER_TIME
from steersman_control.views.kinds import Endpoints

SERVICE = Service.from_dict(
    {"metadata": {"name": "web", "namespace": "ka", "labels": {"a": "b"}}, "spec": {"selector": {"x": "y"}}}
)


def one(name: str, *endpoints: dict[str, Any], port: int = 80) -> EndpointSlice:
    return EndpointSlice.from_dict(
        {
            "metadata": {"name": name, "namespace": "ka"},
            "addressType": "IPv4",
            "endpoints": list(endpoints),
            "ports": [{"name": "http", "port": port, "protocol": "TCP"}],
        }
    )


def endpoint(ip: str, ready: bool = True) -> dict[str, Any]:
    return {
        "addresses": [ip],
        "conditions": {"ready": ready},
        "nodeName": "n",
        "targetRef": {"kind": "Pod", "namespace": "ka", "name": f"p-{ip}", "uid": "u"},
    }


def address(ip: str) -> dict[str, Any]:
    return {"ip": ip, "nodeName": "n", "targetRef": {"kind": "Pod", "namespace": "ka", "name": f"p-{ip}", "uid": "u"}}


PORTS = [{"name": "http", "port": 80, "protocol": "TCP"}]


def test_addresses_are_grouped_by_ports_and_readiness(now: Any) -> None:
    slices = (
        one("b", endpoint("10.0.0.10")),
        one("a", endpoint("10.0.0.9"), endpoint("10.0.0.3", ready=False)),
        one("c", endpoint("10.0.0.1"), port=81),
    )
    (create,) = reconcile(View(SERVICE, slices, None), now).intents
    assert isinstance(create, Create)
    assert create.document["metadata"]["labels"] == {"a": "b", MANAGED_BY: "endpoint-controller"}
    assert create.document["subsets"] == [
        {
            "addresses": [address("10.0.0.9"), address("10.0.0.10")],
            "notReadyAddresses": [address("10.0.0.3")],
            "ports": PORTS,
        },
        {"addresses": [address("10.0.0.1")], "ports": [{"name": "http", "port": 81, "protocol": "TCP"}]},
    ]


def test_only_a_difference_is_written(now: Any) -> None:
    slices = (one("a", endpoint("10.0.0.9")),)
    present = Endpoints.from_dict(
        {
            "metadata": {
                "name": "web",
                "namespace": "ka",
                "labels": {"a": "b", MANAGED_BY: "endpoint-controller"},
                "annotations": {TRIGGER_TIME: "2026-01-01T10:00:00Z"},
            },
            "subsets": [{"addresses": [address("10.0.0.9")], "ports": PORTS}],
        }
    )
    assert reconcile(View(SERVICE, slices, present), now).intents == ()
    (patch,) = reconcile(View(SERVICE, (), present), now).intents
    assert isinstance(patch, Patch)
    assert patch.patch["subsets"] == []


def test_they_go_with_their_service_unless_somebody_else_made_them(now: Any) -> None:
    ours = Endpoints.from_dict({"metadata": {"name": "web", "namespace": "ka", "labels": {MANAGED_BY: "x"}}})
    theirs = Endpoints.from_dict({"metadata": {"name": "web", "namespace": "ka"}})
    (delete,) = reconcile(View(None, (), ours), now).intents
    assert isinstance(delete, Delete)
    assert reconcile(View(None, (), theirs), now).intents == ()


def test_a_thousand_addresses_are_listed_and_the_excess_is_flagged(now: Any) -> None:
    slices = tuple(one(f"s{n}", *(endpoint(f"10.{n}.0.{m}") for m in range(100))) for n in range(11))
    (create,) = reconcile(View(SERVICE, slices, None), now).intents
    assert isinstance(create, Create)
    assert sum(len(subset["addresses"]) for subset in create.document["subsets"]) == 1000
    assert create.document["metadata"]["annotations"][TRUNCATED] == "truncated"


def test_addresses_that_endpoints_may_not_have_are_left_out(now: Any) -> None:
    (create,) = reconcile(View(SERVICE, (one("a", endpoint("127.0.0.1"), endpoint("10.0.0.1")),), None), now).intents
    assert isinstance(create, Create)
    assert create.document["subsets"] == [{"addresses": [address("10.0.0.1")], "ports": PORTS}]


def test_a_label_that_the_service_lost_is_removed(now: Any) -> None:
    labels = {"a": "b", MANAGED_BY: "endpoint-controller"}
    existing = Endpoints.from_dict({"metadata": {"name": "web", "namespace": "ka", "labels": labels | {"old": "x"}}})
    (patch,) = reconcile(View(SERVICE, (), existing), now).intents
    assert patch.patch["metadata"]["labels"] == labels | {"old": None}


def service(**spec: Any) -> Service:
    return Service.from_dict({"metadata": {"name": "web", "namespace": "ka"}, "spec": {"selector": {"x": "y"}, **spec}})


def created(now: Any, owner: Service, *slices: EndpointSlice) -> dict[str, Any]:
    (create,) = reconcile(View(owner, slices, None), now).intents
    assert isinstance(create, Create)
    return create.document


def test_endpoints_of_a_headless_service_are_labelled(now: Any) -> None:
    assert created(now, service(clusterIP="None"))["metadata"]["labels"]["service.kubernetes.io/headless"] == ""


def test_pod_without_any_of_the_named_ports_is_not_listed(now: Any) -> None:
    portless = replace(one("a", endpoint("10.0.0.1")), ports=())
    assert created(now, service(ports=[{"port": 80, "targetPort": "absent"}]), portless)["subsets"] == []


def test_headless_service_without_ports_lists_its_pods(now: Any) -> None:
    portless = replace(one("a", endpoint("10.0.0.1")), ports=())
    assert created(now, service(clusterIP="None"), portless)["subsets"] == [{"addresses": [address("10.0.0.1")]}]


@pytest.mark.parametrize(("published", "serving"), [(True, False), (False, True)])
def test_terminating_pod_is_listed_only_if_unready_addresses_are_published(
    now: Any, published: bool, serving: bool
) -> None:
    terminating = endpoint("10.0.0.1") | {"conditions": {"ready": published, "serving": serving, "terminating": True}}
    expected = [{"addresses": [address("10.0.0.1")], "ports": PORTS}] if published else []
    assert created(now, SERVICE, one("a", terminating))["subsets"] == expected


def test_port_that_all_pods_share_gets_a_subset_of_its_own(now: Any) -> None:
    slices = (one("a", endpoint("10.0.0.1")), one("b", endpoint("10.0.0.2"), port=8080))
    metrics = EndpointPort(name="metrics", port=9090)
    subsets = created(now, SERVICE, *(replace(part, ports=(*part.ports, metrics)) for part in slices))["subsets"]
    assert [(len(subset["addresses"]), subset["ports"][0]["port"]) for subset in subsets] == [
        (1, 80),
        (1, 8080),
        (2, 9090),
    ]


def test_external_name_service_gets_no_endpoints(now: Any) -> None:
    assert reconcile(View(service(type="ExternalName"), (), None), now).intents == ()


def test_slices_outlive_the_selector_until_the_endpoints_are_changed(now: Any) -> None:
    frozen = one("a", endpoint("10.0.0.1"))
    unchanged = Endpoints.from_dict(created(now, SERVICE, frozen))
    assert reconcile(View(service(selector={}), (frozen,), unchanged), now).intents == ()
    edited = replace(unchanged, subsets=({"addresses": [{"ip": "192.0.2.1"}], "ports": PORTS},))
    assert reconcile(View(service(selector={}), (frozen,), edited), now).intents == (Delete.of(frozen),)
