"""Reports the state of the node and its pods to the control plane, until each change is acknowledged.

Changes are batched for a short window (shorter for urgent ones), and a report carries each pod's latest status. Only one
report is in flight at a time, so a slow control plane gets larger reports instead of more. An acknowledged status is
sent again only if the control plane overwrites it. An unacknowledged report is resent in the next session. Events are
sent in separate reports and never delay a status.

A pod's intermediate state is held back at first, also while other pods are reported. So a pod that starts or stops
quickly costs the control plane one status write.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from steersman.v1 import node_pb2
from steersman_common.process.cancellation import cancel_and_wait, first_of
from steersman_node.metrics import NodeMetrics

URGENT_WINDOW_S = 0.015  # for readiness changes and exits: batches simultaneous changes without a visible delay
PLAIN_WINDOW_S = 0.25  # for all other changes
HOLD_S = 0.75  # an intermediate state first waits between once and twice this long for the state that replaces it
REFUSED_WINDOW_S = 5.0  # replaces the plain window while the store is full, or the node's status is refused
EVENT_WINDOW_S = 1.0  # events are not urgent, and larger batches cost less
MAX_EVENTS = 200  # the most events in one report
MAX_QUEUED_EVENTS = 2_000  # beyond this many unsent events, the oldest are dropped


@dataclass(frozen=True, slots=True)
class Observation:
    """A pod's status as it would be reported now."""

    namespace: str
    name: str
    uid: str
    status: bytes
    terminated: bool
    observed_revision: int


Observe = Callable[[str], Observation | None]  # by pod uid; None for a pod that is gone


