"""Nothing keeps an outdated definition: watches, clients' caches, writes in flight, policies and controllers.

kube-apiserver closes a kind's watches when its definition's spec changes, and answers a resumed watch with 410.
"""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from steersman import ApiError, AsyncClient, Cache
from steersman.controller._watches import Stored
from steersman.document import Document
from tests.integration.served import InProcessCluster, Rest
from tests.support.patience import PATIENCE_S, Backoff

DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
SIZE = {"size": {"type": "integer"}}
COPIES = SIZE | {"copies": {"type": "integer", "default": 2}}


class Things:
    """A custom kind in a group of its own, with the versions v1 and v1beta1."""

    def __init__(self, api: Rest, group: str) -> None:
        self.api = api
        self.group = group
        self.kind = f"{group}/v1/Thing"
        self.definition = f"{DEFINITIONS}/things.{group}"
        self.path = f"/apis/{group}/v1/namespaces/default/things"

    async def define(self, fields: Document, *, storage: str = "v1", unserved: str = "") -> None:
        schema = {"type": "object", "properties": {"spec": {"type": "object", "properties": fields}}}
        versions = [
            {
                "name": name,
                "served": name != unserved,
                "storage": name == storage,
                "schema": {"openAPIV3Schema": schema},
            }
            for name in ("v1", "v1beta1")
        ]
        names = {"kind": "Thing", "plural": "things"}
        definition = {
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": f"things.{self.group}"},
            "spec": {"group": self.group, "scope": "Namespaced", "names": names, "versions": versions},
        }
        path = f"{self.definition}?fieldManager=test"
        answer = await self.api.ask("PATCH", path, definition, Content_Type="application/apply-patch+yaml")
        assert answer.status in (200, 201), answer.body
        await self.api.until(self.path, lambda answer: answer.status == 200)

    async def undefine(self) -> None:
        await self.api.ask("DELETE", self.definition)
        await self.api.until(self.path, lambda answer: answer.status == 404)

    async def create(self, name: str, spec: Document, **metadata: Any) -> Document:
        thing = {"apiVersion": f"{self.group}/v1", "kind": "Thing", "metadata": {"name": name, **metadata}}
        return await self.api.made(self.path, thing | {"spec": spec})


@pytest.fixture
async def things(api: Rest, request: pytest.FixtureRequest) -> Things:
    name = request.node.name.removeprefix("test_").replace("_", "-")[:40].strip("-")
    return Things(api, f"{name}.example")


@pytest.fixture(scope="module")
async def client(cluster: InProcessCluster) -> AsyncIterator[AsyncClient]:
    async with AsyncClient.connect(path=cluster.kubeconfig()) as connected:
        yield connected


async def check_watch_ends_and_expires(things: Things, reader: Rest) -> None:
    await things.define(SIZE)
    await reader.until(things.path, lambda answer: answer.status == 200)
    revision = (await things.create("early", {"size": 1}))["metadata"]["resourceVersion"]
    resumed = f"{things.path}?watch=1&resourceVersion={revision}"
    async with reader.watch(resumed) as watch:
        await things.define(COPIES)
        listed = (await reader.get(things.path)).json
        await things.create("late", {"copies": 3})
        assert await watch.next() is None
    assert listed["items"][0]["spec"] == {"size": 1, "copies": 2}
    async with reader.watch(resumed) as watch:
        event = await watch.next()
        assert event is not None
        assert (event["type"], event["object"]["code"]) == ("ERROR", 410)
    async with reader.watch(f"{things.path}?watch=1&resourceVersion={listed['metadata']['resourceVersion']}") as watch:
        assert await watch.next_summary() == ("ADDED", "late")


async def test_a_watch_ends_and_cannot_be_resumed(things: Things, api: Rest) -> None:
    await check_watch_ends_and_expires(things, api)


@pytest.mark.release
async def test_a_watch_ends_on_every_member(tmp_path: Path) -> None:
    async with InProcessCluster(tmp_path, 3) as cluster:
        for number in range(3):
            await check_watch_ends_and_expires(Things(cluster.rest(0), f"m{number}.example"), cluster.rest(number))


async def test_a_new_label_on_a_definition_ends_no_watch(things: Things, api: Rest) -> None:
    await things.define(SIZE)
    async with api.watch(f"{things.path}?watch=1") as watch:
        patch = {"metadata": {"labels": {"a": "b"}}}
        await api.ask("PATCH", things.definition, patch, Content_Type="application/merge-patch+json")
        await things.create("a", {})
        assert await watch.next_summary() == ("ADDED", "a")


async def test_a_deleted_definition_ends_watches_after_the_deletions(things: Things, api: Rest) -> None:
    await things.define(SIZE)
    await things.create("a", {})
    async with api.watch(f"{things.path}?watch=1") as watch:
        await things.undefine()
        assert [await watch.next_summary() for _ in range(2)] == [("ADDED", "a"), ("DELETED", "a")]
        assert await watch.next() is None


