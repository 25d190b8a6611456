"""Shows pods' volumes at the kubelet's paths, where backup tools such as Velero look for them.

    /var/lib/kubelet/pods/POD_UID/volumes/kubernetes.io~PLUGIN/NAME

Each path is a bind mount. The data stays where it is, and containers do not use these mounts. So a pod of an earlier
release gets its paths when it is adopted, and a mount that fails is only logged. CSI drivers mount their volumes in the
same tree themselves. The mounts hold users' data, so nothing is ever deleted here but empty directories.

If the directory belongs to a real kubelet, the agent mounts only CSI volumes there, and logs a warning.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from pathlib import Path
from typing import Final

from steersman.types.core import Volume
from steersman_common import strictpath
from steersman_node.host import mounts as kernel
from steersman_node.volumes.plugin import VolumeUse

log = logging.getLogger(__name__)

PREFIX: Final = "kubernetes.io~"
POD_PLUGINS: Final = {  # by field of `Volume`
    "empty_dir": "empty-dir",
    "config_map": "configmap",
    "secret": "secret",
    "downward_api": "downward-api",
    "projected": "projected",
}
STORAGE_PLUGINS: Final = {"local": "local-volume", "nfs": "nfs"}  # by source. The kubelet has no paths for hostPath.
KUBELET_STATE: Final = "cpu_manager_state"  # every kubelet writes this file into its directory


def of_pod_volume(volume: Volume) -> str:
    """Return the path of a volume in `POD_PLUGINS`, relative to the pod's `volumes` directory, or "" for others."""
    plugin = next((plugin for field, plugin in POD_PLUGINS.items() if getattr(volume, field) is not None), "")
    return plugin and f"{PREFIX}{plugin}/{volume.name}"


def of_storage(source: str, use: VolumeUse) -> str:
    """Return a plug-in volume's path below its pod's `volumes`, or "" if it has none.

    A claim appears under the name of its PersistentVolume.
    """
    if source not in STORAGE_PLUGINS or use.is_block:
        return ""
    return f"{PREFIX}{STORAGE_PLUGINS[source]}/{use.volume.name if use.volume else use.name}"


class KubeletPaths:
    """Manages the mounts below `kubelet_dir`, or does nothing if that is None. Call its methods in threads."""

    def __init__(self, kubelet_dir: Path | None = None) -> None:
        self._pods = kubelet_dir / "pods" if kubelet_dir else None
        self._may_mount = not (kubelet_dir and strictpath.exists(kubelet_dir / KUBELET_STATE))
        if not self._may_mount:  # that kubelet would empty the volumes of pods that it does not know
            log.warning(
                "backup tools will not find this node's volumes, because %s belongs to a kubelet (it contains %s). "
                "Remove that kubelet's files or change --kubelet-dir, and restart the agent",
                kubelet_dir,
                KUBELET_STATE,
            )

    def add_pod(self, uid: str) -> None:
        """Create a pod's directory.

        Velero's agent does not start unless every running pod has one, even without volumes.
        """
        if self._pods and self._may_mount:
            with suppress(OSError):  # `publish` reports the same problem
                (self._pods / uid).mkdir(mode=0o750, exist_ok=True)

    def is_current(self, uid: str, relative: str, source: Path) -> bool:
        """Whether `publish` has nothing to do."""
        if not (self._pods and self._may_mount and relative):
            return True
        try:
            return (self._pods / uid / "volumes" / relative).samefile(source)
        except OSError:
            return False

    def publish(self, uid: str, relative: str, source: Path) -> None:
        """Mount a volume at its path, in place of an outdated mount."""
        if self._pods is None or self.is_current(uid, relative, source):
            return
        self.add_pod(uid)
        place = self._pods / uid / "volumes" / relative
        try:
            kernel.unmount_all(place)
            place.mkdir(parents=True, exist_ok=True)
            kernel.mount(str(source), place, flags=kernel.MS_BIND)
            kernel.mount("none", place, flags=kernel.MS_SLAVE)  # unmounting it must not affect mounts in the source
        except OSError as error:
            log.warning("backup tools will not find the volume at %s: %s", place, error)

    def unmount(self, uid: str) -> None:
        """Unmount a pod's volumes, whichever agent mounted them. CSI volumes are left to their drivers."""
        if self._pods is None:
            return
        for plugin in (*POD_PLUGINS.values(), *STORAGE_PLUGINS.values()):
            directory = self._pods / uid / "volumes" / f"{PREFIX}{plugin}"
            try:
                for place in directory.iterdir():
                    kernel.unmount_all(place)
                    place.rmdir()  # also detaches the mount's copies in containers' mount namespaces
                directory.rmdir()
            except FileNotFoundError:
                continue
            except OSError as error:
                log.warning("cannot remove %s: %s", directory, error)

    def remove_pod(self, uid: str) -> None:
        """Remove a pod's directory if it is empty."""
        if not self._pods:
            return
        for directory in (self._pods / uid / "volumes", self._pods / uid):
            with suppress(OSError):
                directory.rmdir()
