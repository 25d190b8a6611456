"""Watchers see the same events in the same order; lists come whole, in pieces, and as tables."""

from __future__ import annotations

import asyncio
from typing import Any

from tests.integration.conformance.conftest import TABLE, Api, template, unstarted_pod
from tests.integration.served import InProcessCluster, Watch, config_map
from tests.support.patience import PATIENCE_S

LABEL = "watch-this-configmap"


async def event(watch: Watch) -> dict[str, Any]:
    async with asyncio.timeout(PATIENCE_S):
        found = await watch.next()
    assert found is not None
    return found


async def next_summary(watch: Watch) -> tuple[str, str, str | None]:
    found = await event(watch)
    meta = found["object"]["metadata"]
    return found["type"], meta["name"], found["object"].get("data", {}).get("mutation")


async def test_watchers_receive_what_their_selectors_match(api: Api, namespace: str) -> None:
    maps = f"/api/v1/namespaces/{namespace}/configmaps"
    query = "?watch=1&labelSelector=" + LABEL
    async with (
        api.rest.watch(f"{maps}{query}=a") as only_a,
        api.rest.watch(f"{maps}{query}=b") as only_b,
        api.rest.watch(f"{maps}{query} in (a,b)") as both,
    ):
        await api.post(maps, {"metadata": {"name": "a", "labels": {LABEL: "a"}}})
        await api.patch(f"{maps}/a", {"data": {"mutation": "1"}})
        await api.patch(f"{maps}/a", {"data": {"mutation": "2"}})
        await api.delete(f"{maps}/a")
        await api.post(maps, {"metadata": {"name": "b", "labels": {LABEL: "b"}}})
        await api.delete(f"{maps}/b")
        of_a = [("ADDED", "a", None), ("MODIFIED", "a", "1"), ("MODIFIED", "a", "2"), ("DELETED", "a", "2")]
        of_b = [("ADDED", "b", None), ("DELETED", "b", None)]
        assert [await next_summary(only_a) for _ in of_a] == of_a
        assert [await next_summary(only_b) for _ in of_b] == of_b
        assert [await next_summary(both) for _ in of_a + of_b] == of_a + of_b


async def test_a_watch_goes_on_where_another_ended_and_begins_where_it_is_asked_to(api: Api, namespace: str) -> None:
    maps = f"/api/v1/namespaces/{namespace}/configmaps"
    async with api.rest.watch(f"{maps}?watch=1&labelSelector={LABEL}=c") as watch:
        await api.post(maps, {"metadata": {"name": "c", "labels": {LABEL: "c"}}})
        first = await api.patch(f"{maps}/c", {"data": {"mutation": "1"}})
        assert (await next_summary(watch))[0] == "ADDED"
        last = (await event(watch))["object"]["metadata"]["resourceVersion"]
        assert last == first["metadata"]["resourceVersion"]
    await api.patch(f"{maps}/c", {"data": {"mutation": "2"}})
    await api.delete(f"{maps}/c")
    async with api.rest.watch(f"{maps}?watch=1&labelSelector={LABEL}=c&resourceVersion={last}") as watch:
        assert [await next_summary(watch) for _ in range(2)] == [("MODIFIED", "c", "2"), ("DELETED", "c", "2")]


async def test_leaving_the_selector_is_a_deletion_and_coming_back_an_addition(api: Api, namespace: str) -> None:
    maps = f"/api/v1/namespaces/{namespace}/configmaps"
    async with api.rest.watch(f"{maps}?watch=1&labelSelector={LABEL}=d") as watch:
        await api.post(maps, {"metadata": {"name": "d", "labels": {LABEL: "d"}}})
        await api.patch(f"{maps}/d", {"data": {"mutation": "1"}})
        left = await api.patch(f"{maps}/d", {"metadata": {"labels": {LABEL: "other"}}})
        await api.patch(f"{maps}/d", {"data": {"mutation": "2"}})
        await api.patch(f"{maps}/d", {"metadata": {"labels": {LABEL: "d"}}})
        await api.patch(f"{maps}/d", {"data": {"mutation": "3"}})
        await api.delete(f"{maps}/d")
        assert await next_summary(watch) == ("ADDED", "d", None)
        assert await next_summary(watch) == ("MODIFIED", "d", "1")
        gone = await event(watch)
        assert gone["type"] == "DELETED"
        assert gone["object"]["metadata"]["labels"] == {LABEL: "d"}, "as it was when it last matched"
        assert gone["object"]["metadata"]["resourceVersion"] == left["metadata"]["resourceVersion"]
        rest = [("ADDED", "d", "2"), ("MODIFIED", "d", "3"), ("DELETED", "d", "3")]
        assert [await next_summary(watch) for _ in rest] == rest


async def test_watches_begun_at_any_event_tell_the_same_from_there_on(api: Api, namespace: str) -> None:
    maps = f"/api/v1/namespaces/{namespace}/configmaps"
    start = (await api.get(maps))["metadata"]["resourceVersion"]
    for number in range(10):
        await api.post(maps, config_map(f"m{number}"))
        await api.patch(f"{maps}/m{number}", {"data": {"mutation": "1"}})
        if number % 2:
            await api.delete(f"{maps}/m{number}")
    count = 25

    async def revisions(since: str, number: int) -> list[str]:
        async with api.rest.watch(f"{maps}?watch=1&resourceVersion={since}") as watch:
            return [(await event(watch))["object"]["metadata"]["resourceVersion"] for _ in range(number)]

    seen = await revisions(start, count)
    assert seen == sorted(seen, key=int)
    for index in range(0, count - 1, 4):
        assert await revisions(seen[index], count - 1 - index) == seen[index + 1 :]


