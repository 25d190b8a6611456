"""Objects over HTTPS: verbs, selectors, pages, shapes, options."""

from __future__ import annotations

import asyncio
import gzip
from typing import Any

import aiohttp
import pytest
import yaml

from steersman_common.volumes import standardclass

TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json"
METADATA = "application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io,application/json"
METADATA_LIST = "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io,application/json"


def config_map(name: str, **labels: str) -> dict[str, Any]:
    return {"metadata": {"name": name, "labels": labels}, "data": {"key": "value"}}


async def test_an_object_goes_through_its_verbs(rest: Any, place: str) -> None:
    made = await rest.ask("POST", f"{place}/configmaps", config_map("a"))
    assert made.status == 201
    assert made.json["kind"] == "ConfigMap"
    assert made.json["apiVersion"] == "v1"
    assert made.headers["Content-Type"] == "application/json"
    path = f"{place}/configmaps/a"
    found = await rest.get(path)
    assert found.json == made.json
    changed = found.json | {"data": {"key": "other"}}
    updated = await rest.ask("PUT", path, changed)
    assert updated.status == 200
    assert int(updated.json["metadata"]["resourceVersion"]) > int(made.json["metadata"]["resourceVersion"])
    stale = await rest.ask("PUT", path, changed)
    assert (stale.status, stale.json["reason"]) == (409, "Conflict")
    assert stale.json["details"] == {"name": "a", "kind": "configmaps"}
    deleted = await rest.ask("DELETE", path)
    assert (deleted.status, deleted.json["status"]) == (200, "Success")
    assert deleted.json["details"] == {"name": "a", "kind": "configmaps", "uid": made.json["metadata"]["uid"]}
    gone = await rest.get(path)
    assert (gone.status, gone.json["reason"]) == (404, "NotFound")
    assert gone.message.endswith('configmaps "a" not found')


@pytest.mark.parametrize(
    ("media", "patch", "expected"),
    [
        ("application/json-patch+json", [{"op": "add", "path": "/data/b", "value": "2"}], {"key": "value", "b": "2"}),
        ("application/merge-patch+json", {"data": {"key": None, "c": "3"}}, {"c": "3"}),
        ("application/strategic-merge-patch+json", {"data": {"d": "4"}}, {"key": "value", "d": "4"}),
    ],
)
async def test_patches_of_each_type(rest: Any, place: str, media: str, patch: Any, expected: dict[str, str]) -> None:
    await rest.made(f"{place}/configmaps", config_map("p"))
    answer = await rest.ask("PATCH", f"{place}/configmaps/p", patch, Content_Type=media)
    assert (answer.status, answer.json.get("data")) == (200, expected)


async def test_server_side_apply_creates_changes_and_refuses_what_others_own(rest: Any, place: str) -> None:
    path, yaml = f"{place}/configmaps/s", {"Content_Type": "application/apply-patch+yaml"}
    manifest = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: s}\ndata: {key: %s}\n"
    nameless = await rest.ask("PATCH", path, manifest % "a", **yaml)
    assert nameless.status in (400, 422)
    assert "fieldManager" in nameless.message
    made = await rest.ask("PATCH", f"{path}?fieldManager=one", manifest % "a", **yaml)
    assert made.status == 201
    again = await rest.ask("PATCH", f"{path}?fieldManager=one", manifest % "b", **yaml)
    assert (again.status, again.json["data"]) == (200, {"key": "b"})
    refused = await rest.ask("PATCH", f"{path}?fieldManager=two", manifest % "c", **yaml)
    assert (refused.status, refused.json["reason"]) == (409, "Conflict")
    assert refused.json["details"]["causes"][0]["reason"] == "FieldManagerConflict"
    forced = await rest.ask("PATCH", f"{path}?fieldManager=two&force=true", manifest % "c", **yaml)
    assert (forced.status, forced.json["data"]) == (200, {"key": "c"})


