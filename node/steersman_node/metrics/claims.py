"""Measures the usage of PersistentVolumeClaims, for `kubelet_volume_stats_*`, the Summary API and `steer get pvc`. A
pod whose claim exceeds its capacity gets an event.

Each volume's plug-in is polled periodically. A volume that is slow to measure (files must be counted, or its driver is
slow) is polled proportionally less often. A measurement that hangs does not delay the others, and the volume is not
measured again until that measurement returns.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from steersman import quantity
from steersman.clock import Clock, rfc3339
from steersman.types.core import Pod, Volume
from steersman.v1 import node_pb2
from steersman_common.kubelet.events import EventRecorder
from steersman_common.kubelet.sources import ConfigError
from steersman_common.pods.references import claim_name
from steersman_common.volumes.local import is_local
from steersman_node.host.isolation import InThread, Sleep
from steersman_node.metrics.exposition import Page, labels
from steersman_node.state.assignments import Assignments
from steersman_node.volumes.plugin import VolumeUsage
from steersman_node.volumes.pods.volumes import Volumes

log = logging.getLogger(__name__)

PERIOD_S: Final = 15.0
IDLE_FACTOR: Final = 100.0  # the pause between measurements of a volume, as a multiple of the last one's duration
MAX_IDLE_S: Final = 3000.0
WAIT_S: Final = 1.0  # how long a round waits for one measurement before continuing without it
MAX_OVERDUE_S: Final = 300.0  # after this, the last result of a hanging volume is no longer reported
FAMILIES: Final[Mapping[str, tuple[str, str]]] = {
    f"kubelet_volume_stats_{name}": ("gauge", description)
    for name, description in (
        ("capacity_bytes", "Capacity in bytes of the volume"),
        ("used_bytes", "Number of used bytes in the volume"),
        ("available_bytes", "Number of available bytes in the volume"),
        ("inodes", "Maximum number of inodes in the volume"),
        ("inodes_used", "Number of used inodes in the volume"),
        ("inodes_free", "Number of free inodes in the volume"),
    )
}


@dataclass(frozen=True, slots=True)
class _Measured:
    """A claim's latest measurement. `due` is the monotonic time of the next measurement."""

    usage: VolumeUsage
    at: str
    due: float


