"""Events are recorded and read in either group; the newer one asks for more."""

from __future__ import annotations

from typing import Any

import pytest

from steersman.errors import ApiError
from steersman_control.registry import prepare_create
from steersman_control.registry.kinds.events import from_core, to_core

TIME = "2026-03-01T12:00:00.000000Z"
NEW: dict[str, Any] = {
    "apiVersion": "events.k8s.io/v1",
    "kind": "Event",
    "metadata": {"name": "e", "namespace": "ka"},
    "eventTime": TIME,
    "reportingController": "example.com/c",
    "reportingInstance": "c-1",
    "action": "Look",
    "reason": "Seen",
    "type": "Normal",
    "note": "a sentence",
    "regarding": {"kind": "Pod", "name": "a", "namespace": "ka", "apiVersion": "v1"},
}


def test_the_groups_name_the_same_fields() -> None:
    core = to_core(dict(NEW))
    assert (core["involvedObject"], core["message"], core["reportingComponent"]) == (
        NEW["regarding"],
        NEW["note"],
        NEW["reportingController"],
    )
    assert from_core(core) == NEW
    plain = from_core({"metadata": {}, "involvedObject": {"name": "a"}, "count": 2})
    assert (plain["deprecatedCount"], plain["eventTime"]) == (2, None)


@pytest.mark.parametrize(
    ("field", "value", "fault"),
    [
        ("eventTime", None, ("eventTime", "Required")),
        ("reportingController", None, ("reportingController", "Required")),
        ("action", None, ("action", "Required")),
        ("reason", "r" * 129, ("reason", "Invalid")),
        ("type", "Loud", ("type", "Invalid")),
        ("note", "n" * 1025, ("note", "Invalid")),
        ("deprecatedCount", 1, ("deprecatedCount", "Invalid")),
        ("metadata", {"name": "a:b", "namespace": "ka"}, ("metadata.name", "Invalid")),
    ],
)
def test_a_new_event_says_who_saw_what_and_when(client: Any, field: str, value: Any, fault: tuple[str, str]) -> None:
    document = {**NEW, field: value}
    if value is None:
        del document[field]
    resource, decoded, _ = client.decode(document)
    with pytest.raises(ApiError) as refused:
        prepare_create(resource, decoded, client.context)
    assert fault in {(cause.field, cause.reason.removeprefix("FieldValue")) for cause in refused.value.causes}


def test_an_event_of_the_old_style_needs_none_of_it(client: Any) -> None:
    client.create(
        {
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {"name": "e"},
            "involvedObject": {"kind": "Pod", "name": "a", "namespace": "ka"},
            "reason": "Seen",
        }
    )
