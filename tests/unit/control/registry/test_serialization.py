"""Built-in objects are sent with the null and empty fields that Kubernetes sends."""

from __future__ import annotations

import json
from typing import Any

from steersman_control.api.rest.serialized import SerializedObjects
from steersman_control.registry import IGNORE, JSON, REGISTRY, apply_patch
from steersman_control.registry.kinds.events import EVENTS
from tests.differential.serialization.skeletons import RECORDED, added_by_steersman, differing_fields, skeletons

STORED_KINDS = [resource for resource in REGISTRY.resources if not resource.virtual and not resource.is_custom]


def event(name: str = "a", **fields: Any) -> bytes:
    return json.dumps({"metadata": {"name": name}, "apiVersion": "v1", "kind": "Event", **fields}).encode()


def test_every_struct_has_the_empty_fields_that_a_real_api_server_sent() -> None:
    recorded = json.loads(RECORDED.read_text())
    ours = {field: value for resource in STORED_KINDS for field, value in added_by_steersman(resource).items()}
    assert len(recorded) > 150
    assert differing_fields({field: ours[field] for field in ours.keys() & recorded.keys()}, recorded) == []


def test_an_object_that_a_client_sends_back_unchanged_is_no_change() -> None:
    for resource in STORED_KINDS:
        *_, stored = skeletons(resource, "x")
        resource.normalize_and_default(stored, IGNORE)
        sent = SerializedObjects(1 << 20).whole(resource, json.dumps(stored).encode())
        returned, _ = resource.decode(sent)
        if "status" not in stored:
            returned.pop("status", None)
        assert returned == stored, resource.kind


def test_list_items_have_no_kind_but_their_references_do() -> None:
    reference = {"apiVersion": "v1", "kind": "Event"}
    serialized = SerializedObjects(1 << 20)
    (item,) = map(json.loads, serialized.items(EVENTS, [event(involvedObject=reference)]))
    assert item.keys().isdisjoint(("kind", "apiVersion"))
    assert (item["involvedObject"], item["lastTimestamp"], item["source"]) == (reference, None, {})
    assert json.loads(serialized.whole(EVENTS, event(involvedObject=reference))) == item | reference


def test_an_object_that_does_not_fit_its_schema_is_still_listed() -> None:
    (item,) = SerializedObjects(1 << 20).items(EVENTS, [event(series="text")])
    assert json.loads(item) == {"metadata": {"name": "a"}, "series": "text"}


def test_a_full_cache_serves_everything_and_makes_room_for_newer_objects() -> None:
    serialized = SerializedObjects(capacity=1000)
    old, new = [event(f"old-{index}") for index in range(100)], [event("new")]
    first = serialized.items(EVENTS, old)
    assert [json.loads(item)["metadata"]["name"] for item in first] == [f"old-{index}" for index in range(100)]
    assert serialized.items(EVENTS, new)[0] is serialized.items(EVENTS, new)[0]
    assert serialized.items(EVENTS, old)[0] is not first[0]


def test_a_get_caches_its_object_and_a_watch_event_does_not() -> None:
    serialized = SerializedObjects(1 << 20)
    sent = serialized.whole(EVENTS, event())
    assert not serialized.is_ready(EVENTS, event())
    assert serialized.whole(EVENTS, event(), cache=True) == sent
    assert serialized.is_ready(EVENTS, event())


def test_a_json_patch_sees_the_null_fields() -> None:
    time = "2026-01-01T00:00:00Z"
    patch = [
        {"op": "test", "path": "/lastTimestamp", "value": None},
        {"op": "replace", "path": "/lastTimestamp", "value": time},
    ]
    patched, _ = apply_patch(EVENTS, json.loads(event()), json.dumps(patch).encode(), JSON)
    assert patched["lastTimestamp"] == time
    assert "firstTimestamp" not in patched


def test_the_cache_drops_outdated_objects_long_before_it_is_full() -> None:
    serialized, current = SerializedObjects(64 << 20), event("current")
    (item,) = serialized.items(EVENTS, [current])
    for number in range(100):
        serialized.items(EVENTS, [event(f"outdated-{number}", message="x" * 10_000)])
    assert not serialized.is_ready(EVENTS, event("outdated-0", message="x" * 10_000))
    assert serialized.items(EVENTS, [current])[0] is item
