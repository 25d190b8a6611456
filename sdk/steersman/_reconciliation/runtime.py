"""Runs a controller in rounds: reconcile, write, and wait for the caches.

A round reconciles the keys that are due, and executes their intents in as few batches as possible. It then waits until
the caches show these writes, so a controller never sees a state that is older than its own last write. This replaces
Kubernetes' expectations. A broken watch therefore pauses its controllers, which would otherwise create duplicates.

If an intent is rejected, its key is retried with back-off, and the next reconciliation receives the `Failure`. Deleting
a missing object counts as success. If a whole batch fails, all its keys are retried. An exception is logged, and the
affected keys are retried. It never stops the controller.
"""

from __future__ import annotations

import asyncio
import logging
from abc import ABC, abstractmethod
from collections.abc import Hashable, Mapping, Sequence
from typing import Any, Generic, TypeVar

from prometheus_client import Counter, Gauge, Histogram

from steersman._causes import has_cause
from steersman._reconciliation.events import Recorder
from steersman._reconciliation.intents import (
    Apply,
    Create,
    Delete,
    Failure,
    Patch,
    RecordEvent,
    Result,
    UpdateStatus,
    Write,
)
from steersman._reconciliation.queue import WorkQueue
from steersman._wallclock import Alarm
from steersman.cache import Cache
from steersman.client import AsyncClient, WriteResult, encode
from steersman.clock import Clock
from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb

log = logging.getLogger(__name__)

KEYS_PER_ROUND = 64  # more keys make larger batches, but delay the first write
BATCH_MAX = 200  # writes per request: about 100 ms of the API's time, so that other clients are served in between
STALE_WARNING_S = 10.0  # warn if a cache does not show a write after this time

RECONCILE = Histogram(
    "steersman_controller_reconcile_seconds",
    "Time to observe and reconcile one key, without the writes",
    ["controller"],
    buckets=(0.0001, 0.0003, 0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1.0),
)
ROUND = Histogram(
    "steersman_controller_round_seconds",
    "Time of one round: reconciling, writing, and waiting for the caches",
    ["controller"],
    buckets=(0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0),
)
# These four metrics have Kubernetes' names, for its dashboards and alerts. A queue is named after its controller.
DEPTH = Gauge("workqueue_depth", "Number of keys waiting to be reconciled", ["name"])
ADDS = Counter("workqueue_adds_total", "Number of keys added to the queue", ["name"])
WAITED = Histogram(
    "workqueue_queue_duration_seconds",
    "Time that a key waits in the queue before it is reconciled",
    ["name"],
    buckets=(0.001, 0.01, 0.1, 1.0, 10.0, 100.0),
)
RETRIES = Counter("workqueue_retries_total", "Number of keys requeued after a failure", ["name"])
WRITES = Counter("steersman_controller_writes_total", "Controller writes by result", ["controller", "verb", "result"])

Key = TypeVar("Key", bound=Hashable)


