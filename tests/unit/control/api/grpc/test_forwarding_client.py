"""Many writes on one stream to the leader: each keeps its caller, its outcome, its deadline, and its certainty.

Both ends are the real ones; between them is a wire of queues.
"""

from __future__ import annotations

import asyncio

import grpc.aio
import msgspec
import pytest

from steersman import ApiError
from steersman.clock import SystemClock
from steersman.errors import Cause
from steersman.v1 import objects_pb2 as pb
from steersman_control.api.grpc import forwarding_client
from steersman_control.api.grpc.draining import Writes
from steersman_control.api.grpc.forwarding_client import FULL_BATCH_SIZE, BrokenError, ForwardingClient
from steersman_control.api.grpc.forwarding_server import ForwardingServicer
from steersman_control.ca.identity import AUTHENTICATED, MEMBERS, Caller
from tests.support.patience import PATIENCE_S

ALICE = Caller(
    "alice",
    frozenset((AUTHENTICATED, "painters")),
    request_id="1-2-3",
    uid="u-1",
    extra={"example.org/Ämter": ("a", "ü b")},
)


class Wire:
    """A channel, the call on it, and the context at its other end."""

    def __init__(self) -> None:
        self.calls: asyncio.Queue = asyncio.Queue()
        self.answers: asyncio.Queue = asyncio.Queue()
        self.connected = asyncio.Event()
        self.connected.set()
        self.sent = []

    def stream_stream(self, *_args, **_kwargs):
        return lambda: Call(self)

    async def read(self):
        return await self.calls.get()

    async def write(self, message):
        await self.answers.put(message)


class Call:
    def __init__(self, wire: Wire) -> None:
        self.wire = wire

    async def wait_for_connection(self):
        await self.wire.connected.wait()

    async def write(self, message):
        self.wire.sent.append(message)
        await self.wire.calls.put(message)

    async def read(self):
        return await self.wire.answers.get()

    def cancel(self):
        self.wire.calls.put_nowait(grpc.aio.EOF)


class Leader:
    """Handlers whose answers the tests give."""

    def __init__(self) -> None:
        self.callers = []
        self.go = asyncio.Event()
        self.go.set()

    async def create(self, request, caller):
        self.callers.append(caller)
        name = request.object.name
        if name == "slow":
            await self.go.wait()
        if name == "bad":
            raise ApiError("Invalid", "no", causes=[Cause("FieldValueInvalid", "too blue", "spec.colour")])
        if name == "broken":
            raise RuntimeError("secret details")
        return pb.WriteResponse(object=pb.Object(name=name), outcome=pb.WriteResponse.CREATED)

    update = apply = patch = delete = create


def servicer(leader: Leader) -> ForwardingServicer:
    return ForwardingServicer(leader, SystemClock(), Writes(SystemClock()))


def create(client: ForwardingClient, name: str, timeout: float = PATIENCE_S):
    request = pb.CreateRequest(object=pb.Object(name=name))
    return asyncio.ensure_future(client.call("Create", request, ALICE, timeout))


@pytest.fixture
async def ends():
    wire, leader = Wire(), Leader()
    service = servicer(leader)
    serving = asyncio.ensure_future(service.Carry(None, wire, Caller("system:member:b", frozenset((MEMBERS,)))))
    client = ForwardingClient(wire)
    yield wire, leader, service, serving, client
    await client.close()
    await serving


async def test_each_write_has_its_own_outcome_and_caller(ends):
    _, leader, _, _, client = ends
    good, bad, broken = await asyncio.gather(
        *(create(client, name) for name in ("good", "bad", "broken")), return_exceptions=True
    )
    assert good.object.name == "good"
    assert (bad.reason, bad.causes[0].field) == ("Invalid", "spec.colour")
    assert broken.reason == "InternalError"
    assert "secret" not in str(broken)
    forwarded = msgspec.structs.replace(ALICE, via="system:member:b")
    assert leader.callers == [forwarded] * 3


async def test_what_comes_together_travels_together_and_a_slow_write_holds_up_none(ends):
    wire, leader, _, _, client = ends
    leader.go.clear()
    slow, *rest = (create(client, name) for name in ("slow", "a", "b", "c"))
    assert [answer.object.name for answer in await asyncio.gather(*rest)] == ["a", "b", "c"]
    assert len(wire.sent) == 1
    assert not slow.done()
    leader.go.set()
    assert (await slow).object.name == "slow"