async def test_a_list_comes_in_chunks_of_one_revision(api: Api, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/podtemplates"
    count = 50
    for number in range(count):
        await api.post(path, {"metadata": {"name": f"template-{number:04}"}, "template": template()})
    for limit in (1, 7, 17, 49, 50, 60):
        token, found, revision = "", 0, ""
        while True:
            page = await api.get(f"{path}?limit={limit}&continue={token}")
            assert len(page["items"]) <= limit
            for item in page["items"]:
                assert item["metadata"]["name"] == f"template-{found:04}"
                found += 1
            revision = revision or page["metadata"]["resourceVersion"]
            assert page["metadata"]["resourceVersion"] == revision
            token = page["metadata"].get("continue", "")
            if not token:
                assert not page["metadata"].get("remainingItemCount")
                break
            assert page["metadata"]["remainingItemCount"] == count - found
        assert found == count
    whole = await api.get(f"{path}?limit=60&resourceVersion=0")
    assert len(whole["items"]) == count
    assert "continue" not in whole["metadata"]


async def test_a_forgotten_list_can_be_continued_at_another_revision(
    api: Api, cluster: InProcessCluster, namespace: str
) -> None:
    path = f"/api/v1/namespaces/{namespace}/podtemplates"
    for number in range(40):
        await api.post(path, {"metadata": {"name": f"template-{number:04}"}, "template": template()})
    first = await api.get(f"{path}?limit=10")
    token = first["metadata"]["continue"]
    await api.post(path, {"metadata": {"name": "template-0040"}, "template": template()})
    store = cluster.members[0].store
    store._applied.state.compact(store.revision)  # as its budget would have it after an hour
    status = await api.get(f"{path}?limit=10&continue={token}", expected=410)
    assert status["reason"] == "Expired"
    assert status["code"] == 410
    inconsistent = status["metadata"]["continue"]
    assert inconsistent
    assert inconsistent != token
    second = await api.get(f"{path}?limit=10&continue={inconsistent}")
    assert [item["metadata"]["name"] for item in second["items"]] == [f"template-{n:04}" for n in range(10, 20)]
    assert second["metadata"]["remainingItemCount"] == 21
    assert second["metadata"]["resourceVersion"] != first["metadata"]["resourceVersion"]
    found, token = 20, second["metadata"]["continue"]
    while token:
        page = await api.get(f"{path}?limit=10&continue={token}")
        assert page["metadata"]["resourceVersion"] == second["metadata"]["resourceVersion"]
        for item in page["items"]:
            assert item["metadata"]["name"] == f"template-{found:04}"
            found += 1
        token = page["metadata"].get("continue", "")
        assert page["metadata"].get("remainingItemCount", 0) == 41 - found
    assert found == 41


async def test_tables_have_rows_of_as_many_cells_as_columns(api: Api, namespace: str) -> None:
    pods = f"/api/v1/namespaces/{namespace}/pods"
    await api.post(pods, unstarted_pod("pod-1"))
    old = TABLE.replace("v=v1;", "v=v1beta1;")
    for accept in (TABLE, old, f"{TABLE},{old},application/json"):
        table = await api.get(f"{pods}/pod-1", Accept=accept)
        assert table["kind"] == "Table"
        assert table["apiVersion"] == "meta.k8s.io/" + ("v1beta1" if accept == old else "v1")
        assert len(table["columnDefinitions"]) > 2
        assert table["columnDefinitions"][0]["name"] == "Name"
        (row,) = table["rows"]
        assert len(row["cells"]) == len(table["columnDefinitions"])
        assert row["cells"][0] == "pod-1"
        assert row["object"]["kind"] == "PartialObjectMetadata"
    templates = f"/api/v1/namespaces/{namespace}/podtemplates"
    for number in range(5):
        await api.post(templates, {"metadata": {"name": f"template-{number:04}"}, "template": template()})
    page = await api.get(f"{templates}?limit=2", Accept=TABLE)
    assert [row["cells"][0] for row in page["rows"]] == ["template-0000", "template-0001"]
    assert page["metadata"]["resourceVersion"]
    rest = await api.get(f"{templates}?continue={page['metadata']['continue']}", Accept=TABLE)
    assert rest["rows"][0]["cells"][0] == "template-0002"
    nodes = await api.get("/api/v1/nodes", Accept=TABLE)
    assert nodes["columnDefinitions"][0]["name"] == "Name"
    assert nodes["metadata"]["resourceVersion"]


async def test_what_has_no_metadata_has_no_table(api: Api) -> None:
    review = {
        "apiVersion": "authorization.k8s.io/v1",
        "kind": "SelfSubjectAccessReview",
        "spec": {"nonResourceAttributes": {"path": "/", "verb": "get"}},
    }
    path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
    status = await api.post(path, review, 406, Accept=TABLE)
    assert status["code"] == 406
    assert status["reason"] == "NotAcceptable"


async def test_a_negative_limit_is_no_limit(api: Api, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/podtemplates"
    for name in "ab":
        await api.post(path, {"metadata": {"name": name}, "template": template()})
    assert len((await api.get(f"{path}?limit=-1"))["items"]) == 2


async def test_a_scale_omits_zero_replicas(api: Api, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/replicationcontrollers"
    labelled = {**template(), "metadata": {"labels": {"a": "b"}}}
    await api.post(path, {"metadata": {"name": "a"}, "spec": {"replicas": 0, "template": labelled}})
    assert (await api.get(f"{path}/a/scale"))["spec"] == {}
