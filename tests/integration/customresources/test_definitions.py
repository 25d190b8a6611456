"""Custom kinds over REST: discovery, OpenAPI, tables, versions converted by a webhook."""

from __future__ import annotations

import subprocess
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
GROUP = "/apis/shop.example.com"


def version(name: str, field: str, **more: Any) -> dict[str, Any]:
    spec = {"type": "object", "required": [field], "properties": {field: {"type": "string", "minLength": 2}}}
    schema = {
        "type": "object",
        "properties": {"spec": spec, "status": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
    }
    return {
        "name": name,
        "served": True,
        "storage": False,
        "schema": {"openAPIV3Schema": schema},
        "subresources": {"status": {}},
        "additionalPrinterColumns": [{"name": "Host", "type": "string", "jsonPath": f".spec.{field}"}],
        **more,
    }


def definition(**spec: Any) -> dict[str, Any]:
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "sites.shop.example.com"},
        "spec": {
            "group": "shop.example.com",
            "scope": "Namespaced",
            "names": {"plural": "sites", "kind": "Site", "shortNames": ["st"]},
            "versions": [version("v1", "host", storage=True), version("v1alpha1", "hostname")],
            **spec,
        },
    }


def site(api_version: str, **spec: Any) -> dict[str, Any]:
    return {"apiVersion": f"shop.example.com/{api_version}", "kind": "Site", "metadata": {"name": "a"}, "spec": spec}


@pytest.fixture
async def gone(api: Any) -> AsyncIterator[None]:
    yield
    await api.ask("DELETE", f"{DEFINITIONS}/sites.shop.example.com")
    await api.until(f"{DEFINITIONS}/sites.shop.example.com", lambda answer: answer.status == 404)
    await api.until(GROUP, lambda answer: answer.status == 404)


pytestmark = pytest.mark.usefixtures("gone")


async def define(api: Any, document: dict[str, Any]) -> None:
    await api.made(DEFINITIONS, document)
    await api.until(f"{GROUP}/v1", lambda answer: answer.status == 200)


async def test_discovery_openapi_and_tables_show_a_custom_kind(api: Any) -> None:
    await define(api, definition())
    found = (await api.ask("GET", f"{GROUP}/v1")).json
    names = {one["name"]: one for one in found["resources"]}
    assert set(names) == {"sites", "sites/status"}
    assert names["sites"]["shortNames"] == ["st"]
    groups = (await api.ask("GET", "/apis")).json["groups"]
    (mine,) = [one for one in groups if one["name"] == "shop.example.com"]
    assert mine["preferredVersion"]["version"] == "v1"
    openapi = (await api.ask("GET", "/openapi/v3/apis/shop.example.com/v1")).json
    assert "com.example.shop.v1.Site" in openapi["components"]["schemas"]
    assert (await api.ask("GET", "/openapi/v2")).json["definitions"]["com.example.shop.v1.Site"]
    await api.made(f"{GROUP}/v1/namespaces/default/sites", site("v1", host="example.com"))
    table = (
        await api.ask(
            "GET", f"{GROUP}/v1/sites", Accept="application/json;as=Table;v=v1;g=meta.k8s.io,application/json"
        )
    ).json
    assert [column["name"] for column in table["columnDefinitions"]] == ["Name", "Host"]
    assert table["rows"][0]["cells"] == ["a", "example.com"]


async def test_strategic_patches_of_custom_kinds_are_refused_and_merge_patches_taken(api: Any) -> None:
    await define(api, definition())
    path = f"{GROUP}/v1/namespaces/default/sites"
    await api.made(path, site("v1", host="example.com"))
    answer = await api.ask(
        "PATCH", f"{path}/a", {"spec": {"host": "x.org"}}, Content_Type="application/strategic-merge-patch+json"
    )
    assert answer.status == 415
    answer = await api.ask("PATCH", f"{path}/a", {"spec": {"host": "x"}}, Content_Type="application/merge-patch+json")
    assert answer.status == 422
    assert answer.message == (
        'Site.shop.example.com "a" is invalid: spec.host: Invalid value: "x": '
        "spec.host in body should be at least 2 chars long"
    )


