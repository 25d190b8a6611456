"""The agent's checks of its host: when it starts, and then periodically. Problems are logged and recorded as events."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

from steersman._wallclock import Alarm
from steersman.clock import Clock
from steersman_common.annotations import EVENT_CAUSE, EVENT_CHECK, EVENT_FIX
from steersman_common.checks.findings import HOST_CHECK_FAILED, HOST_CHECKED, Finding, Status, problems
from steersman_common.kubelet.events import EventRecorder
from steersman_node.checks import host, runtime, system
from steersman_node.pods.checkpoint import NetworkRecord

log = logging.getLogger("node.checks")

PERIOD_S: Final = 300.0  # how long a problem is still reported after it was fixed; well below the life of an event
RANGES_POLL_S: Final = 1.0  # the polling interval while a new node waits for the cluster's address ranges


class HostMonitor:
    """Checks the host periodically. `network` returns the cluster's address ranges, or None until they are known."""

    def __init__(
        self,
        data_directory: Path,
        network: Callable[[], NetworkRecord | None],
        events: EventRecorder,
        clock: Clock,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    ) -> None:
        self._data_directory = data_directory
        self._network = network
        self._events = events
        self._clock = clock
        self._sleep = sleep
        self._failing: list[str] | None = None  # the checks that failed in the last round

    async def run(self) -> None:
        if self._network() is None:
            self.report(await asyncio.to_thread(self._check))
            while self._network() is None:
                await self._sleep(RANGES_POLL_S)
        alarm = Alarm(self._clock, self._sleep)  # the events may expire in a suspend, and a jump may fix the clock
        while True:
            self.report(await asyncio.to_thread(self._check))
            await alarm.wait(PERIOD_S)
            self._events.repeat_lasting()

    def _check(self) -> list[Finding]:
        # Whether the clock is synchronized is left to `steer doctor`: an agent cannot tell if it shares a lab's clock.
        findings = host.check(
            system.read(), self._data_directory, runtime.images_directory(), self._clock, has_peers=False
        )
        network = self._network()
        return findings if network is None else findings + host.check_addresses(network)

    def report(self, findings: list[Finding]) -> None:
        """Log new problems, and record an event for every problem."""
        failures = problems(findings)
        failing = sorted({finding.check for finding in failures})
        if failing != self._failing:
            self._events.node(
                HOST_CHECKED, f"Host checks failed: {', '.join(failing)}" if failing else "Host checks passed"
            )
        for finding in failures:
            if finding.check not in (self._failing or ()):
                log.log(
                    logging.ERROR if finding.status == Status.ERROR else logging.WARNING,
                    "%s: %s",
                    finding.check,
                    finding,
                )
            fields = {EVENT_CHECK: finding.check, EVENT_CAUSE: finding.message, EVENT_FIX: finding.fix}
            self._events.node(HOST_CHECK_FAILED, f"{finding.check}: {finding}", warning=True, annotations=fields)
        self._failing = failing