class Runtime(ABC, Generic[Key]):
    """The queue and the writes of one running controller. A subclass reconciles the keys.

    Args:
        name: The controller's name, which is recorded as the actor of its writes.
        caches: By kind. After a write, the runtime waits for the cache of the written kind.
    """

    keys_per_round = KEYS_PER_ROUND

    def __init__(
        self, name: str, client: AsyncClient, caches: Mapping[str, Cache[Any]], recorder: Recorder, clock: Clock
    ) -> None:
        self.name = name
        self.queue: WorkQueue[Key] = WorkQueue(clock, ADDS.labels(name).inc, WAITED.labels(name).observe)
        self._client = client.acting_as(name)
        self._caches = caches
        self._recorder = recorder
        self._clock = clock
        self._wake = asyncio.Event()
        self._failures: dict[Key, Failure] = {}
        self._reconcile_time = RECONCILE.labels(self.name)
        self._round_time = ROUND.labels(self.name)
        self._depth = DEPTH.labels(self.name)
        self._retries = RETRIES.labels(self.name)

    def enqueue(self, key: Key, cause: int = 0, after: float = 0.0) -> None:
        if after:
            self.queue.add_after(key, after, cause)
        else:
            self.queue.add(key, cause)
        self._wake.set()

    async def run(self) -> None:
        """Run rounds until cancelled."""
        alarm = Alarm(self._clock)
        while True:
            if alarm.has_jumped():
                self.queue.end_delays()
            if await self.round():
                await asyncio.sleep(0)
                continue
            self._wake.clear()
            if (delay := self.queue.next_delay()) is None:
                await self._wake.wait()
            elif await alarm.wait(delay, self._wake.wait):
                self.queue.end_delays()

    async def round(self) -> bool:
        """Reconcile the keys that are due. Return whether there were any."""
        taken = self.queue.take(self.keys_per_round)
        self._depth.set(len(self.queue))
        if not taken:
            return False
        try:
            await self._process(taken)
        except Exception:
            log.exception("%s: a round failed, requeuing its %d keys", self.name, len(taken))
            for key, cause in taken:
                self._retry(key, cause, None)
        return True

    async def _process(self, taken: Sequence[tuple[Key, int]]) -> None:
        began = self._clock.monotonic()
        writes: list[tuple[Key, int, Write]] = []
        requeue: dict[Key, float | None] = {}
        for (key, cause), result in zip(taken, await self._reconcile_all(taken), strict=True):
            if result is None:
                continue
            requeue[key] = result.requeue_after
            for intent in result.intents:
                if isinstance(intent, RecordEvent):
                    self._record(intent, cause)
                else:
                    writes.append((key, cause, intent))
        failed = await self._execute(writes)
        for key, cause in taken:
            if key not in requeue:
                continue
            if key in failed:
                self._retry(key, cause, failed[key])
                continue
            self.queue.forget(key)
            if self._failures.pop(key, None) is not None:
                self.queue.add(key, cause)  # reconcile again without the failure, to clear it from the status
            elif (after := requeue[key]) is not None:
                self.queue.add_after(key, after, cause)
        self._round_time.observe(self._clock.monotonic() - began)

    @abstractmethod
    async def _reconcile_all(self, taken: Sequence[tuple[Key, int]]) -> Sequence[Result | None]:
        """Return a result for each (key, cause). For a key that fails, call `_retry` and return None."""

    def _retry(self, key: Key, cause: int, failure: Failure | None) -> None:
        if failure is not None:
            self._failures[key] = failure
        self._retries.inc()
        self.queue.retry(key, cause)

    async def _execute(self, writes: Sequence[tuple[Key, int, Write]]) -> dict[Key, Failure | None]:
        """Execute intents. Return the keys to retry, each with its failure unless that is transient."""
        failed: dict[Key, Failure | None] = {}
        written_revisions: dict[str, int] = {}
        for start in range(0, len(writes), BATCH_MAX):
            chunk = writes[start : start + BATCH_MAX]
            try:
                results = await self._client.batch([self._request(intent, cause) for _, cause, intent in chunk])
            except ApiError as error:
                log.info("%s: a batch of %d writes failed: %s", self.name, len(chunk), error)
                failed.update((key, None) for key, _, _ in chunk)
                continue
            for (key, cause, intent), result in zip(chunk, results, strict=True):
                self._count(intent, result)
                if result.error is None:
                    if intent.kind_name in self._caches and result.object is not None:
                        revision = max(written_revisions.get(intent.kind_name, 0), result.object.revision)
                        written_revisions[intent.kind_name] = revision
                    self._record_done(intent, result, cause)
                elif isinstance(intent, Delete) and result.error.reason == "NotFound":
                    continue
                else:
                    self._refused(key, intent, result.error, failed, cause)
        for kind, revision in written_revisions.items():
            await self._wait_for_cache(self._caches[kind], kind, revision)
        return failed

    def _refused(self, key: Key, intent: Write, error: ApiError, failed: dict[Key, Failure | None], cause: int) -> None:
        """Handle a rejected write: add its key to `failed`, and record the intent's event unless the error is transient."""
        if has_cause(error, "NamespaceTerminating"):
            return  # the owner is being deleted too
        transient = error.reason in ("Conflict", "NotFound", "ServiceUnavailable", "Timeout")
        level = logging.DEBUG if transient else logging.INFO
        log.log(level, "%s: %s: %s was rejected: %s", self.name, key, type(intent).__name__, error)
        if transient:
            failed.setdefault(key, None)
            return
        failed[key] = Failure.of(error, intent)
        event = None if isinstance(intent, UpdateStatus) else intent.failed
        if event is not None:
            text = f"{event.message}{error.message}"
            self._recorder.record(event.about, event.type, event.reason, text, cause=cause)

    async def _wait_for_cache(self, cache: Cache[Any], kind: str, revision: int) -> None:
        waiting = asyncio.ensure_future(cache.reached(revision))
        try:
            while not waiting.done():
                done, _ = await asyncio.wait((waiting,), timeout=STALE_WARNING_S)
                if not done:
                    log.warning("%s is waiting for the %s cache to reach revision %d", self.name, kind, revision)
        finally:
            waiting.cancel()

    def _request(self, intent: Write, cause: int) -> Any:
        client = self._client
        match intent:
            case Create():
                return client.create_request(intent.document, intent.namespace, cause=cause)
            case Patch():
                return client.patch_request(
                    intent.kind,
                    intent.name,
                    _preconditioned(intent, intent.patch),
                    intent.namespace,
                    format=intent.format,  # type: ignore[arg-type]
                    subresource=intent.subresource,
                    cause=cause,
                )
            case UpdateStatus():
                body: dict[str, Any] = {"status": intent.status}
                if intent.uid:
                    body["metadata"] = {"uid": intent.uid}
                return client.patch_request(
                    intent.kind, intent.name, body, intent.namespace, subresource="status", cause=cause
                )
            case Delete():
                return client.delete_request(
                    intent.kind,
                    intent.name,
                    intent.namespace,
                    propagation=intent.propagation,  # type: ignore[arg-type]
                    grace=intent.grace,
                    uid=intent.uid,
                    revision=intent.revision,
                    cause=cause,
                )
            case Apply():
                return pb.ApplyRequest(
                    object=pb.Object(json=encode(_preconditioned(intent, intent.document))),
                    namespace=intent.namespace,
                    options=client.options(cause),
                    server_side=True,
                    force=True,
                )

    def _record_done(self, intent: Write, result: WriteResult, cause: int) -> None:
        if not isinstance(intent, UpdateStatus) and intent.done is not None:
            self._record(intent.done, cause, result.object)

    def _record(self, event: RecordEvent, cause: int, written: pb.Object | None = None) -> None:
        message = event.message.replace("{name}", written.name) if written is not None else event.message
        self._recorder.record(event.about, event.type, event.reason, message, cause=cause)

    def _count(self, intent: Write, result: WriteResult) -> None:
        outcome = result.outcome.lower() if result.error is None else result.error.reason
        WRITES.labels(self.name, type(intent).__name__.lower(), outcome).inc()


def _preconditioned(intent: Patch | Apply, body: Any) -> Any:
    """Return the body with the intent's UID and revision as preconditions."""
    preconditions = {}
    if intent.uid:
        preconditions["uid"] = intent.uid
    if intent.revision:
        preconditions["resourceVersion"] = intent.revision
    if not preconditions:
        return body
    return {**body, "metadata": {**body.get("metadata", {}), **preconditions}}
