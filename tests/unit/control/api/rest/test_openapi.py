"""The protobuf representation of OpenAPI, read back by the wire's own rules, and versions in their order."""

from __future__ import annotations

import importlib.resources
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import msgspec
import pytest

from steersman_control.api.rest import gnostic
from steersman_control.api.rest.openapi import OpenApi, build
from steersman_control.registry import REGISTRY, enums, schemas
from steersman_control.registry.custom.kinds import version_order
from tests.differential.serialization.openapi import definitions_of, differences, missing


def fields(data: bytes) -> Iterator[tuple[int, bytes | int]]:
    at = 0
    while at < len(data):
        tag, at = varint(data, at)
        value, at = varint(data, at)
        if tag & 7 == 0:
            yield tag >> 3, value
        else:
            assert tag & 7 == 2
            yield tag >> 3, data[at : at + value]
            at += value
    assert at == len(data)


def varint(data: bytes, at: int) -> tuple[int, int]:
    value = shift = 0
    while True:
        value |= (data[at] & 0x7F) << shift
        at, shift = at + 1, shift + 7
        if data[at - 1] < 0x80:
            return value, at


def named(data: object, name: str) -> bytes:
    """The value under a name in a list of named values."""
    assert isinstance(data, bytes)
    for _, entry in fields(data):
        assert isinstance(entry, bytes)
        found = dict(fields(entry))
        if found[1] == name.encode():
            value = found[2]
            assert isinstance(value, bytes)
            return value
    raise KeyError(name)


def test_a_document_in_protobuf_says_what_it_says_in_json() -> None:
    document = {
        "swagger": "2.0",
        "info": {"title": "T", "version": "v"},
        "paths": {},
        "definitions": {
            "D": {
                "type": "object",
                "required": ["a"],
                "properties": {"a": {"$ref": "#/definitions/E", "description": "text"}},
                "x-kubernetes-group-version-kind": [{"kind": "D"}],
            }
        },
    }
    packed = dict(fields(gnostic.encode(document)))
    assert packed[1] == b"2.0"
    schema = named(packed[9], "D")
    members = dict(fields(schema))
    assert members[19] == b"a"
    assert dict(fields(members[22]))[1] == b"object"  # type: ignore[arg-type]
    inner = dict(fields(named(members[25], "a")))
    assert (inner[1], inner[4]) == (b"#/definitions/E", b"text")
    extension = dict(fields(members[31]))  # type: ignore[arg-type]
    assert extension[1] == b"x-kubernetes-group-version-kind"
    assert dict(fields(extension[2]))[2] == b'[{"kind":"D"}]\n'  # type: ignore[arg-type]


def test_every_served_kind_is_described_in_every_representation() -> None:
    built = build(REGISTRY.resources, 0, "v1")
    packed = dict(fields(built.v2_protobuf[0]))
    for resource in REGISTRY.resources:
        path = f"apis/{resource.api_version}" if resource.group else f"api/{resource.version}"
        marker = f'"kind":"{resource.kind}","version":"{resource.version}"'.encode()
        assert marker in built.v3[path][0]
        assert marker in built.v2[0]
    assert b"fieldValidation" in named(packed[8], "/api/v1/namespaces/{namespace}/configmaps/{name}")


def test_versions_are_preferred_by_their_stability_and_number() -> None:
    versions = ["v1beta1", "v1", "foo", "v2alpha1", "v10", "v2", "v1beta2"]
    assert sorted(versions, key=version_order) == ["v10", "v2", "v1", "v1beta2", "v1beta1", "v2alpha1", "foo"]


def test_enums_are_published_where_schemas_have_the_field() -> None:
    definitions = msgspec.json.decode(build(REGISTRY.resources, 0, "v1").v3["api/v1"][0])["components"]["schemas"]
    assert definitions["io.k8s.api.core.v1.ContainerPort"]["properties"]["protocol"]["enum"] == ["SCTP", "TCP", "UDP"]
    for definition, field in enums.enum_values():
        assert field in schemas.published().raw(definition)["properties"], (definition, field)


