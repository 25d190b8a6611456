"""APIServices: what is served here is listed; what another server serves is handed to it, with the caller's name."""

from __future__ import annotations

import asyncio
import ssl
from pathlib import Path
from typing import Any

from aiohttp import web

SERVICES = "/apis/apiregistration.k8s.io/v1/apiservices"
FAR = "/apis/far.example.com/v1beta1"


async def check_origin_headers(api: Any, seen: list[dict[str, Any]]) -> None:
    """The remote server learns the caller's UID, audit ID and address. A client cannot choose the UID."""
    acting = {"Impersonate_User": "ann", "Impersonate_Uid": "7", "Impersonate_Group": "system:masters"}
    answer = await api.get(f"{FAR}/origin", X_Remote_Uid="forged", X_Forwarded_For="192.0.2.1", **acting)
    (request,) = [one for one in seen if one["path"] == f"{FAR}/origin"]
    assert request["X-Remote-Uid"] == "7"
    assert request["Audit-Id"] == answer.headers["Audit-Id"]
    assert request["X-Forwarded-For"] == "192.0.2.1, 127.0.0.1"
    assert request["User-Agent"] == "tester/1"
    assert request["Host"].startswith("hooks.kube-system.svc")


async def check_list_by_name(cluster: Any, api: Any) -> None:
    """A role with resourceNames allows a list that selects that name."""
    rbac = "/apis/rbac.authorization.k8s.io/v1"
    rule = {"apiGroups": ["far.example.com"], "resources": ["nodes"], "verbs": ["list"], "resourceNames": ["a"]}
    await api.made(f"{rbac}/clusterroles", {"metadata": {"name": "far"}, "rules": [rule]})
    binding = {"roleRef": {"kind": "ClusterRole", "name": "far"}, "subjects": [{"kind": "User", "name": "alice"}]}
    await api.made(f"{rbac}/clusterrolebindings", {"metadata": {"name": "far"}, **binding})
    alice = cluster.rest(user="alice")
    for selector, status in (("%3Da", 200), ("%3Db", 403), ("!%3Da", 403), ("%3Da,b!%3D;", 403)):
        assert (await alice.get(f"{FAR}/nodes?fieldSelector=metadata.name{selector}")).status == status, selector


async def test_what_is_served_here_is_listed_as_local(api: Any) -> None:
    found = await api.until(
        f"{SERVICES}/v1.apps", lambda answer: answer.status == 200 and bool(answer.json.get("status"))
    )
    (condition,) = found.json["status"]["conditions"]
    assert (condition["status"], condition["reason"]) == ("True", "Local")
    assert (await api.ask("GET", f"{SERVICES}/v1.")).status == 200
    place = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication"
    trust = await api.until(
        place,
        lambda answer: (
            answer.status == 200 and "system:member:control-1" in answer.json["data"]["requestheader-allowed-names"]
        ),
    )
    assert trust.json["data"]["requestheader-client-ca-file"].startswith("-----BEGIN CERTIFICATE-----")


async def test_a_cluster_without_the_uid_header_publishes_it_for_a_remote_api(api: Any) -> None:
    place = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication"
    await api.until(place, lambda answer: b"system:member:control-1" in answer.body)
    removal = {"data": {"requestheader-uid-headers": None}}
    assert (await api.ask("PATCH", place, removal, Content_Type="application/merge-patch+json")).status == 200
    spec = {"group": "uid.example.com", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1}
    spec["service"] = {"namespace": "kube-system", "name": "absent"}
    await api.made(SERVICES, {"metadata": {"name": "v1.uid.example.com"}, "spec": spec})
    try:
        trust = await api.until(place, lambda answer: "requestheader-uid-headers" in answer.json["data"])
    finally:
        await api.ask("DELETE", f"{SERVICES}/v1.uid.example.com")
    assert trust.json["data"]["requestheader-uid-headers"] == '["X-Remote-Uid"]'


