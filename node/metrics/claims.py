"""Measures the usage of PersistentVolumeClaims, for `kubelet_volume_stats_*`, the Summary API and `steer get pvc`. A
pod whose claim exceeds its capacity gets an event.

Each volume's plug-in is polled periodically. A volume that is slow to measure (files must be counted, or its driver is
slow) is polled proportionally less often. A measurement that hangs is abandoned after a timeout.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from node.events import EventRecorder
from node.host.isolation import InThread, Sleep
from node.metrics.exposition import Page, labels
from node.podspec.environment import ConfigError
from node.state.assignments import Assignments
from node.volumes.plugin import VolumeUsage
from node.volumes.volumes import Volumes
from steersman import quantity
from steersman.clock import Clock, rfc3339
from steersman.types.core import Pod, Volume
from steersman.v1 import node_pb2
from steersman_common.localvolumes import is_local
from steersman_common.references import claim_name

log = logging.getLogger(__name__)

PERIOD_S: Final = 15.0
IDLE_FACTOR: Final = 100.0  # the pause between measurements of a volume, as a multiple of the last one's duration
MEASURE_TIMEOUT_S: Final = 30.0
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
    """One claim; `due` is the monotonic time of the next measurement."""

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

    async def run(self) -> None:
        """Measure until cancelled."""
        while True:
            await self.measure_due_claims()
            await self._sleep(PERIOD_S)

    async def measure_due_claims(self) -> None:
        measurements: dict[str, _Measured] = {}
        for pod in [pod for pod in self._assignments.pods.values() if not pod.finished]:
            for volume in pod.spec.volumes:
                key = f"{pod.namespace}/{claim_name(pod.name, volume)}"
                if key in self._assignments.claims and key not in measurements:
                    measured = await self._measure(pod, volume, self._measurements.get(key))
                    if measured is not None and key in self._assignments.claims:  # it may have gone meanwhile
                        measurements[key] = measured
                        self._record_events(pod, key, measured.usage)
        self._measurements = measurements

    async def _measure(self, pod: Pod, volume: Volume, before: _Measured | None) -> _Measured | None:
        began = self._clock.monotonic()
        if before is not None and began < before.due:
            return before
        try:
            async with asyncio.timeout(MEASURE_TIMEOUT_S):
                usage = await self._in_thread(self._volumes.measure, pod, volume)
        except (ConfigError, OSError, TimeoutError, LookupError, ValueError) as error:
            log.debug("cannot measure the usage of volume %s of pod %s: %s", volume.name, pod.key, error)
            return None
        if usage is None:
            return None
        now = self._clock.monotonic()
        return _Measured(usage, rfc3339(self._clock.now()), now + IDLE_FACTOR * (now - began))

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
        if usage.capacity < quantity.units(capacity):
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
        for volume in pod.spec.volumes if pod is not None else ():
            assert pod is not None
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
