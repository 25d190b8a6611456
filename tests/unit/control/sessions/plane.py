"""The leader's feeds and status writer over the real handlers and a store in memory, for the sessions' tests."""

from __future__ import annotations

import asyncio
import zlib
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

import msgspec

from steersman._reconciliation.events import EventRecorder
from steersman.client import AsyncClient
from steersman.clock import Clock, ManualClock, SeededEntropy
from steersman.types import Pod
from steersman.v1 import node_pb2
from steersman.v1 import objects_pb2 as pb
from steersman.version import VERSION
from steersman_control.api.context import ApiContext
from steersman_control.api.handlers import Handlers
from steersman_control.api.leadership import Leadership
from steersman_control.api.local import LocalTransport
from steersman_control.ca.identity import member
from steersman_control.registry import REGISTRY
from steersman_control.sessions.coordinator import Coordinator
from steersman_control.sessions.feed import Feeds
from steersman_control.sessions.heartbeats import Heartbeats
from steersman_control.sessions.lease import NodeLease
from steersman_control.sessions.nodefeed import Feed
from steersman_control.sessions.registration import ensure_node
from steersman_control.sessions.reports import StatusWriter
from steersman_control.sessions.returns import Returns
from steersman_control.sessions.sessions import Sessions
from steersman_control.sessions.settings import SessionSettings
from steersman_control.store.local import LocalStore
from tests.support.patience import PATIENCE_S


class Plane:
    def __init__(self, clock: Clock | None = None) -> None:
        clock = clock or ManualClock()
        self.clock: Any = clock
        self.store = LocalStore(clock)
        leadership = Leadership("control-1", alone=True)
        self.context = ApiContext(
            self.store, leadership, clock, SeededEntropy(1), registry=REGISTRY.copy(), dynamic_admission=tuple
        )
        self.handlers = Handlers(self.context)
        self.client = AsyncClient(LocalTransport(self.handlers, member("control-1")), actor="test")
        self.feeds = Feeds(self.client, self.store, self._yield)
        self.writer = StatusWriter(self.client, self.feeds, clock, self._yield)
        self.lease = NodeLease(self.store, SessionSettings().lease_s)
        self.heartbeats = Heartbeats(clock)
        self.events = EventRecorder(self.client, "node-sessions", clock)
        self.returns = Returns(self.feeds, self.heartbeats, self.lease, self.events, clock)
        self.tasks: list[asyncio.Task[Any]] = []
        self.members = ["a:7443"]

    async def _yield(self, _seconds: float) -> None:
        await asyncio.sleep(0)

    async def start(self) -> None:
        await self.create("Namespace", "default")
        self.tasks = [asyncio.ensure_future(self.feeds.run()), asyncio.ensure_future(self.writer.run())]
        await self.feeds.synced()

    async def create(self, kind: str, name: str, **fields: Any) -> dict[str, Any]:
        metadata = {"name": name, **({} if kind in ("Namespace", "Node") else {"namespace": "default"})}
        stored = await self.client.create({"apiVersion": "v1", "kind": kind, "metadata": metadata, **fields})
        await self.caught_up()
        return stored

    async def pod(self, name: str, node: str = "node-1", **spec: Any) -> Pod:
        spec = {"containers": [{"name": "c", "image": "i"}], "nodeName": node, **spec}
        return Pod.from_dict(await self.create("Pod", name, spec=spec))

    async def caught_up(self) -> None:
        for _ in range(50):
            await asyncio.sleep(0)

    async def until(self, holds: Callable[[], bool]) -> None:
        for _ in range(1_000):
            if holds():
                return
            await asyncio.sleep(0)
        raise AssertionError("it did not come to pass")

    async def hello(self, node: str, node_json: bytes, **fields: Any) -> int:
        """Register a node, and return the revision of its Node."""
        hello = node_pb2.Hello(node_name=node, node_json=node_json, **fields)
        _, revision = await ensure_node(self.client, self.feeds.nodes, self.returns, hello, dual_stack=False)
        await self.caught_up()
        return revision

    async def report(self, node: str, **report: Any) -> node_pb2.StatusAck:
        answer: asyncio.Future[node_pb2.StatusAck] = asyncio.get_running_loop().create_future()
        self.writer.submit(node, node_pb2.StatusReport(sequence=5, **report), answer.set_result)
        ack = await asyncio.wait_for(answer, PATIENCE_S)
        await self.caught_up()
        return ack


@asynccontextmanager
async def running_plane() -> AsyncIterator[Plane]:
    plane = Plane()
    await plane.start()
    yield plane
    for task in plane.tasks:
        task.cancel()
    await asyncio.gather(*plane.tasks, return_exceptions=True)


def unpacked(message: node_pb2.GatewayMessage) -> node_pb2.GatewayMessage:
    """Turn compressed changes into plain ones, as an agent does."""
    if not message.HasField("packed_changes"):
        return message
    return node_pb2.GatewayMessage(changes=node_pb2.Changes.FromString(zlib.decompress(message.packed_changes)))


def drain(feed: Feed) -> list[tuple[str, str, str]]:
    """Everything that the feed has to say: (ADDED …, kind, name)."""
    events = []
    while (message := feed.take()) is not None:
        events += [
            (pb.WatchEvent.Kind.Name(e.kind), e.object.kind, e.object.name) for e in unpacked(message).changes.events
        ]
        if not feed.pending.is_set():
            break
    return events


def observed(pod: Pod, status: dict[str, Any], **fields: Any) -> node_pb2.PodStatus:
    return node_pb2.PodStatus(
        namespace=pod.namespace, name=pod.name, uid=pod.uid, status_json=msgspec.json.encode(status), **fields
    )


def coordinator(plane: Plane, heartbeats: Heartbeats | None = None, **settings: Any) -> Coordinator:
    return Coordinator(
        plane.client,
        plane.feeds,
        plane.writer,
        heartbeats or Heartbeats(plane.clock),
        plane.lease,
        plane.returns,
        SessionSettings(**settings),
        lambda: plane.members,
        lambda name: f"{name}:7443",
    )


def sessions(plane: Plane, leader: Coordinator | None = None) -> Sessions:
    """A member's sessions under a leader."""
    held = Sessions(plane.feeds)
    held.attach(leader or coordinator(plane))
    return held


class Agent:
    """The agent's side of a session. `events` has the changes in all messages that `receive` has read."""

    def __init__(self, plane: Plane, member: Sessions, name: str, *, version: str = VERSION) -> None:
        self._incoming: asyncio.Queue[node_pb2.GatewayMessage] = asyncio.Queue()
        self._outgoing: asyncio.Queue[node_pb2.AgentMessage] = asyncio.Queue()
        self.events: list[pb.WatchEvent] = []
        self.read, self.write = self._outgoing.get, self._incoming.put
        hello = node_pb2.Hello(node_name=name, node_json=b'{"metadata": {}}', agent_version=version)
        self.session = asyncio.create_task(member.serve(name, hello, self))
        plane.tasks.append(self.session)

    def send(self, **message: Any) -> None:
        self._outgoing.put_nowait(node_pb2.AgentMessage(**message))

    async def receive(self, kind: str):
        async with asyncio.timeout(PATIENCE_S):
            while True:
                message = unpacked(await self._incoming.get())
                self.events += message.changes.events
                if message.HasField(kind):
                    return getattr(message, kind)

    async def heartbeat(self) -> node_pb2.HeartbeatAck:
        self.send(heartbeat=node_pb2.Heartbeat(sequence=1))
        return await self.receive("heartbeat_ack")
