"""Runs a controller: rounds of observe, reconcile, write, catch up.

A round takes the keys that are due, lets the controller observe each from the watch caches, decides about each with
the pure `reconcile`, and carries all intents out in as few batches as they fit. Then it waits until the caches show
what the round wrote, so that no decision is ever made on a state older than the controller's own last writes (this
takes the place of Kubernetes' expectations). A watch that is down therefore pauses its controllers: deciding on a
stale view would create what exists already.

Failure: an intent that is refused sends its key back with a back-off and, as `Failure`, into the key's next decision,
which may write it into a status. What is gone already counts as deleted. No leader, or a call that failed as a whole,
retries every key of the round. An exception in one key's decision is logged and retried; the other keys go on. The same
holds for an exception in the round itself: no controller ends, and none takes the others with it.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import re
from collections.abc import Hashable, Sequence
from typing import Any, Generic, TypeVar

from prometheus_client import Counter, Gauge, Histogram

from control.controllers.framework.controller import Caches, Controller
from control.controllers.framework.intents import (
    NOTHING,
    WARNING,
    Create,
    Delete,
    Failure,
    Patch,
    RecordEvent,
    Result,
    UpdateStatus,
    Write,
)
from control.controllers.framework.queue import WorkQueue
from control.events import Recorder, reference
from control.timeslice import TimeSlice
from control.watchdog import SET_ASIDE, WATCHDOG, Attempt, SetAsideError
from steersman import ApiError, AsyncClient, WriteResult
from steersman.clock import Clock
from steersman.types import KubeObject
from steersman.v1 import objects_pb2 as pb

log = logging.getLogger(__name__)

KEYS_PER_ROUND = 64  # decisions between two yields to the event loop's other work
BATCH_MAX = 200  # writes per call: about 100 ms of the API's time, so that others get their turn in between
SLOW_RECONCILE_S = 0.01  # a decision that takes longer is made in a thread the next time
STALE_WARNING_S = 10.0  # say so when a cache does not show our writes after this long
OVER_QUOTA = re.compile(r"exceeded quota: ([a-z0-9.-]+)")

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
# These two have Kubernetes' names, which its dashboards and alerts know: a queue is named after its controller.
DEPTH = Gauge("workqueue_depth", "Number of keys waiting to be reconciled", ["name"])
RETRIES = Counter("workqueue_retries_total", "Number of keys requeued after a failure", ["name"])
WRITES = Counter("steersman_controller_writes_total", "Controller writes by result", ["controller", "verb", "result"])

Key = TypeVar("Key", bound=Hashable)
View = TypeVar("View")


class ControllerRuntime(Generic[Key, View]):
    """One running controller.

    Args:
        controller: what to run.
        client: where intents go; writes carry the controller's name as their actor.
        caches: by kind; those whose kind the controller writes are waited for.
    """

    def __init__(
        self, controller: Controller[Key, View], client: AsyncClient, caches: Caches, recorder: Recorder, clock: Clock
    ) -> None:
        self.name = controller.name
        self.queue: WorkQueue[Key] = WorkQueue(clock)
        self._controller = controller
        self._client = client.acting_as(controller.name)
        self._caches = caches
        self._recorder = recorder
        self._clock = clock
        self._wake = asyncio.Event()
        self._failures: dict[Key, Failure] = {}
        self._over_quota: dict[tuple[str, str], set[Key]] = {}  # by the namespace and name of the quota that refused
        self._long: set[Key] = set()  # keys whose last decision took long
        self._reconcile_time = RECONCILE.labels(self.name)
        self._round_time = ROUND.labels(self.name)
        self._depth = DEPTH.labels(self.name)
        self._retries = RETRIES.labels(self.name)

    def start(self) -> None:
        """Subscribe to the caches."""
        self._controller.watch(self.enqueue)
        if "ResourceQuota" in self._caches:
            self._caches["ResourceQuota"].subscribe(self._quota_changed)

    def _quota_changed(self, old: Any, _new: Any) -> None:
        """Retry what the quota refused at once, in a fixed order: otherwise the room would go to the key whose back-off
        ends first.
        """
        if old is not None:
            for key in sorted(self._over_quota.pop((old.namespace, old.name), ()), key=str):
                self.enqueue(key, self._caches["ResourceQuota"].change_revision)

    def enqueue(self, key: Key, cause: int = 0, after: float = 0.0) -> None:
        if after:
            self.queue.add_after(key, after, cause)
        else:
            self.queue.add(key, cause)
        self._wake.set()

    async def run(self) -> None:
        """Run rounds until cancelled."""
        while True:
            if await self.round():
                await asyncio.sleep(0)
                continue
            self._wake.clear()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(self.queue.next_delay()):
                    await self._wake.wait()

    async def round(self) -> bool:
        """Decide about the keys that are due; returns whether there were any."""
        taken = self.queue.take(KEYS_PER_ROUND)
        self._depth.set(len(self.queue))
        if not taken:
            return False
        try:
            await self._look_at(taken)
        except Exception:
            log.exception("%s: a round failed, requeuing its %d keys", self.name, len(taken))
            for key, cause in taken:
                self._retry(key, cause, None)
        return True

    async def _look_at(self, taken: Sequence[tuple[Key, int]]) -> None:
        began = self._clock.monotonic()
        writes: list[tuple[Key, int, Write]] = []
        requeue: dict[Key, float | None] = {}
        for (key, cause), result in zip(taken, await self._decide_all(taken), strict=True):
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
                self.queue.add(key, cause)  # decide once more without the failure, so that a status can drop it
            elif (after := requeue[key]) is not None:
                self.queue.add_after(key, after, cause)
        self._round_time.observe(self._clock.monotonic() - began)

    async def _decide_all(self, taken: Sequence[tuple[Key, int]]) -> Sequence[Result | None]:
        """One after the other, or concurrently where observing waits for other services, so that the waits do not add up."""
        if self._controller.observes_concurrently:
            return await asyncio.gather(*(self._decide(key, cause) for key, cause in taken))
        results, turn = [], TimeSlice(self._clock)
        for key, cause in taken:
            results.append(await self._decide(key, cause))
            await turn.over()
        return results

    async def _decide(self, key: Key, cause: int) -> Result | None:
        began = self._clock.monotonic()
        subject = self._subject(key)
        try:
            attempt = Attempt.of(self.name, subject) if subject is not None else None
            result = await WATCHDOG.run(attempt, self._observe_and_reconcile(key))
        except SetAsideError as error:
            assert subject is not None
            self._recorder.record(reference(subject), WARNING, SET_ASIDE, str(error), cause=cause)
            self._failures.pop(key, None)
            return NOTHING
        except ApiError as error:
            log.info("%s: cannot observe %s: %s", self.name, key, error)
            self._retry(key, cause, None)
            return None
        except Exception:
            log.exception("%s: cannot reconcile %s", self.name, key)
            self._retry(key, cause, None)
            return None
        self._reconcile_time.observe(self._clock.monotonic() - began)
        for reason in result.reasons:
            log.debug("%s: %s: %s", self.name, key, reason)
        return result

    def _subject(self, key: Any) -> KubeObject | None:
        """The object that a key names, if the controller's keys name objects."""
        cache = self._caches.get(self._controller.subject)
        return cache.get(*key) if cache is not None else None

    async def _observe_and_reconcile(self, key: Key) -> Result:
        view = await self._controller.observe(key, self._failures.get(key))
        if view is None:
            self._failures.pop(key, None)
            self._long.discard(key)
            return NOTHING
        decide, now, started = self._controller.reconcile, self._clock.now(), self._clock.monotonic()
        # Decisions are pure: one about very many objects does not need the event loop, and must not block it.
        result = await asyncio.to_thread(decide, view, now) if key in self._long else decide(view, now)
        if self._clock.monotonic() - started > SLOW_RECONCILE_S:
            self._long.add(key)
        else:
            self._long.discard(key)
        return result

    def _retry(self, key: Key, cause: int, failure: Failure | None) -> None:
        if failure is not None:
            self._failures[key] = failure
        self._retries.inc()
        self.queue.retry(key, cause)

    async def _execute(self, writes: Sequence[tuple[Key, int, Write]]) -> dict[Key, Failure | None]:
        """Carry intents out; returns the keys that must be retried, with what a status may say about it."""
        failed: dict[Key, Failure | None] = {}
        reached: dict[str, int] = {}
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
                        revision = max(reached.get(intent.kind_name, 0), result.object.revision)
                        reached[intent.kind_name] = revision
                    self._record_done(intent, result, cause)
                elif isinstance(intent, Delete) and result.error.reason == "NotFound":
                    continue
                else:
                    self._refused(key, intent, result.error, failed, cause)
        for kind, revision in reached.items():
            await self._caught_up(kind, revision)
        return failed

    def _refused(self, key: Key, intent: Write, error: ApiError, failed: dict[Key, Failure | None], cause: int) -> None:
        if any(why.reason == "NamespaceTerminating" for why in error.causes):
            return  # the object that wants it created is being deleted too
        transient = error.reason in ("Conflict", "NotFound", "ServiceUnavailable", "Timeout")
        level = logging.DEBUG if transient else logging.INFO
        log.log(level, "%s: %s: %s was rejected: %s", self.name, key, type(intent).__name__, error)
        if transient:
            failed.setdefault(key, None)
            return
        failed[key] = Failure.of(error, intent)
        if quota := OVER_QUOTA.search(error.message):
            self._over_quota.setdefault((intent.namespace, quota[1]), set()).add(key)
        complaint = None if isinstance(intent, UpdateStatus) else intent.failed
        if complaint is not None:
            text = f"{complaint.message}{error.message}"
            self._recorder.record(complaint.about, complaint.type, complaint.reason, text, cause=cause)

    async def _caught_up(self, kind: str, revision: int) -> None:
        waiting = asyncio.ensure_future(self._caches[kind].reached(revision))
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
                    _preconditioned(intent),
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

    def _record_done(self, intent: Write, result: WriteResult, cause: int) -> None:
        if not isinstance(intent, UpdateStatus) and intent.done is not None:
            self._record(intent.done, cause, result.object)

    def _record(self, event: RecordEvent, cause: int, written: pb.Object | None = None) -> None:
        message = event.message.replace("{name}", written.name) if written is not None else event.message
        self._recorder.record(event.about, event.type, event.reason, message, cause=cause)

    def _count(self, intent: Write, result: WriteResult) -> None:
        outcome = result.outcome.lower() if result.error is None else result.error.reason
        WRITES.labels(self.name, type(intent).__name__.lower(), outcome).inc()


def _preconditioned(intent: Patch) -> Any:
    """The patch with the uid and revision as preconditions."""
    insists = {}
    if intent.uid:
        insists["uid"] = intent.uid
    if intent.revision:
        insists["resourceVersion"] = intent.revision
    if not insists:
        return intent.patch
    return {**intent.patch, "metadata": {**intent.patch.get("metadata", {}), **insists}}
