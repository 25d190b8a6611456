"""Classifies one member's requests into flows and assigns them seats.

    flow = flows.of_resource(caller, verb, info)          cached for each caller and kind of request
    seat = flow if flow.enter() else await flows.wait(flow)
    … the request is served …
    seat.leave(since)

A seat is the permission for one request to be in flight. FlowSchemas and PriorityLevelConfigurations are watched in
this member's own store, and no request is limited until they have been read. A FlowSchema whose level is missing
matches nothing. The mandatory objects stay in force even if they are deleted.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Hashable, Mapping
from contextlib import aclosing
from functools import partial
from typing import Any, Final

from multidict import istr
from prometheus_client import CollectorRegistry

from steersman.clock import Clock
from steersman.document import Document
from steersman.errors import ApiError
from steersman_control import registry
from steersman_control.api.flowcontrol.classification import RequestDigest, distinguisher, in_order, match
from steersman_control.api.flowcontrol.defaults import LEVELS, MANDATORY, SCHEMAS
from steersman_control.api.flowcontrol.levels import Flow, PriorityLevels, Seat, Tally
from steersman_control.api.flowcontrol.metrics import FlowMetrics
from steersman_control.api.requestinfo import RequestInfo
from steersman_control.ca.identity import Caller
from steersman_control.registry.kinds.flowcontrol import FLOW_SCHEMAS, GROUP, PRIORITY_LEVELS
from steersman_control.store.interface import Store

log = logging.getLogger("control.api")

PREFIX: Final = f"/{GROUP}/"  # the store prefix of both kinds
SEATS: Final = 600  # requests in flight on one member: Kubernetes' 400 that read and 200 that write
WAIT_S: Final = 15.0  # the longest wait in a queue: a quarter of the default request timeout, as in Kubernetes
# Above this many entries the cache is cleared, and requests are classified again.
CLASSIFICATION_CACHE_SIZE: Final = 10_000
MAX_CACHED_PATH_LENGTH: Final = 256  # paths longer than this are not cached
SCHEMA_HEADER: Final = istr("X-Kubernetes-PF-FlowSchema-UID")
LEVEL_HEADER: Final = istr("X-Kubernetes-PF-PriorityLevel-UID")


class FlowControl:
    """Classifies and admits one member's requests."""

    def __init__(
        self, store: Store, clock: Clock, metrics: CollectorRegistry, *, seats: int = SEATS, wait_s: float = WAIT_S
    ) -> None:
        self._store = store
        self._now = clock.monotonic
        self._wait_s = wait_s
        self._levels = PriorityLevels(seats)
        self._schemas: list[Mapping[str, Any]] = []
        self._flow_cache: dict[Hashable, Flow | None] = {}
        self._tallies: dict[tuple[str, str], Tally] = {}  # by level and FlowSchema
        metrics.register(FlowMetrics(self._levels, self._tallies))

    def dispatched(self) -> int:
        """How many requests this member has admitted. The count falls when a FlowSchema is deleted."""
        return sum(tally.dispatched for tally in self._tallies.values())

    async def follow(self) -> None:
        """Watch FlowSchemas and PriorityLevelConfigurations until cancelled."""
        changes: Any = self._store.watch(PREFIX, self._store.revision)
        async with aclosing(changes):
            self.read()
            async for batch in changes:
                if batch.events:
                    self.read()

    def read(self) -> None:
        """Load the configuration from the store."""
        # Start with the mandatory defaults. A stored object replaces the default of the same name.
        levels, schemas = (
            {name: document for document in documents if (name := document["metadata"]["name"]) in MANDATORY}
            | {
                document["metadata"]["name"]: document
                for document in map(_decoded, self._store.present(resource.prefix).kvs)
            }
            for documents, resource in ((LEVELS, PRIORITY_LEVELS), (SCHEMAS, FLOW_SCHEMAS))
        )
        self._flow_cache.clear()
        self._schemas = [schema for schema in in_order(schemas.values()) if _level_of(schema) in levels]
        self._levels.configure(levels.values())
        configured = {(_level_of(schema), schema["metadata"]["name"]) for schema in self._schemas}
        for key, tally in list(self._tallies.items()):
            if key not in configured and not tally.executing and not tally.waiting:
                del self._tallies[key]

    # --- classification: a request without a flow (None) takes no seat ---

    def of_resource(self, caller: Caller, verb: str, info: RequestInfo) -> Flow | None:
        """Return the flow of a request for resources."""
        namespace = info.namespace or (info.name if info.plural == "namespaces" else "")
        key = caller.user, caller.groups, verb, info.group, info.plural, info.subresource, namespace
        try:
            return self._flow_cache[key]
        except KeyError:
            resource = f"{info.plural}/{info.subresource}" if info.subresource else info.plural
            return self._remember(key, self._classify(caller, RequestDigest(verb, info.group, resource, namespace)))

    def of_path(self, caller: Caller, verb: str, path: str) -> Flow | None:
        """Return the flow of a non-resource request."""
        key = caller.user, caller.groups, verb, path
        try:
            return self._flow_cache[key]
        except KeyError:
            flow = self._classify(caller, RequestDigest(verb, path=path))
            return flow if len(path) > MAX_CACHED_PATH_LENGTH else self._remember(key, flow)

    def _remember(self, key: Hashable, flow: Flow | None) -> Flow | None:
        if len(self._flow_cache) >= CLASSIFICATION_CACHE_SIZE:
            self._flow_cache.clear()
        self._flow_cache[key] = flow
        return flow

    def _classify(self, caller: Caller, request: RequestDigest) -> Flow | None:
        if caller.is_member or not self._schemas:
            return None
        try:
            schema = match(self._schemas, caller, request) or self._schemas[-1]  # catch-all is the last
        except Exception:  # a malformed FlowSchema must not block requests
            log.exception("cannot evaluate a FlowSchema %s", request)
            return None
        name, level = schema["metadata"]["name"], self._levels.by_name[_level_of(schema)]
        uid = schema["metadata"].get("uid", "")
        return Flow(
            self._levels,
            level,
            name,
            f"{name}/{distinguisher(schema['spec'], caller, request)}",
            self._tallies.setdefault((level.name, name), Tally()),
            self._now,
            watch=request.verb == "watch",
            headers=((SCHEMA_HEADER, uid), (LEVEL_HEADER, level.uid)) if uid and level.uid else (),
        )

    # --- waiting ---

    async def wait(self, flow: Flow) -> Seat:
        """Borrow or wait for a seat when the level's own seats are taken. Raises ApiError TooManyRequests."""
        if flow.borrow():
            return flow
        began, tally = flow.now(), flow.tally
        seated = asyncio.get_running_loop().create_future()
        ticket = flow.join(partial(_wake, seated))
        if ticket is None:
            raise _refusal(flow, "queue-full" if flow.level.queues.count else "concurrency-limit")
        try:
            async with asyncio.timeout(self._wait_s):
                await seated
        except TimeoutError:
            if not ticket.seated:  # otherwise it got its seat at the last moment
                ticket.withdraw()
                tally.withdrawn.add(flow.now() - began)
                raise _refusal(flow, "time-out") from None
        except asyncio.CancelledError:
            if ticket.seated:
                ticket.leave(flow.now())
            else:
                ticket.withdraw()
                tally.withdrawn.add(flow.now() - began)
                _reject(flow, "cancelled")
            raise
        tally.waited.add(flow.now() - began)
        return ticket


def _decoded(kv: Any) -> Document:
    return registry.decode_stored(kv.value)


def _level_of(schema: Mapping[str, Any]) -> str:
    return str(schema["spec"]["priorityLevelConfiguration"]["name"])


def _wake(seated: asyncio.Future[None]) -> None:
    if not seated.done():
        seated.set_result(None)


def _reject(flow: Flow, reason: str) -> None:
    rejected = flow.tally.rejected
    rejected[reason] = rejected.get(reason, 0) + 1


def _refusal(flow: Flow, reason: str) -> ApiError:
    _reject(flow, reason)
    details = f'priority level "{flow.level.name}", FlowSchema "{flow.schema}": {reason}'
    return ApiError("TooManyRequests", f"too many requests, please try again later ({details})", retry_after=1)