async def test_a_grpc_watch_from_a_revision_expires(things: Things, client: AsyncClient) -> None:
    await things.define(SIZE)
    first = await things.create("first", {})
    events = client.watch(things.kind, revision=int(first["metadata"]["resourceVersion"]), timeout=PATIENCE_S)
    await things.create("second", {})
    await anext(events)
    await things.define(COPIES)
    with pytest.raises(ApiError, match="too old resource version"):
        await anext(events)


async def test_an_informer_that_lists_in_pages_gets_past_a_change(things: Things, api: Rest) -> None:
    """client-go lists again at its last revision. Unless that list fails, it watches from there, and gets 410 forever."""
    await things.define(SIZE)
    revision = (await things.create("a", {}))["metadata"]["resourceVersion"]
    relist = f"{things.path}?limit=500&resourceVersion={revision}"
    assert (await api.get(relist)).status == 200
    await things.define(COPIES)
    assert (await api.get(relist)).json["reason"] == "Expired"
    assert (await api.get(f"{relist}&resourceVersionMatch=Exact")).status == 200


async def test_a_released_sdk_can_list_again_when_its_watch_expires(things: Things, client: AsyncClient) -> None:
    """Up to version 0.7, a cache lists again after Expired, and stops its program after NotFound."""
    await things.define(SIZE)
    responses = client.watch_batches(things.kind)
    await anext(responses)

    async def list_again() -> None:
        with pytest.raises(ApiError, match="too old resource version"):
            async for _ in responses:
                pass
        await anext(client.watch_batches(things.kind))

    async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        group.create_task(list_again())
        await things.undefine()
        await asyncio.sleep(0.1)  # the time to list again while the kind is not served
        await things.define(SIZE)
        await things.create("a", {})


async def until_expired(responses: AsyncIterator[Any]) -> list[Any]:
    """Return the remaining responses of a watch that must expire."""
    remaining = []

    async def read() -> None:
        while True:
            remaining.append(await anext(responses))

    with pytest.raises(ApiError, match="too old resource version"):
        await asyncio.wait_for(read(), PATIENCE_S)
    return remaining


async def test_a_released_sdk_keeps_watching_an_unserved_version(things: Things, client: AsyncClient) -> None:
    """As on a 0.6.0 member. After Expired, its cache would list again, get NotFound, and stop its program."""
    await things.define(SIZE)
    responses = client.watch_batches(f"{things.group}/v1beta1/Thing")
    await anext(responses)
    await things.define(SIZE, unserved="v1beta1")
    await things.create("a", {})
    async with asyncio.timeout(PATIENCE_S):
        while not (response := await anext(responses)).events or not response.events[0].object.name:
            pass
        assert json.loads(response.events[0].object.json)["apiVersion"] == f"{things.group}/v1beta1"
        await things.define(COPIES)
        await things.create("b", {})
    for later in await until_expired(responses):
        assert later.revision >= response.revision
        assert not any(event.object.name for event in later.events)


async def test_a_watch_without_a_version_expires_with_its_version(things: Things, client: AsyncClient) -> None:
    """Its next list gets another version, so it must not keep the old one."""
    await things.define(SIZE)
    responses = client.watch_batches(f"things.{things.group}")
    await anext(responses)
    patch = [{"op": "replace", "path": "/spec/versions/0/served", "value": False}]
    await things.api.ask("PATCH", things.definition, patch, Content_Type="application/json-patch+json")
    await until_expired(responses)


async def test_the_sdks_watch_reports_new_defaults_and_outlives_a_deletion(things: Things, client: AsyncClient) -> None:
    await things.define(SIZE)
    await things.create("a", {})
    seen: asyncio.Queue[tuple[str, Document]] = asyncio.Queue()

    async def follow() -> None:
        async for event in client.watch(things.kind):
            seen.put_nowait((event.type, event.object["spec"]))

    async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        task = group.create_task(follow())
        assert await seen.get() == ("ADDED", {})
        await things.define(COPIES)
        assert await seen.get() == ("MODIFIED", {"copies": 2})
        await things.undefine()
        assert await seen.get() == ("DELETED", {"copies": 2})
        await asyncio.sleep(0.1)  # the watch is resumed while the kind is not served
        await things.define(SIZE)
        await things.create("b", {"size": 1})
        assert await seen.get() == ("ADDED", {"size": 1})
        task.cancel()


async def test_a_cache_gets_new_defaults_and_outlives_a_deletion(things: Things, client: AsyncClient) -> None:
    await things.define(SIZE)
    await things.create("a", {})

    async def cached(name: str, text: str) -> None:
        backoff = Backoff()
        while (thing := cache.get("default", name)) is None or text not in str(thing.json):
            await asyncio.sleep(backoff.next_pause())

    async with asyncio.timeout(PATIENCE_S), Cache(client, Stored, resource=things.kind) as cache:
        await things.define(COPIES)
        await cached("a", '"copies":2')
        await things.undefine()
        await asyncio.sleep(0.1)  # the watch is resumed while the kind is not served
        await things.define(SIZE)
        await things.create("b", {"size": 1})
        await cached("b", '"size":1')
        assert len(cache) == 1