class Reporter:
    """Sends statuses and events through `send`, which returns False while there is no session."""

    def __init__(
        self,
        send: Callable[[node_pb2.AgentMessage], bool],
        metrics: NodeMetrics,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
        *,
        on_node_acknowledged: Callable[[bytes], None],
    ) -> None:
        self._send = send
        self._metrics = metrics
        self._sleep = sleep
        self._dirty: dict[str, None] = {}
        self._held: dict[str, None] = {}
        self._has_held = asyncio.Event()
        self._urgent = asyncio.Event()
        self._has_changes = asyncio.Event()
        self._acknowledged: dict[str, tuple[bytes, bool]] = {}  # what the control plane acknowledged, by uid
        self._in_flight: node_pb2.StatusReport | None = None
        self._unacknowledged: dict[str, tuple[bytes, bool]] = {}  # the pods of that report that still exist
        self._was_refused = False
        self._can_send = asyncio.Event()
        self._can_send.set()
        self._sequence = 0
        self._events: list[bytes] = []
        self._events_ready = asyncio.Event()
        self._events_in_flight: tuple[int, list[bytes]] = (0, [])
        self._node_status: bytes | None = None
        self._drivers: node_pb2.CSIDrivers | None = None
        self._expansions: dict[str, node_pb2.GrownClaim | node_pb2.ClaimExpansion] = {}  # by the claim's uid
        # Called with each node status that the control plane acknowledges.
        self._on_node_acknowledged = on_node_acknowledged

    # --- changes to report ---

    def changed(self, uid: str, urgent: bool) -> None:
        """Queue a pod's status. Unless it is urgent, it counts as an intermediate state."""
        if urgent:
            self._queue(uid)
            self._urgent.set()
        elif uid not in self._dirty:
            self._held[uid] = None
            self._has_held.set()

    def repeat(self, uid: str) -> None:
        """Queue a pod's status although it has not changed, because the control plane has overwritten it."""
        self._acknowledged.pop(uid, None)
        self._unacknowledged.pop(uid, None)
        self.changed(uid, urgent=True)

    def _queue(self, uid: str) -> None:
        self._held.pop(uid, None)
        self._dirty[uid] = None
        self._has_changes.set()

    def node_changed(self, status: bytes) -> None:
        """Queue the node's status as urgent."""
        self._node_status = status
        self._has_changes.set()
        self._urgent.set()

    def drivers_changed(self, drivers: node_pb2.CSIDrivers) -> None:
        """Queue the list of registered CSI drivers."""
        self._drivers = drivers
        self._has_changes.set()

    def expansion_changed(self, progress: node_pb2.GrownClaim | node_pb2.ClaimExpansion) -> None:
        """Queue the latest state of a claim's expansion."""
        self._expansions[progress.uid] = progress
        self._has_changes.set()

    def event(self, document: bytes) -> None:
        self._events.append(document)
        if len(self._events) > MAX_QUEUED_EVENTS:
            del self._events[: len(self._events) - MAX_QUEUED_EVENTS]
        self._events_ready.set()

    def forget(self, uid: str) -> None:
        """Drop the state of a pod that is gone from the node and the API."""
        self._dirty.pop(uid, None)
        self._held.pop(uid, None)
        self._acknowledged.pop(uid, None)
        self._unacknowledged.pop(uid, None)

    def is_idle(self) -> bool:
        """Whether no status waits to be sent or acknowledged."""
        return not self._held and not self._has_changes.is_set() and self._can_send.is_set()

    # --- sessions ---

    def begin(self, uids: list[str]) -> None:
        """Report everything again in a new session, because the last session's reports may have been lost."""
        self._acknowledged.clear()
        if self._in_flight is not None:
            self._requeue(self._in_flight)
            self._in_flight = None
        sequence, events = self._events_in_flight
        if sequence:
            self._events[:0] = events
            self._events_in_flight = (0, [])
        if self._events:
            self._events_ready.set()
        self._can_send.set()
        for uid in uids:
            self.changed(uid, urgent=True)

    def acknowledged(self, ack: node_pb2.StatusAck) -> None:
        """Handle the acknowledgement of a report. The report is queued again if the store was full.

        An error does not say which write it is about. After any error, the node's status is therefore sent again.
        """
        if ack.sequence == self._events_in_flight[0]:
            self._events_in_flight = (0, [])
            self._events_ready.set()
        report = self._in_flight
        if report is None or report.sequence != ack.sequence:
            return
        self._in_flight = None
        self._can_send.set()
        self._was_refused = any(error.reason == "InsufficientStorage" for error in ack.errors)
        if self._was_refused:
            self._requeue(report)
            return
        self._acknowledged.update(self._unacknowledged)
        if not report.node_status_json:
            return
        if ack.errors:
            self._was_refused = not report.pods  # errors about pods are common, and no reason to wait
            self._node_status = self._node_status or report.node_status_json
            self._has_changes.set()
        else:
            self._on_node_acknowledged(report.node_status_json)

    def _requeue(self, report: node_pb2.StatusReport) -> None:
        """Queue the contents of a report that may not have been stored. Newer values take precedence."""
        for pod in report.pods:
            self._dirty[pod.uid] = None
            self._acknowledged.pop(pod.uid, None)
        self._node_status = self._node_status or report.node_status_json
        if self._drivers is None and report.HasField("csi_drivers"):
            self._drivers = report.csi_drivers
        for grown in report.grown_claims:
            self._expansions.setdefault(grown.uid, grown)
        for expansion in report.expansions:
            self._expansions.setdefault(expansion.uid, expansion)
        self._has_changes.set()

    # --- the tasks ---

    async def run(self, observe: Observe) -> None:
        """Report statuses until cancelled."""
        releasing = asyncio.create_task(self._release_held(), name="held statuses")
        try:
            await self._send_reports(observe)
        finally:
            await cancel_and_wait(releasing)

    async def _release_held(self) -> None:
        while True:
            await self._has_held.wait()
            waiting = list(self._held)
            await self._sleep(HOLD_S)
            for uid in waiting:
                if uid in self._held:
                    self._queue(uid)
            if not self._held:
                self._has_held.clear()

    async def _send_reports(self, observe: Observe) -> None:
        while True:
            await self._has_changes.wait()
            await self._can_send.wait()
            await self._gather()
            self._has_changes.clear()
            self._urgent.clear()
            report = self._report(observe)
            if report is None:
                continue
            self._can_send.clear()
            self._in_flight = report
            self._unacknowledged = {pod.uid: (pod.status_json, pod.terminated) for pod in report.pods}
            self._send(node_pb2.AgentMessage(status=report))  # without a session, `begin` queues it again

    async def _gather(self) -> None:
        """Wait briefly for more changes."""
        if not self._urgent.is_set():
            await first_of(self._sleep(REFUSED_WINDOW_S if self._was_refused else PLAIN_WINDOW_S), self._urgent.wait())
            if not self._urgent.is_set():
                return
        await self._sleep(URGENT_WINDOW_S)

    def _report(self, observe: Observe) -> node_pb2.StatusReport | None:
        dirty, self._dirty = self._dirty, {}
        node, self._node_status = self._node_status, None
        report = node_pb2.StatusReport(node_status_json=node or b"")
        for uid in dirty:
            observation = observe(uid)
            if observation is None or self._acknowledged.get(uid) == (observation.status, observation.terminated):
                continue
            report.pods.add(
                namespace=observation.namespace,
                name=observation.name,
                uid=observation.uid,
                status_json=observation.status,
                terminated=observation.terminated,
                observed_revision=observation.observed_revision,
            )
        if self._drivers is not None:
            report.csi_drivers.CopyFrom(self._drivers)
            self._drivers = None
        expansions, self._expansions = self._expansions, {}
        for progress in expansions.values():
            if isinstance(progress, node_pb2.GrownClaim):
                report.grown_claims.append(progress)
            else:
                report.expansions.append(progress)
        if not report.ListFields():
            return None
        self._sequence += 1
        report.sequence = self._sequence
        self._metrics.reports.inc(len(report.pods))
        return report

    async def run_events(self) -> None:
        """Report events until cancelled."""
        while True:
            await self._events_ready.wait()
            await self._sleep(EVENT_WINDOW_S)
            self._events_ready.clear()
            if self._events_in_flight[0] or not self._events:
                continue
            batch, self._events = self._events[:MAX_EVENTS], self._events[MAX_EVENTS:]
            self._sequence += 1
            report = node_pb2.StatusReport(sequence=self._sequence, events_json=batch)
            if self._send(node_pb2.AgentMessage(status=report)):
                self._events_in_flight = (self._sequence, batch)
            else:
                self._events[:0] = batch
            if len(self._events) >= MAX_EVENTS:
                self._events_ready.set()
