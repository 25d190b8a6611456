"""Hand-written Endpoints reach the nodes as slices."""

from __future__ import annotations

from typing import Any

import pytest

from steersman._reconciliation.intents import Create, Delete, Patch, RecordEvent
from steersman.types import EndpointSlice, Service
from steersman_control.controllers.network.endpoints import MANAGED_BY as OURS
from steersman_control.controllers.network.endpointslice import TRIGGER_TIME
from steersman_control.controllers.network.endpointslicemirroring import LEADER_ANNOTATION, SKIP_LABEL, View, reconcile
from steersman_control.views.kinds import Endpoints

PORTS = [{"name": "sql", "port": 5432, "protocol": "TCP"}]


def service(**spec: Any) -> Service:
    return Service.from_dict({"metadata": {"name": "db", "namespace": "ka"}, "spec": spec})


def endpoints(*addresses: str, waiting: tuple[str, ...] = (), **metadata: Any) -> Endpoints:
    subset = {
        "addresses": [{"ip": ip} for ip in addresses],
        "notReadyAddresses": [{"ip": ip} for ip in waiting],
        "ports": PORTS,
    }
    whole = {"name": "db", "namespace": "ka", "uid": "e", **metadata}
    return Endpoints.from_dict({"metadata": whole, "subsets": [subset]})


def mirrored(now: Any, source: Endpoints) -> EndpointSlice:
    (create,) = reconcile(View(source, service(), ()), now).intents
    assert isinstance(create, Create)
    document = create.document | {"metadata": {**create.document["metadata"], "name": "db-abcde", "uid": "s"}}
    return EndpointSlice.from_dict(document)


def test_addresses_become_a_slice_for_each_family_and_nothing_more_is_written_then(now: Any) -> None:
    source = endpoints("192.0.2.1", "2001:db8::1", waiting=("192.0.2.2",), labels={"a": "b"})
    created = [intent.document for intent in reconcile(View(source, service(), ()), now).intents]  # type: ignore[union-attr]
    assert [one["addressType"] for one in created] == ["IPv4", "IPv6"]
    assert created[0]["endpoints"] == [
        {"addresses": ["192.0.2.1"], "conditions": {"ready": True}},
        {"addresses": ["192.0.2.2"], "conditions": {"ready": False}},
    ]
    assert created[0]["ports"] == PORTS
    assert created[0]["metadata"]["labels"] == {
        "a": "b",
        "kubernetes.io/service-name": "db",
        "endpointslice.kubernetes.io/managed-by": "endpointslicemirroring-controller.k8s.io",
    }
    assert created[0]["metadata"]["ownerReferences"][0]["kind"] == "Endpoints"
    source = endpoints("192.0.2.1")
    assert reconcile(View(source, service(), (mirrored(now, source),)), now).intents == ()


def test_a_slice_follows_its_endpoints(now: Any) -> None:
    present = mirrored(now, endpoints("192.0.2.1"))
    (patch,) = reconcile(View(endpoints("192.0.2.9"), service(), (present,)), now).intents
    assert isinstance(patch, Patch)
    assert patch.patch == {"endpoints": [{"addresses": ["192.0.2.9"], "conditions": {"ready": True}}]}


@pytest.mark.parametrize(
    ("source", "of"),
    [
        (None, service()),
        (endpoints("192.0.2.1"), None),
        (endpoints("192.0.2.1"), service(selector={"a": "b"})),
        (endpoints("192.0.2.1", labels={SKIP_LABEL: "true"}), service()),
        (endpoints("192.0.2.1", annotations={LEADER_ANNOTATION: "{}"}), service()),
    ],
    ids=["gone", "no service", "selector", "skipped", "leader record"],
)
def test_what_is_not_to_be_mirrored_has_no_slices(now: Any, source: Endpoints | None, of: Service | None) -> None:
    present = mirrored(now, endpoints("192.0.2.1"))
    (delete,) = reconcile(View(source, of, (present,)), now).intents
    assert isinstance(delete, Delete)
    assert delete.uid == "s"
    assert reconcile(View(source, of, ()), now).intents == ()


def test_addresses_beyond_the_limit_are_reported(now: Any) -> None:
    addresses = [f"2001:db8::{number}" for number in range(1002)]
    full = mirrored(now, endpoints(*addresses[:1000]))
    (event,) = reconcile(View(endpoints(*addresses), service(), (full,)), now).intents
    assert isinstance(event, RecordEvent)
    assert (event.type, event.reason) == ("Warning", "TooManyAddressesToMirror")
    assert event.message.endswith(" 2 addresses were skipped")


def test_endpoints_of_a_removed_selector_are_mirrored(now: Any) -> None:
    left = endpoints(
        "10.0.0.1", labels={OURS: "endpoint-controller"}, annotations={TRIGGER_TIME: "2026-01-01T10:00:00Z"}
    )
    assert mirrored(now, left).endpoints[0].addresses == ("10.0.0.1",)


def test_endpoints_that_an_earlier_release_left_behind_are_reported_and_not_mirrored(now: Any) -> None:
    left = endpoints("10.0.0.1", labels={OURS: "endpoint-controller"})
    (event,) = reconcile(View(left, service(), ()), now).intents
    assert isinstance(event, RecordEvent)
    assert f"remove the label {OURS}" in event.message
