"""Watches over HTTPS."""

from __future__ import annotations

import asyncio
import json
import ssl
from contextlib import suppress
from typing import Any

import pytest

from tests.support.patience import PATIENCE_S

TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json"
METADATA = "application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io,application/json"
NOW = "watch=true&labelSelector=w"
INITIAL = "sendInitialEvents=true&resourceVersionMatch=NotOlderThan"


def config_map(name: str) -> dict[str, Any]:
    return {"metadata": {"name": name, "labels": {"w": "1"}}, "data": {"key": "value"}}


async def test_events_come_in_order_with_whole_objects(rest: Any, place: str) -> None:
    path = f"{place}/configmaps"
    await rest.made(path, config_map("before"))
    async with rest.watch(f"{path}?{NOW}") as watch:
        assert await watch.next_summary() == ("ADDED", "before")
        await rest.made(path, config_map("a"))
        assert await watch.next_summary() == ("ADDED", "a")
        body = {"data": {"key": "2"}}
        await rest.ask("PATCH", f"{path}/a", body, Content_Type="application/merge-patch+json")
        event = await watch.next()
        assert (event["type"], event["object"]["data"], event["object"]["kind"]) == (
            "MODIFIED",
            {"key": "2"},
            "ConfigMap",
        )
        await rest.ask("DELETE", f"{path}/a")
        gone = await watch.next()
        assert gone["type"] == "DELETED"
        assert int(gone["object"]["metadata"]["resourceVersion"]) > int(event["object"]["metadata"]["resourceVersion"])


async def test_a_watch_goes_on_after_a_revision(rest: Any, place: str) -> None:
    path = f"{place}/configmaps"
    first = await rest.made(path, config_map("a"))
    await rest.made(path, config_map("b"))
    async with rest.watch(f"{path}?{NOW}&resourceVersion={first['metadata']['resourceVersion']}") as watch:
        assert await watch.next_summary() == ("ADDED", "b")
    name = path.replace("/api/v1/", "/api/v1/watch/")
    async with rest.watch(f"{name}/b") as watch:  # the old way, of one object
        assert await watch.next_summary() == ("ADDED", "b")
    async with rest.watch(f"{path}?watch=1&fieldSelector=metadata.name%3Db") as watch:
        assert await watch.next_summary() == ("ADDED", "b")


async def test_initial_events_end_with_a_bookmark_that_says_so(rest: Any, place: str) -> None:
    path = f"{place}/configmaps"
    await rest.made(path, config_map("a"))
    async with rest.watch(f"{path}?{NOW}&{INITIAL}&allowWatchBookmarks=true") as watch:
        assert await watch.next_summary() == ("ADDED", "a")
        end = await watch.next()
        assert (end["type"], end["object"]["kind"]) == ("BOOKMARK", "ConfigMap")
        assert end["object"]["metadata"]["annotations"] == {"k8s.io/initial-events-end": "true"}
        revision = end["object"]["metadata"]["resourceVersion"]
    without = f"{path}?{NOW}&sendInitialEvents=false&resourceVersionMatch=NotOlderThan&resourceVersion={revision}"
    async with rest.watch(without) as watch:
        await rest.made(path, config_map("b"))
        assert await watch.next_summary() == ("ADDED", "b")


async def test_a_list_by_a_watch_can_be_a_table(rest: Any, place: str) -> None:
    await rest.made(f"{place}/configmaps", config_map("a"))
    async with rest.watch(f"{place}/configmaps?{NOW}&allowWatchBookmarks=true&{INITIAL}", Accept=TABLE) as watch:
        added, end = await watch.next(), await watch.next()
    assert added["object"]["rows"][0]["cells"][0] == "a"
    (row,) = end["object"]["rows"]
    assert (end["type"], row["object"]["metadata"]["annotations"]) == (
        "BOOKMARK",
        {"k8s.io/initial-events-end": "true"},
    )


@pytest.mark.release
@pytest.mark.parametrize("protocols", [(), ("base64.binary.k8s.io",)])
async def test_browsers_watch_by_websocket(rest: Any, place: str, protocols: tuple[str, ...]) -> None:
    path = f"{place}/configmaps"
    await rest.made(path, config_map("a"))
    async with (
        asyncio.timeout(PATIENCE_S),
        rest.session.ws_connect(f"{rest.base}{path}?{NOW}&timeoutSeconds=2", protocols=protocols) as watch,
    ):
        assert watch.protocol == (protocols[0] if protocols else None)
        events = [await watch.receive_json()]
        await rest.made(path, config_map("b"))
        events += [json.loads(message.data) async for message in watch]
    assert [(event["type"], event["object"]["metadata"]["name"]) for event in events] == [
        ("ADDED", "a"),
        ("ADDED", "b"),
    ]


