"""Runs the pod network's self-test periodically, and decides when a failure becomes the node's condition."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from typing import Final

from steersman_net.diagnosis import Problem
from steersman_net.kernel.links import NetworkError
from steersman_net.paths import Paths
from steersman_node.host.isolation import Sleep

log = logging.getLogger(__name__)

FIRST_TEST_S: Final = 5.0  # delays the first test, because a starting agent is busy
PERIOD_S: Final = 10.0
RETEST_S: Final = 2.0  # the delay before repeating a failed test
# Consecutive failures before a problem is reported. By then, the agent has repaired faults such as a reloaded firewall.
FAILURES: Final = 3


class NetworkHealth:
    """Runs the self-test. `problem` is the confirmed fault or None, and `changed` is called when it changes.

    `lease_s` returns the nodes' lease, or None while the agent has no session.
    """

    def __init__(
        self,
        node_name: str,
        self_test: Callable[[Paths], Awaitable[Problem | None]],
        lease_s: Callable[[], float | None],
        changed: Callable[[], None],
        sleep: Sleep,
    ) -> None:
        self.problem: Problem | None = None
        self._paths = Paths(node_name)
        self._self_test = self_test
        self._lease_s = lease_s
        self._changed = changed
        self._sleep = sleep
        self._failures = 0  # in a row, and not reported yet
        self._error = ""

    async def run(self) -> None:
        await self._sleep(FIRST_TEST_S)
        while True:
            self._paths.lease_s = self._lease_s()
            try:
                self._record(await self._self_test(self._paths))
            except (NetworkError, OSError) as error:
                if str(error) != self._error:
                    log.warning("cannot test the pod network: %s", error)
                self._error = str(error)
                await self._sleep(PERIOD_S)
            else:
                await self._sleep(RETEST_S if self._has_doubts else PERIOD_S)

    @property
    def _has_doubts(self) -> bool:
        is_host_broken = self.problem is not None and not self.problem.paths  # the paths may not be tested then
        return self._failures > 0 or (self._paths.has_doubts and not is_host_broken)

    def _record(self, problem: Problem | None) -> None:
        # `Paths` has confirmed the failures of paths to other nodes.
        is_new_here = problem is not None and not problem.paths and (self.problem is None or bool(self.problem.paths))
        self._failures = self._failures + 1 if is_new_here else 0
        if problem == self.problem or 0 < self._failures < FAILURES:
            return
        self._failures = 0
        self.problem = problem
        if problem is None:
            log.info("the pod network works again")
        elif problem.is_own:
            log.warning("the pod network is broken: %s", problem.message)
        else:
            log.info("a node that is not Ready has a network fault: %s", problem.message)
        self._changed()
