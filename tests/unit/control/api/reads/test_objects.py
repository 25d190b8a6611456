"""Gets and lists: bytes as stored, one revision per list, linearizable."""

from __future__ import annotations

import msgspec
import pytest

from steersman import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_control.api.reads import paging


async def test_a_get_hands_on_the_stored_bytes(api):
    await api.config_map("a")
    stored = await api.store.get("/core/configmaps/default/a")
    answer = await api.handlers.get(
        pb.GetRequest(type=pb.Type(kind="ConfigMap"), namespace="default", name="a"), api.admin
    )
    assert answer.object.json == stored.value
    assert answer.object.revision == stored.mod_revision
    assert (answer.object.namespace, answer.object.name) == ("default", "a")
    assert f'"uid":"{answer.object.uid}"'.encode() in stored.value


async def test_an_old_revision_shows_the_old_state(api):
    await api.config_map("a")
    before = api.store.revision
    await api.client.patch("configmaps", "a", {"data": {"k": "v"}})
    assert "data" not in await api.client.get("configmaps", "a", revision=before)
    assert (await api.client.get("configmaps", "a"))["data"] == {"k": "v"}


async def test_pages_show_the_revision_of_the_first(api):
    for number in range(5):
        await api.config_map(f"c{number}")
    first = await api.client.list("configmaps", limit=2)
    await api.config_map("c01")
    await api.client.delete("configmaps", "c4")
    second = await api.client.list("configmaps", limit=2, continue_token=first.continue_token)
    third = await api.client.list("configmaps", limit=2, continue_token=second.continue_token)
    names = [item["metadata"]["name"] for page in (first, second, third) for item in page]
    assert names == ["c0", "c1", "c2", "c3", "c4"]
    assert first.revision == second.revision == third.revision
    assert third.continue_token == ""


async def test_the_first_page_reports_how_many_remain(api):
    for number in range(5):
        await api.config_map(f"c{number}")
    page = await api.handlers.list(pb.ListRequest(type=pb.Type(kind="ConfigMap"), limit=2), api.admin)
    assert page.remaining == 3


async def test_a_list_whose_revision_is_compacted_must_start_again(api):
    for number in range(3):
        await api.config_map(f"c{number}")
    page = await api.client.list("configmaps", limit=1)
    for number in range(3):
        await api.client.patch("configmaps", f"c{number}", {"data": {"k": "v"}})
    api.store.compact(api.store.revision - 1)
    with pytest.raises(ApiError) as refused:
        await api.client.list("configmaps", limit=1, continue_token=page.continue_token)
    assert (refused.value.code, refused.value.reason) == (410, "Expired")
    assert f"revisions {api.store.revision} and newer are available" in refused.value.message


async def test_a_list_is_gone_on_with_for_minutes_not_for_an_hour(api):
    for name in "abc":
        await api.config_map(name)
    page = await api.client.list("configmaps", limit=1)
    api.clock.advance(paging.TOKEN_LIFETIME_S)
    again = await api.client.list("configmaps", limit=1, continue_token=page.continue_token)
    api.clock.advance(1)
    with pytest.raises(ApiError, match="the list was started 301 s ago"):
        await api.client.list("configmaps", limit=1, continue_token=again.continue_token)


@pytest.mark.parametrize("token", ["!", "bm9uc2Vuc2U", paging.encode(0, "x"), "WzIsNSwieCJd"])
async def test_a_token_that_is_not_ours_is_a_bad_request(api, token):
    with pytest.raises(ApiError) as refused:
        await api.client.list("configmaps", continue_token=token)
    assert refused.value.code == 400


@pytest.mark.parametrize(
    ("labels", "fields", "names"),
    [
        ("app=web", "", ["a", "b"]),
        ("app=web,tier!=db", "", ["a"]),
        ("app in (web,api)", "", ["a", "b", "c"]),
        ("!app", "", ["d"]),
        ("", "metadata.name=c", ["c"]),
        ("app=web", "metadata.name!=a", ["b"]),
        ("", "spec.nodeName=node-1", ["a", "c"]),
        ("app=web", "spec.nodeName=node-1", ["a"]),
        ("", "status.phase=Running", []),
    ],
)
async def test_selectors_select(api, labels, fields, names):
    await api.pod("a", "node-1", app="web")
    await api.pod("b", app="web", tier="db")
    await api.pod("c", "node-1", app="api")
    await api.pod("d")
    found = await api.client.list("pods", labels=labels, fields=fields)
    assert [item["metadata"]["name"] for item in found] == names
    limited = await api.client.list("pods", labels=labels, fields=fields, limit=1)
    assert [item["metadata"]["name"] for item in limited] == names[:1]


async def test_selectors_select_the_same_in_the_past(api):
    await api.pod("a", app="web")
    before = api.store.revision
    await api.client.patch("pods", "a", {"metadata": {"labels": {"app": "api"}}})
    assert len(await api.client.list("pods", labels="app=web", revision=before)) == 1
    assert len(await api.client.list("pods", labels="app=web")) == 0


async def test_a_table_is_made_by_the_server(api):
    await api.pod("a")
    table = await api.client.table(pb.ListRequest(type=pb.Type(resource="po")))
    assert table["columnDefinitions"][0]["name"] == "Name"
    assert table["rows"][0]["cells"][0] == "a"


async def test_without_a_leader_only_stale_reads_are_answered(api):
    await api.config_map("a")
    api.store.lead("")
    with pytest.raises(ApiError) as refused:
        await api.client.list("configmaps")
    assert refused.value.reason == "ServiceUnavailable"
    assert refused.value.retry_after > 0
    assert len(await api.client.list("configmaps", stale_ok=True)) == 1


async def test_a_scale_has_a_table_of_its_own(api):
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    spec = {"replicas": 3, "selector": {"matchLabels": {"a": "b"}}, "template": template}
    await api.client.create({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec})
    request = pb.GetRequest(
        type=pb.Type(kind="Deployment"), namespace="default", name="web", subresource="scale", as_table=True
    )
    table = msgspec.json.decode((await api.handlers.get(request, api.admin)).object.json)
    assert [column["name"] for column in table["columnDefinitions"]] == ["Name", "Desired", "Available", "Age"]
    assert table["rows"][0]["cells"][:3] == ["web", 3, 0]


@pytest.mark.parametrize("selectors", [{"labels": "app=web"}, {"labels": "app"}, {"fields": "metadata.name=p17"}])
async def test_a_page_by_selector_reads_no_more_than_it_shows(api, monkeypatch, selectors):
    for number in range(20):
        await api.pod(f"p{number}", app="web")
    read, peek = [], api.store.peek
    monkeypatch.setattr(api.store, "peek", lambda key: read.append(key) or peek(key))
    monkeypatch.setattr(api.store, "range", None)
    assert len(await api.client.list("pods", "", limit=1, **selectors)) == 1
    assert 1 <= len(read) <= 2


@pytest.mark.parametrize("changing", [False, True])
async def test_pages_by_selector_show_each_match_once(api, changing):
    for number in range(10):
        await api.pod(f"p{number}", app="web", third=str(number % 3))
    request, names = pb.ListRequest(type=pb.Type(kind="Pod"), label_selector="app=web,third!=1", limit=2), []
    while not names or request.continue_token:
        page = await api.handlers.list(request, api.admin)
        names += [pod["metadata"]["name"] for pod in msgspec.json.decode(page.items)]
        request.continue_token = page.continue_token
        if changing:
            await api.pod(f"q{len(names)}", app="web")
    assert names == ["p0", "p2", "p3", "p5", "p6", "p8", "p9"]
