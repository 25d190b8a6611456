"""Subscribes to containerd's events to learn of container exits, and resubscribes after failures.

containerd does not replay missed events. So after subscribing, the agent publishes a probe event and waits to receive
it. Only then does it read the state of all containers. Every exit is therefore either in that state or in a later
event.
"""

from __future__ import annotations

import asyncio
import contextlib
import datetime as dt
import logging
from typing import Protocol

import grpc
import grpc.aio

from steersman.clock import Clock
from steersman_common.process.logs import fields
from steersman_node.runtime.client import Containerd, wrap
from steersman_node.runtime.containerd import events_pb2, task_events_pb2
from steersman_node.runtime.containers import records

log = logging.getLogger("node.runtime.containers.events")

PROBE_TOPIC = "/steersman/probe"
PROBE_S = 0.02  # the interval between probe events on a new subscription
RETRY_S = 0.2  # the delay between connection attempts


class Listener(Protocol):
    """Receives the events."""

    async def reconcile(self) -> None:
        """Read the full state. This is called once the subscription is confirmed."""
        ...

    def connection_changed(self, *, connected: bool) -> None: ...

    def exited(self, container_id: str, code: int, at: dt.datetime) -> None: ...


class EventStream:
    """Follows the events of one containerd namespace."""

    def __init__(self, client: Containerd, listener: Listener, clock: Clock) -> None:
        self._client = client
        self._listener = listener
        self._clock = clock
        self._connected = False

    async def run(self) -> None:
        """Follow until cancelled."""
        while True:
            try:
                await self._follow()
            except grpc.aio.AioRpcError as error:
                if self._connected:
                    log.warning("lost the connection to containerd %s", fields(why=error.details()))
            except Exception:
                log.exception("containerd's event stream failed")
            self._set_connected(False)
            await asyncio.sleep(RETRY_S)

    def _set_connected(self, connected: bool) -> None:
        if self._connected != connected:
            self._connected = connected
            self._listener.connection_changed(connected=connected)

    async def _follow(self) -> None:
        namespace = self._client.metadata[0][1]
        topics = ("/tasks/exit", PROBE_TOPIC)
        filters = [f'topic=="{topic}",namespace=="{namespace}"' for topic in topics]
        call = self._client.events.Subscribe(
            events_pb2.SubscribeRequest(filters=filters), metadata=self._client.metadata
        )
        prober = asyncio.create_task(self._probe())
        try:
            async for envelope in call:
                if envelope.topic == PROBE_TOPIC:
                    if not self._connected and not prober.done():
                        prober.cancel()
                        await self._listener.reconcile()
                        self._set_connected(True)
                    continue
                event = task_events_pb2.TaskExit.FromString(envelope.event.value)
                if event.id == event.container_id:
                    at = records.to_datetime(event.exited_at, self._clock)
                    self._listener.exited(event.container_id, event.exit_status, at)
        finally:
            prober.cancel()
            call.cancel()

    async def _probe(self) -> None:
        """Publish probe events until cancelled. Errors are ignored, because the subscription reports them too."""
        event = wrap("containerd.events.TaskOOM", task_events_pb2.TaskOOM(container_id="probe").SerializeToString())
        request = events_pb2.PublishRequest(topic=PROBE_TOPIC, event=event)
        while True:
            with contextlib.suppress(grpc.aio.AioRpcError):
                await self._client.events.Publish(request, metadata=self._client.metadata, timeout=5)
            await asyncio.sleep(PROBE_S)
