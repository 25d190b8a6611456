"""A wall clock that does not jump when the machine's does.

Members write times into the log, let tokens and history expire by them, and sign certificates with them. A clock that
is set wrong for a minute (a hypervisor, a bad time server, a typo) would do harm that setting it right cannot undo:
history forgotten, tokens removed. So a jump is not followed at once: this clock goes on at the pace of the machine's
uptime, says so, and takes up what the machine's clock shows only when that has been stable for `ACCEPT_JUMP_AFTER_S`. A wrong
setting that is corrected before then has no effect.

Slow corrections are followed all the time, and so is a machine that slept: its uptime counts the sleep.

Not detected: a clock that was wrong already when the process started. The log's times never run backwards
(`control/store/mvcc.py`).
"""

from __future__ import annotations

import datetime as dt
import logging
from typing import Final, Protocol

from prometheus_client import CollectorRegistry, Gauge

from steersman.clock import Clock

log = logging.getLogger("control.clock")

STEP_S: Final = 2.0  # what time daemons correct by steps now and then, and does no harm
DRIFT: Final = 0.001  # seconds a second: twice the fastest that kernels slew a clock
CHECK_INTERVAL_S: Final = 0.05  # between looks at the machine's clock: hundreds of writes are given a time in it
# long enough to set a clock right again; certificates and tokens forgive five minutes
ACCEPT_JUMP_AFTER_S: Final = 300.0


class Source(Clock, Protocol):
    """The machine's clocks."""

    def uptime(self) -> float:
        """Seconds since some point in time, sleep included; never goes back."""
        ...


class SteadyClock:
    """A wall clock that follows a jump of the system clock only after the new time has been stable."""

    def __init__(self, source: Source) -> None:
        self._source = source
        self.monotonic = source.monotonic  # the machine's: asked a dozen times for each write
        self._offset, self._looked = self._look()
        self._other: tuple[float, float] | None = None  # where the machine's clock jumped, and when
        self.ahead = 0.0  # how far the machine's clock is ahead of this one while it is not followed

    def show(self, registry: CollectorRegistry) -> None:
        """Expose its metrics."""
        name, words = (
            "steersman_clock_jump_seconds",
            "Size of a system clock jump that has not been accepted yet, in seconds.",
        )
        Gauge(name, words, registry=registry).set_function(lambda: self.ahead)

    def now(self) -> dt.datetime:
        """The time, UTC."""
        uptime = self._source.uptime()
        if uptime - self._looked >= CHECK_INTERVAL_S or self._other is not None:
            self._compare()
        return dt.datetime.fromtimestamp(self._offset + uptime, dt.UTC)

    def _compare(self) -> None:
        """See whether the machine's clock has jumped, and follow it as far as it is to be trusted."""
        offset, uptime = self._look()
        ahead = offset - self._offset
        if abs(ahead) <= STEP_S + DRIFT * (uptime - self._looked):
            if self._other is None:
                self._offset, self._looked = offset, uptime
            else:
                self._follow(offset, uptime)
        elif self._other is None or abs(offset - self._other[0]) > STEP_S:
            log.warning(
                "the system clock jumped by %+.1f s: the new time is ignored until it has been stable for %g s",
                ahead,
                ACCEPT_JUMP_AFTER_S,
            )
            self._other, self.ahead = (offset, uptime), ahead
        elif uptime - self._other[1] >= ACCEPT_JUMP_AFTER_S:
            log.warning("accepting a clock jump of %+.1f s: the new time has been stable", ahead)
            self._follow(offset, uptime)

    def _follow(self, offset: float, uptime: float) -> None:
        if self._other is not None and self.ahead:
            log.info("the system clock is back at the expected time")
        self._offset, self._looked, self._other, self.ahead = offset, uptime, None, 0.0

    def _look(self) -> tuple[float, float]:
        """The wall clock minus the uptime, and the uptime."""
        uptime = self._source.uptime()
        return self._source.now().timestamp() - uptime, uptime