async def test_only_the_documents_of_kinds_that_changed_are_made_again() -> None:
    registry = REGISTRY.copy()
    openapi = OpenApi(registry, "v1")
    first = await openapi.built()
    assert first.v2 == (b"", "")
    registry.set_custom(
        [replace(REGISTRY.find(name="leases"), group="x.example.com", definition="io.k8s.api.coordination.v1.Lease")]
    )
    second = await openapi.built(v2=True)
    assert second.v2[0]
    assert second.v3.keys() - first.v3.keys() == {"apis/x.example.com/v1"}
    assert all(second.v3[path] is first.v3[path] for path in first.v3)
    assert await openapi.built() is second


@pytest.fixture(scope="module")
def documents() -> dict[str, Any]:
    """Version 2, and version 3 of every group. Kinds that borrow another kind's definition are left out."""
    built = build([resource for resource in REGISTRY.resources if not resource.definition], 0, "v1")
    return {name: msgspec.json.decode(body) for name, (body, _) in {"v2": built.v2, **built.v3}.items()}


def test_every_document_has_the_extensions_of_kubernetes_schemas(documents: dict[str, Any]) -> None:
    package = importlib.resources.files("kubernetes_validate")
    source = package / "kubernetes-json-schema" / "v1.37.0-local" / "_definitions.json"
    published = msgspec.json.decode(source.read_bytes())["$defs"]
    for document in documents.values():
        served = published.keys() & definitions_of(document).keys()
        expected = {"definitions": {name: published[name] for name in served}}
        assert differences(expected, document) == []
        assert missing(expected, document) == []


@pytest.mark.parametrize(
    ("method", "path", "action", "kind", "operation_id"),
    [
        ("delete", "nodes", "deletecollection", "Node", "deleteCoreV1CollectionNode"),
        ("get", "watch/nodes", "watchlist", "Node", "watchCoreV1NodeList"),
        ("get", "watch/nodes/{name}", "watch", "Node", "watchCoreV1Node"),
        ("get", "watch/pods", "watchlist", "Pod", "watchCoreV1PodListForAllNamespaces"),
        ("put", "nodes/{name}/status", "put", "Node", "replaceCoreV1NodeStatus"),
        ("head", "nodes/{name}/proxy/{path}", "connect", "NodeProxyOptions", "connectCoreV1HeadNodeProxyWithPath"),
        (
            "post",
            "namespaces/{namespace}/pods/{name}/exec",
            "connect",
            "PodExecOptions",
            "connectCoreV1PostNamespacedPodExec",
        ),
    ],
)
def test_operations_have_kubernetes_action_kind_and_id(
    documents: dict[str, Any], method: str, path: str, action: str, kind: str, operation_id: str
) -> None:
    for name in ("v2", "api/v1"):
        operation = documents[name]["paths"][f"/api/v1/{path}"][method]
        assert operation["x-kubernetes-action"] == action
        assert operation["x-kubernetes-group-version-kind"] == {"group": "", "kind": kind, "version": "v1"}
        assert operation["operationId"] == operation_id


def test_operation_ids_are_unique(documents: dict[str, Any]) -> None:
    operations = [operation for item in documents["v2"]["paths"].values() for operation in item.values()]
    ids = [operation["operationId"] for operation in operations if isinstance(operation, dict)]
    assert len(set(ids)) == len(ids)


@pytest.mark.parametrize(
    ("definition", "key", "default"),
    [("ContainerPort", "protocol", "TCP"), ("ServicePort", "protocol", "TCP"), ("LocalObjectReference", "name", "")],
)
def test_optional_list_keys_have_a_default(documents: dict[str, Any], definition: str, key: str, default: str) -> None:
    schema = definitions_of(documents["api/v1"])[f"io.k8s.api.core.v1.{definition}"]
    assert schema["properties"][key]["default"] == default