async def test_a_list_has_pages_of_one_revision(rest: Any, place: str) -> None:
    for name in "abcde":
        await rest.made(f"{place}/configmaps", config_map(name))
    first = (await rest.get(f"{place}/configmaps?limit=2")).json
    assert first["metadata"]["remainingItemCount"] >= 3
    await rest.ask("DELETE", f"{place}/configmaps/e")
    names, page = [item["metadata"]["name"] for item in first["items"]], first
    while token := page["metadata"].get("continue"):
        page = (await rest.get(f"{place}/configmaps?limit=2&continue={token}")).json
        assert page["metadata"]["resourceVersion"] == first["metadata"]["resourceVersion"]
        names += [item["metadata"]["name"] for item in page["items"]]
    assert [name for name in names if len(name) == 1] == list("abcde")
    assert first["kind"] == "ConfigMapList"


async def test_resource_version_says_which_state_is_meant(rest: Any, place: str) -> None:
    first = await rest.made(f"{place}/configmaps", config_map("a"))
    await rest.made(f"{place}/configmaps", config_map("b"))
    revision = first["metadata"]["resourceVersion"]

    async def names(query: str) -> list[str]:
        answer = await rest.get(f"{place}/configmaps?labelSelector=!x&{query}")
        assert answer.status == 200, answer.body
        found = [item["metadata"]["name"] for item in answer.json["items"]]
        return [name for name in found if name in ("a", "b")]

    assert await names(f"resourceVersion={revision}&resourceVersionMatch=Exact") == ["a"]
    assert await names(f"resourceVersion={revision}&resourceVersionMatch=NotOlderThan") == ["a", "b"]
    assert await names("resourceVersion=0") == ["a", "b"]
    future = await rest.get(f"{place}/configmaps?resourceVersion=999999999&resourceVersionMatch=NotOlderThan")
    assert (future.status, future.json["reason"]) == (504, "Timeout")
    assert future.json["details"]["causes"][0]["reason"] == "ResourceVersionTooLarge"


@pytest.mark.parametrize(
    ("query", "code", "message"),
    [
        ("limit=many", 400, "limit"),
        ("resourceVersion=x", 400, "resourceVersion"),
        ("resourceVersionMatch=Exact", 422, "resourceVersionMatch is forbidden unless resourceVersion is provided"),
        ("resourceVersion=5&resourceVersionMatch=Nearly", 422, "NotOlderThan"),
        ("resourceVersion=0&resourceVersionMatch=Exact", 422, "exact"),
        ("sendInitialEvents=true", 422, "sendInitialEvents is forbidden for list"),
        ("continue=nonsense", 400, "continue"),
        ("labelSelector=a%20in%20(", 400, ""),
        ("fieldSelector=spec.color=red", 400, "field label not supported"),
        ("watch=1&resourceVersionMatch=NotOlderThan", 422, "sendInitialEvents"),
        ("watch=1&sendInitialEvents=true", 422, "resourceVersionMatch"),
    ],
)
async def test_bad_options_of_lists_are_refused(rest: Any, query: str, code: int, message: str) -> None:
    answer = await rest.get(f"/api/v1/namespaces/default/configmaps?{query}")
    assert answer.status == code, answer.body
    assert answer.json["kind"] == "Status"
    assert message in answer.message


async def test_selectors_choose(rest: Any, place: str) -> None:
    for name, app in (("a", "x"), ("b", "y"), ("c", "x")):
        await rest.made(f"{place}/configmaps", config_map(name, app=app))
    by_label = (await rest.get(f"{place}/configmaps?labelSelector=app%3Dx")).json
    assert [item["metadata"]["name"] for item in by_label["items"]] == ["a", "c"]
    by_field = (await rest.get(f"{place}/configmaps?fieldSelector=metadata.name%3Db")).json
    assert [item["metadata"]["name"] for item in by_field["items"]] == ["b"]
    everywhere = (await rest.get("/api/v1/configmaps?labelSelector=app%3Dy")).json
    assert [item["metadata"]["name"] for item in everywhere["items"]] == ["b"]
    gone = await rest.ask("DELETE", f"{place}/configmaps?labelSelector=app%3Dx")
    assert (gone.status, gone.json["kind"], len(gone.json["items"])) == (200, "ConfigMapList", 2)
    left = (await rest.get(f"{place}/configmaps?labelSelector=app")).json
    assert [item["metadata"]["name"] for item in left["items"]] == ["b"]


