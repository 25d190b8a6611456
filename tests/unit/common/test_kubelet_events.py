from __future__ import annotations

from typing import Any

import msgspec

from steersman.clock import ManualClock
from steersman.types.core import Pod
from steersman_common.kubelet.events import EventRecorder

POD = Pod.from_dict({"metadata": {"name": "web", "namespace": "shop", "uid": "u"}, "spec": {"containers": []}})


def recorder() -> tuple[EventRecorder, list[dict[str, Any]], ManualClock]:
    sent: list[dict[str, Any]] = []
    clock = ManualClock()
    return EventRecorder("node-1", clock, lambda document: sent.append(msgspec.json.decode(document))), sent, clock


def test_the_same_event_again_raises_the_count_of_the_first() -> None:
    events, sent, clock = recorder()
    events.pod(POD, "BackOff", "again", warning=True)
    clock.advance(60)
    events.pod(POD, "BackOff", "again", warning=True)
    first, second = sent
    assert (first["metadata"], first["firstTimestamp"]) == (second["metadata"], second["firstTimestamp"])
    assert (first["count"], second["count"]) == (1, 2)
    assert second["lastTimestamp"] > second["firstTimestamp"]


def test_names_order_as_the_events_happened() -> None:
    events, sent, clock = recorder()
    for reason in ("Pulling", "Pulled", "Created"):
        events.pod(POD, reason, "of one moment")
    clock.advance(0.25)
    events.pod(POD, "Alarm", "later in the same second")
    names = [document["metadata"]["name"] for document in sent]
    assert len(set(names)) == 4
    assert names == sorted(names)


def test_a_lasting_warning_is_repeated_until_its_cause_is_gone() -> None:
    events, sent, _ = recorder()
    causes = {"port", "logind"}
    for cause in ("port", "logind", "port"):
        events.lasting("Problem", cause, lambda cause=cause: cause in causes)
    causes.remove("logind")
    events.repeat_lasting()
    assert [(event["message"], event["count"]) for event in sent] == [("port", 1), ("logind", 1), ("port", 2)]
