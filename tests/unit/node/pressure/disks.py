"""A disk that pods can fill, with an eviction manager."""

import asyncio

from steersman_node.metrics.host import Host
from steersman_node.pressure.eviction import EvictionManager
from steersman_node.pressure.signals import Reading
from steersman_node.pressure.usage import PodUsage
from steersman_node.settings.pressure import PressureSettings, thresholds

MI = 1 << 20


class Disk:
    """A node whose disk has 100Mi less the files named `fill`, and an eviction manager for it."""

    def __init__(self, node, **options):
        self.node, self.image_dir, self.pods_cgroup = node, node.root, "/pods"
        self.device = node.root.stat().st_dev
        self.taken = self.images = 0
        self.trash = self.counting_s = 0
        node.assignments.synced = True
        usage = PodUsage(node.host, Host(), self)
        options = PressureSettings(**({"hard": thresholds("nodefs.available<10%")} | options))
        manager = EvictionManager(
            options,
            node.host,
            node.workers,
            self,
            usage,
            node.kept_logs.give_way,
            self.remove_images,
            lambda: None,
            lambda *_: self.trash,
            lambda _device: self.measure_afresh(),
        )
        node.tasks.append(asyncio.ensure_future(manager.run()))

    async def measure_afresh(self):
        await self.node.time.sleep(self.counting_s)
        return bool(self.counting_s)

    def read(self):
        filled = sum(path.stat().st_size for path in self.node.root.rglob("fill"))
        return [Reading("nodefs.available", 100 * MI - self.taken - self.images - filled, 100 * MI, self.device)]

    async def remove_images(self):
        removed, self.images = bool(self.images), 0
        return removed


async def writer(node, pod, name, size):
    containers = [{"name": "main", "image": "busybox", "volumeMounts": [{"name": "v", "mountPath": "/v"}]}]
    worker = await node.start(pod(name, containers=containers, volumes=[{"name": "v", "emptyDir": {}}]))
    (node.root / "pods" / f"uid-{name}" / "volumes" / "v" / "fill").write_bytes(b"x" * size)
    return worker
