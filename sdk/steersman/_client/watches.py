"""Keeps a watch running across broken streams and compactions."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import (
    AsyncGenerator,
    AsyncIterator,
    Callable,
    Iterable,
)
from contextlib import aclosing
from typing import Final

from steersman._timeouts import TICK_S, SimulatedTimeoutError
from steersman.clock import Entropy
from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb

log = logging.getLogger("steersman.client")

RESUME_BACKOFF_S: Final = (0.02, 0.1, 0.3, 1.0)  # between attempts; the last value repeats
# Failures before a warning is logged: about ten seconds, which is longer than a change of leader.
QUIET_FAILURES: Final = 15
_TRANSIENT: Final = ("ServiceUnavailable", "Timeout", "InternalError", "TooManyRequests")
_BOOKMARK: Final = pb.WatchEvent.BOOKMARK  # the lookup in a message class is slow
SIMULATED_IDLE_S: Final = 330.0  # a simulated watch without a timeout ends after this long without events


class Backoff:
    """The pauses between the attempts of an operation. Set `failures` to 0 after a success."""

    def __init__(self, entropy: Entropy) -> None:
        self.failures = 0
        self._entropy = entropy

    def can_resume(self, error: ApiError, *, was_open: bool = False) -> bool:
        """Return whether a watch should be opened again after an error. A long outage is logged once.

        If the watch `was_open` before, it also waits for a kind that is no longer served, whose definition may return.
        """
        from steersman._causes import NOT_GRPC, has_cause  # noqa: PLC0415 - only for errors

        if not was_open and has_cause(error, NOT_GRPC):
            return False
        is_undefined = was_open and error.reason == "NotFound"
        if not is_undefined and error.reason not in _TRANSIENT:
            return False
        if self.failures == QUIET_FAILURES:
            log.warning("a watch keeps failing, and is being retried: %s", error)
        return True

    async def pause(self) -> None:
        seconds = RESUME_BACKOFF_S[min(self.failures, len(RESUME_BACKOFF_S) - 1)]
        self.failures += 1
        await asyncio.sleep(seconds * (0.5 + self._entropy.jitter() / 2))


class _Delivered:
    """The last delivered state of each object, to find what changed while no watch was open."""

    def __init__(self) -> None:
        # Serialized, because a message would keep its whole response in memory.
        self._objects: dict[tuple[str, str], bytes] = {}

    def __bool__(self) -> bool:
        return bool(self._objects)

    def record(self, events: Iterable[pb.WatchEvent]) -> None:
        for event in events:
            obj = event.object
            if event.kind == pb.WatchEvent.DELETED:
                self._objects.pop((obj.namespace, obj.name), None)
            else:
                self._objects[obj.namespace, obj.name] = obj.SerializeToString()

    def changes_to(self, current: _Delivered, revision: int) -> list[pb.WatchEvent]:
        """Return the events that lead to `current`, which is the state at `revision`."""
        before, after = (
            {(key, obj.uid): obj for key, data in objects.items() for obj in (pb.Object.FromString(data),)}
            for objects in (self._objects, current._objects)
        )
        events = []
        for key, obj in before.items():
            if key not in after:
                obj.revision = revision
                obj.ClearField("cause")
                events.append(pb.WatchEvent(kind=pb.WatchEvent.DELETED, object=obj))
        for key, obj in after.items():
            if key not in before:
                events.append(pb.WatchEvent(kind=pb.WatchEvent.ADDED, object=obj))
            elif before[key].json != obj.json:  # a new definition changes an object without changing its revision
                events.append(pb.WatchEvent(kind=pb.WatchEvent.MODIFIED, object=obj))
        return events


async def with_simulated_timeout(
    batches: AsyncGenerator[list[pb.WatchEvent], None], timeout: float | None
) -> AsyncGenerator[list[pb.WatchEvent], None]:
    """Limit a watch on a simulated clock. Without a timeout, an idle watch raises ApiError so that no test hangs."""
    elapsed_s = 0.0
    async with aclosing(batches):
        yield await anext(batches)  # the initial state takes no time
        async for events in batches:
            yield events
            if not events:
                if timeout is not None and elapsed_s >= timeout:
                    raise SimulatedTimeoutError
                if timeout is None and elapsed_s >= SIMULATED_IDLE_S:
                    raise ApiError("Expired", "the simulation has finished: there will be no more changes")
                elapsed_s += TICK_S
            elif timeout is None:
                elapsed_s = 0.0


async def resumed_watch(
    open_stream: Callable[[int], AsyncIterator[pb.WatchResponse]], revision: int, entropy: Entropy, *, resume: bool
) -> AsyncGenerator[list[pb.WatchEvent], None]:
    """Yield batches of the events after `revision`. A batch is never empty until the initial state is complete.

    A watch from revision 0 knows every object. If it cannot resume, it lists again and yields the differences.
    """
    delivered = _Delivered() if revision == 0 else None
    backoff = Backoff(entropy)
    was_open = False
    while True:
        # When the watch lists again, collect the new state here until it is complete.
        relisted = _Delivered() if delivered and revision == 0 else None
        try:
            async for response in open_stream(revision):
                backoff.failures = 0
                was_open = True
                events = [event for event in response.events if event.kind != _BOOKMARK]
                if response.synced or revision:
                    revision = response.revision
                if delivered is not None:
                    if relisted is not None:
                        relisted.record(events)
                        if not response.synced:
                            continue
                        events, relisted = delivered.changes_to(relisted, revision), None
                    delivered.record(events)
                if events or response.synced:
                    yield events
        except ApiError as error:
            if resume and error.reason == "Expired" and delivered is not None:
                revision = 0
            elif not (resume and backoff.can_resume(error, was_open=was_open)):
                raise
        await backoff.pause()
