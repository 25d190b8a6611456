"""The plug-in for `nfs` volumes, which uses the host's NFS client.

The server controls file ownership, so fsGroup has no effect.
"""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Final

from steersman_common.kubelet.sources import ConfigError
from steersman_node.volumes.plugin import VolumePlugin, VolumeUse
from steersman_node.volumes.sources.podmounts import PodMounts

HELPER: Final = "mount.nfs"


class NfsPlugin(VolumePlugin):
    """Mounts NFS volumes below `folder`."""

    source = "nfs"

    def __init__(self, folder: Path) -> None:
        self._mounts = PodMounts(folder)

    def set_up(self, use: VolumeUse) -> Path:
        if shutil.which(HELPER) is None:
            raise ConfigError(f"{HELPER} is not installed on this node: install the package nfs-common")
        server = use.source["server"]
        address = f"[{server}]" if ":" in server else server
        options = (*use.mount_options, *(["ro"] if use.source.get("readOnly") else []))
        return self._mounts.mount(use, "nfs", f"{address}:{use.source['path']}", options)

    def tear_down(self, pod_uid: str) -> None:
        self._mounts.release(pod_uid)