async def test_tables_and_metadata_alone(rest: Any, place: str) -> None:
    await rest.made(f"{place}/configmaps", config_map("a", app="x"))
    listed = (await rest.get(f"{place}/configmaps?labelSelector=app", Accept=TABLE)).json
    assert (listed["kind"], listed["apiVersion"]) == ("Table", "meta.k8s.io/v1")
    assert [column["name"] for column in listed["columnDefinitions"]][:2] == ["Name", "Data"]
    (row,) = listed["rows"]
    assert row["cells"][:2] == ["a", 1]
    assert row["object"]["kind"] == "PartialObjectMetadata"
    whole = (await rest.get(f"{place}/configmaps/a?includeObject=Object", Accept=TABLE)).json
    assert whole["rows"][0]["object"]["data"] == {"key": "value"}
    none = (await rest.get(f"{place}/configmaps/a?includeObject=None", Accept=TABLE.replace("v=v1", "v=v1beta1"))).json
    assert none["apiVersion"] == "meta.k8s.io/v1beta1"
    assert "object" not in none["rows"][0]
    refused = await rest.get(f"{place}/configmaps/a?includeObject=Some", Accept=TABLE)
    assert refused.status == 400
    one = (await rest.get(f"{place}/configmaps/a", Accept=METADATA)).json
    assert (one["kind"], one["metadata"]["labels"]) == ("PartialObjectMetadata", {"app": "x"})
    assert "data" not in one
    many = (await rest.get(f"{place}/configmaps", Accept=METADATA_LIST)).json
    assert many["kind"] == "PartialObjectMetadataList"
    assert all(item["kind"] == "PartialObjectMetadata" for item in many["items"])


@pytest.mark.release
async def test_a_table_of_many_rows_is_whole(rest: Any, place: str) -> None:
    names = [f"many-{number:03}" for number in range(600)]
    for start in range(0, len(names), 50):
        await asyncio.gather(
            *(rest.made(f"{place}/configmaps", config_map(name)) for name in names[start : start + 50])
        )
    listed = (await rest.get(f"{place}/configmaps", Accept=TABLE)).json
    assert [row["cells"][0] for row in listed["rows"] if row["cells"][0].startswith("many")] == names
    assert (await rest.ask("DELETE", f"{place}/configmaps")).status == 200


async def test_dry_run_changes_nothing(rest: Any, place: str) -> None:
    made = await rest.ask("POST", f"{place}/configmaps?dryRun=All", config_map("a"))
    assert made.status == 201
    assert (await rest.get(f"{place}/configmaps/a")).status == 404
    await rest.made(f"{place}/configmaps", config_map("a"))
    assert (await rest.ask("DELETE", f"{place}/configmaps/a?dryRun=All")).status == 200
    assert (await rest.ask("DELETE", f"{place}/configmaps/a", {"dryRun": ["All"]})).status == 200
    assert (await rest.get(f"{place}/configmaps/a")).status == 200
    refused = await rest.ask("POST", f"{place}/configmaps?dryRun=Some", config_map("b"))
    assert (refused.status, refused.json["details"]["causes"][0]["field"]) == (422, "dryRun")


