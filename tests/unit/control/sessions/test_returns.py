"""What the leader records when a lost node returns."""

from __future__ import annotations

import math

import msgspec
import pytest

from steersman.clock import rfc3339
from steersman.types import Event, Node
from steersman.v1.node_pb2 import Absence
from steersman_common.nodes import silences
from tests.unit.control.sessions.plane import Plane, running_plane

LONG_AGO = "2025-01-01T00:00:00Z"


def status(boot: str = "first", since: str = LONG_AGO) -> dict:
    return {
        "nodeInfo": {"bootID": boot},
        "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": since}],
    }


async def hello(plane: Plane, absence: Absence | None = None, **reported: str) -> Node:
    plane.heartbeats.beat("a")
    await plane.hello("a", msgspec.json.encode({"metadata": {}, "status": status(**reported)}), absence=absence)
    return await plane.client.get(Node, "a")


async def be_silent_for_40_s(plane: Plane) -> None:
    plane.clock.advance(10)
    lost = {"type": "Ready", "status": "Unknown", "lastTransitionTime": rfc3339(plane.clock.now())}
    await plane.client.patch(Node, "a", {"status": {"conditions": [lost]}}, subresource="status")
    await plane.caught_up()
    plane.clock.advance(30)


def causes(obj: Node | Event) -> list[tuple[str, int]]:
    return [(silence.cause, silence.seconds) for silence in silences.recorded(obj.metadata.annotations)]


@pytest.fixture
async def plane():
    async with running_plane() as running:
        await hello(running)
        yield running


@pytest.mark.parametrize(
    ("absence", "boot", "cause"),
    [
        pytest.param(Absence(restarted=True), "second", "reboot", id="reboot"),
        pytest.param(None, "second", "reboot", id="reboot of an old agent"),
        pytest.param(None, "first", "unknown", id="old agent"),
        pytest.param(Absence(restarted=True), "first", "agent-down", id="stopped agent"),
        pytest.param(Absence(restarted=True, disk_seconds=35), "first", "disk", id="start on a hung disk"),
        pytest.param(Absence(seconds=40, paused_seconds=38, disk_seconds=38), "first", "disk", id="blocked by disk"),
        pytest.param(Absence(seconds=40, paused_seconds=38), "first", "pause", id="pause"),
        pytest.param(Absence(seconds=2), "first", "pause", id="suspend that stops the clock"),
        pytest.param(Absence(seconds=40), "first", "network", id="cut"),
        pytest.param(Absence(seconds=40, paused_seconds=4), "first", "network", id="cut with a short stall"),
        pytest.param(Absence(seconds=40, disk_seconds=38), "first", "network", id="cut while a thread waits"),
        pytest.param(Absence(seconds=35, restarted=True), "first", "network", id="restart during a cut"),
        pytest.param(Absence(seconds=4000), "first", "network", id="cut after a control plane outage"),
        pytest.param(Absence(seconds=math.nan, disk_seconds=math.inf), "first", "unknown", id="invalid report"),
    ],
)
async def test_cause_and_duration(plane: Plane, absence: Absence | None, boot: str, cause: str) -> None:
    await be_silent_for_40_s(plane)
    assert causes(await hello(plane, absence, boot=boot)) == [(cause, 40)]


async def test_node_is_not_blamed_when_all_nodes_were_silent(plane: Plane) -> None:
    plane.heartbeats.beat("b")
    await be_silent_for_40_s(plane)
    assert causes(await hello(plane, Absence(seconds=40))) == [("control-plane", 40)]


async def test_control_plane_outage_and_agent_restart_write_nothing(plane: Plane) -> None:
    before = await plane.client.get(Node, "a")
    plane.clock.advance(600)
    assert await hello(plane, Absence(seconds=600)) == before
    assert await hello(plane, Absence(restarted=True), since=rfc3339(plane.clock.now())) == before


async def test_ready_dates_from_the_return_also_after_later_reports(plane: Plane) -> None:
    await be_silent_for_40_s(plane)
    await hello(plane)
    returned = rfc3339(plane.clock.now())
    plane.clock.advance(60)
    await plane.report("a", node_status_json=msgspec.json.encode(status()))
    assert (await plane.client.get(Node, "a")).condition("Ready").last_transition_time == returned


async def test_ready_dates_from_a_reboot_that_was_too_fast_to_be_noticed(plane: Plane) -> None:
    node = await hello(plane, boot="second")
    assert node.condition("Ready").last_transition_time == rfc3339(plane.clock.now())


async def test_delayed_report_does_not_hide_a_silence(plane: Plane) -> None:
    await be_silent_for_40_s(plane)
    await plane.report("a", node_status_json=msgspec.json.encode(status()))
    assert causes(await hello(plane, Absence(seconds=40))) == [("network", 40)]


async def test_node_and_its_pods_get_one_event_however_often_the_agent_reconnects(plane: Plane) -> None:
    pod = await plane.pod("here", "a")
    await plane.pod("elsewhere", "b")
    await be_silent_for_40_s(plane)
    for _ in range(3):
        node = await hello(plane, Absence(restarted=True), boot="second")
    await plane.events.flush()
    events = list(await plane.client.list(Event, "default"))
    about = [
        (event.involved_object.api_version, event.involved_object.kind, event.involved_object.uid) for event in events
    ]
    assert about == [("v1", "Node", node.uid), ("v1", "Pod", pod.uid)]
    assert [(event.count, causes(event)) for event in events] == [(1, [("reboot", 40)])] * 2


async def test_record_replaces_an_invalid_annotation_and_stays_bounded(plane: Plane) -> None:
    await plane.client.patch(Node, "a", {"metadata": {"annotations": {silences.ANNOTATION: "[{"}}})
    for _ in range(silences.MAX_KEPT + 1):
        await be_silent_for_40_s(plane)
        node = await hello(plane)
    assert len(msgspec.json.decode(node.metadata.annotations[silences.ANNOTATION])) == silences.MAX_KEPT