async def test_a_watch_ends_when_its_time_is_up(rest: Any, place: str) -> None:
    async with asyncio.timeout(PATIENCE_S), rest.watch(f"{place}/configmaps?{NOW}&timeoutSeconds=1") as watch:
        assert await watch.next() is None


async def test_a_watch_in_the_shape_of_tables(rest: Any, place: str) -> None:
    path = f"{place}/configmaps"
    await rest.made(path, config_map("a"))
    async with rest.watch(f"{path}?{NOW}", Accept=TABLE) as watch:
        first = await watch.next()
        assert (first["type"], first["object"]["kind"]) == ("ADDED", "Table")
        assert first["object"]["columnDefinitions"][0]["name"] == "Name"
        await rest.made(path, config_map("b"))
        second = await watch.next()
        assert second["object"]["rows"][0]["cells"][0] == "b"
        assert second["object"]["columnDefinitions"] is None
    async with rest.watch(f"{path}?{NOW}", Accept=METADATA) as watch:
        event = await watch.next()
        assert (event["object"]["kind"], "data" in event["object"]) == ("PartialObjectMetadata", False)


async def test_a_forgotten_revision_is_reported_as_gone(rest: Any, cluster: Any, place: str) -> None:
    path = f"{place}/configmaps"
    await rest.made(path, config_map("a"))
    page = (await rest.get(f"{path}?limit=1")).json
    for number in range(3):
        await rest.made(path, config_map(f"b{number}"))
    store = cluster.members[0].store
    store._applied.state.compact(store.revision)  # as its budget would have it after an hour
    async with rest.watch(f"{path}?{NOW}&resourceVersion={page['metadata']['resourceVersion']}") as watch:
        event = await watch.next()
        assert (event["type"], event["object"]["code"], event["object"]["reason"]) == ("ERROR", 410, "Expired")
        assert await watch.next() is None
    token = page["metadata"]["continue"]
    late = await rest.get(f"{path}?limit=1&continue={token}")
    assert (late.status, late.json["reason"]) == (410, "Expired")
    exact = f"{path}?resourceVersion={page['metadata']['resourceVersion']}&resourceVersionMatch=Exact"
    assert (await rest.get(exact)).status == 410


async def test_a_future_revision_is_refused(rest: Any, place: str) -> None:
    answer = await rest.get(f"{place}/configmaps?watch=1&resourceVersion=99999999")
    assert (answer.status, answer.json["reason"]) == (504, "Timeout")


@pytest.mark.release
async def test_a_client_that_takes_nothing_holds_nobody_up(rest: Any, cluster: Any, place: str) -> None:
    path = f"{place}/configmaps"
    reader, writer = await asyncio.open_connection("127.0.0.1", rest.port, ssl=rest.tls, limit=1 << 10)
    writer.write(f"GET {path}?watch=1 HTTP/1.1\r\nHost: x\r\n\r\n".encode())
    await reader.readuntil(b"\r\n\r\n")
    big = "v" * (500 << 10)
    for number in range(40):  # 20 MB: more than sockets and buffers hold
        await rest.made(path, {"metadata": {"name": f"big{number}"}, "data": {"k": big}})
    transports = [c.transport for c in cluster.members[0].servers.rest._server.connections if c.transport is not None]
    assert max(t.get_write_buffer_size() for t in transports) < 4 << 20
    writer.transport.abort()
    with suppress(ConnectionError, ssl.SSLError):
        await writer.wait_closed()


async def test_a_client_that_goes_away_leaves_no_watch_behind(rest: Any, cluster: Any, place: str) -> None:
    from steersman_control.transport import metrics

    async def open_watches(count: int) -> None:
        async with asyncio.timeout(PATIENCE_S):
            while metrics.STREAMS.labels("watch")._value.get() != count:
                await asyncio.sleep(0.01)

    await open_watches(0)  # those of earlier tests
    async with rest.watch(f"{place}/configmaps?{NOW}"):
        await open_watches(1)
    await open_watches(0)


async def test_watchers_side_by_side_get_each_what_it_asked_for(rest: Any, place: str) -> None:
    path = f"{place}/configmaps"
    async with (
        rest.watch(f"{path}?{NOW}") as one,
        rest.watch(f"{path}?{NOW}") as same,
        rest.watch(f"{path}?{NOW}&fieldSelector=metadata.name%3Db") as other,
    ):
        await rest.made(path, config_map("a"))
        await rest.made(path, config_map("b"))
        for watch in (one, same):
            assert [await watch.next_summary(), await watch.next_summary()] == [("ADDED", "a"), ("ADDED", "b")]
        assert await other.next_summary() == ("ADDED", "b")