async def test_a_request_for_a_deprecated_version_gets_a_warning(rest: Any, place: str) -> None:
    listed = await rest.get("/api/v1/componentstatuses")
    assert listed.headers["Warning"] == '299 - "v1 ComponentStatus is deprecated in v1.19+"'
    for answer in (
        await rest.get(f"{place}/endpoints"),
        await rest.ask("POST", f"{place}/endpoints", {"metadata": {"name": "a"}}),
        await rest.ask("DELETE", f"{place}/endpoints/a"),
        await rest.get(f"{place}/endpoints?watch=true&timeoutSeconds=1"),
    ):
        assert answer.headers.getall("Warning") == [
            '299 - "v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice"'
        ]
    assert "Warning" not in (await rest.get(f"{place}/services")).headers


async def test_field_validation_ignores_warns_or_refuses(rest: Any, place: str) -> None:
    def body(name: str) -> dict[str, Any]:
        return config_map(name) | {"colour": "red"}

    warned = await rest.ask("POST", f"{place}/configmaps", body("a"))
    assert warned.status == 201
    assert 'unknown field "colour"' in warned.headers["Warning"].replace('\\"', '"')
    assert warned.headers["Warning"].startswith('299 - "')
    ignored = await rest.ask("POST", f"{place}/configmaps?fieldValidation=Ignore", body("b"))
    assert ignored.status == 201
    assert "Warning" not in ignored.headers
    refused = await rest.ask("POST", f"{place}/configmaps?fieldValidation=Strict", body("c"))
    assert refused.status == 400
    assert 'strict decoding error: unknown field "colour"' in refused.message
    twice = b'{"metadata":{"name":"d"},"data":{"k":"1","k":"2"}}'
    assert "duplicate field" in (await rest.ask("POST", f"{place}/configmaps", twice)).headers["Warning"]
    unknown = await rest.ask("POST", f"{place}/configmaps?fieldValidation=Sometimes", config_map("e"))
    assert unknown.status == 422


async def test_yaml_goes_in_and_out(rest: Any, place: str) -> None:
    text = "metadata:\n  name: 'y'\ndata:\n  'on': 'yes'\n  time: 2020-01-01\n"
    made = await rest.ask(
        "POST", f"{place}/configmaps", text, Content_Type="application/yaml", Accept="application/yaml"
    )
    assert made.status == 201, made.body
    assert made.headers["Content-Type"] == "application/yaml"
    assert yaml.safe_load(made.body)["metadata"]["name"] == "y"
    assert (await rest.get(f"{place}/configmaps/y")).json["data"] == {"on": "yes", "time": "2020-01-01"}
    twice = "metadata: {name: z}\ndata:\n  k: a\n  k: b\n"
    refused = await rest.ask(
        "POST", f"{place}/configmaps?fieldValidation=Strict", twice, Content_Type="application/yaml"
    )
    assert (refused.status, "duplicate field" in refused.message) == (400, True)


async def test_deletion_heeds_preconditions_and_propagation(rest: Any, place: str) -> None:
    made = await rest.made(f"{place}/configmaps", config_map("a"))
    path = f"{place}/configmaps/a"
    other = await rest.ask("DELETE", path, {"preconditions": {"uid": "00000000-0000-0000-0000-000000000000"}})
    assert (other.status, other.json["reason"]) == (409, "Conflict")
    both = await rest.ask("DELETE", f"{path}?propagationPolicy=Orphan&orphanDependents=true")
    assert both.status == 422
    unknown = await rest.ask("DELETE", path, {"propagationPolicy": "Sideways"})
    assert (unknown.status, "Foreground" in unknown.message) == (422, True)
    held = await rest.ask(
        "DELETE", path, {"kind": "DeleteOptions", "apiVersion": "v1", "propagationPolicy": "Foreground"}
    )
    assert held.status == 200
    wanted = {"preconditions": {"uid": made["metadata"]["uid"]}, "gracePeriodSeconds": 0}
    assert (await rest.ask("DELETE", path, wanted)).status in (200, 404)  # the collector may have been there first


