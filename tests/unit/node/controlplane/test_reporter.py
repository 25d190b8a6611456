from __future__ import annotations

import asyncio
import re
from typing import Any

import pytest

from steersman.errors import ApiError
from steersman.v1 import node_pb2
from steersman_common.process.cancellation import cancel_all
from steersman_node.controlplane.credentials import JoinError, pinned, split_address
from steersman_node.controlplane.reporter import Observation, Reporter
from steersman_node.controlplane.session import Lease
from steersman_node.metrics import NodeMetrics


class Link:
    """A session that keeps what is sent."""

    def __init__(self) -> None:
        self.up = True
        self.sent: list[node_pb2.StatusReport] = []

    def send(self, message: node_pb2.AgentMessage) -> bool:
        if self.up:
            self.sent.append(message.status)
        return self.up


class Desk:
    def __init__(self, time: Any) -> None:
        self.time = time
        self.link = Link()
        self.states: dict[str, bytes] = {}
        self.confirmed: list[bytes] = []
        self.reporter = Reporter(self.link.send, NodeMetrics(), time.sleep, on_node_acknowledged=self.confirmed.append)
        self.tasks = [
            asyncio.ensure_future(self.reporter.run(self.observe)),
            asyncio.ensure_future(self.reporter.run_events()),
        ]

    def observe(self, uid: str) -> Observation | None:
        state = self.states.get(uid)
        return None if state is None else Observation("default", uid, uid, state, False, 1)

    def set(self, uid: str, state: bytes, urgent: bool = True) -> None:
        self.states[uid] = state
        self.reporter.changed(uid, urgent)

    def ack(self) -> None:
        self.reporter.acknowledged(node_pb2.StatusAck(sequence=self.link.sent[-1].sequence))


@pytest.fixture
async def desk(node: Any) -> Any:
    desk = Desk(node.time)
    yield desk
    for task in desk.tasks:
        task.cancel()
    await asyncio.gather(*desk.tasks, return_exceptions=True)


async def test_changes_of_one_moment_travel_together_each_pod_once(desk: Desk) -> None:
    for n in range(50):
        desk.set(f"p{n}", b"1")
        desk.set(f"p{n}", b"2")
    await desk.time.advance(0.02)
    (report,) = desk.link.sent
    assert len(report.pods) == 50
    assert {p.status_json for p in report.pods} == {b"2"}


async def test_a_reporter_that_is_cancelled_while_it_gathers_leaves_no_task(desk: Desk) -> None:
    await desk.time.advance(0.01)
    before = asyncio.all_tasks()
    desk.reporter.drivers_changed(node_pb2.CSIDrivers())
    await desk.time.advance(0.01)
    waiters = asyncio.all_tasks() - before
    await cancel_all(*desk.tasks)
    assert waiters
    assert all(waiter.done() for waiter in waiters)


async def test_one_report_is_under_way_at_a_time_and_the_next_holds_the_newest(desk: Desk) -> None:
    desk.set("p", b"1")
    await desk.time.advance(0.02)
    desk.set("p", b"2")
    desk.set("p", b"3")
    await desk.time.advance(1)
    assert len(desk.link.sent) == 1
    desk.ack()
    await desk.time.advance(0.3)
    assert [p.status_json for p in desk.link.sent[1].pods] == [b"3"]


async def test_a_pod_that_is_deleted_before_its_last_report_is_acknowledged_is_forgotten(desk: Desk) -> None:
    desk.set("deleted-pod", b"1")
    await desk.time.advance(0.02)
    desk.reporter.forget("deleted-pod")
    desk.ack()
    assert "deleted-pod" not in repr(vars(desk.reporter))


async def test_what_was_acknowledged_is_not_sent_again_until_a_new_session(desk: Desk) -> None:
    desk.set("p", b"1")
    await desk.time.advance(0.02)
    desk.ack()
    desk.set("p", b"1")
    await desk.time.advance(1)
    assert len(desk.link.sent) == 1
    desk.reporter.begin(["p"])
    await desk.time.advance(1)
    assert len(desk.link.sent) == 2


async def test_an_intermediate_state_is_not_reported_if_the_next_state_follows_soon(desk: Desk) -> None:
    desk.set("slow", b"creating", urgent=False)
    desk.set("quick", b"running")
    await desk.time.advance(0.5)
    desk.ack()
    desk.set("slow", b"running")
    await desk.time.advance(0.02)
    desk.ack()
    await desk.time.advance(5)
    assert [[pod.status_json for pod in report.pods] for report in desk.link.sent] == [[b"running"], [b"running"]]


async def test_an_intermediate_state_that_lasts_is_reported_however_often_pods_change(desk: Desk) -> None:
    for step in range(20):
        desk.set("slow", b"pulling %d" % step, urgent=False)
        desk.set("busy", b"%d" % step)
        await desk.time.advance(0.1)
        desk.ack()
    assert "slow" in {pod.uid for report in desk.link.sent for pod in report.pods}


