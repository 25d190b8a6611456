"""Validation of ResourceClaims, their templates and their status."""

from __future__ import annotations

from typing import Any

import pytest

from steersman.document import Document
from steersman.errors import ApiError
from tests.unit.control.registry.kinds.examples import create, manifest, patched, update

VERSION = "resource.k8s.io/v1"
DEVICE = {"driver": "example.com", "pool": "p", "device": "d"}
ALLOCATION = {"devices": {"results": [{"request": "a", **DEVICE}]}}
CONSUMER = {"resource": "pods", "name": "p", "uid": "1"}


def claim(exactly: Document | None = None, **devices: Any) -> Document:
    request = {"name": "a", "exactly": {"deviceClassName": "gpu", **(exactly or {})}}
    return manifest(VERSION, "ResourceClaim", spec={"devices": {"requests": [request], **devices}})


def refused_fields(caught: pytest.ExceptionInfo[ApiError]) -> list[str]:
    return [cause.field for cause in caught.value.causes]


@pytest.mark.parametrize(
    ("document", "field"),
    [
        (claim(constraints=[{}]), "constraints[0]"),
        (claim(constraints=[{"matchAttribute": "numa"}]), "constraints[0].matchAttribute"),
        (claim(constraints=[{"distinctAttribute": "example.com/a-b"}]), "constraints[0].distinctAttribute"),
        (
            claim(constraints=[{"matchAttribute": "example.com/a", "requests": ["a", "a"]}]),
            "constraints[0].requests[1]",
        ),
        (claim(config=[{"opaque": {"driver": "example.com"}}]), "config[0].opaque.parameters"),
        (claim(config=[{"opaque": {"driver": "example.com", "parameters": [1]}}]), "config[0].opaque.parameters"),
        (claim({"allocationMode": "Some", "count": 1}), "requests[0].exactly.allocationMode"),
        (claim({"tolerations": [{"operator": "Exists", "value": "a"}]}), "requests[0].exactly.tolerations[0].value"),
        (claim({"tolerations": [{"effect": "Later"}]}), "requests[0].exactly.tolerations[0].effect"),
    ],
)
def test_an_invalid_claim_is_refused(document: Document, field: str) -> None:
    with pytest.raises(ApiError) as caught:
        create(document)
    assert refused_fields(caught) == [f"spec.devices.{field}"]


def test_a_stored_invalid_claim_can_still_be_labelled() -> None:
    stored = patched(create(claim()).document, {"spec": {"devices": {"constraints": [{}]}}})
    assert update(stored, {"metadata": {"labels": {"a": "b"}}}).document["metadata"]["labels"] == {"a": "b"}


def test_a_template_has_only_labels_and_annotations() -> None:
    spec = {"metadata": {"name": "a", "labels": {"a": "b"}}, "spec": claim()["spec"]}
    with pytest.raises(ApiError) as caught:
        create(manifest(VERSION, "ResourceClaimTemplate", spec=spec))
    assert refused_fields(caught) == ["spec.metadata.name"]


@pytest.mark.parametrize(
    ("status", "field"),
    [
        ({"reservedFor": [CONSUMER]}, "reservedFor"),
        ({"allocation": ALLOCATION, "reservedFor": [CONSUMER, CONSUMER]}, "reservedFor[1]"),
        ({"allocation": ALLOCATION, "reservedFor": [CONSUMER | {"name": ""}]}, "reservedFor[0].name"),
        (
            {"allocation": {"devices": {"results": [{"request": "b", **DEVICE}]}}},
            "allocation.devices.results[0].request",
        ),
        ({"devices": [DEVICE]}, "devices[0]"),
        (
            {"allocation": ALLOCATION, "devices": [DEVICE | {"networkData": {"ips": ["10.0.0.1"]}}]},
            "devices[0].networkData.ips[0]",
        ),
    ],
)
def test_an_invalid_status_is_refused(status: Document, field: str) -> None:
    with pytest.raises(ApiError) as caught:
        update(create(claim()).document, {"status": status}, "status")
    assert refused_fields(caught) == [f"status.{field}"]


def test_a_valid_status_is_stored() -> None:
    device = DEVICE | {"networkData": {"ips": ["10.0.0.1/24"]}}
    status = {"allocation": ALLOCATION, "reservedFor": [CONSUMER], "devices": [device]}
    assert update(create(claim()).document, {"status": status}, "status").document["status"] == status


def test_an_allocation_cannot_change() -> None:
    allocated = update(create(claim()).document, {"status": {"allocation": ALLOCATION}}, "status").document
    with pytest.raises(ApiError, match="field is immutable"):
        update(allocated, {"status": {"allocation": {"devices": {"results": None}}}}, "status")


def test_a_terminating_claim_gets_no_new_consumer() -> None:
    changes = {"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}, "status": {"allocation": ALLOCATION}}
    with pytest.raises(ApiError, match="may not be added"):
        update(patched(create(claim()).document, changes), {"status": {"reservedFor": [CONSUMER]}}, "status")


def selecting(expression: str) -> Document:
    return claim({"selectors": [{"cel": {"expression": expression}}]})


NESTED_LOOPS = "device.attributes.all(a, device.attributes[a].all(b, device.attributes.all(c, {})))"


@pytest.mark.parametrize(
    ("expression", "message"),
    [
        ("device.capacity['a'].b == 1", "no matching overload"),
        ("device.capacity['a'].b", "must evaluate to bool"),
        ("[1, 'a'].size() == 2", "expected type 'int'"),
        ("device.driver.matches('(')", "invalid matches argument"),
        (NESTED_LOOPS.format("device.attributes[c].all(d, b == d)"), "too complex"),
        pytest.param(f"device.driver == '{'a' * 11_000}'", "Too long", id="long"),
    ],
)
def test_a_selector_that_kubernetes_refuses_is_refused(expression: str, message: str) -> None:
    with pytest.raises(ApiError, match=message):
        create(selecting(expression))


@pytest.mark.parametrize(
    "expression",
    [
        "device.attributes['a'].b",
        "device.attributes['a'].b.contains(device.attributes['a'].c)",
        "device.capacity['a'].b.isLessThan(quantity('1'))",
        "cel.bind(a, device.attributes['a'], a.all(name, a[name].matches('b')))",
        NESTED_LOOPS.format("b == c"),
    ],
)
def test_a_selector_that_kubernetes_accepts_is_accepted(expression: str) -> None:
    create(selecting(expression))