async def test_a_webhook_converts_between_versions(api: Any, webhook: Any) -> None:
    def convert(request: dict[str, Any]) -> dict[str, Any]:
        objects = []
        for document in request["objects"]:
            spec = document["spec"]
            value = spec.get("host") or spec.get("hostname")
            wanted = "host" if request["desiredAPIVersion"].endswith("/v1") else "hostname"
            objects.append({**document, "apiVersion": request["desiredAPIVersion"], "spec": {wanted: value}})
        return {"convertedObjects": objects, "result": {"status": "Success"}}

    webhook.answers["convert"] = convert
    config = {"clientConfig": webhook.config("convert"), "conversionReviewVersions": ["v1"]}
    await define(api, definition(conversion={"strategy": "Webhook", "webhook": config}))
    old, new = (f"{GROUP}/{one}/namespaces/default/sites" for one in ("v1alpha1", "v1"))
    made = await api.made(old, site("v1alpha1", hostname="example.com"))
    assert made["spec"] == {"hostname": "example.com"}
    assert (await api.ask("GET", f"{new}/a")).json["spec"] == {"host": "example.com"}
    changed = await api.ask(
        "PATCH", f"{old}/a", {"spec": {"hostname": "x.org"}}, Content_Type="application/merge-patch+json"
    )
    assert changed.json["spec"] == {"hostname": "x.org"}
    assert (await api.ask("GET", old)).json["items"][0]["spec"] == {"hostname": "x.org"}
    webhook.answers["convert"] = lambda _: {"result": {"status": "Failure", "message": "not today"}}
    refused = await api.ask("GET", f"{old}/a")
    assert refused.status == 500
    assert "conversion webhook for shop.example.com/v1, Kind=Site failed: not today" in refused.message


async def test_stored_version_can_be_updated_while_the_conversion_webhook_fails(api: Any, webhook: Any) -> None:
    def convert(request: dict[str, Any]) -> dict[str, Any]:
        converted = {"apiVersion": request["desiredAPIVersion"], "spec": {"host": "example.com"}}
        return {"convertedObjects": [request["objects"][0] | converted], "result": {"status": "Success"}}

    webhook.answers["convert"] = convert
    config = {"clientConfig": webhook.config("convert"), "conversionReviewVersions": ["v1"]}
    await define(api, definition(conversion={"strategy": "Webhook", "webhook": config}))
    created = await api.made(f"{GROUP}/v1alpha1/namespaces/default/sites", site("v1alpha1", hostname="example.com"))
    webhook.answers["convert"] = lambda _: {"result": {"status": "Failure"}}
    patch = {"metadata": {"labels": {"a": "b"}}}
    patched = await api.ask(
        "PATCH", f"{GROUP}/v1/namespaces/default/sites/a", patch, Content_Type="application/merge-patch+json"
    )
    assert patched.status == 200
    assert patched.json["metadata"]["managedFields"] == created["metadata"]["managedFields"]


@pytest.mark.release
async def test_kubectl_sees_custom_kinds_as_its_own(cluster: Any, api: Any, tmp_path: Path) -> None:
    import asyncio
    import shutil

    kubectl = shutil.which("kubectl")
    if kubectl is None:
        pytest.fail("kubectl is not on the PATH")
    await define(api, definition())
    folder = cluster.folder

    async def run(*words: str, stdin: bytes = b"") -> str:
        process = await asyncio.create_subprocess_exec(
            kubectl,
            *("--kubeconfig", "/dev/null"),
            *("--server", api.base),
            *("--certificate-authority", str(folder / "ca" / "ca.crt")),
            *("--client-certificate", str(folder / "admin.crt")),
            *("--client-key", str(folder / "admin.key")),
            *("--cache-dir", str(tmp_path)),
            *words,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        out, _ = await process.communicate(stdin)
        return out.decode()

    manifest = b"""
apiVersion: shop.example.com/v1
kind: Site
metadata: {name: a}
spec: {host: example.com}
"""
    assert await run("apply", "-f", "-", stdin=manifest) == "site.shop.example.com/a created\n"
    assert await run("apply", "-f", "-", stdin=manifest) == "site.shop.example.com/a unchanged\n"
    assert (await run("get", "st")).split() == ["NAME", "HOST", "a", "example.com"]
    assert "FIELDS:" in await run("explain", "site.spec")
    wrong = manifest.replace(b"host: example.com", b"host: x, port: 1")
    result = await run("apply", "-f", "-", stdin=wrong)
    assert 'unknown field "spec.port"' in result
    assert await run("delete", "site", "a", "-o", "name") == "site.shop.example.com/a\n"
    assert (await run("get", "crd")).split()[:3] == ["NAME", "CREATED", "AT"]
