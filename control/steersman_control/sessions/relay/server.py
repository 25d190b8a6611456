"""The leader's end of the relay, the gRPC stream that connects a follower's node sessions to the leader."""

from __future__ import annotations

import asyncio
import logging
from typing import Any

import grpc.aio

from steersman.errors import ApiError
from steersman.v1 import node_pb2
from steersman_common.process.cancellation import cancel_all
from steersman_control.sessions import relay_pb2
from steersman_control.sessions.coordinator import Coordinator
from steersman_control.sessions.feed import Feeds
from steersman_control.sessions.heartbeats import Heartbeats
from steersman_control.sessions.lease import NodeLease
from steersman_control.sessions.relay.batches import Batches
from steersman_control.sessions.relay.proxies import ProxyChanges
from steersman_control.transport.rpc import ReferralError, StreamWriter, internal_error

log = logging.getLogger(__name__)


class Relays:
    """The followers' streams during one term of leadership."""

    def __init__(self, coordinator: Coordinator, feeds: Feeds, heartbeats: Heartbeats, lease: NodeLease) -> None:
        self._coordinator = coordinator
        self._feeds = feeds
        self._heartbeats = heartbeats
        self._lease = lease
        self._streams: dict[str, _Stream] = {}

    @property
    def were_used(self) -> bool:
        """Whether a follower has served sessions in this term."""
        return bool(self._streams)

    async def serve(self, follower: str, context: Any, *, detours_only: bool = False) -> None:
        """Serve a follower's stream until it ends, the follower opens another one, or the term ends."""
        if (previous := self._streams.get(follower)) is not None:
            previous.close()
        stream = self._streams[follower] = _Stream(follower, self._coordinator)
        if detours_only:
            self._coordinator.followers.discard(follower)
        else:
            self._coordinator.followers.add(follower)
        log.info("member %s serves node sessions", follower)
        writer = StreamWriter(context)
        work = self._read(stream, context), self._write(stream, writer), stream.closed.wait()
        tasks = [asyncio.create_task(coroutine) for coroutine in work]
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()
        finally:
            stream.close()
            if self._streams[follower] is stream:
                self._coordinator.followers.discard(follower)
            await cancel_all(*tasks)
            await writer.drained()

    def close_all(self) -> None:
        for stream in self._streams.values():
            stream.close()

    async def _read(self, stream: _Stream, context: Any) -> None:
        while True:
            self._heartbeats.relayed(stream.follower, self._lease.assumed_s)
            batch = await context.read()
            if batch is grpc.aio.EOF or stream.closed.is_set():
                return
            for event in batch.messages:
                stream.take(event)

    async def _write(self, stream: _Stream, writer: StreamWriter) -> None:
        proxies = ProxyChanges(self._feeds)
        await writer.write(relay_pb2.Downstream(proxies=proxies.take()))
        while True:
            messages, state = await stream.outgoing.take(), proxies.take()
            if messages or state is not None:
                await writer.write(relay_pb2.Downstream(messages=messages, proxies=state))


class _Stream:
    """The sessions of one follower."""

    def __init__(self, follower: str, coordinator: Coordinator) -> None:
        self.follower = follower
        self.outgoing: Batches[relay_pb2.ToSession] = Batches()
        self.closed = asyncio.Event()
        self._coordinator = coordinator
        self._sessions: dict[int, _RemoteSession] = {}

    def take(self, event: relay_pb2.FromSession) -> None:
        number = event.session
        match event.WhichOneof("event"):
            case "open":
                session = _RemoteSession(self, number, event.open.hello, event.open.certificate_pem)
                self._sessions[number] = session
                session.opening = asyncio.create_task(self._open(session))
            case "resume":
                session = self._sessions[number] = _RemoteSession(self, number, event.resume.hello, b"")
                self._coordinator.resume(session, event.resume)
            case "message" if number in self._sessions:
                try:
                    self._coordinator.take(self._sessions[number], event.message)
                except Exception as failure:  # one session's failure must not end the other sessions
                    self._sessions[number].end(internal_error("Session", failure))
            case "closed" if number in self._sessions:
                self._forget(self._sessions.pop(number))

    async def _open(self, session: _RemoteSession) -> None:
        try:
            await self._coordinator.open(session)
        except ApiError as refusal:
            session.end(refusal)
        except Exception as failure:
            session.end(internal_error("Session", failure))

    def _forget(self, session: _RemoteSession) -> None:
        if session.opening is not None:
            session.opening.cancel()
        self._coordinator.close(session)

    def close(self) -> None:
        """Forget this stream's sessions. The follower keeps them open, and resumes them in its next stream."""
        self.closed.set()
        while self._sessions:
            self._forget(self._sessions.popitem()[1])


class _RemoteSession:
    """The coordinator's `Endpoint` for a session at a follower."""

    def __init__(self, stream: _Stream, number: int, hello: node_pb2.Hello, certificate: bytes) -> None:
        self.hello = node_pb2.Hello()
        self.hello.CopyFrom(hello)  # the original would keep its whole batch in memory
        self.certificate = certificate
        self.follower = stream.follower
        self.opening: asyncio.Task[None] | None = None
        self._outgoing = stream.outgoing
        self._number = number

    def send(self, message: node_pb2.GatewayMessage) -> None:
        self._outgoing.put(relay_pb2.ToSession(session=self._number, message=message))

    def end(self, problem: ApiError) -> None:
        referral = problem.address if isinstance(problem, ReferralError) else ""
        self._outgoing.put(relay_pb2.ToSession(session=self._number, ended=problem.to_proto(), referral=referral))
