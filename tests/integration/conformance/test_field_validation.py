"""Unknown and repeated fields are found in built-in and in custom kinds."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.integration.conformance.conftest import APPLY, Api, template
from tests.integration.conformance.custom import Definition, define, drop

STRICT = "fieldManager=tester&fieldValidation=Strict"
PORTS = {
    "type": "array",
    "x-kubernetes-list-type": "map",
    "x-kubernetes-list-map-keys": ["containerPort", "protocol"],
    "items": {
        "type": "object",
        "required": ["containerPort", "protocol"],
        "properties": {
            "containerPort": {"type": "integer", "format": "int32"},
            "hostPort": {"type": "integer", "format": "int32"},
            "name": {"type": "string"},
            "protocol": {"type": "string"},
        },
    },
}
SPEC: dict[str, Any] = {
    "type": "object",
    "properties": {
        "foo": {"type": "string"},
        "cronSpec": {"type": "string", "pattern": r"^(\d+|\*)(/\d+)?(\s+(\d+|\*)(/\d+)?){4}$"},
        "ports": PORTS,
    },
}
DOCUMENT = """
apiVersion: {version}
kind: {kind}
metadata:
  name: mytest
  finalizers:
  - example.com/test-finalizer
spec:
  foo: foo1
  cronSpec: "* * * * */5"
  ports:
  - name: x
    containerPort: 80
    protocol: TCP
"""


def deployment(**spec: Any) -> dict[str, Any]:
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "my-dep", "labels": {"app": "x"}},
        "spec": {"selector": {"matchLabels": {"app": "x"}}, "template": template(app="x"), **spec},
    }


async def test_unknown_and_repeated_fields_of_a_built_in_kind(api: Api, namespace: str) -> None:
    text = json.dumps(deployment(unknownField="foo", replicas=2))
    text = text.replace('"replicas": 2', '"replicas": 2, "replicas": 3')
    status = await api.post(f"/apis/apps/v1/namespaces/{namespace}/deployments?{STRICT}", text, 400)
    message = 'strict decoding error: unknown field "spec.unknownField", duplicate field "spec.replicas"'
    assert message in status["message"]


async def test_unknown_metadata_of_a_built_in_kind(api: Api, namespace: str) -> None:
    document = deployment()
    document["metadata"]["unknownMeta"] = "foo"
    status = await api.post(f"/apis/apps/v1/namespaces/{namespace}/deployments?{STRICT}", document, 400)
    assert 'strict decoding error: unknown field "metadata.unknownMeta"' in status["message"]


@pytest.fixture
async def strict(api: Api) -> Any:
    made = await define(api, {"type": "object", "properties": {"spec": SPEC}}, scope="Cluster")
    yield made
    await drop(api, made)


async def apply(api: Api, made: Definition, text: str, expected: int = 200) -> Any:
    body = text.format(version=made.api_version, kind=made.kind)
    try:
        return await api.patch(f"{made.path()}/mytest?{STRICT}", body, APPLY, expected)
    finally:
        if expected < 300:
            await api.patch(f"{made.path()}/mytest", {"metadata": {"finalizers": None}})


async def test_a_custom_object_that_fits_is_applied(api: Api, strict: Definition) -> None:
    made = await apply(api, strict, DOCUMENT, 201)
    assert made["spec"]["ports"] == [{"name": "x", "containerPort": 80, "protocol": "TCP"}]


async def test_a_custom_kind_without_schema_takes_anything(api: Api) -> None:
    made = await define(api, {"type": "object", "x-kubernetes-preserve-unknown-fields": True}, scope="Cluster")
    found = await apply(api, made, DOCUMENT.replace("foo: foo1", "unknown: uk1"), 201)
    assert found["spec"]["unknown"] == "uk1"
    await drop(api, made)


async def test_unknown_fields_of_a_custom_object_are_not_declared(api: Api, strict: Definition) -> None:
    text = DOCUMENT.replace("spec:\n", "unknownField: unknown\nspec:\n", 1)
    status = await apply(api, strict, text, 400)
    assert ".unknownField: field not declared in schema" in status["message"]
    status = await apply(api, strict, DOCUMENT.replace("foo: foo1", "fooo: foo1"), 400)
    assert ".spec.fooo: field not declared in schema" in status["message"]
    document = {
        "apiVersion": strict.api_version,
        "kind": strict.kind,
        "metadata": {"name": "x"},
        "unknownField": "y",
        "spec": {"fooo": ""},
    }
    status = await api.post(f"{strict.path()}?{STRICT}", document, 400)
    assert 'strict decoding error: unknown field "spec.fooo", unknown field "unknownField"' in status["message"]


async def test_unknown_metadata_of_an_embedded_object(api: Api) -> None:
    embedded = {
        "type": "object",
        "x-kubernetes-embedded-resource": True,
        "properties": {
            "metadata": {"type": "object", "properties": {"name": {"type": "string"}}},
            "spec": {"type": "object"},
        },
    }
    spec = {
        **SPEC,
        "x-kubernetes-preserve-unknown-fields": True,
        "properties": {**SPEC["properties"], "template": embedded},
    }
    made = await define(api, {"type": "object", "properties": {"spec": spec}}, scope="Cluster")
    inner = (
        "spec:\n  template:\n    apiVersion: foo/v1\n    kind: Sub\n    metadata:\n"
        "      unknownSubMeta: unknown\n      name: subobject\n      namespace: default\n"
    )
    status = await apply(api, made, DOCUMENT.replace("spec:\n", inner, 1), 400)
    assert ".spec.template.metadata.unknownSubMeta: field not declared in schema" in status["message"]
    await drop(api, made)


async def test_repeated_fields_of_a_custom_object(api: Api) -> None:
    spec = {**SPEC, "x-kubernetes-preserve-unknown-fields": True}
    made = await define(api, {"type": "object", "properties": {"spec": spec}}, scope="Cluster")
    text = DOCUMENT.replace("  foo: foo1\n", "  unknown: uk1\n  foo: foo1\n  foo: foo2\n")
    status = await apply(api, made, text, 400)
    assert 'line 11: key "foo" already set in map' in status["message"]
    await drop(api, made)