async def test_status_and_scale_are_written_apart(rest: Any, place: str) -> None:
    apps = place.replace("/api/v1", "/apis/apps/v1")
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    body = {
        "metadata": {"name": "d"},
        "spec": {"replicas": 0, "selector": {"matchLabels": {"a": "b"}}, "template": template},
    }
    await rest.made(f"{apps}/deployments", body)
    scale = await rest.get(f"{apps}/deployments/d/scale")
    assert (scale.json["kind"], scale.json["spec"], scale.json["status"]["selector"]) == (
        "Scale",
        {},
        "a=b",
    )
    patched = await rest.ask(
        "PATCH", f"{apps}/deployments/d/scale", {"spec": {"replicas": 0}}, Content_Type="application/merge-patch+json"
    )
    assert (patched.status, patched.json["kind"]) == (200, "Scale")
    put = await rest.ask("PUT", f"{apps}/deployments/d/scale", {"metadata": {"name": "d"}, "spec": {"replicas": -1}})
    assert put.status == 422
    status = await rest.ask(
        "PATCH",
        f"{apps}/deployments/d/status",
        {"spec": {"paused": True}, "status": {"collisionCount": 3}},
        Content_Type="application/merge-patch+json",
    )
    assert status.json["status"]["collisionCount"] == 3
    assert "paused" not in status.json["spec"]
    unknown = await rest.get(f"{apps}/deployments/d/logs")
    assert unknown.status == 404


async def test_a_long_list_is_compressed_when_accepted(rest: Any, place: str) -> None:
    big = {"metadata": {"name": "big", "labels": {"size": "big"}}, "data": {"k": "v" * (200 << 10)}}
    await rest.made(f"{place}/configmaps", big)
    async with (
        aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=rest.tls), auto_decompress=False) as plain,
        plain.get(f"{rest.base}{place}/configmaps", headers={"Accept-Encoding": "gzip"}) as answer,
    ):
        body = await answer.read()
        assert answer.headers["Content-Encoding"] == "gzip"
        assert len(body) < 10 << 10
        assert b"vvvv" in gzip.decompress(body)
    assert "Content-Encoding" not in (await rest.get(f"{place}/configmaps", Accept_Encoding="identity")).headers


async def test_pretty_is_for_people(rest: Any, place: str) -> None:
    await rest.made(f"{place}/configmaps", config_map("a"))
    assert b"\n" not in (await rest.get(f"{place}/configmaps/a")).body
    assert b'\n  "metadata": {' in (await rest.get(f"{place}/configmaps/a?pretty=true")).body
    assert b'\n  "metadata": {' in (await rest.get(f"{place}/configmaps/a", User_Agent="curl/8")).body
    assert b"\n" not in (await rest.get(f"{place}/configmaps/a?pretty=0", User_Agent="curl/8")).body


@pytest.mark.parametrize(("method", "options"), [("GET", ""), ("GET", "&watch=1&timeoutSeconds=1"), ("DELETE", "")])
async def test_a_field_selector_that_kubernetes_misreads_gives_a_warning(rest, place, method, options) -> None:
    answer = await rest.ask(method, f"{place}/configmaps?fieldSelector=metadata.name%3D%20a{options}")
    assert "Kubernetes refuses or misreads this field selector" in answer.headers["Warning"]


async def test_helm_finds_only_a_users_own_class_standard(rest: Any) -> None:
    """Helm refuses to install a chart's class over an existing one."""
    classes = "/apis/storage.k8s.io/v1/storageclasses"
    path = f"{classes}/standard"
    await rest.made(classes, standardclass.placeholder())
    try:
        assert (await rest.ask("GET", path)).status == 200
        assert (await rest.ask("GET", path, User_Agent="Helm/4.0.0")).status == 404
        await rest.made(classes, {"metadata": {"name": "standard"}, "provisioner": "example.com/disks"})
        assert (await rest.ask("GET", path, User_Agent="Helm/4.0.0")).status == 200
    finally:
        await rest.ask("DELETE", path)
