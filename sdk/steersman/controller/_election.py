"""Leader election with a Lease, as in client-go.

The leader stops acting two thirds of the Lease's duration after it sent its last successful renewal. A standby takes
over once it has seen the Lease unchanged for the whole duration. Each measures on its own clock, so clock skew does not
matter. The last third is the margin for a write that is still on its way.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from steersman.client import AsyncClient
from steersman.clock import Clock, SystemClock, rfc3339_micro
from steersman.document import Document
from steersman.errors import ApiError

log = logging.getLogger("steersman.controller")

LEASE: Final = "coordination.k8s.io/v1/Lease"
DURATION_S: Final = 15  # client-go's default: the longest pause after a leader has crashed


class LeadershipLostError(RuntimeError):
    """The process must stop, because another replica may take over."""


def empty_lease(namespace: str, name: str) -> Document:
    return {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": name, "namespace": namespace}}


class Election:
    """One candidate for a Lease."""

    def __init__(
        self, client: AsyncClient, clock: Clock, namespace: str, name: str, identity: str, duration_s: int
    ) -> None:
        self._client = client
        self._clock = clock
        # Uptime includes the time that a laptop is suspended.
        self._time = clock.uptime if isinstance(clock, SystemClock) else clock.monotonic
        self._namespace, self._name = namespace, name
        self._description = f"Lease {namespace}/{name}"
        self._identity = identity
        self._duration_s = duration_s
        self._interval_s = duration_s * 2 / 15
        self._leads_until = 0.0
        self._observed: Document = {}  # the Lease's spec
        self._observed_at = 0.0

    @property
    def is_leader(self) -> bool:
        return self._time() < self._leads_until

    def require_leader(self) -> float:
        """Return for how many more seconds this process may act. Raises LeadershipLostError."""
        if (remaining_s := self._leads_until - self._time()) <= 0:
            raise LeadershipLostError(f"lost the {self._description}: stopping, because another replica may take over")
        return remaining_s

    async def acquire(self) -> None:
        """Wait until this process is the leader."""
        await self._attempt(2 * self._interval_s)
        while not self.is_leader:
            await asyncio.sleep(self._interval_s)
            await self._attempt(2 * self._interval_s)
        log.info("acquired the %s as %s", self._description, self._identity)

    async def keep_renewing(self) -> None:
        """Renew the Lease until cancelled. Raises LeadershipLostError."""
        while True:
            await asyncio.sleep(min(self._interval_s, self.require_leader()))
            await self._attempt(min(2 * self._interval_s, self.require_leader()))

    async def release(self) -> None:
        """Let a standby take over without waiting for the Lease to expire."""
        self._leads_until = 0.0
        try:
            lease = await self._client.get(LEASE, self._name, self._namespace, timeout=self._interval_s)
            if lease.get("spec", {}).pop("holderIdentity", "") == self._identity:
                await self._client.update(lease, timeout=self._interval_s)
        except ApiError as error:
            log.warning("cannot release the %s: %s", self._description, error)

    async def _attempt(self, timeout_s: float) -> None:
        try:
            async with asyncio.timeout(timeout_s):
                await self._acquire_or_renew()
        except TimeoutError:
            log.warning("cannot update the %s: the request timed out", self._description)
        except ApiError as error:
            if error.reason in ("Forbidden", "Unauthorized", "NotFound", "Invalid"):
                raise
            log.warning("cannot update the %s: %s", self._description, error)

    async def _acquire_or_renew(self) -> None:
        try:
            # This timeout is shorter than the attempt's, so that the client moves on from a member that hangs.
            lease = await self._client.get(LEASE, self._name, self._namespace, timeout=self._interval_s)
            self._observe(lease.get("spec", {}))
        except ApiError as error:
            if error.reason != "NotFound":
                raise
            lease = empty_lease(self._namespace, self._name)  # the last observed holder may still be acting
        spec, started = dict(self._observed), self._time()
        holder, now = spec.get("holderIdentity"), rfc3339_micro(self._clock.now())
        if holder != self._identity:
            # This process has lost the Lease, and must not reacquire it with caches that may be stale.
            if self._leads_until:
                self._leads_until = 0.0
                return
            if holder and started < self._observed_at + spec.get("leaseDurationSeconds", self._duration_s):
                return
            spec |= {"acquireTime": now, "leaseTransitions": spec.get("leaseTransitions", -1) + 1}
        spec |= {"holderIdentity": self._identity, "leaseDurationSeconds": self._duration_s, "renewTime": now}
        if "uid" in lease["metadata"]:
            await self._client.update({**lease, "spec": spec})
        else:
            await self._client.create({**lease, "spec": spec}, namespace=self._namespace)
        self._observe(spec)
        self._leads_until = started + self._duration_s * 2 / 3

    def _observe(self, spec: Document) -> None:
        holder = spec.get("holderIdentity")
        if holder and holder not in (self._identity, self._observed.get("holderIdentity")):
            log.info("standing by: %s holds the %s", holder, self._description)
        if spec != self._observed:
            self._observed, self._observed_at = spec, self._time()
