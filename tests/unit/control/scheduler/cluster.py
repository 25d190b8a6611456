"""A scheduler with an API in memory."""

from __future__ import annotations

import itertools
from unittest.mock import Mock

from steersman import ApiError
from steersman.types import Namespace, Node, storage
from steersman.types.policy import PodDisruptionBudget
from steersman_control.scheduler.service import Scheduler, VolumeCaches
from steersman_control.scheduler.siblings import cached_lookup
from steersman_control.views.kinds import Pod
from tests.support.caches import Caches, fill
from tests.support.objects import pod
from tests.unit.control.api.conftest import ApiUnderTest
from tests.unit.control.scheduler.conftest import make_node as node

CLAIM = storage.PersistentVolumeClaim
OTHER_STORAGE = (
    storage.PersistentVolume,
    storage.StorageClass,
    storage.CSIDriver,
    storage.CSINode,
    storage.CSIStorageCapacity,
    storage.VolumeAttachment,
)


class Cluster(ApiUnderTest):
    """The node `a` with one CPU. Pods and claims are in the API, and the scheduler sees them at `sync`."""

    def __init__(self) -> None:
        super().__init__()
        self.caches, self.recorder = Caches(), Mock()
        volumes = VolumeCaches(*map(self.caches.cache, (CLAIM, *OTHER_STORAGE)))
        others = map(self.caches.cache, (Pod, Node, Namespace, PodDisruptionBudget))
        siblings = cached_lookup(self.caches.cache)
        self.scheduler = Scheduler(self.client, *others, volumes, siblings, self.recorder, self.clock)
        self.scheduler.start()
        self.caches.put(node("a", cpu="1"))

    async def add(self, name: str, cpu: str = "1", **spec) -> None:
        await self.client.create(pod(name, container={"resources": {"requests": {"cpu": cpu}}}, **spec))
        await self.sync()

    async def sync(self) -> None:
        for kind in (Pod, CLAIM):
            fill(self.caches.cache(kind), await self.client.list(kind, ""))

    async def round(self, after_s: float = 0) -> bool:
        self.clock.advance(after_s)
        await self.sync()
        was_due = await self.scheduler.round()
        await self.sync()
        return was_due

    def get(self, name: str) -> Pod:
        return self.caches.cache(Pod).get("default", name)

    def events(self) -> list[tuple[str, ...]]:
        """Return the new events, each with the name of its pod."""
        events = [(call.args[0].name, *call.args[1:]) for call in self.recorder.record.call_args_list]
        self.recorder.reset_mock()
        return events

    def free_cpu(self) -> int:
        return self.scheduler.nodes.free("cpu")[0]

    def fail_next_batch(self, skipped: int = 0) -> None:
        batch, calls = self.scheduler._client.batch, itertools.count()

        async def failing(requests):
            if next(calls) == skipped:
                raise ApiError("Forbidden", "a webhook said no")
            return await batch(requests)

        self.scheduler._client.batch = failing
