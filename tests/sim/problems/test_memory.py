"""A look at a namespace must not leave the leader with memory that grows with the namespace's Events."""

from __future__ import annotations

import gc
import weakref
from unittest import mock

import pytest

from steersman.types import Event
from steersman_control.insight.health import snapshot
from steersman_control.insight.why.cluster.view import View
from tests.sim.problems.recorded import simulated


@pytest.mark.parametrize("reader", [snapshot.Snapshot, View])
def test_a_look_frees_its_objects_without_the_cycle_collector(monkeypatch, reader):
    """The collector's full run is rare in a large member, and the objects of each look would pile up until then."""
    references = []
    initialize = reader.__init__

    def track(self, *arguments):
        initialize(self, *arguments)
        references.append(weakref.ref(self))

    @simulated
    async def play(world):
        await world.deploy("web")
        await world.pause(20)
        await world.deploy("web", "crashes")
        await world.deploy("broken", "crashes")
        await world.pause(120)
        assert await world.records()

    monkeypatch.setattr(reader, "__init__", track)
    gc.disable()
    try:
        play()
        alive = [reference() is not None for reference in references]
    finally:
        gc.enable()
    assert len(alive) > 2
    assert not any(alive[:-1])


@simulated
async def test_only_the_events_of_the_object_in_question_are_decoded(world):
    await world.deploy("web")
    await world.pause(10)
    first, second = await world.admin.list("pods", "default")
    await world.warn({"kind": "Pod", **first}, "FailedMount")
    resource = world.cluster.context.registry.find(api_version="v1", kind="Event")
    stored = world.store.present(resource.prefix).kvs
    objects = snapshot.Snapshot([(resource, stored)])
    with mock.patch.object(Event, "decode", wraps=Event.decode) as decode:
        events = objects.events(first["metadata"]["uid"], "default")
    assert "FailedMount" in {event.reason for event in events}
    assert {event.involved_object.name for event in events} == {first["metadata"]["name"]}
    assert decode.call_count == len(events) < len(stored)
    assert "FailedMount" not in {event.reason for event in objects.events(second["metadata"]["uid"], "default")}
    assert objects.reads == {("v1/Event", "default")}
