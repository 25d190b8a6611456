"""Measures how much of a scarce resource the eviction of each pod would free."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from steersman.types.core import Pod
from steersman_node.metrics.host import Host
from steersman_node.pods.host import PodHost
from steersman_node.pressure.signals import Reading, Signals, device_of
from steersman_node.runtime import interface as rt
from steersman_node.runtime.oci.cgroups import pod_path
from steersman_node.settings.pressure import INODES, MEMORY, PIDS, SIGNALS
from steersman_node.volumes.files.usage import tree_size


class PodUsage:
    """Measures pods' usage. Persistent volumes and host paths are excluded, because eviction does not delete them."""

    def __init__(self, pods: PodHost, host: Host, signals: Signals) -> None:
        self._pods = pods
        self._host = host
        self._signals = signals

    async def measure(self, pods: Sequence[Pod], reading: Reading) -> dict[str, int]:
        """Usage by pod uid. For a disk signal, only files on that file system count."""
        resource = SIGNALS[reading.signal]
        if resource in (MEMORY, PIDS):
            return dict(await self._pods.in_thread(self._cgroups, pods, resource))
        usage = dict(await self._pods.in_thread(self._files, pods, reading))
        if await self._pods.in_thread(device_of, self._signals.image_dir) == reading.device:
            for container in await self._pods.runtime.containers():
                if container.key.pod_uid in usage:
                    with suppress(rt.RuntimeFailure):  # the container was just removed
                        layer = await self._pods.runtime.layer(container.id)
                        usage[container.key.pod_uid] += layer.inodes if resource == INODES else layer.size_bytes
        return usage

    def _cgroups(self, pods: Sequence[Pod], resource: str) -> dict[str, int]:
        """Return each pod's working set or thread count.

        A pod's cgroup includes its tmpfs volumes, even after the container that wrote them has exited.
        """
        cgroups = {pod.uid: self._host.cgroup(pod_path(self._signals.pods_cgroup, pod.uid), full=True) for pod in pods}
        return {
            uid: cgroup.working_set if resource == MEMORY else cgroup.threads
            for uid, cgroup in cgroups.items()
            if cgroup is not None
        }

    def _files(self, pods: Sequence[Pod], reading: Reading) -> dict[str, int]:
        usage = dict.fromkeys((pod.uid for pod in pods), 0)
        image_device = device_of(self._signals.image_dir)
        for pod in pods:
            for file in self._host.deleted_files(pod_path(self._signals.pods_cgroup, pod.uid)):
                if (image_device if file.device is None else file.device) == reading.device:
                    usage[pod.uid] += 1 if SIGNALS[reading.signal] == INODES else file.size_bytes
            for directory in self._directories(pod):
                if device_of(directory) == reading.device:
                    with suppress(OSError):  # one unreadable directory must not stop all eviction
                        size, inodes = tree_size(directory)
                        usage[pod.uid] += inodes if SIGNALS[reading.signal] == INODES else size
        return usage

    def _directories(self, pod: Pod) -> list[Path]:
        """A pod's logs and emptyDir volumes."""
        key = rt.ContainerKey(pod.uid, pod.namespace, pod.name, "any")
        volumes = [self._pods.volumes.path(pod, volume) for volume in pod.spec.volumes if volume.empty_dir is not None]
        return [rt.log_directory(self._pods.node.logs_root, key).parent, *volumes]
