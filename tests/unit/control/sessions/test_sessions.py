"""An agent's session, from its Hello on."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import grpc.aio
import msgspec
import pytest

from steersman.clock import SystemClock
from steersman.errors import ApiError
from steersman.types import Node
from steersman.v1 import node_pb2
from steersman_control.sessions.sessions import Sessions, hello_of
from tests.unit.control.sessions.plane import Agent, Plane, coordinator, running_plane, sessions


@pytest.fixture
async def plane() -> AsyncIterator[Plane]:
    async with running_plane() as plane:
        yield plane


class Call:
    """An agent's side of a session that says Hello once."""

    def __init__(self, node: str, document: bytes) -> None:
        self.incoming: list[Any] = [
            node_pb2.AgentMessage(hello=node_pb2.Hello(node_name=node, node_json=document)),
            grpc.aio.EOF,
        ]
        self.written: list[node_pb2.GatewayMessage] = []

    async def read(self) -> Any:
        return self.incoming.pop(0)

    async def write(self, message: node_pb2.GatewayMessage) -> None:
        self.written.append(message)


async def begin(held: Sessions, call: Call) -> None:
    """A session of node-1, to its end."""
    await held.serve("node-1", await hello_of(call), call)


@pytest.mark.parametrize(
    "document",
    [
        b"",
        b"[]",
        b"{}",
        b'{"metadata": {"labels": []}}',
        b'{"metadata": {"labels": {"a": 1}}}',
        b'{"metadata": {}, "status": []}',
        b'{"metadata": {}, "status": {"a":' + b'{"a":' * 100_000,
    ],
)
async def test_a_hello_that_makes_no_sense_is_refused(plane: Plane, document: bytes) -> None:
    with pytest.raises(ApiError) as refused:
        await begin(sessions(plane), Call("node-1", document))
    assert refused.value.reason == "BadRequest"


async def test_an_agent_does_not_set_the_labels_that_are_to_keep_pods_off_it(plane: Plane) -> None:
    labels = {"node-restriction.kubernetes.io/trusted": "yes"}
    with pytest.raises(ApiError, match="only administrators may set labels"):
        await begin(sessions(plane), Call("node-1", msgspec.json.encode({"metadata": {"labels": labels}})))
    call = Call("node-1", b'{"metadata": {"labels": {"disk": "ssd"}}}')
    await begin(sessions(plane), call)
    assert call.written[0].welcome.pod_cidr
    assert (await plane.client.get(Node, "node-1")).metadata.labels == {"disk": "ssd"}


