"""Event expiry: Events are deleted after an hour (Kubernetes' --event-ttl).

An Event is kept for at least an hour after its creation, even if its own timestamps are older. Timestamps in the future
do not count, or such an Event would stay its object's latest.
"""

from __future__ import annotations

import datetime as dt
from dataclasses import dataclass

from control.controllers.framework.controller import Controller, ControllerContext, Enqueue, NamespacedName
from control.views.kinds import EventAge
from steersman._reconciliation.intents import Delete, Failure, Result
from steersman._wallclock import elapsed_s

NAME = "event-expiry-controller"
EVENT_TTL_S = 3600.0
SLACK_S = 1.0  # lets Events that expire together be deleted in one batch


@dataclass(frozen=True, slots=True)
class View:
    """The event that may have expired."""

    event: EventAge


def reconcile(view: View, now: dt.datetime) -> Result:
    """Delete an Event an hour after its latest timestamp."""
    event = view.event
    timestamps = (event.last_timestamp, event.event_time, event.metadata.creation_timestamp)
    ages = [elapsed_s(text, now) for text in timestamps if text]
    remaining_s = EVENT_TTL_S - min(ages) if ages else 0.0
    if remaining_s > 0:
        return Result(requeue_after=remaining_s + SLACK_S)
    last_seen = timestamps[0] or timestamps[1] or timestamps[2]
    reason = f"event {event.name} was last seen {last_seen}, more than {EVENT_TTL_S:g} s ago"
    return Result((Delete(EventAge, event.name, event.namespace, uid=event.uid),), None, (reason,))


class EventExpiryController(Controller[NamespacedName, View]):
    """Reconciles an Event when it is created, and again when it is due to expire."""

    name = NAME
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._events = context.cache(EventAge)

    def watch(self, enqueue: Enqueue) -> None:
        def changed(old: EventAge | None, new: EventAge | None) -> None:
            if old is None and new is not None:
                enqueue((new.namespace, new.name), new.metadata.revision)

        self._events.subscribe(changed)

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:  # noqa: ARG002
        event = self._events.get(*key)
        return View(event) if event is not None else None