class ClaimUsage:
    """Measures the claims of this node's pods."""

    def __init__(
        self,
        assignments: Assignments,
        volumes: Volumes,
        events: EventRecorder,
        in_thread: InThread,
        clock: Clock,
        sleep: Sleep,
    ) -> None:
        self._assignments = assignments
        self._volumes = volumes
        self._events = events
        self._in_thread = in_thread
        self._clock = clock
        self._sleep = sleep
        self._measurements: dict[str, _Measured] = {}  # by claim, "namespace/name"
        self._pending: dict[str, asyncio.Task[_Measured | None]] = {}  # by claim

    async def run(self) -> None:
        """Measure until cancelled."""
        try:
            while True:
                await self.measure_due_claims()
                await self._sleep(PERIOD_S)
        finally:
            while self._pending:
                self._pending.popitem()[1].cancel()

    async def measure_due_claims(self) -> None:
        measurements: dict[str, _Measured] = {}
        for pod in [pod for pod in self._assignments.pods.values() if not pod.finished]:
            for volume in pod.spec.volumes:
                key = f"{pod.namespace}/{claim_name(pod.name, volume)}"
                if key in self._assignments.claims and key not in measurements:
                    measured = await self._latest(key, pod, volume)
                    if measured is not None and key in self._assignments.claims:  # the claim may have been deleted
                        measurements[key] = measured
                        self._record_events(pod, key, measured.usage)
        self._measurements = measurements
        for key in self._pending.keys() - self._assignments.claims.keys():
            if self._pending[key].done():
                del self._pending[key]

    async def _latest(self, key: str, pod: Pod, volume: Volume) -> _Measured | None:
        """Start a measurement if one is due and none is running, and return the newest result."""
        before, now = self._measurements.get(key), self._clock.monotonic()
        if key not in self._pending:
            if before is not None and now < before.due:
                return before
            self._pending[key] = asyncio.create_task(self._measure(pod, volume))
            await asyncio.wait([self._pending[key]], timeout=WAIT_S)
        if self._pending[key].done():
            return self._pending.pop(key).result()
        return before if before is not None and now < before.due + MAX_OVERDUE_S else None

    async def _measure(self, pod: Pod, volume: Volume) -> _Measured | None:
        began = self._clock.monotonic()
        try:
            usage = await self._in_thread(self._volumes.measure, pod, volume)
        except (ConfigError, OSError, LookupError, ValueError) as error:
            log.debug("cannot measure the usage of volume %s of pod %s: %s", volume.name, pod.key, error)
            return None
        if usage is None:
            return None
        now = self._clock.monotonic()
        return _Measured(usage, rfc3339(self._clock.now()), now + min(IDLE_FACTOR * (now - began), MAX_IDLE_S))

    def _record_events(self, pod: Pod, key: str, usage: VolumeUsage) -> None:
        """Record events for a local volume that exceeds its capacity or cannot be expanded while mounted."""
        claim = self._assignments.claims[key]
        volume = self._assignments.volumes.get(claim.spec.volume_name)
        if volume is None or not is_local(volume):
            return
        if usage.used > usage.capacity:
            size, used = (quantity.render("storage", amount) for amount in (usage.capacity, usage.used))
            text = f'The volume of claim "{claim.name}" uses {used}, which exceeds its capacity of {size}'
            self._events.pod(pod, "VolumeConditionAbnormal", text, warning=True)
        capacity = str(volume.spec.get("capacity", {}).get("storage", "0"))
        if usage.enforced and usage.capacity < quantity.units(capacity):
            text = (
                f'The volume of claim "{claim.name}" cannot be expanded to {capacity} while it is mounted. '
                "Restart its pods to finish the expansion"
            )
            self._events.pod(pod, "FileSystemResizeRequired", text)

    def render(self) -> bytes:
        """Render the series for the agent's /metrics."""
        page = Page(FAMILIES)
        for key, measured in sorted(self._measurements.items()):
            namespace, _, name = key.partition("/")
            claim_labels = labels({"namespace": namespace, "persistentvolumeclaim": name})
            usage = measured.usage
            values = (usage.capacity, usage.used, usage.available, usage.inodes, usage.inodes_used, usage.inodes_free)
            for family, value in zip(FAMILIES, values, strict=True):
                page.add(family, claim_labels, value)
        return page.text().encode()

    def samples(self) -> Sequence[node_pb2.ClaimSample]:
        """Return the samples to report to the leader."""
        samples = []
        for key, measured in self._measurements.items():
            namespace, _, name = key.partition("/")
            usage = measured.usage
            sizes = {"capacity_bytes": usage.capacity, "used_bytes": usage.used, "available_bytes": usage.available}
            samples.append(
                node_pb2.ClaimSample(namespace=namespace, name=name, watched_only=not usage.enforced, **sizes)
            )
        return samples

    def of_pod(self, key: str) -> Sequence[Mapping[str, Any]]:
        """Return the volumes of a pod's claims, as the kubelet's summary has them (VolumeStats)."""
        pod = self._assignments.pods.get(key)
        stats = []
        if pod is not None:
            for volume in pod.spec.volumes:
                name = claim_name(pod.name, volume)
                if (measured := self._measurements.get(f"{pod.namespace}/{name}")) is not None:
                    usage = measured.usage
                    stats.append(
                        {
                            "name": volume.name,
                            "pvcRef": {"name": name, "namespace": pod.namespace},
                            "time": measured.at,
                            "availableBytes": usage.available,
                            "capacityBytes": usage.capacity,
                            "usedBytes": usage.used,
                            "inodesFree": usage.inodes_free,
                            "inodes": usage.inodes,
                            "inodesUsed": usage.inodes_used,
                        }
                    )
        return stats
