"""Owners at several versions of a kind: every entry's fields are compared in the version that names them."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from steersman.errors import ApiError
from steersman_control.registry import REGISTRY
from steersman_control.registry.managedfields import (
    APPLY,
    UPDATE,
    FieldManager,
    Kind,
    Version,
    apply,
    entries_after_update,
    shape_of,
)
from steersman_control.registry.schemas import Field, Schema

NOW = "2026-03-01T12:00:00Z"


def shape(replicas: str) -> Any:
    """A kind whose number of replicas goes by another name in each version."""
    spec = Schema("object", fields={replicas: Field(Schema("integer")), "image": Field(Schema("string"))})
    labels = Field(Schema("map", item=Schema("string")))
    metadata = Schema(
        "object", fields={"name": Field(Schema("string")), "uid": Field(Schema("string")), "labels": labels}
    )
    return shape_of(Schema("object", fields={"metadata": Field(metadata), "spec": Field(spec)}), custom=True)


def renamed(document: Any, version: str) -> Any:
    made = copy.deepcopy(document)
    made["apiVersion"] = version
    spec = made.get("spec", {})
    for name in ("size", "count"):
        if name in spec:
            spec["size" if version == "x/v1" else "count"] = spec.pop(name)
    return made


async def to_v1(document: Any) -> Any:
    return renamed(document, "x/v1")


async def back_to_v2(document: Any) -> Any:
    return renamed(document, "x/v2")


KIND = Kind("x/v2", shape("count"), others={"x/v1": Version(shape("size"), to_v1, to_v1, back_to_v2)})


def entry(manager: str, operation: str, fields: Any, version: str = "x/v1") -> Any:
    made = {"manager": manager, "operation": operation, "apiVersion": version, "time": NOW}
    return {**made, "fieldsType": "FieldsV1", "fieldsV1": fields}


def stored(*entries: Any, **spec: Any) -> Any:
    return {
        "apiVersion": "x/v2",
        "kind": "X",
        "metadata": {"name": "x", "uid": "u", "managedFields": [*entries]},
        "spec": spec,
    }


def config(**spec: Any) -> Any:
    made = {"apiVersion": "x/v2", "kind": "X", "metadata": {"name": "x"}}
    return {**made, "spec": spec} if spec else made


def who(manager: str, operation: str = APPLY) -> FieldManager:
    return FieldManager(manager, operation, "x/v2", "", NOW)


SIZE = {"f:spec": {"f:size": {}}}


async def test_an_update_takes_a_field_under_its_other_name() -> None:
    old = stored(entry("a", UPDATE, {"f:spec": {"f:size": {}, "f:image": {}}}), count=1, image="i")
    new = stored(*old["metadata"]["managedFields"], count=2, image="i")
    found = await entries_after_update(KIND, old, new, who("b", UPDATE))
    assert {e["manager"]: (e["apiVersion"], e["fieldsV1"]) for e in found} == {
        "a": ("x/v1", {"f:spec": {"f:image": {}}}),
        "b": ("x/v2", {"f:spec": {"f:count": {}}}),
    }


async def test_a_conflict_names_the_field_as_its_owner_does() -> None:
    live = stored(entry("a", APPLY, SIZE), count=1)
    with pytest.raises(ApiError) as refused:
        await apply(KIND, live, config(count=2), who("b"), force=False)
    assert refused.value.message == 'Apply failed with 1 conflict: conflict with "a": .spec.size'
    forced = await apply(KIND, live, config(count=2), who("b"), force=True)
    assert (forced.document["spec"], [e["manager"] for e in forced.entries]) == ({"count": 2}, ["b"])


async def test_an_applier_that_moves_to_another_version_keeps_one_entry_and_removes_what_it_left_out() -> None:
    live = stored(entry("a", APPLY, {"f:spec": {"f:size": {}, "f:image": {}}}), count=1, image="i")
    found = await apply(KIND, live, config(image="i"), who("a"), force=False)
    assert found.document["spec"] == {"image": "i"}
    assert [(e["apiVersion"], e["fieldsV1"]) for e in found.entries] == [("x/v2", {"f:spec": {"f:image": {}}})]


async def test_what_another_version_s_applier_owns_stays() -> None:
    live = stored(entry("a", APPLY, {"f:spec": {"f:count": {}}}, "x/v2"), entry("b", APPLY, SIZE), count=1, image="i")
    found = await apply(KIND, live, config(), who("a"), force=False)
    assert found.document["spec"] == {"count": 1, "image": "i"}
    assert [e["manager"] for e in found.entries] == ["b"]


async def test_owners_at_a_version_that_is_gone_own_nothing() -> None:
    live = stored(entry("a", APPLY, SIZE, "x/v0"), count=1)
    found = await apply(KIND, live, config(count=2), who("b"), force=False)
    assert [e["manager"] for e in found.entries] == ["b"]


async def test_a_port_of_the_same_number_and_another_protocol_is_another_port() -> None:
    service = REGISTRY.find(name="services")
    udp, tcp = {"name": "u", "port": 53, "protocol": "UDP"}, {"name": "t", "port": 53}  # TCP, as nobody says otherwise
    wanted = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "dns"}, "spec": {"ports": [udp]}}
    live = {"apiVersion": "v1", "kind": "Service", "metadata": {}}
    first = await apply(service.ownership, live, wanted, who("a"), force=False)
    first.document["metadata"]["managedFields"] = first.entries
    wanted = {**wanted, "spec": {"ports": [udp, tcp]}}
    second = await apply(service.ownership, first.document, wanted, who("a"), force=False)
    assert second.document["spec"]["ports"] == [udp, tcp]
