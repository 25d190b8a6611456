"""Event expiry: Events are deleted after `--event-ttl`, which is an hour by default.

An Event is kept for at least that long after its creation, even if its own timestamps are older. Timestamps in the future
do not count, or such an Event would stay its object's latest.

Most objects of a busy cluster are Events, so the controller keeps neither a copy nor a timer for each. It lists them when
the oldest is due. It needs no watch, because a new Event is due later than all existing ones.
"""

from __future__ import annotations

import datetime as dt
import math
from contextlib import suppress
from dataclasses import dataclass

from steersman import ApiError
from steersman._reconciliation.intents import Delete, Failure, Result
from steersman._wallclock import elapsed_s
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue
from steersman_control.views.kinds import EventAge
from steersman_control.watchdog.timeslice import TimeSlice

NAME = "event-expiry-controller"
MIN_PAUSE_S = 60.0  # between two lists, and so about the longest that an Event outlives its TTL
PAUSE_PER_EVENT_S = 0.001  # with very many Events, a longer pause limits the lists' share of the CPU
PAGE = 250


@dataclass(frozen=True, slots=True)
class Options:
    """How long Events are kept."""

    ttl_s: float = 3600.0


@dataclass(frozen=True, slots=True)
class View:
    """The expired Events, the time until the next one expires, and the number of all Events."""

    expired: tuple[EventAge, ...]
    next_s: float
    count: int
    ttl_s: float


def remaining_s(event: EventAge, now: dt.datetime, ttl_s: float) -> float:
    """Return the time until the Event expires, counted from its latest timestamp."""
    age_s = math.inf
    for text in filter(None, (event.last_timestamp, event.event_time, event.metadata.creation_timestamp)):
        with suppress(ValueError, OverflowError):  # one Event must not keep all others from expiring
            age_s = min(age_s, elapsed_s(text, now))
    return ttl_s - age_s


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001
    """Delete the expired Events, unless they have recurred since the list."""
    deletions = tuple(Delete.of(event, revision=event.metadata.revision) for event in view.expired)
    reason = f"{len(deletions)} of {view.count} events were last seen more than {view.ttl_s:g} s ago"
    pause_s = max(min(MIN_PAUSE_S, view.ttl_s), view.count * PAUSE_PER_EVENT_S)
    return Result(deletions, max(view.next_s, pause_s), (reason,))


class EventExpiryController(Controller[str, View]):
    """Reconciles all Events at the start, when the oldest is due, and after a clock jump."""

    name = NAME
    options = Options
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext, options: Options) -> None:
        self._ttl_s = options.ttl_s
        context.cache(EventAge)  # tells the other controllers when their warnings expire
        self._client, self._clock = context.client, context.clock

    def watch(self, enqueue: Enqueue) -> None:
        enqueue("all", 0)

    async def observe(self, key: str, failure: Failure | None) -> View:  # noqa: ARG002
        expired: list[EventAge] = []
        next_s, count, token, time_slice = self._ttl_s, 0, "", TimeSlice(self._clock)
        while True:
            try:
                page = await self._client.list(EventAge, limit=PAGE, continue_token=token)
            except ApiError as error:
                if not (token := error.continue_token):  # set if the history no longer reaches the first page
                    raise
                continue
            now = self._clock.now()
            for event in page.items:
                if (seconds := remaining_s(event, now, self._ttl_s)) > 0:
                    next_s = min(next_s, seconds)
                else:
                    expired.append(event)
            count += len(page.items)
            if not (token := page.continue_token):
                return View(tuple(expired), next_s, count, self._ttl_s)
            await time_slice.yield_if_due()
