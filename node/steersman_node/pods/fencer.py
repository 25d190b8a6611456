"""Stops pods when the node's lease expires, and keeps the lease on disk for the next agent.

`steersman_node.controlplane.fencing` decides which pods are fenced and when, and explains why that is safe.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from contextlib import suppress

import msgspec

from steersman.clock import Clock
from steersman.types.core import Pod
from steersman_node.controlplane import fencing
from steersman_node.controlplane.session import Lease
from steersman_node.host.isolation import Sleep
from steersman_node.pods.checkpoint import Checkpoint, LeaseRecord, PodRecord
from steersman_node.pods.podworkers import PodWorkers
from steersman_node.runtime.interface import Runtime

SAVE_PERIOD_S = 1.0  # how stale the lease on disk may be; a stale lease fences too early, never too late
MAX_CHECK_PERIOD_S = 0.5  # used while no deadline is near; bounds how late a newly assigned pod can be fenced
MIN_CHECK_PERIOD_S = 0.02  # keeps the loop from spinning just before a deadline


class Fencer:
    """Enforces the lease that the session renews."""

    def __init__(
        self, lease: Lease, workers: PodWorkers, checkpoint: Checkpoint, boot_id: str, clock: Clock, sleep: Sleep
    ) -> None:
        self._lease = lease
        self._workers = workers
        self._checkpoint = checkpoint
        self._boot_id = boot_id  # monotonic times are valid within one boot only
        self._clock = clock
        self._sleep = sleep
        self._saved_at = -math.inf
        self._next_deadline = math.inf

    async def run(self) -> None:
        """Fence each pod at its deadline, until cancelled."""
        while True:
            self.fence_due_pods()
            remaining_s = self._next_deadline - self._clock.monotonic()
            await self._sleep(min(MAX_CHECK_PERIOD_S, max(MIN_CHECK_PERIOD_S, remaining_s)))

    async def run_without_workers(self, records: Mapping[str, PodRecord], runtime: Runtime) -> None:
        """Kill overdue pods until cancelled. A new agent has no workers until the container runtime answers."""
        pods: dict[str, Pod] = {}
        for uid, record in records.items():
            with suppress(msgspec.MsgspecError, ValueError):  # `PodWorkers.adopt` reports it
                pods[uid] = Pod.decode(bytes(record.document))
        while True:
            for due in fencing.fence(pods, self._lease.terms, self._clock.monotonic()):
                runtime.kill_pod(due.uid)
            await self._sleep(MAX_CHECK_PERIOD_S)

    def fence_due_pods(self) -> None:
        self._next_deadline = self._workers.fence(self._lease.terms)

    def restore_lease(self) -> None:
        """Continue with the previous agent's lease, if the host has not rebooted since."""
        record = self._checkpoint.load_lease(self._boot_id)
        if record is not None:
            self._lease.lease_s = record.lease_s
            self._lease.acknowledged = record.acknowledged

    def lease_renewed(self) -> None:
        """Save the lease after a heartbeat, but only while some pod depends on it."""
        if self._next_deadline < math.inf and self._clock.monotonic() - self._saved_at >= SAVE_PERIOD_S:
            self.save_lease()

    def save_lease(self) -> None:
        self._saved_at, lease = self._clock.monotonic(), self._lease
        self._checkpoint.save_lease(LeaseRecord(self._boot_id, lease.acknowledged, lease.lease_s))
