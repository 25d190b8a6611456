"""Records Kubernetes events, with deduplication and rate limits.

`record` queues an event, and `flush` writes the queue in batches. A repeated event increases the count of the existing
Event object. After `SIMILAR` different messages with one reason for one object, further messages are marked "(combined
from similar events)". Each object has separate rate limits for Normal and Warning events, so routine events never crowd
out a warning. An event that exceeds the limit, or whose write fails, is dropped and counted.
"""

from __future__ import annotations

import asyncio
import logging
from collections import OrderedDict
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Protocol

from prometheus_client import Counter

from steersman.client import AsyncClient
from steersman.clock import Clock, nanoseconds, rfc3339
from steersman.errors import ApiError
from steersman.types import KubeObject
from steersman.types.core import ObjectReference
from steersman.v1 import objects_pb2 as pb

log = logging.getLogger(__name__)

SERIES_CACHE_SIZE = 4096  # an evicted series starts again with count 1
SIMILAR = 10  # different messages per object and reason before they are combined (client-go's figure)
SIMILAR_WINDOW_S = 600.0
BURST = 25  # events about one object at once, then one per REFILL_S (client-go's figures)
REFILL_S = 300.0
PENDING_MAX = 5_000  # further events are dropped while this many are queued
COALESCE_S = 0.05  # wait this long after the first of a burst, so that it becomes one batch
BATCH_MAX = 200  # writes per call: about 100 ms of the API's time
MESSAGE_MAX = 1_024  # bytes the API allows

DROPPED = Counter("steersman_events_dropped_total", "Events that were dropped", ["component", "why"])
RECORDED = Counter("steersman_events_recorded_total", "Events queued for writing", ["component", "reason"])


class Recorder(Protocol):
    """A destination for events."""

    def record(
        self,
        about: ObjectReference,
        kind: str,
        reason: str,
        message: str,
        *,
        cause: int = 0,
        annotations: Mapping[str, str] | None = None,
    ) -> None: ...


def reference(obj: KubeObject) -> ObjectReference:
    """Return the involvedObject of an event about `obj`."""
    return ObjectReference(
        api_version=obj.API_VERSION,
        kind=obj.KIND,
        namespace=obj.namespace,
        name=obj.name,
        uid=obj.uid,
        resource_version=obj.metadata.resource_version,
    )


@dataclass(slots=True)
class _Series:
    """One Event object: how often it was recorded and whether it exists."""

    name: str
    first: str
    count: int = 0
    stored: bool = False
    annotations: Mapping[str, str] | None = None


@dataclass(slots=True)
class _Similar:
    """The different messages for one object and reason since the start of the current window."""

    since: float
    messages: set[str]


@dataclass(slots=True)
class _Budget:
    """A token bucket, and the time of its last refill."""

    tokens: float
    at: float

    def refilled(self, now: float) -> float:
        return min(BURST, self.tokens + (now - self.at) / REFILL_S)


