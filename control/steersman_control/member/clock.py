"""A wall clock that does not jump when the machine's does.

Members use the time for log entries and objects, and to expire history and Jobs. A clock that is wrong for only
a minute (a hypervisor, a bad time server, a typo) would compact history and fail Jobs for good. After a jump, this
clock therefore logs a warning and continues at the pace of the machine's uptime. It accepts the new time only after it
has been stable for `ACCEPT_JUMP_AFTER_S`. A mistake that is corrected before then has no effect.

Gradual corrections are always followed. So is a resume from suspend, because the uptime includes the suspended time.

Certificates and tokens have a second such clock, which accepts a jump much sooner. TLS and other hosts judge them by the
system clock, and they can be issued again.

Not detected: a clock that was wrong already when the process started. `steersman._wallclock` deals with its timestamps.

After a wrong clock has been corrected, the times that it left more than 5 minutes in the future are handled as follows:

- Members' and nodes' certificates and pods' tokens are replaced. Users' certificates and join tokens are refused.
- A CronJob's schedule continues from the current time.
- Jobs' deadlines and TTLs, progress deadlines and tolerations start again. A Job's back-off and `minReadySeconds` are
  skipped.
- Revisions, nodes' Leases and unused image blobs get the current time.
- Events and certificate signing requests are deleted.
"""

from __future__ import annotations

import asyncio
import datetime as dt
import logging
from typing import Final, Protocol

from prometheus_client import CollectorRegistry, Gauge

from steersman._wallclock import STEP_S
from steersman.clock import Clock

log = logging.getLogger("control.clock")

DRIFT: Final = 0.001  # in seconds per second: twice the fastest rate at which kernels slew a clock
WATCH_INTERVAL_S: Final = 1.0
CHECK_INTERVAL_S: Final = 0.05  # between reads of the system clock; hundreds of writes share one read
ACCEPT_JUMP_AFTER_S: Final = 300.0  # long enough to correct a mistake
CREDENTIALS_JUMP_AFTER_S: Final = 15.0  # new connections may fail for this long after a clock is corrected


class Source(Clock, Protocol):
    """The machine's clocks."""

    def uptime(self) -> float:
        """Seconds since some point in time, sleep included; never goes back."""
        ...


class SteadyClock:
    """A wall clock that follows a jump of the system clock only after the new time has been stable."""

    def __init__(self, source: Source, purpose: str = "objects", accept_after_s: float = ACCEPT_JUMP_AFTER_S) -> None:
        self._purpose = purpose
        self._accept_after_s = accept_after_s
        self._source = source
        self.monotonic = source.monotonic  # bound directly, because it is called a dozen times per write
        self._offset, self._checked_at = self._read_source()
        # the offset and the uptime of a jump that is not accepted yet
        self._pending_jump: tuple[float, float] | None = None
        self.ahead = 0.0  # the size in seconds of a clock jump that has not been accepted yet

    def register_metrics(self, registry: CollectorRegistry) -> None:
        """Register the clock's metrics."""
        name, description = (
            "steersman_clock_jump_seconds",
            "Size of a system clock jump that has not been accepted yet, in seconds.",
        )
        Gauge(name, description, registry=registry).set_function(lambda: self.ahead)

    def now(self) -> dt.datetime:
        """The time, UTC."""
        uptime = self._source.uptime()
        if uptime - self._checked_at >= CHECK_INTERVAL_S or self._pending_jump is not None:
            self._check_for_jump()
        return dt.datetime.fromtimestamp(self._offset + uptime, dt.UTC)

    async def watch(self) -> None:
        """Notice jumps while nothing reads the time, until cancelled. An idle follower would otherwise accept them late."""
        while True:
            self._check_for_jump()
            await asyncio.sleep(WATCH_INTERVAL_S)

    def _check_for_jump(self) -> None:
        """Detect a jump of the machine's clock, and decide whether to accept the new time."""
        offset, uptime = self._read_source()
        ahead = offset - self._offset
        if abs(ahead) <= STEP_S + DRIFT * (uptime - self._checked_at):
            if self._pending_jump is not None:
                log.info("the system clock is back at the expected time")
            self._follow(offset, uptime)
        elif self._pending_jump is None or abs(offset - self._pending_jump[0]) > STEP_S:
            log.warning(
                "the system clock jumped by %+.1f s: the new time is ignored for %s until it has been stable for %g s",
                ahead,
                self._purpose,
                self._accept_after_s,
            )
            self._pending_jump, self.ahead = (offset, uptime), ahead
        elif uptime - self._pending_jump[1] >= self._accept_after_s:
            log.warning("accepting a clock jump of %+.1f s for %s: the new time has been stable", ahead, self._purpose)
            self._follow(offset, uptime)

    def _follow(self, offset: float, uptime: float) -> None:
        self._offset, self._checked_at, self._pending_jump, self.ahead = offset, uptime, None, 0.0

    def _read_source(self) -> tuple[float, float]:
        """The wall clock minus the uptime, and the uptime."""
        uptime = self._source.uptime()
        return self._source.now().timestamp() - uptime, uptime