async def test_an_agent_gets_no_role_label_but_keeps_the_one_that_it_has(plane: Plane) -> None:
    existing = {"node-role.kubernetes.io/edge": ""}
    await plane.client.create({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node-1", "labels": existing}})
    labels = {"node-role.kubernetes.io/edge": "changed", "node-role.kubernetes.io/control-plane": "", "disk": "ssd"}
    call = Call("node-1", msgspec.json.encode({"metadata": {"labels": labels}}))
    await begin(sessions(plane), call)
    assert call.written[0].welcome.pod_cidr
    assert (await plane.client.get(Node, "node-1")).metadata.labels == {**existing, "disk": "ssd"}


async def test_no_session_begins_after_the_end_of_the_leadership_that_it_was_asked_of(plane: Plane) -> None:
    """Else the agent would go on with a member that does not lead, and its node count as lost."""
    leader = coordinator(plane)
    held, get = sessions(plane, leader), plane.client.get

    async def deposed(*arguments: Any, **options: Any) -> Any:
        held.detach(leader)
        return await get(*arguments, **options)

    plane.client.get = deposed  # type: ignore[method-assign]
    call = Call("node-1", b'{"metadata": {}}')
    with pytest.raises(ApiError, match="is not the leader"):
        await begin(held, call)
    assert call.written == []
    assert held.nodes == []


async def test_agents_are_sent_the_members_at_first_and_when_they_change(plane: Plane) -> None:
    call = Call("node-1", b'{"metadata": {}}')
    hello = call.incoming[0]
    steps = iter(range(4))

    async def read() -> Any:
        step = next(steps)
        if step == 0:
            return hello
        while len(call.written) < step:
            await asyncio.sleep(0)
        if step == 2:
            plane.members = ["b:7443", "c:7443"]
        return node_pb2.AgentMessage(heartbeat=node_pb2.Heartbeat(sequence=step)) if step < 3 else grpc.aio.EOF

    call.read = read  # type: ignore[method-assign]
    await begin(sessions(plane), call)
    assert list(call.written[0].welcome.members) == ["a:7443"]
    acks = [message.heartbeat_ack for message in call.written if message.WhichOneof("message") == "heartbeat_ack"]
    assert [list(ack.members) for ack in acks] == [[], ["b:7443", "c:7443"]]


async def test_heartbeats_are_answered_while_a_big_write_is_planned() -> None:
    plane = Plane(SystemClock())
    await plane.start()
    container = {"name": "c", "image": "i"}
    pods = [{"kind": "Pod", "metadata": {"name": f"p{n}"}, "spec": {"containers": [container]}} for n in range(1_000)]
    writes = [plane.client.create_request({"apiVersion": "v1", **pod}, "default") for pod in pods]
    call = Call("node-1", b'{"metadata": {}}')
    planning: list[asyncio.Future[Any]] = []
    sent = 0

    async def read() -> Any:
        nonlocal sent
        if sent == 0 and len(call.incoming) > 1:
            return call.incoming.pop(0)
        while sent > sum(message.WhichOneof("message") == "heartbeat_ack" for message in call.written):
            await asyncio.sleep(0)
        if not planning:
            planning.append(asyncio.ensure_future(plane.client.batch(writes)))
        if planning[0].done():
            return grpc.aio.EOF
        sent += 1
        return node_pb2.AgentMessage(heartbeat=node_pb2.Heartbeat(sequence=sent))

    call.read = read  # type: ignore[method-assign]
    await begin(sessions(plane), call)
    assert not any(result.error for result in planning[0].result())
    assert sent >= 10, "each was sent when the one before was answered, and all while the write was under way"
    for task in plane.tasks:
        task.cancel()
    await asyncio.gather(*plane.tasks, return_exceptions=True)


async def test_a_node_called_lost_just_as_it_came_back_is_asked_to_say_hello_again(plane: Plane) -> None:
    """The decision was taken before the Hello and written after it; the agent itself has nothing new to report."""
    ready = {"type": "Ready", "status": "True", "reason": "KubeletReady"}
    document = msgspec.json.encode({"metadata": {}, "status": {"conditions": [ready]}})
    call = Call("node-1", document)
    steps = iter(range(3))

    def acknowledged() -> list[int]:
        return [m.heartbeat_ack.sequence for m in call.written if m.WhichOneof("message") == "heartbeat_ack"]

    async def read() -> Any:
        step = next(steps)
        if step == 0:
            return call.incoming[0]
        if step == 2:
            while not acknowledged():
                await asyncio.sleep(0)
            unknown = {"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}
            await plane.client.patch(Node, "node-1", unknown, subresource="status", format="strategic")
            await plane.caught_up()
        return node_pb2.AgentMessage(heartbeat=node_pb2.Heartbeat(sequence=step))

    call.read = read  # type: ignore[method-assign]
    with pytest.raises(ApiError, match="marked as lost although it is sending heartbeats"):
        await begin(sessions(plane), call)
    assert acknowledged() == [1]
    await begin(sessions(plane), Call("node-1", document))
    assert (await plane.client.get(Node, "node-1")).ready


async def test_taints_apply_to_a_new_node_only_and_a_provider_id_is_set_once(plane: Plane) -> None:
    async def connect(name: str, provider_id: str) -> tuple[set[str], str]:
        spec = {"taints": [{"key": "db", "effect": "NoSchedule"}], "providerID": provider_id}
        call = Call(name, msgspec.json.encode({"metadata": {}, "spec": spec}))
        await sessions(plane).serve(name, await hello_of(call), call)
        node = await plane.client.get(Node, name)
        return {taint.key for taint in node.spec.taints} & {"db"}, node.spec.provider_id

    assert await connect("new", "cloud://1") == ({"db"}, "cloud://1")
    await plane.client.create({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "existing"}})
    assert await connect("existing", "cloud://2") == (set(), "cloud://2")
    assert await connect("existing", "cloud://3") == (set(), "cloud://2")


async def test_a_node_is_not_silent_while_its_welcome_waits_for_a_stalled_store(
    plane: Plane, monkeypatch: pytest.MonkeyPatch
) -> None:
    resumed = asyncio.Event()
    commit = plane.store.commit

    async def stalled_commit(txns: Any) -> Any:
        await resumed.wait()
        return await commit(txns)

    monkeypatch.setattr(plane.store, "commit", stalled_commit)
    agent = Agent(plane, sessions(plane, coordinator(plane, plane.heartbeats)), "node-1")
    await plane.caught_up()
    plane.clock.advance(14)
    welcomed_at = plane.clock.monotonic()
    assert plane.heartbeats.last("node-1") == welcomed_at
    resumed.set()
    await agent.receive("welcome")
    plane.clock.advance(14)
    assert plane.heartbeats.last("node-1") == welcomed_at