async def test_a_policy_sees_the_new_defaults_of_its_parameters(things: Things, api: Rest) -> None:
    await things.define(SIZE)
    await things.create("limits", {})
    await things.define(COPIES)
    group = "admissionregistration.k8s.io/v1"
    rule = {"apiGroups": [things.group], "apiVersions": ["*"], "operations": ["CREATE"], "resources": ["things"]}
    policy = {
        "paramKind": {"apiVersion": f"{things.group}/v1", "kind": "Thing"},
        "matchConstraints": {"resourceRules": [rule]},
        "validations": [{"expression": "object.spec.size <= params.spec.copies"}],
    }
    binding = {
        "policyName": "limits",
        "validationActions": ["Deny"],
        "paramRef": {"name": "limits", "parameterNotFoundAction": "Deny"},
    }
    await api.made(f"/apis/{group}/validatingadmissionpolicies", {"metadata": {"name": "limits"}, "spec": policy})
    await api.made(
        f"/apis/{group}/validatingadmissionpolicybindings", {"metadata": {"name": "limits"}, "spec": binding}
    )
    await things.create("small", {"size": 2})


async def check_collected(things: Things) -> None:
    """Check that a Thing is deleted with its owner, and that a ConfigMap is deleted with that Thing."""

    def owned_by(owner: Document) -> list[Document]:
        identity = {key: owner["metadata"][key] for key in ("name", "uid")}
        return [{"apiVersion": owner["apiVersion"], "kind": owner["kind"], **identity}]

    api, config_maps = things.api, "/api/v1/namespaces/default/configmaps"
    owner = await api.made(config_maps, {"metadata": {"name": f"owner.{things.group}"}})
    thing = await things.create("owned", {}, ownerReferences=owned_by(owner))
    await api.made(config_maps, {"metadata": {"name": things.group, "ownerReferences": owned_by(thing)}})
    await api.ask("DELETE", f"{config_maps}/owner.{things.group}")
    await api.until(f"{config_maps}/{things.group}", lambda answer: answer.status == 404)


async def test_garbage_is_collected_after_the_storage_version_changes(things: Things) -> None:
    await things.define(SIZE, storage="v1beta1")
    await check_collected(things)
    await things.define(SIZE, storage="v1")
    await check_collected(things)
    owner = {"apiVersion": f"{things.group}/v1", "kind": "Thing", "name": "absent", "uid": "absent"}
    config_maps = "/api/v1/namespaces/default/configmaps"
    await things.api.made(config_maps, {"metadata": {"name": "orphan", "ownerReferences": [owner]}})
    await things.api.until(f"{config_maps}/orphan", lambda answer: answer.status == 404)


async def test_a_backup_finds_an_unserved_storage_version(things: Things, client: AsyncClient) -> None:
    """A backup saves each kind that is not `stored_as` another one."""
    await things.define(SIZE, storage="v1beta1", unserved="v1beta1")
    await things.create("a", {"size": 1})
    (saved,) = [
        kind for kind in await client.kinds() if kind.api_version.startswith(things.group) and not kind.stored_as
    ]
    (thing,) = (await client.list(f"{saved.api_version}/{saved.kind}")).items
    assert thing["spec"] == {"size": 1}


async def test_an_unserved_storage_version_is_collected_and_counted(things: Things, api: Rest) -> None:
    await things.define(SIZE, storage="v1beta1", unserved="v1beta1")
    await check_collected(things)
    await things.create("a", {})
    counted = f"count/things.{things.group}"
    quota = {"metadata": {"name": "things"}, "spec": {"hard": {counted: "5"}}}
    await api.made("/api/v1/namespaces/default/resourcequotas", quota)
    stored = await api.get("/api/v1/namespaces/default/resourcequotas/things")
    assert stored.json["status"]["used"] == {counted: "1"}


async def test_steer_get_watch_continues_with_the_new_definition(things: Things, cluster: InProcessCluster) -> None:
    await things.define(SIZE)
    await things.create("a", {"size": 1})
    arguments = ("--config", str(cluster.kubeconfig()), "get", f"things.{things.group}", "--watch")
    command = (sys.executable, "-m", "steersman_cli", *arguments, '--output=jsonpath={.spec}{"\\n"}')
    process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
    assert process.stdout is not None
    try:
        async with asyncio.timeout(PATIENCE_S):
            assert json.loads(await process.stdout.readline()) == {"size": 1}
            await things.define(COPIES)
            assert json.loads(await process.stdout.readline()) == {"size": 1, "copies": 2}
    finally:
        process.kill()
        await process.wait()


async def test_a_member_that_lags_does_not_deny_that_a_kind_exists(
    things: Things, api: Rest, cluster: InProcessCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Argo CD stops watching a kind after a 404."""

    async def catch_up() -> int:
        monkeypatch.undo()
        await things.define(SIZE)
        return 0

    monkeypatch.setattr(cluster.members[0].context.barrier, "wait", catch_up)
    answer = await api.get(things.path)
    assert (answer.status, answer.headers.get("Retry-After")) == (429, "1")
