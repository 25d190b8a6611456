"""A snapshot decodes an object once, however many rules read it."""

import json
from types import SimpleNamespace
from unittest.mock import Mock

from steersman.types import Event
from steersman_control.insight.health.snapshot import Snapshot
from tests.unit.control.insight.why.world import REGISTRY


def test_the_events_of_a_pod_are_decoded_once(monkeypatch):
    resource = REGISTRY.find(api_version="v1", kind="Event")
    event = {"metadata": {"name": "pulled"}, "involvedObject": {"uid": "web"}, "reason": "Pulled"}
    snapshot = Snapshot([(resource, [SimpleNamespace(key=resource.key("default", "pulled"), value=json.dumps(event))])])
    decode = Mock(wraps=Event.decode)
    monkeypatch.setattr(Event, "decode", decode)

    for _ in range(2):
        snapshot.reads = set()
        assert [each.reason for each in snapshot.events("web", "default")] == ["Pulled"]
        assert snapshot.reads == {("v1/Event", "default")}

    assert decode.call_count == 1
