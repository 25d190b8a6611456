"""CustomResourceDefinitions: their own life, and what they make of requests, of what is stored, and of the published OpenAPI."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

from tests.integration.conformance.conftest import APPLY, JSON_PATCH, Api, unique
from tests.integration.conformance.custom import CRDS, Definition, define, definition, drop, version
from tests.integration.conformance.objects import until
from tests.support.patience import PATIENCE_S

OPEN = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
AGGREGATED = "application/json;v=v2;g=apidiscovery.k8s.io;as=APIGroupDiscoveryList"


async def test_definitions_are_listed_and_deleted_by_label(api: Api) -> None:
    mark = unique("m")
    names = []
    for _ in range(4):
        document = definition([version("v1", OPEN)], scope="Cluster")
        document["metadata"]["labels"] = {"mark": mark}
        made = await api.post(CRDS, document)
        names.append(made["metadata"]["name"])
    other = await define(api, OPEN)
    found = await api.get(f"{CRDS}?labelSelector=mark={mark}")
    assert {item["metadata"]["name"] for item in found["items"]} == set(names)
    await api.delete(f"{CRDS}?labelSelector=mark={mark}")
    await until(api, f"{CRDS}?labelSelector=mark={mark}", lambda _, found: not found["items"])
    await api.get(f"{CRDS}/{other.name}")
    await drop(api, other)


async def test_a_definitions_status_is_read_updated_and_patched(api: Api) -> None:
    made = await define(api, OPEN, scope="Cluster")
    path = f"{CRDS}/{made.name}/status"
    for _ in range(20):
        found = await api.get(path)
        found["status"]["conditions"].append({"message": "updated"})
        answer = await api.rest.ask("PUT", path, found)
        if answer.status != 409:
            break
    assert answer.status == 200, answer.body
    assert "updated" in [condition["message"] for condition in answer.json["status"]["conditions"]]
    body = [{"op": "add", "path": "/status/conditions", "value": [{"message": "patched"}]}]
    patched = await api.patch(path, body, JSON_PATCH)
    assert "patched" in [condition["message"] for condition in patched["status"]["conditions"]]
    await drop(api, made)


async def test_custom_objects_are_watched_at_all_scopes(api: Api, namespace: str) -> None:
    made = await define(api, OPEN)
    path = made.path(namespace)
    async with api.rest.watch(f"/apis/{made.api_version}/{made.plural}?watch=1") as watch:
        for name in ("a", "b"):
            created = await api.post(path, made.document(name, spec={"x": 1}))
            assert created["metadata"]["generation"] == 1
            patched = await api.patch(f"{path}/{name}", {"spec": {"x": 2}})
            assert patched["metadata"]["generation"] == 2
            await api.delete(f"{path}/{name}")
            for kind in ("ADDED", "MODIFIED", "DELETED"):
                assert await watch.next_summary() == (kind, name)
    await drop(api, made)


async def test_defaults_are_filled_in_for_requests_and_from_storage(api: Api) -> None:
    schema = {"type": "object", "properties": {"a": {"type": "string"}, "b": {"type": "string"}}}
    made = await define(api, schema, scope="Cluster")
    path = made.path()
    await api.post(path, made.document("first"))
    where = "/spec/versions/0/schema/openAPIV3Schema/properties"
    await api.patch(f"{CRDS}/{made.name}", [{"op": "add", "path": f"{where}/a/default", "value": "A"}], JSON_PATCH)
    await until(api, f"{path}/first", lambda _, found: found.get("a") == "A")
    assert (await api.post(path, made.document("second")))["a"] == "A"
    changes = [
        {"op": "remove", "path": f"{where}/a/default"},
        {"op": "add", "path": f"{where}/b/default", "value": "B"},
    ]
    await api.patch(f"{CRDS}/{made.name}", changes, JSON_PATCH)
    found = await until(api, f"{path}/second", lambda _, found: "b" in found)
    assert (found["a"], found["b"]) == ("A", "B"), "what was stored with a default keeps it"
    assert "a" not in await until(api, f"{path}/first", lambda _, found: "b" in found)
    await drop(api, made)


@pytest.mark.release
async def test_the_published_schema_follows_the_definition(api: Api) -> None:
    schema = {"type": "object", "properties": {"spec": {"type": "object", "description": "Specification of it"}}}
    versions = [version("v2", schema), version("v3", schema, storage=False)]
    made = await define(api, None, versions=versions)

    def name(version: str) -> str:
        return ".".join([*reversed(made.group.split(".")), version, made.kind])

    def shows(version: str, *, there: bool = True) -> Callable[[int, Any], bool]:
        return lambda _, document: (name(version) in document["definitions"]) == there

    document = await until(api, "/openapi/v2", shows("v3"))
    published = document["definitions"][name("v2")]
    assert published["properties"]["spec"]["description"] == "Specification of it"
    assert {"apiVersion", "kind", "metadata"} <= set(published["properties"])
    marks = {"group": made.group, "kind": made.kind, "version": "v2"}
    assert published["x-kubernetes-group-version-kind"] == [marks]
    paths = [path for path in document["paths"] if made.plural in path]
    assert f"/apis/{made.group}/v2/namespaces/{{namespace}}/{made.plural}/{{name}}" in paths
    index = await api.get("/openapi/v3")
    assert f"apis/{made.group}/v2" in index["paths"]
    # One version is not served any more, then the other gets another name.
    body = [{"op": "replace", "path": "/spec/versions/1/served", "value": False}]
    await api.patch(f"{CRDS}/{made.name}", body, JSON_PATCH)
    await until(api, "/openapi/v2", shows("v3", there=False))
    assert name("v2") in (await api.get("/openapi/v2"))["definitions"]
    await api.patch(
        f"{CRDS}/{made.name}", {"spec": {"versions": [version("v2", schema), version("v4", schema, storage=False)]}}
    )
    await until(api, "/openapi/v2", shows("v4"))
    await drop(api, made)
    await until(api, "/openapi/v2", shows("v2", there=False))


@pytest.mark.release
async def test_what_is_preserved_unknown_is_published_as_such(api: Api) -> None:
    inner = {"type": "object", "properties": {"spec": {**OPEN, "description": "open"}}}
    for schema in (OPEN, inner):
        made = await define(api, schema)
        name = ".".join([*reversed(made.group.split(".")), "v1", made.kind])
        document = await until(api, "/openapi/v2", lambda _, found, name=name: name in found["definitions"])
        found = document["definitions"][name]
        if schema is OPEN:  # kubectl would take any properties for all that there are
            assert "properties" not in found
        else:
            assert found["properties"]["spec"]["x-kubernetes-preserve-unknown-fields"] is True
        created = await api.post(made.path(), made.document("x", spec={"anything": {"goes": [1]}}))
        assert created["spec"] == {"anything": {"goes": [1]}}
        await drop(api, made)


async def test_aggregated_discovery_shows_a_new_kind(api: Api) -> None:
    made = await define(
        api,
        OPEN,
        subresources={
            "status": {},
            "scale": {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"},
        },
    )

    def mine(document: Any) -> list[Any]:
        return [group for group in document["items"] if group["metadata"]["name"] == made.group]

    async with asyncio.timeout(PATIENCE_S):
        while not (found := mine(await api.get("/apis", Accept=AGGREGATED))):
            await asyncio.sleep(0.01)
    (found,) = found
    (shown,) = found["versions"]
    (resource,) = shown["resources"]
    assert shown["freshness"] == "Current"
    assert resource["resource"] == made.plural
    assert resource["responseKind"] == {"group": made.group, "version": "v1", "kind": made.kind}
    assert resource["scope"] == "Namespaced"
    assert resource["singularResource"] == made.plural[:-1]
    subresources = {one["subresource"]: one for one in resource["subresources"]}
    assert subresources["status"]["responseKind"]["kind"] == made.kind
    assert subresources["scale"]["responseKind"] == {"group": "autoscaling", "version": "v1", "kind": "Scale"}
    await drop(api, made)


async def test_rules_judge_custom_objects(api: Api) -> None:
    rules = [{"rule": "self.x > 5 ? self.y.startsWith('a') : true", "message": "y must begin with a"}]
    spec = {
        "type": "object",
        "x-kubernetes-validations": [*rules, {"rule": "self.z == oldSelf.z", "message": "z stays"}],
        "properties": {
            "x": {"type": "integer"},
            "y": {"type": "string", "maxLength": 10},
            "z": {"type": "integer"},
        },
    }
    made = await define(api, {"type": "object", "properties": {"spec": spec}})
    path = made.path()
    status = await api.post(path, made.document("a", spec={"x": 6, "y": "b", "z": 1}), 422)
    assert status["reason"] == "Invalid"
    assert "y must begin with a" in status["message"]
    assert status["details"]["causes"][0]["field"] == "spec"
    await api.post(path, made.document("a", spec={"x": 6, "y": "ab", "z": 1}))
    status = await api.patch(f"{path}/a", {"spec": {"z": 2}}, expected=422)
    assert "z stays" in status["message"]
    await drop(api, made)
    for rule, message in (
        ("self.spec.nothing > 1", "undefined field 'nothing'"),
        ("self.spec.x == '1'", "compil"),
        ("size(self.spec.y) >", "compil"),
    ):
        schema = {
            "type": "object",
            "x-kubernetes-validations": [{"rule": rule}],
            "properties": {
                "spec": {"type": "object", "properties": {"x": {"type": "integer"}, "y": {"type": "string"}}}
            },
        }
        status = await api.post(CRDS, definition([version("v1", schema)]), 422)
        assert message in status["message"], status["message"]


async def test_only_what_changes_is_validated_again(api: Api) -> None:
    schema = {"type": "object", "properties": {"field": {"type": "string"}, "other": {"type": "string"}}}
    made = await define(api, schema, scope="Cluster")
    path = made.path()
    await api.post(path, made.document("a", field="a long value", other="x"))
    where = "/spec/versions/0/schema/openAPIV3Schema/properties/field/maxLength"
    await api.patch(f"{CRDS}/{made.name}", [{"op": "add", "path": where, "value": 3}], JSON_PATCH)
    async with asyncio.timeout(PATIENCE_S):
        while (
            await api.rest.ask("POST", f"{path}?dryRun=All", made.document("b", field="a long value"))
        ).status == 201:
            await asyncio.sleep(0.01)
    await api.patch(f"{path}/a", {"other": "y"})
    status = await api.patch(f"{path}/a", {"field": "another long value"}, expected=422)
    assert "Too long: may not be more than 3" in status["message"]
    await drop(api, made)


async def test_custom_fields_can_be_selected(api: Api, namespace: str) -> None:
    schema = {
        "type": "object",
        "properties": {
            "spec": {"type": "object", "properties": {"color": {"type": "string"}, "size": {"type": "string"}}}
        },
    }
    made = await define(api, schema, selectableFields=[{"jsonPath": ".spec.color"}])
    path = made.path(namespace)
    async with api.rest.watch(f"{path}?watch=1&fieldSelector=spec.color=blue") as watch:
        for name, color in (("a", "red"), ("b", "blue"), ("c", "blue")):
            await api.post(path, made.document(name, spec={"color": color}))
        assert await watch.next_summary() == ("ADDED", "b")
        await api.patch(f"{path}/b", {"spec": {"color": "red"}})
        assert [await watch.next_summary() for _ in range(2)] == [("ADDED", "c"), ("DELETED", "b")]
    found = await api.get(f"{path}?fieldSelector=spec.color=blue")
    assert [item["metadata"]["name"] for item in found["items"]] == ["c"]
    status = await api.get(f"{path}?fieldSelector=spec.size=L", 400)
    assert "field label not supported: spec.size" in status["message"]
    await drop(api, made)


async def test_a_custom_scale_and_status_are_subresources(api: Api, namespace: str) -> None:
    properties = {
        "spec": {"type": "object", "properties": {"replicas": {"type": "integer"}}},
        "status": {"type": "object", "properties": {"replicas": {"type": "integer"}, "selector": {"type": "string"}}},
    }
    scale = {
        "specReplicasPath": ".spec.replicas",
        "statusReplicasPath": ".status.replicas",
        "labelSelectorPath": ".status.selector",
    }
    made = await define(api, {"type": "object", "properties": properties}, subresources={"status": {}, "scale": scale})
    path = made.path(namespace)
    created = await api.post(path, made.document("a", spec={"replicas": 1}, status={"replicas": 9}))
    assert "status" not in created
    await api.patch(f"{path}/a/status", {"status": {"replicas": 1, "selector": "app=x"}, "spec": {"replicas": 7}})
    found = await api.get(f"{path}/a/scale")
    assert (found["kind"], found["apiVersion"]) == ("Scale", "autoscaling/v1")
    assert (found["spec"], found["status"]) == ({"replicas": 1}, {"replicas": 1, "selector": "app=x"})
    found["spec"]["replicas"] = 3
    assert (await api.put(f"{path}/a/scale", found))["spec"]["replicas"] == 3
    assert (await api.patch(f"{path}/a/scale", {"spec": {"replicas": 4}}))["spec"]["replicas"] == 4
    assert (await api.get(f"{path}/a"))["spec"]["replicas"] == 4
    await drop(api, made)


async def test_lists_with_keys_are_merged_by_apply(api: Api, namespace: str) -> None:
    ports = {
        "type": "array",
        "x-kubernetes-list-type": "map",
        "x-kubernetes-list-map-keys": ["port"],
        "items": {
            "type": "object",
            "required": ["port"],
            "properties": {"port": {"type": "integer"}, "name": {"type": "string"}},
        },
    }
    made: Definition = await define(
        api, {"type": "object", "properties": {"spec": {"type": "object", "properties": {"ports": ports}}}}
    )
    path = f"{made.path(namespace)}/a"
    for manager, port in (("one", 1), ("two", 2)):
        body = made.document("a", spec={"ports": [{"port": port, "name": manager}]})
        await api.patch(f"{path}?fieldManager={manager}", body, APPLY, 201 if port == 1 else 200)
    found = await api.get(path)
    assert [port["port"] for port in found["spec"]["ports"]] == [1, 2]
    body = made.document("a", spec={"ports": [{"port": 1, "name": "mine"}]})
    status = await api.patch(f"{path}?fieldManager=two", body, APPLY, 409)
    assert status["details"]["causes"][0] == {
        "reason": "FieldManagerConflict",
        "message": 'conflict with "one"',
        "field": ".spec.ports[port=1].name",
    }
    await api.patch(f"{path}?fieldManager=two&force=true", body, APPLY)
    assert (await api.get(path))["spec"]["ports"] == [{"port": 1, "name": "mine"}]
    await drop(api, made)
