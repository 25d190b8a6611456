"""Tracks the plug-in volumes of running pods: which exist, where they are mounted, and which threads still use them.

Stopping a pod does not interrupt a thread that is setting up its volumes. So teardown waits for that thread, and later
setup calls are refused: nothing is mounted for a deleted pod.
"""

from __future__ import annotations

import threading
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from pathlib import Path

from steersman.types.core import Pod, Volume
from steersman_common.kubelet.claims import check_mode, check_usable
from steersman_common.kubelet.sources import ConfigError
from steersman_node.podspec.surroundings import Surroundings
from steersman_node.volumes.labpaths.labmounts import LabMounts
from steersman_node.volumes.plugin import VolumePlugin, VolumeUsage, VolumeUse
from steersman_node.volumes.pods import kubeletpaths
from steersman_node.volumes.pods.kubeletpaths import KubeletPaths
from steersman_node.volumes.sources import claims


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
    lock: threading.Lock = field(default_factory=threading.Lock)
    gone: bool = False


class ServedVolumes:
    """The plug-in volumes on this node. Every method except `find` may block on storage."""

    def __init__(self, plugins: Iterable[VolumePlugin], kubelet_paths: KubeletPaths, lab: LabMounts) -> None:
        self._lab = lab
        self._kubelet_paths = kubelet_paths
        self._plugins = {plugin.source: plugin for plugin in plugins}
        self._pods: defaultdict[str, _Pod] = defaultdict(_Pod)
        self._exclusive_users: dict[str, str] = {}  # pod uid by ReadWriteOncePod volume

    def find(self, pod_uid: str, name: str) -> MountedVolume | None:
        """Return a volume that is set up."""
        return self._pods[pod_uid].volumes.get(name) if pod_uid in self._pods else None

    def set_up(self, pod: Pod, volume: Volume, surroundings: Surroundings) -> None:
        """Set up one volume of a pod through its plug-in. Raises ConfigError, OSError."""
        state = self._pods[pod.uid]
        if not surroundings.is_running and volume.name not in state.volumes:
            check_usable(pod, surroundings.claims, surroundings.persistent_volumes)
        plugin, use = claims.find(pod, volume, surroundings, self._plugins)
        if not surroundings.resumed:
            check_mode(pod, volume.name, is_block=use.is_block)
        with state.lock:
            if state.gone:
                raise ConfigError(f"pod {pod.key} no longer exists")
            self._check_exclusive(use)
            use = self._lab.prepare_use(use)
            mounted = state.volumes[volume.name] = MountedVolume(plugin, use, plugin.set_up(use))
            self._kubelet_paths.publish(pod.uid, mounted.kubelet_path, mounted.place)

    def _check_exclusive(self, use: VolumeUse) -> None:
        """Enforce ReadWriteOncePod, also for pods that bypassed the scheduler. Raises ConfigError."""
        volume = use.volume
        if volume is None or "ReadWriteOncePod" not in volume.spec.get("accessModes", ()):
            return
        if self._exclusive_users.setdefault(volume.name, use.pod.uid) != use.pod.uid:
            raise ConfigError("volume uses the ReadWriteOncePod access mode and is already in use by another pod")

    def refresh(self, pod: Pod, volume: Volume, surroundings: Surroundings) -> None:
        """Update a mounted volume from the current API objects. Raises ConfigError, OSError."""
        state = self._pods[pod.uid]
        before = state.volumes.get(volume.name)
        if before is None:
            return  # its setup will use the current objects
        _, use = claims.find(pod, volume, surroundings, self._plugins)
        use = replace(use, served_path=before.use.served_path)
        with state.lock:
            if not state.gone:
                before.plugin.refresh(use)
                state.volumes[volume.name] = MountedVolume(before.plugin, use, before.place)

    def remount_if_needed(self, pod_uid: str, name: str) -> None:
        """Set up a volume again if its mount has failed since. Raises ConfigError, OSError."""
        served = self.find(pod_uid, name)
        if served is None:
            return
        has_failed = served.plugin.needs_remount(served.use, served.place)
        if has_failed or not self._kubelet_paths.is_current(pod_uid, served.kubelet_path, served.place):
            pod = self._pods[pod_uid]
            with pod.lock:
                if pod.gone:
                    return
                if has_failed:
                    served = pod.volumes[name] = replace(served, place=served.plugin.set_up(served.use))
                self._kubelet_paths.publish(pod_uid, served.kubelet_path, served.place)

    def measure(self, pod_uid: str, name: str) -> VolumeUsage | None:
        """Return a volume's usage, or None if it is not set up or cannot be measured. Raises OSError."""
        mounted = self.find(pod_uid, name)
        return mounted.plugin.measure(mounted.use, mounted.place) if mounted is not None else None

    def pods(self) -> set[str]:
        """Return the UIDs of the pods that plug-ins have records of."""
        return {uid for plugin in self._plugins.values() for uid in plugin.pods()}

    def tear_down(self, pod_uid: str) -> None:
        """Tear down all of a pod's volumes, whichever agent set them up. Raises the first error when all were tried."""
        state = self._pods[pod_uid]
        with state.lock:
            state.gone = True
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
        for volume in [volume for volume, holder in list(self._exclusive_users.items()) if holder == pod_uid]:
            self._exclusive_users.pop(volume, None)
