"""Tells a controller when one of its Warning Events is gone, so that it reports a lasting fault again.

Events expire, but `steer why` and `kubectl describe` need the warning for as long as its cause exists.
"""

from __future__ import annotations

from collections.abc import Callable

from steersman import Cache
from steersman_control.views.kinds import EventAge


def on_warning_expired(events: Cache[EventAge], component: str, expired: Callable[[str], None]) -> None:
    """Call `expired` with an object's UID whenever a warning of `component` about that object is deleted."""

    def changed(old: EventAge | None, new: EventAge | None) -> None:
        if new is None and old is not None and old.type == "Warning" and old.reporting_component == component:
            expired(old.involved_object.uid)

    events.subscribe(changed)
