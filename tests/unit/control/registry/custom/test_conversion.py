"""Pruning and defaulting of custom resources whose versions have different schemas."""

from __future__ import annotations

from typing import Any

import msgspec

from steersman_control.api import conversion
from steersman_control.registry.custom.kinds import CustomKind, kinds_of

STRING = {"type": "string"}


def versions(stored: dict[str, Any], other: dict[str, Any]) -> tuple[CustomKind, CustomKind]:
    """Return the storage version v1 and the version v2 of a kind, with these fields in their specs."""

    def version(name: str, fields: dict[str, Any]) -> dict[str, Any]:
        schema = {"type": "object", "properties": {"spec": {"type": "object", "properties": fields}}}
        return {"name": name, "served": True, "storage": name == "v1", "schema": {"openAPIV3Schema": schema}}

    spec = {"group": "x.test", "scope": "Cluster", "names": {"plural": "boxes", "kind": "Box"}}
    v2, v1 = kinds_of({"spec": {**spec, "versions": [version("v1", stored), version("v2", other)]}})
    return v1, v2


def box(version: str, **spec: Any) -> dict[str, Any]:
    return {"apiVersion": f"x.test/{version}", "kind": "Box", "metadata": {"name": "a"}, "spec": spec}


def stored(version: str, **spec: Any) -> bytes:
    return msgspec.json.encode(box(version, **spec))


def spec_of(value: bytes) -> Any:
    return msgspec.json.decode(value)["spec"]


async def test_a_field_that_the_storage_version_lacks_is_neither_stored_nor_returned() -> None:
    _, v2 = versions({"a": STRING}, {"a": STRING, "b": STRING})
    encoded = await conversion.to_stored(v2, box("v2", a="1", b="2"))
    assert encoded.served is not None
    assert spec_of(encoded.value) == spec_of(encoded.served[0]) == {"a": "1"}


async def test_a_read_sets_the_defaults_of_the_stored_version_only() -> None:
    _, v2 = versions({"a": {**STRING, "default": "v1"}}, {"a": STRING, "b": {**STRING, "default": "v2"}})
    (value,) = await conversion.values(v2, [stored("v1")])
    assert spec_of(value) == {"a": "v1"}


async def test_a_stored_field_that_the_storage_version_lacks_is_served() -> None:
    _, v2 = versions({}, {"b": STRING})
    (value,) = await conversion.values(v2, [stored("v1", b="2")])
    assert spec_of(value) == {"b": "2"}


async def test_an_update_keeps_such_a_field_with_a_warning() -> None:
    _, v2 = versions({"a": STRING}, {"a": STRING, "b": STRING})
    encoded = await conversion.to_stored(v2, box("v2", a="new", b="2"), stored("v1", b="2"))
    assert spec_of(encoded.value) == {"a": "new", "b": "2"}
    assert "spec.b: kept" in encoded.warnings[0]


async def test_a_restore_keeps_such_a_field_with_a_warning() -> None:
    _, v2 = versions({}, {"b": STRING})
    encoded = await conversion.to_stored(v2, box("v2", b="2"), restores=True)
    assert spec_of(encoded.value) == {"b": "2"}
    assert "spec.b: kept" in encoded.warnings[0]


async def test_an_update_in_the_storage_version_warns_that_it_removes_such_a_field() -> None:
    v1, _ = versions({"a": STRING}, {"a": STRING, "b": STRING})
    encoded = await conversion.to_stored(v1, box("v1", a="new"), stored("v1", b="2"))
    assert "spec.b: removed" in encoded.warnings[0]


async def test_a_new_storage_version_prunes_stored_fields_with_a_warning() -> None:
    _, v2 = versions({}, {"b": STRING})
    encoded = await conversion.to_stored(v2, box("v2", b="2"), stored("v2", b="2"))
    assert spec_of(encoded.value) == {}
    assert "spec.b: removed" in encoded.warnings[0]


async def test_converting_between_versions_sets_no_defaults() -> None:
    v1, v2 = versions({"a": {**STRING, "default": "v1"}}, {"a": {**STRING, "default": "v2"}})
    assert await conversion.convert_version(box("v1"), v1, v2) == box("v2")