async def test_while_the_leader_works_anyway_writes_wait_a_moment_for_company(ends, monkeypatch):
    monkeypatch.setattr(forwarding_client, "PACE_S", 3600)
    wire, leader, _, _, client = ends
    for name in ("a", "b", "c"):
        assert (await create(client, name)).object.name == name
    assert [len(message.calls) for message in wire.sent] == [1, 1, 1]  # alone: each leaves at once
    leader.go.clear()
    first = create(client, "slow")
    while len(wire.sent) < 4:
        await asyncio.sleep(0)
    later = []
    for number in range(FULL_BATCH_SIZE):
        later.append(create(client, str(number)))
        await asyncio.sleep(0)
        await asyncio.sleep(0)
    await asyncio.gather(*later)
    assert [len(message.calls) for message in wire.sent[4:]] == [FULL_BATCH_SIZE]
    leader.go.set()
    await first


async def test_a_write_that_outlasts_its_deadline_is_reported_as_uncertain(ends):
    _, leader, _, _, client = ends
    leader.go.clear()
    with pytest.raises(ApiError, match="may or may not have completed") as late:
        await create(client, "slow", timeout=0.01)
    assert late.value.reason == "Timeout"
    assert (await create(client, "next")).object.name == "next"


async def test_a_broken_stream_reports_what_was_certainly_not_sent():
    wire = Wire()
    wire.connected.clear()
    client = ForwardingClient(wire)
    unsent = create(client, "a")
    await asyncio.sleep(0)
    await client.close()
    with pytest.raises(BrokenError) as never:
        await unsent
    assert never.value.never_sent
    assert client.broken

    wire = Wire()
    client = ForwardingClient(wire)
    sent = create(client, "b")
    await wire.calls.get()
    wire.answers.put_nowait(grpc.aio.EOF)
    with pytest.raises(BrokenError) as broken:
        await sent
    assert not broken.value.never_sent
    with pytest.raises(BrokenError) as later:
        await create(client, "c")
    assert later.value.never_sent


async def test_a_retiring_carrier_waits_for_the_former_leaders_last_answers(ends, monkeypatch):
    monkeypatch.setattr(forwarding_client, "LINGER_S", PATIENCE_S)
    _, leader, _, _, client = ends
    leader.go.clear()
    under_way = create(client, "slow")
    await asyncio.sleep(0)
    while not leader.callers:
        await asyncio.sleep(0)
    retired = asyncio.ensure_future(client.retire())
    await asyncio.sleep(0)
    assert client.broken
    leader.go.set()
    assert (await under_way).object.name == "slow"
    await retired


async def test_only_repeatable_calls_stop_waiting_for_a_silent_former_leader(ends, monkeypatch):
    monkeypatch.setattr(forwarding_client, "SILENCE_S", 0)
    monkeypatch.setattr(forwarding_client, "LINGER_S", PATIENCE_S)
    _, leader, _, _, client = ends
    leader.go.clear()
    once = create(client, "slow")
    request = pb.CreateRequest(object=pb.Object(name="slow"))
    repeatable = asyncio.ensure_future(client.call("Create", request, ALICE, PATIENCE_S, repeatable=True))
    while len(leader.callers) < 2:
        await asyncio.sleep(0)
    retired = asyncio.ensure_future(client.retire())
    with pytest.raises(BrokenError) as broken:
        await repeatable
    assert not broken.value.never_sent
    leader.go.set()
    assert (await once).object.name == "slow"
    await retired


async def test_a_member_that_stops_answers_what_it_has_begun(ends):
    _, leader, service, serving, client = ends
    leader.go.clear()
    under_way = create(client, "slow")
    while not leader.callers:
        await asyncio.sleep(0)
    service.close()
    leader.go.set()
    assert (await under_way).object.name == "slow"
    await serving


@pytest.mark.parametrize("peer", [Caller("mallory", frozenset((AUTHENTICATED,)))])
async def test_only_members_may_speak_for_others(peer):
    with pytest.raises(ApiError, match='"mallory" cannot forward requests'):
        await servicer(Leader()).Carry(None, Wire(), peer)
