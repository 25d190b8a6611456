"""A wall clock that tests can set without moving the monotonic clock."""

import datetime as dt

from steersman.clock import Clock


class HostClock:
    """Runs `ahead_s` ahead of another clock. Changing that looks like a jump, or like a suspend."""

    def __init__(self, source: Clock) -> None:
        self._source = source
        self.monotonic = source.monotonic
        self.ahead_s = 0.0

    def now(self) -> dt.datetime:
        return self._source.now() + dt.timedelta(seconds=self.ahead_s)
