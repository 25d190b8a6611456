"""The SDK's less common forms of arguments. `test_sdk_calls.py` has the forms of kinds and manifests."""

from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from steersman import Cache, models, streams, types
from steersman.errors import ApiError
from tests.unit.control.api.conftest import WEB


async def test_dry_runs_change_nothing(api):
    client = api.client
    web = await client.create(WEB)
    await client.scale("deploy", "web", 5, dry_run=True)
    assert (await client.modify("deploy", "web", lambda web: web["spec"].update(paused=True), dry_run=True))["spec"][
        "paused"
    ]
    operations = [{"op": "replace", "path": "/spec/replicas", "value": 5}]
    results = await client.batch(
        [
            client.patch_request("deploy", "web", operations, format="json", subresource="scale", dry_run=True),
            client.delete_request("deploy", "web", propagation="Foreground", dry_run=True),
            client.delete_request("deploy", "web", uid="another"),
        ]
    )
    assert [result.outcome or result.error.reason for result in results] == ["CHANGED", "DELETING", "Conflict"]
    assert await client.get("deploy", "web") == web


@pytest.mark.parametrize(
    ("validation", "outcome", "warnings"), [("STRICT", "", 0), ("WARN", "CREATED", 1), ("IGNORE", "CREATED", 0)]
)
async def test_validation_decides_about_unknown_fields(api, validation, outcome, warnings):
    (result,) = await api.client.apply(WEB | {"unknown": 1}, validation=validation)
    assert (result.outcome, len(result.warnings)) == (outcome, warnings)


async def test_a_list_covers_all_namespaces_or_the_clients(api):
    await api.namespace("shop")
    await api.client.create(WEB, namespace="shop")
    assert [len(await api.client.list("deploy", namespace)) for namespace in ("", "shop", None)] == [1, 1, 0]


async def test_problems_can_be_listed_for_an_earlier_state(api):
    await api.pod("web")
    at = str((await api.client.moment()).revision)
    await api.client.delete("pods", "web")
    assert (await api.client.problems("default", at=at)).findings
    assert not (await api.client.problems("default")).findings


async def test_a_url_is_followed_to_the_ingress_that_should_serve_it(api):
    backend = {"service": {"name": "web", "port": {"number": 80}}}
    spec = {"ingressClassName": "other", "rules": [{"host": "shop.example"}], "defaultBackend": backend}
    await api.client.create(
        {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": "shop"}, "spec": spec}
    )
    answer = await api.client.why_url("http://Shop.example/cart")
    assert (answer.object.name, answer.problem) == ("shop", "http://shop.example/cart is not served")
    assert "its class other does not exist" in answer.cause
    with pytest.raises(ApiError, match="invalid URL"):
        await api.client.why_url("ftp://shop.example")


async def test_a_workload_stands_for_its_ready_pod(api, monkeypatch):
    client = api.client
    web = await client.create(WEB)
    for name, ready in (("a", "False"), ("b", "True")):
        await api.pod(name)
        await client.patch("pods", name, {"metadata": {"labels": {"app": "web"}}})
        status = {"phase": "Running", "conditions": [{"type": "Ready", "status": ready}]}
        await client.patch("pods", name, {"status": status}, format="merge", subresource="status")
    client.namespace, location = "other", {"namespace": "default", "container": "proxy"}
    monkeypatch.setattr(streams, "copy_to", copy := AsyncMock())
    monkeypatch.setattr(streams, "copy_from", copy)
    for workload in ("deploy/web", web, models.Deployment.from_dict(web), types.Deployment.from_dict(web)):
        await client.copy_to(workload, "local", "/remote", **location)
        copy.assert_awaited_with(client, "b", Path("local"), "/remote", preserve=True, **location)
        await client.copy_from(workload, "/remote", "local", **location)
        copy.assert_awaited_with(client, "b", "/remote", Path("local"), **location)


@pytest.mark.parametrize(
    "options",
    [{"labels": "app=a"}, {"fields": "metadata.name=a", "by_pages": True}, {"skip": lambda raw: raw.name != "a"}],
    ids=["labels", "fields", "skip"],
)
async def test_a_cache_selects_and_indexes(api, options):
    selected, _ = [
        await api.client.create(
            models.ConfigMap(metadata={"name": name, "labels": {"app": name}}, data={"key": "value"})
        )
        for name in "ab"
    ]
    async with Cache(api.client, models.ConfigMap, indexes={"keys": lambda obj: obj.data}, **options) as cache:
        cache.add_index("values", lambda obj: obj.data.values())
        assert cache.list() == cache.by_index("keys", "key") == cache.by_index("values", "value") == [selected]
