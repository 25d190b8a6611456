"""The protocol around objects: discovery, OpenAPI, health, who calls, and what is malformed."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from steersman.clock import SystemClock
from steersman_control.ca import files

AGGREGATED = "application/json;g=apidiscovery.k8s.io;v={};as=APIGroupDiscoveryList,application/json"
PROTOBUF = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf"


async def test_discovery_lists_groups_versions_and_kinds(rest: Any) -> None:
    assert (await rest.get("/api")).json["versions"] == ["v1"]
    assert {"/api/v1", "/apis/apps/v1", "/openapi/v3", "/version"} <= set((await rest.get("/")).json["paths"])
    groups = (await rest.get("/apis")).json
    apps = next(group for group in groups["groups"] if group["name"] == "apps")
    assert apps["preferredVersion"] == {"groupVersion": "apps/v1", "version": "v1"}
    assert (await rest.get("/apis/apps")).json["kind"] == "APIGroup"
    resources = {one["name"]: one for one in (await rest.get("/apis/apps/v1")).json["resources"]}
    deployments = resources["deployments"]
    assert (deployments["shortNames"], deployments["singularName"], deployments["namespaced"]) == (
        ["deploy"],
        "deployment",
        True,
    )
    assert deployments["categories"] == ["all"]
    assert deployments["storageVersionHash"]
    assert resources["deployments/scale"]["kind"] == "Scale"
    assert (await rest.get("/apis/nothing.example")).status == 404
    assert (await rest.get("/apis/apps/v7")).status == 404


@pytest.mark.parametrize("version", ["v2", "v2beta1"])
async def test_aggregated_discovery_lists_all_at_once(rest: Any, version: str) -> None:
    answer = await rest.get("/apis", Accept=AGGREGATED.format(version))
    assert f"v={version}" in answer.headers["Content-Type"]
    assert answer.json["apiVersion"] == f"apidiscovery.k8s.io/{version}"
    apps = next(item for item in answer.json["items"] if item["metadata"]["name"] == "apps")
    deployments = next(one for one in apps["versions"][0]["resources"] if one["resource"] == "deployments")
    assert deployments["responseKind"] == {"group": "apps", "version": "v1", "kind": "Deployment"}
    assert {one["subresource"] for one in deployments["subresources"]} >= {"scale", "status"}
    core = (await rest.get("/api", Accept=AGGREGATED.format(version))).json
    assert [item["versions"][0]["version"] for item in core["items"]] == ["v1"]


@pytest.mark.release
async def test_openapi_documents_are_whole_and_can_be_kept(rest: Any) -> None:
    index = (await rest.get("/openapi/v3")).json["paths"]
    for path, entry in index.items():
        answer = await rest.get(entry["serverRelativeURL"])
        assert "immutable" in answer.headers["Cache-Control"], path
        document = answer.json
        known = {f"#/components/schemas/{name}" for name in document["components"]["schemas"]}
        assert references(document) <= known, path
    again = await rest.get(entry["serverRelativeURL"], If_None_Match=answer.headers["ETag"])
    assert again.status == 304
    moved = await rest.get("/openapi/v3/api/v1?hash=OLD")
    assert (moved.status, moved.headers["Location"]) == (301, index["api/v1"]["serverRelativeURL"])
    old = (await rest.get("/openapi/v2", Accept="application/json")).json
    assert references(old) <= {f"#/definitions/{name}" for name in old["definitions"]}
    kind = {"group": "apps", "kind": "Deployment", "version": "v1"}
    assert old["definitions"]["io.k8s.api.apps.v1.Deployment"]["x-kubernetes-group-version-kind"] == [kind]
    patch = old["paths"]["/apis/apps/v1/namespaces/{namespace}/deployments/{name}"]["patch"]
    assert {"dryRun", "fieldValidation", "fieldManager", "force"} <= {one["name"] for one in patch["parameters"]}
    packed = await rest.get("/openapi/v2", Accept=PROTOBUF)
    assert packed.body.startswith(b"\x0a\x032.0")
    assert b"io.k8s.api.apps.v1.Deployment" in packed.body
    assert (await rest.get("/openapi/v2", Accept="application/pdf")).status == 406


@pytest.mark.parametrize(
    ("agent", "command", "is_lean"),
    [
        ("kubectl/v1.37.2 (linux/amd64) kubernetes/abc", "kubectl apply", True),
        ("kubectl.exe/v1.37.0 (windows/amd64) kubernetes/abc", "kubectl diff", True),
        ("kubectl/v1.37.2 (linux/amd64) kubernetes/abc", "kubectl explain", False),
        ("kubectl/v1.37.2 (linux/amd64) kubernetes/abc", "kubectl apply edit-last-applied", False),
        ("kubectl/v1.370.0 (linux/amd64) kubernetes/abc", "kubectl apply", False),
        ("kubectl/v1.20.2 (linux/amd64) kubernetes/abc", "kubectl apply", False),
        ("helm/v1.37.0 (linux/amd64)", "", False),
    ],
)
async def test_only_known_kubectl_commands_get_the_lean_document(rest, agent, command, is_lean):
    headers = {"User_Agent": agent, "Kubectl_Command": command}
    index = await rest.get("/openapi/v3", **headers)
    assert index.headers["Cache-Control"] == "no-store"
    url = index.json["paths"]["apis/apps/v1"]["serverRelativeURL"]
    document = (await rest.get(url, **headers)).json
    assert ("description" not in document["components"]["schemas"]["io.k8s.api.apps.v1.Deployment"]) == is_lean
    assert (await rest.get(url)).json == document  # so a cache may keep it for every client
    assert b'"description"' in (await rest.get("/openapi/v3/apis/apps/v1", **headers)).body


def references(value: Any) -> set[str]:
    if isinstance(value, dict):
        own = {value["$ref"]} if isinstance(value.get("$ref"), str) else set()
        return own.union(*(references(one) for one in value.values()))
    return set().union(*(references(one) for one in value)) if isinstance(value, list) else set()


async def test_health_is_reported_to_everybody_and_in_detail_on_request(cluster: Any) -> None:
    nobody = cluster.rest(user="")
    assert (await nobody.get("/livez")).body == b"ok"
    text = (await nobody.get("/readyz?verbose")).body.decode()
    assert "[+]leader ok\n" in text
    assert text.endswith("readyz check passed\n")
    text = (await nobody.get("/readyz?verbose&exclude=etcd,log&exclude=leader&exclude=b&exclude=a")).body.decode()
    assert all(f"[+]{check} excluded: ok\n" in text for check in ("etcd", "log", "leader"))
    assert 'warn: some health checks cannot be excluded: no matches for "a","b"\n' in text
    for path in ("/livez/ping", "/healthz/etcd", "/readyz/etcd-readiness", "/livez/poststarthook/rbac/bootstrap-roles"):
        assert (await cluster.rest().get(path)).body == b"ok"
        assert (await cluster.rest(user="alice").get(path)).status == 403
        assert (await nobody.get(path)).status == 401
    assert (await cluster.rest().get("/livez/nothing")).status == 404
    assert (await nobody.get("/version")).json["major"] == "1"


async def test_no_credentials_is_unauthorized_and_forbidden_gives_the_reason(cluster: Any, rest: Any) -> None:
    nobody = cluster.rest(user="")
    for path in ("/api", "/metrics", "/api/v1/namespaces/default/configmaps", "/openapi/v2"):
        answer = await nobody.get(path)
        assert (answer.status, answer.json["reason"]) == (401, "Unauthorized"), path
    assert (await nobody.get("/api", Authorization="Bearer nonsense")).status == 401
    alice = cluster.rest(user="alice")
    refused = await alice.get("/api/v1/namespaces/default/secrets/s")
    assert (refused.status, refused.json["reason"]) == (403, "Forbidden")
    assert refused.message == (
        'secrets "s" is forbidden: User "alice" cannot get resource "secrets" in API group "" in the namespace "default"'
    )
    assert refused.json["details"] == {"name": "s", "kind": "secrets"}
    assert (await alice.get("/metrics")).status == 403
    assert (await alice.get("/apis")).status == 200


@pytest.mark.release
async def test_requests_are_counted_under_kubernetes_names(rest, place):
    await rest.ask("POST", f"{place}/configmaps?dryRun=All", {"metadata": {"name": "a"}})
    of = 'group="",resource="configmaps",scope="namespace",subresource="",verb'
    one_watch = f'apiserver_longrunning_requests{{component="apiserver",dry_run="",{of}="WATCH",version="v1"}} 1.0'
    async with rest.watch(f"{place}/configmaps?watch=1"):  # those of earlier tests may still be ending
        text = (await rest.until("/metrics", lambda answer: one_watch in answer.body.decode())).body.decode()
    counted = f'apiserver_request_total{{code="201",component="apiserver",dry_run="All",{of}="POST",version="v1"}} '
    assert float(text.partition(counted)[2].split()[0]) >= 1
    assert 'apiserver_current_inflight_requests{request_kind="readOnly"} 1.0' in text  # this very one
    assert "apiserver_request_duration_seconds_bucket{" in text


@pytest.mark.parametrize(
    ("method", "path", "code", "reason"),
    [
        ("GET", "/nothing", 404, "NotFound"),
        ("GET", "/api/v1/nothings", 404, "NotFound"),
        ("GET", "/api/v1/namespaces//nodes", 404, "NotFound"),
        ("POST", "/apis/rbac.authorization.k8s.io/v1/namespaces//clusterroles", 404, "NotFound"),
        ("DELETE", "/apis/storage.k8s.io/v1/namespaces//csidrivers", 404, "NotFound"),
        ("GET", "/api/v1/configmaps/a", 404, "NotFound"),
        ("GET", "/api/v1/namespaces/a%2Fb/configmaps/c", 400, "BadRequest"),
        ("GET", "/api/v1/namespaces/default/configmaps/a/status", 404, "NotFound"),
        ("POST", "/api/v1/configmaps", 405, "MethodNotAllowed"),
        ("PUT", "/api/v1/namespaces/default/configmaps", 405, "MethodNotAllowed"),
        ("POST", "/api/v1/namespaces/default/configmaps/a", 405, "MethodNotAllowed"),
        ("PATCH", "/api/v1/namespaces/default/bindings/a", 404, "NotFound"),
        ("DELETE", "/api", 405, "MethodNotAllowed"),
        ("OPTIONS", "/api/v1/namespaces", 405, "MethodNotAllowed"),
        ("GET", "/version?timeout=soon", 400, "BadRequest"),
        ("GET", "/api/v1/namespaces?timeout=1", 400, "BadRequest"),
    ],
)
async def test_what_does_not_exist_is_reported_as_status(
    rest: Any, method: str, path: str, code: int, reason: str
) -> None:
    answer = await rest.ask(method, path)
    assert (answer.status, answer.json["reason"], answer.json["code"]) == (code, reason, code)
    assert ("Allow" in answer.headers) == (code == 405)


@pytest.mark.parametrize(
    ("body", "headers", "code", "message"),
    [
        (b"{", {}, 400, "not JSON"),
        (b"[]", {}, 400, "object"),
        (b"", {}, 400, ""),
        (b'{"metadata":{"name":5}}', {}, 400, "metadata.name"),
        (b'{"kind":"Secret","apiVersion":"v1","metadata":{"name":"a"}}', {}, 400, "Secret"),
        (b'{"metadata":{"name":"a","namespace":"other"}}', {}, 400, "does not match the namespace"),
        (b'{"metadata":{"name":"A_b"}}', {}, 422, "metadata.name"),
        (b"[" * 5000, {}, 400, ""),
        (b'{"a":' * 5000 + b"1" + b"}" * 5000, {}, 400, "nested too deep"),
        (b"a: [", {"Content_Type": "application/yaml"}, 400, "YAML"),
        (b"a: &a [*a]", {"Content_Type": "application/yaml"}, 400, ""),
        (b"not k8s", {"Content_Type": "application/vnd.kubernetes.protobuf"}, 400, "protobuf"),
        (b"<a/>", {"Content_Type": "text/xml"}, 415, "text/xml"),
        (b"{}", {"Content_Encoding": "gzip"}, 415, "compressed"),
        (b"{}", {"Accept": "image/png"}, 406, "application/json"),
    ],
)
async def test_bad_bodies_are_refused_with_a_sentence(
    rest: Any, body: bytes, headers: dict[str, str], code: int, message: str
) -> None:
    answer = await rest.ask("POST", "/api/v1/namespaces/default/configmaps", body, **headers)
    assert answer.status == code, answer.body
    assert answer.json["kind"] == "Status"
    assert message in answer.message


async def test_a_body_too_large_is_refused_before_it_is_read(rest: Any) -> None:
    head = b"POST /api/v1/namespaces/default/configmaps HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: %d\r\n\r\n"
    assert b" 413 " in (await rest.raw(head % (4 << 20)))[:40]
    chunked = head.replace(b"Content-Length: %d", b"Transfer-Encoding: chunked")
    chunk = b"%x\r\n" % (1 << 20) + b" " * (1 << 20) + b"\r\n"
    assert b" 413 " in (await rest.raw(chunked + 4 * chunk + b"0\r\n\r\n"))[:40]


@pytest.mark.parametrize(
    "data",
    [
        b"nonsense\r\n\r\n",
        b"GET / HTTP/9.9\r\n\r\n",
        b"GET / HTTP/1.1\r\nHost: x\r\nA: " + b"a" * 100_000 + b"\r\n\r\n",
        b"GET /" + b"a" * 100_000 + b" HTTP/1.1\r\nHost: x\r\n\r\n",
        b"GET / HTTP/1.1\r\nHost: x\r\n" + b"".join(b"A%d: b\r\n" % n for n in range(1000)) + b"\r\n",
        b"POST /api HTTP/1.1\r\nHost: x\r\nContent-Length: -5\r\n\r\n",
        b"POST /api HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n",
    ],
)
async def test_malformed_requests_get_a_status_and_the_connection_ends(rest: Any, data: bytes) -> None:
    answer = await rest.raw(data)
    assert answer.startswith((b"HTTP/1.1 400 ", b"HTTP/1.0 400 ")), answer[:200]
    assert b'"kind":"Status"' in answer


async def test_requests_share_a_connection_and_half_a_request_hurts_nobody(rest: Any) -> None:
    get = b"GET /version HTTP/1.1\r\nHost: x\r\n%b\r\n"
    answer = await rest.raw(get % b"" + get % b"" + get % b"Connection: close\r\n")
    assert answer.count(b"HTTP/1.1 200 OK") == 3
    reader, writer = await asyncio.open_connection("127.0.0.1", rest.port, ssl=rest.tls)
    writer.write(b"POST /api/v1/namespaces/default/configmaps HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\n{")
    assert (await rest.get("/livez")).status == 200
    writer.transport.abort()
    del reader


async def test_strangers_certificates_are_refused(cluster: Any, rest: Any, tmp_path: Path) -> None:
    files.create_ca(tmp_path / "ca", SystemClock())
    files.create_user(tmp_path, tmp_path / "ca", "admin", ["system:masters"], SystemClock())
    tls = cluster.tls(user="")
    tls.load_cert_chain(tmp_path / "admin.crt", tmp_path / "admin.key")
    with pytest.raises(aiohttp.ClientConnectionError, match="alert unknown ca"):
        await rest.session.get(f"{rest.base}/api", ssl=tls)
    async with rest.session.get(f"{rest.base}/api", ssl=cluster.tls()) as response:
        assert response.status == 200


@pytest.mark.release
async def test_answers_tell_whose_share_of_the_api_they_used(cluster: Any, rest: Any) -> None:
    levels = "/apis/flowcontrol.apiserver.k8s.io/v1/prioritylevelconfigurations"
    header = "X-Kubernetes-PF-PriorityLevel-UID"
    alice = cluster.rest(user="alice")
    uids = {one["metadata"]["name"]: one["metadata"]["uid"] for one in (await rest.get(levels)).json["items"]}
    await alice.until("/api", lambda answer: answer.headers.get(header) == uids["global-default"])
    async with rest.watch(f"{levels}?watch=1") as watch:
        assert watch.answer.headers[header] == uids["exempt"]
        page = (await rest.get("/metrics")).body.decode()
    assert 'apiserver_flowcontrol_nominal_limit_seats{priority_level="global-default"} 49.0' in page
    assert 'executing_requests{flow_schema="exempt",priority_level="exempt"} 1.0' in page  # this one: no watch counts
