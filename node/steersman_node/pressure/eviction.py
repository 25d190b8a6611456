"""The eviction manager: compares signals with thresholds, sets the pressure conditions, and evicts one pod at a time.

Memory is reclaimed first. A disk first gives up the kept logs of deleted pods, before it counts as short. For
containerd's disk, unused images are removed before any pod is evicted. After an
eviction, the manager waits for the pod's cleanup and measures again, so that it evicts no more pods than necessary.
The space of trashed volumes counts as available, although they are not erased for it (`steersman_node.volumes.trash.trash`).
Before an eviction for a disk, the claims that outgrow their sizes there are held (`holds`), or more pods would follow.

A new agent's cached objects may lack the latest trash. Until the control plane has sent its state, a low disk is only
suspected: the condition is reported, so that a full node keeps its taint, but no pod is rejected or evicted for it.

While it has a pressure condition, the node rejects new pods unless they are critical. With only MemoryPressure, it
rejects only BestEffort pods. As under the kubelet, an image pull can take a disk past its threshold, and so cause
evictions. Labs pass smaller thresholds than the defaults: 50Mi, 1,000 inodes and 100 process IDs.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from steersman import quantity
from steersman_common.kubelet.status import LOW_ON_RESOURCE
from steersman_node.pods.host import PodHost
from steersman_node.pods.monitors import EVICTION_GRACE_S
from steersman_node.pods.worker import PodWorker
from steersman_node.pressure import ranking
from steersman_node.pressure.signals import Reading, Signals, device_of
from steersman_node.pressure.usage import PodUsage
from steersman_node.runtime.interface import RuntimeFailure
from steersman_node.settings.pressure import CONDITIONS, INODES, MEMORY, SIGNALS, STORAGE, PressureSettings, Threshold

log = logging.getLogger(__name__)

PERIOD_S: Final = 1.0  # the interval between readings of the signals, which are cheap
# The delay after finding no pod to evict. Attempts are costly, because they walk the pods' directories.
RETRY_S: Final = 10.0
CLEANUP_S: Final = 30.0  # how long an evicted pod's cleanup may delay the next eviction, as for the kubelet
# How long a new agent waits to hear of its trash. The full disk may be what stops the control plane.
TRASH_WAIT_S: Final = 30.0

Key = tuple[str, int | None, bool]  # signal, device, whether the threshold is hard


@dataclass(frozen=True, slots=True)
class Shortage:
    """A threshold that is met. `target` is the threshold plus the minimum reclaim."""

    reading: Reading
    threshold: int
    target: int
    hard: bool
    since: float

    @property
    def resource(self) -> str:
        return SIGNALS[self.reading.signal]


class EvictionManager:
    """Keeps `host.pressure` and `host.suspected_pressure` up to date, and calls `on_change` when they change."""

    def __init__(
        self,
        settings: PressureSettings,
        host: PodHost,
        workers: Mapping[str, PodWorker],
        signals: Signals,
        usage: PodUsage,
        erase_logs: Callable[[int | None], Awaitable[bool]],
        remove_images: Callable[[], Awaitable[bool]],
        on_change: Callable[[], None],
        freeable_trash: Callable[[int, bool], float] = lambda _device, _inodes: 0,
        measure_afresh: Callable[[int], Awaitable[bool]] | None = None,
    ) -> None:
        self._measure_afresh = measure_afresh
        self._settings = settings
        self._host = host
        self._workers = workers
        self._signals = signals
        self._usage = usage
        self._erase_logs = erase_logs
        self._remove_images = remove_images
        self._on_change = on_change
        self._freeable_trash = freeable_trash
        self._shortages: dict[Key, Shortage] = {}
        self._last_pressure: dict[str, float] = {}  # when each condition last had a shortage
        self._retry_at: dict[Key, float] = {}
        self._trash_awaited_until = host.clock.monotonic() + TRASH_WAIT_S

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            await self.synchronize()
            await self._host.sleep(PERIOD_S)

    async def synchronize(self) -> None:
        """Measure once, and evict at most one pod."""
        await self._observe()
        for key, shortage in sorted(self._shortages.items(), key=lambda entry: entry[1].resource != MEMORY):
            now = self._host.clock.monotonic()
            grace = 0.0 if shortage.hard else self._settings.soft_grace_s[shortage.reading.signal]
            if now >= max(shortage.since + grace, self._retry_at.get(key, -math.inf)):
                if await self._reclaim(shortage):
                    return
                self._retry_at[key] = self._host.clock.monotonic() + RETRY_S

    async def _observe(self) -> None:
        readings: Sequence[Reading] = await self._host.in_thread(self._signals.read)
        now, settings = self._host.clock.monotonic(), self._settings
        shortages, suspected = {}, set()
        for reading in readings:
            for hard, thresholds in ((True, settings.hard), (False, settings.soft)):
                key = reading.signal, reading.device, hard
                if not (threshold := thresholds.get(reading.signal, Threshold()).of(reading.capacity)):
                    continue
                target = threshold + settings.minimum_reclaim.get(reading.signal, Threshold()).of(reading.capacity)
                before = self._shortages.get(key)
                missing = (target if before else threshold) - reading.available
                if missing > 0 and reading.device is not None and await self._erase_logs(reading.device):
                    await self._observe()
                    return
                if missing > 0 and (trash := self._trash_on_disk(reading)) < missing:
                    condition = CONDITIONS[SIGNALS[reading.signal]]
                    if reading.device is not None and self._awaits_trash():
                        suspected.add(condition)
                        continue
                    with_trash = replace(reading, available=reading.available + int(trash))
                    shortages[key] = Shortage(with_trash, threshold, target, hard, before.since if before else now)
                    self._last_pressure[condition] = now
        self._shortages = shortages
        conditions = {name for name, last in self._last_pressure.items() if now - last <= settings.transition_s}
        if conditions != self._host.pressure or suspected != self._host.suspected_pressure:
            self._host.pressure, self._host.suspected_pressure = conditions, suspected
            self._on_change()

    def _awaits_trash(self) -> bool:
        return not self._host.assignments.synced and self._host.clock.monotonic() < self._trash_awaited_until

    def _trash_on_disk(self, reading: Reading) -> float:
        if reading.device is None:
            return 0
        return self._freeable_trash(reading.device, SIGNALS[reading.signal] == INODES)

    async def _reclaim(self, shortage: Shortage) -> bool:
        """Remove images or evict a pod. Returns whether anything was freed."""
        reading, resource, events = shortage.reading, shortage.resource, self._host.events
        events.node("EvictionThresholdMet", f"Attempting to reclaim {resource}", warning=True)
        pods = [worker.pod for worker in self._workers.values() if not worker.torn_down and not worker.local.ended]
        try:
            image_disk = reading.device is not None and reading.device == await self._host.in_thread(
                device_of, self._signals.image_dir
            )
            if image_disk and await self._remove_images():
                return True
        except RuntimeFailure as error:  # on a full disk, containerd may be unable to delete anything
            log.warning("unused images cannot be removed: %s", error)
        usage = await self._usage.measure(pods, reading)
        pod = ranking.victim(pods, usage, resource, shortage.target - reading.available)
        if pod is None:
            message = f"{reading.signal} is below its threshold, and no pod that can be evicted uses enough {resource}"
            events.node("EvictionCannotReclaim", f"{message}. Free some on the node manually.", warning=True)
            return False
        if reading.device is not None and self._measure_afresh and await self._measure_afresh(reading.device):
            await self._observe()
            if (reading.signal, reading.device, shortage.hard) not in self._shortages:
                return True  # space was freed meanwhile
        if (worker := self._workers.get(pod.uid)) is not None and not worker.torn_down:
            await self._evict(worker, shortage, usage[pod.uid])
        return True

    async def _evict(self, worker: PodWorker, shortage: Shortage, used: int) -> None:
        pod, resource, clock = worker.pod, shortage.resource, self._host.clock

        def render(amount: int) -> str:
            return quantity.render(resource, amount) if resource in (MEMORY, STORAGE) else str(amount)

        message = (
            f"{LOW_ON_RESOURCE}: {resource}. "
            f"Threshold quantity: {render(shortage.threshold)}, available: {render(shortage.reading.available)}. "
        )
        if used > (requested := ranking.request(pod, resource)):
            message += (
                f"Pod {pod.name} was using {render(used)}, request is {render(requested)}, "
                f"has larger consumption of {resource}. "
            )
        soft_grace = min(self._settings.max_pod_grace_s, pod.spec.termination_grace_period_seconds)
        grace = EVICTION_GRACE_S if shortage.hard else max(EVICTION_GRACE_S, soft_grace)
        log.warning("evicting pod %s: %s", pod.key, message)
        self._host.events.pod(pod, "Evicted", message, warning=True)
        worker.end("Evicted", message, grace)
        deadline = clock.monotonic() + grace + CLEANUP_S
        while not worker.torn_down and clock.monotonic() < deadline:
            await self._host.sleep(PERIOD_S)
        if shortage.reading.device is not None:
            await self._host.in_thread(worker.remove_logs)
