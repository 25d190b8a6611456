"""A watch cache whose index functions and subscribers run under the watchdog."""

from __future__ import annotations

import logging
from typing import TypeVar

from steersman import Cache
from steersman.types import KubeObject
from steersman_control.watchdog import WATCHDOG, Attempt, SetAsideError, StalledError

log = logging.getLogger(__name__)

K = TypeVar("K", bound=KubeObject)


class GuardedCache(Cache[K]):
    """The cache for use inside a member.

    Stalls are counted per subscriber, so the other subscribers still see an object that one of them cannot handle.
    An object that cannot be indexed is left out of the cache, as after any other failure of an index function.
    """

    def _report_failure(self, error: Exception) -> None:
        """Do not pass the error to waiters.

        In a member, the task that runs a cache reports its error, and may restart it.
        """

    def _index_values(self, obj: K) -> list[tuple[str, tuple[str, ...]]]:
        if not self._functions:
            return []
        return WATCHDOG.call(Attempt.of(f"{self.kind.__name__} index", obj), super()._index_values, obj)

    def _call_subscriber(self, number: int, old: K | None, new: K | None) -> None:
        obj = new or old
        assert obj is not None
        attempt = Attempt.of(f"{self.kind.__name__} subscriber {number}", obj)
        if new is None:  # the deletion of an object that was set aside is still delivered
            attempt = attempt._replace(version="deleted")
        try:
            WATCHDOG.call(attempt, self._subscribers[number], old, new)
        except (SetAsideError, StalledError) as error:
            log.warning("skipping a change to %s %s: %s", self.kind.KIND, obj.key, error)
