"""Measures the usage of PersistentVolumeClaims, for `kubelet_volume_stats_*`, the Summary API and `steer get pvc`. A
pod whose claim exceeds its capacity gets an event.

Each volume's plug-in is asked every few seconds; one that takes long, because it has to count files or its driver is
slow, in proportion less often. One that does not answer does not delay the others.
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
IDLE_FACTOR: Final = 100.0  # a volume is left alone for this many times what it took to measure it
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

    fullness: VolumeUsage
    at: str
    due: float


class ClaimUsage:
    """Measures the claims of the pods that are here."""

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
        self._found: dict[str, _Measured] = {}  # by claim, "namespace/name"

    async def run(self) -> None:
        """Measure until cancelled."""
        while True:
            await self.measure_due_claims()
            await self._sleep(PERIOD_S)

    async def measure_due_claims(self) -> None:
        """Measure what is due."""
        found: dict[str, _Measured] = {}
        for pod in [pod for pod in self._assignments.pods.values() if not pod.finished]:
            for volume in pod.spec.volumes:
                key = f"{pod.namespace}/{claim_name(pod.name, volume)}"
                if key in self._assignments.claims and key not in found:
                    measured = await self._measure(pod, volume, self._found.get(key))
                    if measured is not None:
                        found[key] = measured
                        self._record_events(pod, key, measured.fullness)
        self._found = found

    async def _measure(self, pod: Pod, volume: Volume, before: _Measured | None) -> _Measured | None:
        began = self._clock.monotonic()
        if before is not None and began < before.due:
            return before
        try:
            async with asyncio.timeout(MEASURE_TIMEOUT_S):
                fullness = await self._in_thread(self._volumes.measure, pod, volume)
        except (OSError, TimeoutError, LookupError, ValueError) as error:
            log.debug("cannot measure the usage of volume %s of pod %s: %s", volume.name, pod.key, error)
            return None
        if fullness is None:
            return None
        now = self._clock.monotonic()
        return _Measured(fullness, rfc3339(self._clock.now()), now + IDLE_FACTOR * (now - began))

    def _record_events(self, pod: Pod, key: str, found: VolumeUsage) -> None:
        """Events when a volume that is only watched holds too much, and when one can't grow in use."""
        claim = self._assignments.claims[key]
        volume = self._assignments.volumes.get(claim.spec.volume_name)
        if volume is None or not is_local(volume):
            return
        if found.used > found.capacity:
            size, used = (quantity.render("storage", amount) for amount in (found.capacity, found.used))
            text = f'The volume of claim "{claim.name}" uses {used}, which exceeds its capacity of {size}'
            self._events.pod(pod, "VolumeConditionAbnormal", text, warning=True)
        capacity = str(volume.spec.get("capacity", {}).get("storage", "0"))
        if found.capacity < quantity.units(capacity):
            text = (
                f'The volume of claim "{claim.name}" cannot be expanded to {capacity} while it is mounted. '
                "Restart its pods to finish the expansion"
            )
            self._events.pod(pod, "FileSystemResizeRequired", text)

    def render(self) -> bytes:
        """The series, for the agent's own page."""
        page = Page(FAMILIES)
        for key, measured in sorted(self._found.items()):
            namespace, _, name = key.partition("/")
            of_claim = labels({"namespace": namespace, "persistentvolumeclaim": name})
            one = measured.fullness
            values = (one.capacity, one.used, one.available, one.inodes, one.inodes_used, one.inodes_free)
            for family, value in zip(FAMILIES, values, strict=True):
                page.add(family, of_claim, value)
        return page.text().encode()

    def samples(self) -> Sequence[node_pb2.ClaimSample]:
        """For the leader."""
        found = []
        for key, measured in self._found.items():
            namespace, _, name = key.partition("/")
            one = measured.fullness
            sizes = {"capacity_bytes": one.capacity, "used_bytes": one.used, "available_bytes": one.available}
            found.append(node_pb2.ClaimSample(namespace=namespace, name=name, watched_only=not one.enforced, **sizes))
        return found

    def of_pod(self, key: str) -> Sequence[Mapping[str, Any]]:
        """The volumes of a pod's claims, as the kubelet's summary has them (VolumeStats)."""
        pod = self._assignments.pods.get(key)
        found = []
        for volume in pod.spec.volumes if pod is not None else ():
            assert pod is not None
            name = claim_name(pod.name, volume)
            if (measured := self._found.get(f"{pod.namespace}/{name}")) is not None:
                one = measured.fullness
                found.append(
                    {
                        "name": volume.name,
                        "pvcRef": {"name": name, "namespace": pod.namespace},
                        "time": measured.at,
                        "availableBytes": one.available,
                        "capacityBytes": one.capacity,
                        "usedBytes": one.used,
                        "inodesFree": one.inodes_free,
                        "inodes": one.inodes,
                        "inodesUsed": one.inodes_used,
                    }
                )
        return found