async def test_a_remote_api_gets_the_request_and_the_callers_name(
    cluster: Any, api: Any, webhook: Any, tmp_path: Path
) -> None:
    seen: list[dict[str, Any]] = []
    watches_end = asyncio.Event()

    async def serve(request: web.Request) -> web.Response:
        tls = request.transport.get_extra_info("peercert") if request.transport is not None else None
        seen.append({"path": request.path_qs, "peer": tls, **request.headers})
        if request.path == "/apis/far.example.com/v1beta1":
            kind = {"name": "nodes", "singularName": "node", "kind": "FarNode", "namespaced": False, "verbs": ["list"]}
            return web.json_response(
                {"kind": "APIResourceList", "groupVersion": "far.example.com/v1beta1", "resources": [kind]}
            )
        if request.path == "/openapi/v3":
            entry = {"serverRelativeURL": "/openapi/v3/apis/far.example.com/v1beta1?hash=1"}
            return web.json_response({"paths": {"apis/far.example.com/v1beta1": entry, "apis/other": entry}})
        if request.path.endswith("/moved"):
            return web.Response(status=302, headers={"Location": "https://elsewhere.example.com/"})
        if request.path.endswith("/cached"):
            return web.Response(status=304)
        if "watch" in request.query:
            events = web.StreamResponse()
            await events.prepare(request)
            await watches_end.wait()
            return events
        return web.json_response({"kind": "Found", "path": request.path_qs})

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(webhook.folder / "hook.crt", webhook.folder / "hook.key")
    tls.load_verify_locations(cluster.folder / "ca" / "ca.crt")
    tls.verify_mode = ssl.CERT_REQUIRED
    app = web.Application()
    app.router.add_route("*", "/{path:.*}", serve)
    runner = web.AppRunner(app)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls)
    await site.start()
    port = runner.addresses[0][1]
    place = "/api/v1/namespaces/kube-system"
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "hooks"}, "spec": {"ports": [{"port": 443}]}}
    await api.made(f"{place}/services", service)
    piece = {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {"name": "hooks", "labels": {"kubernetes.io/service-name": "hooks"}},
        "addressType": "FQDN",
        "endpoints": [{"addresses": ["localhost"]}],
        "ports": [{"name": "", "port": port}],
    }
    await api.made("/apis/discovery.k8s.io/v1/namespaces/kube-system/endpointslices", piece)
    document = {
        "apiVersion": "apiregistration.k8s.io/v1",
        "kind": "APIService",
        "metadata": {"name": "v1beta1.far.example.com"},
        "spec": {
            "group": "far.example.com",
            "version": "v1beta1",
            "groupPriorityMinimum": 100,
            "versionPriority": 100,
            "caBundle": webhook.bundle,
            "service": {"name": "hooks", "namespace": "kube-system"},
        },
    }
    try:
        await api.made(SERVICES, document)
        path = "/apis/far.example.com/v1beta1/nodes?limit=5"
        found = await api.until(path, lambda answer: answer.status == 200)
        assert found.json == {"kind": "Found", "path": path}
        aggregated = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"

        def shown(found: Any) -> list[Any]:
            return [one for one in found.json["items"] if one["metadata"].get("name") == "far.example.com"]

        await api.until("/apis", lambda answer: "far.example.com" in [one["name"] for one in answer.json["groups"]])
        (group,) = shown(await api.until("/apis", lambda answer: bool(shown(answer)), Accept=aggregated))
        assert group["versions"][0]["resources"][0]["responseKind"]["kind"] == "FarNode"
        index = await api.until("/openapi/v3", lambda answer: "apis/far.example.com/v1beta1" in answer.json["paths"])
        assert "apis/other" not in index.json["paths"]
        assert "apis/apps/v1" in index.json["paths"]
        where = index.json["paths"]["apis/far.example.com/v1beta1"]["serverRelativeURL"]
        assert (await api.ask("GET", where)).json == {"kind": "Found", "path": where}
        (request,) = [one for one in seen if one["path"] == path]
        assert (request["X-Remote-User"], request["X-Remote-Group"]) == ("admin", "system:authenticated")
        subject = dict(pair for part in request["peer"]["subject"] for pair in part)
        assert subject["commonName"].startswith("system:member:")
        untyped = "/apis/far.example.com/v1beta1/untyped"
        async with api.session.post(api.base + untyped, data=b"{}", skip_auto_headers=["Content-Type"]):
            assert ["Content-Type" in one for one in seen if one["path"] == untyped] == [False]
        await check_origin_headers(api, seen)
        await check_list_by_name(cluster, api)
        assert (await api.get(f"{FAR}/moved")).status == 502
        assert (await api.get(f"{FAR}/cached")).status == 304
        async with api.watch(f"{FAR}/nodes?watch=1"):
            assert not any(level.executing for level in cluster.members[0].parts.flows._levels.by_name.values())
    finally:
        watches_end.set()
        await api.ask("DELETE", f"{SERVICES}/v1beta1.far.example.com")
        await runner.cleanup()