async def test_the_reporter_is_not_idle_while_it_holds_a_state(desk: Desk) -> None:
    desk.set("p", b"first", urgent=False)
    assert not desk.reporter.is_idle()
    assert await deliver(desk) == ["first"]
    assert desk.reporter.is_idle()


async def test_without_a_session_nothing_is_lost(desk: Desk) -> None:
    desk.link.up = False
    desk.set("p", b"1")
    desk.reporter.event(b"{}")
    await desk.time.advance(2)
    desk.link.up = True
    desk.reporter.begin(["p"])
    await desk.time.advance(2)
    assert [len(r.pods) for r in desk.link.sent if r.pods] == [1]
    assert [list(r.events_json) for r in desk.link.sent if r.events_json] == [[b"{}"]]


def change(desk: Desk, kind: str, value: str) -> None:
    """Give the reporter a new value for one field of StatusReport."""
    {
        "pods": lambda: desk.set("p", value.encode()),
        "node_status_json": lambda: desk.reporter.node_changed(value.encode()),
        "events_json": lambda: desk.reporter.event(value.encode()),
        "csi_drivers": lambda: desk.reporter.drivers_changed(node_pb2.CSIDrivers(drivers=[{"name": value}])),
        "grown_claims": lambda: desk.reporter.expansion_changed(node_pb2.GrownClaim(uid="c", capacity=value)),
        "expansions": lambda: desk.reporter.expansion_changed(node_pb2.ClaimExpansion(uid="c", error=value)),
    }[kind]()


async def deliver(desk: Desk) -> list[str]:
    """Acknowledge reports until no more come. Return the values that they carried, in order."""
    values = []
    while True:
        await desk.time.advance(10)
        if not desk.link.sent:
            return values
        values += re.findall("first|second", str(desk.link.sent[-1]))
        desk.ack()
        desk.link.sent.clear()


KINDS = [field.name for field in node_pb2.StatusReport.DESCRIPTOR.fields if field.name != "sequence"]


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("values", [["first"], ["first", "second"]], ids=["one change", "two changes"])
@pytest.mark.parametrize("moment", ["before the change", "before sending", "before the acknowledgement", "twice"])
async def test_the_newest_value_arrives_whenever_the_session_ends(
    desk: Desk, kind: str, values: list[str], moment: str
) -> None:
    confirmed = desk.confirmed
    desk.link.up = moment != "before the change"
    change(desk, kind, values[0])
    await desk.time.advance(0.001 if moment == "before sending" else 2)
    if moment == "twice":
        desk.reporter.begin(list(desk.states))
        await desk.time.advance(2)
    desk.link.up = False
    desk.link.sent.clear()
    for value in values[1:]:
        change(desk, kind, value)
    await desk.time.advance(2)
    desk.link.up = True
    desk.reporter.begin(list(desk.states))
    assert await deliver(desk) == (values if kind == "events_json" else values[-1:])
    assert confirmed == ([values[-1].encode()] if kind == "node_status_json" else [])
    assert desk.reporter.is_idle()


@pytest.mark.parametrize("kind", [kind for kind in KINDS if kind != "events_json"])
async def test_a_report_that_a_full_store_refused_is_sent_again_after_a_pause(desk: Desk, kind: str) -> None:
    change(desk, kind, "first")
    await desk.time.advance(1)
    full = ApiError("InsufficientStorage", "the disk is full").to_proto()
    desk.reporter.acknowledged(node_pb2.StatusAck(sequence=desk.link.sent.pop().sequence, errors=[full]))
    await desk.time.advance(1)
    assert not desk.link.sent
    assert await deliver(desk) == ["first"]


async def test_a_refused_node_status_is_confirmed_only_after_it_was_sent_again(desk: Desk) -> None:
    confirmed = desk.confirmed
    change(desk, "node_status_json", "first")
    await desk.time.advance(1)
    denied = ApiError("Forbidden", "a webhook denied the request").to_proto()
    desk.reporter.acknowledged(node_pb2.StatusAck(sequence=desk.link.sent.pop().sequence, errors=[denied]))
    await desk.time.advance(1)
    assert (confirmed, desk.link.sent) == ([], [])
    assert await deliver(desk) == ["first"]
    assert confirmed == [b"first"]


def test_a_lease_counts_from_the_sending_of_what_was_acknowledged() -> None:
    lease = Lease(8.0, 0.0)
    lease.sent(1, 10.0)
    lease.sent(2, 11.0)
    lease.sent(3, 12.0)
    assert lease.confirm(2) == 11.0
    assert lease.acknowledged == 11.0
    assert lease.confirm(2) is None
    lease.forget()
    assert lease.confirm(3) is None
    assert lease.acknowledged == 11.0


def test_only_the_pinned_ca_is_trusted() -> None:
    with pytest.raises(JoinError, match="--ca-hash is wrong") as refused:
        pinned([b"other"], "sha256:" + "ab" * 32)
    assert refused.value.final
    assert split_address("[::1]:7443") == ("::1", 7443)
    with pytest.raises(ValueError, match="HOST:PORT"):
        split_address("nowhere")
