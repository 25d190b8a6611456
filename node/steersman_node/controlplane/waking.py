"""Tells the leader for which Services requests wait, so that it wakes their workloads (`steersman_control.autoscale.waking`).

Nothing is acknowledged. The report is repeated instead, which also reaches a new leader.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Set
from typing import Final

from steersman.v1 import node_pb2
from steersman_node.host.isolation import Sleep

REPEAT_S: Final = 1.0


class WakeReporter:
    """Reports a Service as soon as a request waits for it, and then every `REPEAT_S` while any does.

    Args:
        awaited: returns the Services ("namespace/name") for which visitors' requests wait.
        send: queues a message for the leader, and returns whether there is a session.
    """

    def __init__(
        self, awaited: Callable[[], Set[str]], send: Callable[[node_pb2.AgentMessage], bool], sleep: Sleep
    ) -> None:
        self._awaited = awaited
        self._send = send
        self._sleep = sleep
        self._reported: Set[str] = frozenset()
        self._is_active = asyncio.Event()

    def request_waits(self) -> None:
        """Call this when a request has begun to wait. Further requests for the same Service cause no message."""
        if not self._awaited() <= self._reported:
            self._report()
            self._is_active.set()

    async def run(self) -> None:
        """Repeat the report until cancelled."""
        while True:
            await self._is_active.wait()
            await self._sleep(REPEAT_S)
            self._report()
            if not self._reported:
                self._is_active.clear()

    def _report(self) -> None:
        self._reported = frozenset(self._awaited())
        if self._reported:
            waiting = node_pb2.WaitingRequests(services=sorted(self._reported))
            self._send(node_pb2.AgentMessage(waiting_requests=waiting))
