"""Clients that take nothing but protobuf, as some of Go's do."""

from __future__ import annotations

import json
from typing import Any

from steersman_control.api.rest.protobuf import to_json
from steersman_control.api.rest.protobuf.wire import fields
from tests.integration.served import config_map

PROTOBUF = "application/vnd.kubernetes.protobuf"


def read(answer: Any) -> Any:
    assert answer.headers["Content-Type"] == PROTOBUF
    return json.loads(to_json(answer.body))


async def test_everything_is_answered_in_protobuf_if_nothing_else_is_taken(rest: Any, place: str) -> None:
    made = read(await rest.ask("POST", f"{place}/configmaps", config_map("a"), Accept=PROTOBUF))
    assert (made["kind"], made["metadata"]["name"]) == ("ConfigMap", "a")
    listed = read(await rest.get(f"{place}/configmaps?fieldSelector=metadata.name%3Da", Accept=PROTOBUF))
    assert (listed["kind"], listed["items"][0]["metadata"]["uid"]) == ("ConfigMapList", made["metadata"]["uid"])
    lost = await rest.get(f"{place}/configmaps/b", Accept=PROTOBUF)
    assert (lost.status, read(lost)["reason"]) == (404, "NotFound")
    assert "apps" in [group["name"] for group in read(await rest.get("/apis", Accept=PROTOBUF))["groups"]]
    watched = await rest.get(f"{place}/configmaps?watch=true&timeoutSeconds=1", Accept=f"{PROTOBUF};stream=watch")
    assert watched.headers["Content-Type"] == f"{PROTOBUF};stream=watch"
    size = int.from_bytes(watched.body[:4], "big")
    event = dict(fields(watched.body[4 : 4 + size]))
    assert event[1] == b"ADDED"
    assert json.loads(to_json(dict(fields(event[2]))[1]))["kind"] == "ConfigMap"


async def test_events_are_selected_by_who_reported_them(rest: Any, place: str) -> None:
    namespace = place.rpartition("/")[2]
    about = {"involvedObject": {"kind": "Pod", "name": "p", "namespace": namespace}, "reason": "R", "message": "m"}
    await rest.made(f"{place}/events", {"metadata": {"name": "old"}, **about, "source": {"component": "one"}})
    await rest.made(f"{place}/events", {"metadata": {"name": "new"}, **about, "reportingComponent": "two"})
    for source, name in (("one", "old"), ("two", "new")):
        found = (await rest.get(f"{place}/events?fieldSelector=source%3D{source}")).json["items"]
        assert [one["metadata"]["name"] for one in found] == [name]


async def test_health_and_times_are_reported_as_objectives_want_them(rest: Any) -> None:
    assert b'kubernetes_healthcheck{name="ping",type="livez"} 1.0' in (await rest.get("/metrics/slis")).body
    assert b"apiserver_request_sli_duration_seconds_bucket{" in (await rest.get("/metrics")).body
