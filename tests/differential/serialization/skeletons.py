"""Skeletons: objects that contain every struct of their kind, and only the required values.

A server's answer for a skeleton shows which fields it sends although they are not set.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from steersman_control.registry import Resource, copy
from steersman_control.registry.schemas import Schema

RECORDED = Path(__file__).with_name("empty-fields.json")
EMPTY: tuple[Any, ...] = (None, "", 0, False, [], {})
_SAMPLES: dict[str, Any] = {
    "string": "x",
    "integer": 1,
    "number": 1,
    "boolean": True,
    "bytes": "eA==",
    "quantity": "1",
    "int-or-string": 1,
    "time": "2026-01-01T00:00:00Z",
    "microtime": "2026-01-01T00:00:00.000000Z",
    "any": {"a": "b"},
}
_SKIPPED = ("ObjectMeta", "JSONSchemaProps")  # one is not sent as it is stored, and the other contains itself
_EXPECTED = {
    # Validation requires a value.
    "apiregistration.v1.APIServiceSpec.groupPriorityMinimum",
    "apiregistration.v1.APIServiceSpec.versionPriority",
    "core.v1.ReplicationControllerSpec.template",
    # Kubernetes has changed since 1.34, which the record is from.
    "core.v1.PodVolumeHealth.lastTransitionTime",
    "core.v1.VolumeHealthStatus.lastTransitionTime",
    "resource.v1.ResourceSliceSpec.devices",
    "storage.v1.CSINode.status",
    "storage.v1.StorageHealthCondition.lastTransitionTime",
}


def skeleton(schema: Schema, depth: int = 99) -> Any:
    """Build a skeleton. Optional structs more than `depth` levels down are left out."""
    if schema.item is not None:
        member = skeleton(schema.item, depth)
        return [member] if schema.type == "array" else {"x": member}
    if schema.type != "object":
        return _SAMPLES[schema.type]
    return {
        name: skeleton(field.schema, depth - 1)
        for name, field in schema.fields.items()
        if (member := field.schema.item or field.schema).name not in _SKIPPED
        and (field.required or (member.type == "object" and depth > 0))
    }


def skeletons(resource: Resource, name: str) -> Iterator[dict[str, Any]]:
    """Yield skeletons of increasing depth, so that each struct is absent in one and present in another."""
    previous = None
    for depth in range(99):
        body = skeleton(resource.schema, depth)
        if body == previous:
            return
        previous = body
        metadata = {"name": name, **({"namespace": "default"} if resource.namespaced else {})}
        yield {**body, "apiVersion": resource.api_version, "kind": resource.kind, "metadata": metadata}


def added_fields(schema: Schema, stored: Any, sent: Any) -> Iterator[tuple[str, Any]]:
    """Yield the fields that a server added to a stored object, as `Struct.field`, with {} for a struct."""
    if schema.item is not None and stored and sent:
        key: Any = 0 if schema.type == "array" else "x"
        yield from added_fields(schema.item, stored[key], sent[key])
    elif schema.type == "object" and isinstance(sent, dict):
        for name in sent.keys() & schema.fields.keys():
            field = schema.fields[name].schema
            if name not in stored:
                is_struct = field.type == "object" and sent[name] is not None
                yield ".".join((*schema.definition.split(".")[-3:], name)), {} if is_struct else sent[name]
            if name != "metadata":
                yield from added_fields(field, stored.get(name, {}), sent[name])


def added_by_steersman(resource: Resource) -> dict[str, Any]:
    """Return the fields and defaults that a member adds to the skeletons of a kind."""
    serializer = resource.serializer
    assert serializer is not None
    added: dict[str, Any] = {}
    for stored in skeletons(resource, "x"):
        defaulted = copy(stored)
        resource.default(defaulted)  # Kubernetes also applies defaults to what it reads from etcd
        sent = json.loads(serializer.item(json.dumps(defaulted).encode()))
        added.update(added_fields(resource.schema, stored, sent))
    return added


def differing_fields(ours: dict[str, Any], theirs: dict[str, Any]) -> list[str]:
    """Compare the fields that the two servers add. A list that we store as [] is not sent as null, on purpose."""
    return [
        f"{field}: Steersman sends {ours.get(field, 'nothing')!r}, and Kubernetes {theirs.get(field, 'nothing')!r}"
        for field in sorted((ours.keys() | theirs.keys()) - _EXPECTED)
        if ours.get(field, ...) != theirs.get(field, ...) and (ours.get(field), theirs.get(field, ...)) != ([], None)
    ]
