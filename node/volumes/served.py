"""Tracks the plug-in volumes of running pods: which exist, where they are mounted, and which threads still use them.

A pod that stops does not wait for what was begun for it; the thread goes on. So a pod's end waits for such a thread,
and what comes later still is refused: nothing is mounted for a pod that is gone.
"""

from __future__ import annotations

import threading
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from pathlib import Path

from node.podspec.environment import ConfigError, Surroundings
from node.volumes import claims, kubeletpaths
from node.volumes.kubeletpaths import KubeletPaths
from node.volumes.plugin import VolumePlugin, VolumeUsage, VolumeUse
from steersman.types.core import Pod, Volume


@dataclass(frozen=True, slots=True)
class MountedVolume:
    """A volume that is set up."""

    plugin: VolumePlugin
    use: VolumeUse
    place: Path

    @property
    def kubelet_path(self) -> str:
        return kubeletpaths.of_storage(self.plugin.source, self.use)


@dataclass(slots=True)
class _Pod:
    volumes: dict[str, MountedVolume] = field(default_factory=dict)  # by name
    working: threading.Lock = field(default_factory=threading.Lock)
    gone: bool = False


class ServedVolumes:
    """All such volumes on this node. Everything but `find` may wait for storage."""

    def __init__(self, plugins: Iterable[VolumePlugin], kubelet_paths: KubeletPaths) -> None:
        self._kubelet_paths = kubelet_paths
        self._plugins = {plugin.source: plugin for plugin in plugins}
        self._pods: defaultdict[str, _Pod] = defaultdict(_Pod)
        self._alone: dict[str, str] = {}  # by volume that one pod may have to itself: that pod's uid

    def find(self, pod_uid: str, name: str) -> MountedVolume | None:
        """A volume that is set up."""
        return self._pods[pod_uid].volumes.get(name) if pod_uid in self._pods else None

    def set_up(self, pod: Pod, volume: Volume, around: Surroundings) -> None:
        """Set up one volume of a pod through its plug-in. Raises ConfigError, OSError."""
        held = self._pods[pod.uid]
        plugin, use = claims.find(pod, volume, around, self._plugins)
        with held.working:
            if held.gone:
                raise ConfigError(f"pod {pod.key} no longer exists")
            self._refuse_second(use)
            mounted = held.volumes[volume.name] = MountedVolume(plugin, use, plugin.set_up(use))
            self._kubelet_paths.publish(pod.uid, mounted.kubelet_path, mounted.place)

    def _refuse_second(self, use: VolumeUse) -> None:
        """Keep a volume of the mode ReadWriteOncePod to one pod, also where no scheduler was asked. Raises ConfigError."""
        volume = use.volume
        if volume is None or "ReadWriteOncePod" not in volume.spec.get("accessModes", ()):
            return
        if self._alone.setdefault(volume.name, use.pod.uid) != use.pod.uid:
            raise ConfigError("volume uses the ReadWriteOncePod access mode and is already in use by another pod")

    def refresh(self, pod: Pod, volume: Volume, around: Surroundings) -> None:
        """Let a volume follow what its pod names. Raises ConfigError, OSError."""
        held = self._pods[pod.uid]
        before = held.volumes.get(volume.name)
        if before is None:
            return  # it will be set up with what there is by then
        _, use = claims.find(pod, volume, around, self._plugins)
        with held.working:
            if not held.gone:
                before.plugin.refresh(use)
                held.volumes[volume.name] = MountedVolume(before.plugin, use, before.place)

    def remount_if_needed(self, pod_uid: str, name: str) -> None:
        """Set up a volume again if its mount has failed since. Raises ConfigError, OSError."""
        served = self.find(pod_uid, name)
        if served is None:
            return
        has_failed = served.plugin.needs_remount(served.use, served.place)
        if has_failed or not self._kubelet_paths.is_current(pod_uid, served.kubelet_path, served.place):
            pod = self._pods[pod_uid]
            with pod.working:
                if pod.gone:
                    return
                if has_failed:
                    served = pod.volumes[name] = replace(served, place=served.plugin.set_up(served.use))
                self._kubelet_paths.publish(pod_uid, served.kubelet_path, served.place)

    def measure(self, pod_uid: str, name: str) -> VolumeUsage | None:
        """How full a volume is; None: it isn't set up, or can't be measured. Raises OSError."""
        found = self.find(pod_uid, name)
        return found.plugin.measure(found.use, found.place) if found is not None else None

    def tear_down(self, pod_uid: str) -> None:
        """Tear down all of a pod's volumes, whichever agent set them up. Raises the first error when all were tried."""
        held = self._pods[pod_uid]
        with held.working:
            held.gone = True
            self._kubelet_paths.unmount(pod_uid)
            problem: Exception | None = None
            for plugin in self._plugins.values():
                try:
                    plugin.tear_down(pod_uid)
                except Exception as error:
                    problem = problem or error
        if problem is not None:
            raise problem
        self._pods.pop(pod_uid, None)
        for volume in [volume for volume, holder in list(self._alone.items()) if holder == pod_uid]:
            self._alone.pop(volume, None)