class EventRecorder:
    """Writes Event objects in the name of one component. `on_error` receives the error of each failed write."""

    def __init__(
        self, client: AsyncClient, component: str, clock: Clock, on_error: Callable[[ApiError], None] = lambda _: None
    ) -> None:
        self._on_error = on_error
        self.component = component
        self._client = client.acting_as(component)
        self._clock = clock
        self._series: OrderedDict[tuple[str, ...], _Series] = OrderedDict()
        self._similar: OrderedDict[tuple[str, ...], _Similar] = OrderedDict()
        self._budgets: OrderedDict[str, _Budget] = OrderedDict()
        self._pending: OrderedDict[tuple[str, ...], tuple[ObjectReference, str, str, str, int]] = OrderedDict()
        self._wake = asyncio.Event()
        self._stamp = 0

    def record(
        self,
        about: ObjectReference,
        kind: str,
        reason: str,
        message: str,
        *,
        cause: int = 0,
        annotations: Mapping[str, str] | None = None,
    ) -> None:
        """Queue an event. `kind` is its type, Normal or Warning."""
        now = self._clock.monotonic()
        self._forget_idle(now)
        owner = about.uid or f"{about.kind}/{about.namespace}/{about.name}"
        message = self._combined((owner, kind, reason), message[:MESSAGE_MAX], now)
        key = (owner, kind, reason, message)
        if key not in self._pending:
            if not self._take_token(f"{owner} {kind}", now):
                DROPPED.labels(self.component, "rate").inc()
                return
            if len(self._pending) >= PENDING_MAX:
                DROPPED.labels(self.component, "backlog").inc()
                return
        RECORDED.labels(self.component, reason).inc()
        series = _lru_get(self._series, key)
        if series is None:
            series = self._series[key] = self._new_series(about)
        series.count += 1
        series.annotations = annotations
        self._pending[key] = (about, kind, reason, message, cause)
        self._wake.set()

    def _forget_idle(self, now: float) -> None:
        """Drop the oldest windows that have ended, and the oldest buckets that are full again."""
        while self._similar and now - next(iter(self._similar.values())).since > SIMILAR_WINDOW_S:
            self._similar.popitem(last=False)
        while self._budgets and next(iter(self._budgets.values())).refilled(now) == BURST:
            self._budgets.popitem(last=False)

    def _new_series(self, about: ObjectReference) -> _Series:
        """Start a series. As in Kubernetes, its name ends with the time in hexadecimal nanoseconds.

        Lists are sorted by name, so `kubectl describe` shows the events of one second in the right order.
        """
        now = self._clock.now()
        self._stamp = max(self._stamp + 1, nanoseconds(now))
        return _Series(f"{about.name[:200]}.{self._stamp:016x}", rfc3339(now))

    def _combined(self, key: tuple[str, ...], message: str, now: float) -> str:
        """Return the message, marked as combined once its object and reason have had too many different messages."""
        similar = _lru_get(self._similar, key)
        if similar is None or now - similar.since > SIMILAR_WINDOW_S:
            similar = self._similar[key] = _Similar(now, set())
        if message in similar.messages or len(similar.messages) < SIMILAR:
            similar.messages.add(message)
            return message
        return f"(combined from similar events): {message}"[:MESSAGE_MAX]

    def _take_token(self, owner: str, now: float) -> bool:
        budget = _lru_get(self._budgets, owner)
        if budget is None:
            budget = self._budgets[owner] = _Budget(BURST, now)
        budget.tokens = budget.refilled(now)
        budget.at = now
        if budget.tokens < 1:
            return False
        budget.tokens -= 1
        return True

    async def flush(self) -> int:
        """Write the queued events, and return their number."""
        self._wake.clear()
        written = 0
        while self._pending:
            batch = [self._pending.popitem(last=False) for _ in range(min(BATCH_MAX, len(self._pending)))]
            series = [
                self._series.get(key) or self._series.setdefault(key, self._new_series(event[0]))
                for key, event in batch
            ]
            writes = [self._write(event_series, *event) for event_series, (_, event) in zip(series, batch, strict=True)]
            written += len(writes)
            try:
                results = await self._client.batch(writes)
            except ApiError as error:
                DROPPED.labels(self.component, "unwritten").inc(len(writes))
                log.debug("cannot write events: %s", error)
                self._on_error(error)
                continue
            for event_series, (key, event), result in zip(series, batch, results, strict=True):
                if result.error is None:
                    event_series.stored = True
                elif event_series.stored and result.error.reason == "NotFound":  # it has expired: create it again
                    event_series.stored = False
                    self._pending.setdefault(key, event)
                else:  # its namespace may be terminating: start a new series next time
                    self._series.pop(key, None)
                    DROPPED.labels(self.component, "refused").inc()
                    self._on_error(result.error)
        return written

    def _write(
        self, series: _Series, about: ObjectReference, kind: str, reason: str, message: str, cause: int
    ) -> pb.CreateRequest | pb.PatchRequest:
        now = rfc3339(self._clock.now())
        namespace = about.namespace or "default"
        if series.stored:
            patch = {"count": series.count, "lastTimestamp": now}
            return self._client.patch_request("v1/Event", series.name, patch, namespace, cause=cause)
        document: dict[str, Any] = {
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {"name": series.name, "namespace": namespace},
            "involvedObject": about.to_dict(),
            "reason": reason,
            "message": message,
            "type": kind,
            "source": {"component": self.component},
            "reportingComponent": self.component,
            "reportingInstance": "",
            "firstTimestamp": series.first or now,
            "lastTimestamp": now,
            "count": series.count,
        }
        if series.annotations:
            document["metadata"]["annotations"] = series.annotations
        return self._client.create_request(document, namespace, cause=cause)

    async def run(self) -> None:
        """Write queued events until cancelled."""
        while True:
            await self._wake.wait()
            await asyncio.sleep(COALESCE_S)
            try:
                await self.flush()
            except Exception:
                log.exception("failed to write events")


def _lru_get(cache: OrderedDict[Any, Any], key: Any) -> Any:
    """Look up an entry of an LRU cache. On a miss in a full cache, evict the oldest entry."""
    entry = cache.get(key)
    if entry is not None:
        cache.move_to_end(key)
    elif len(cache) >= SERIES_CACHE_SIZE:
        cache.popitem(last=False)
    return entry
