"""hostPath volumes: files and directories of the host."""

from __future__ import annotations

from pathlib import Path

from steersman.types.core import HostPathVolumeSource
from steersman_common import strictpath
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes.local import is_local
from steersman_node.podspec.surroundings import Surroundings
from steersman_node.volumes.interface import make_directory
from steersman_node.volumes.plugin import VolumePlugin, VolumeUsage, VolumeUse
from steersman_node.volumes.records import provisioned, shared


def check(source: HostPathVolumeSource, path: Path, surroundings: Surroundings) -> None:
    """Check the path that serves a hostPath against its type, creating it if the type says so (HostPathType)."""
    checks = {
        "Directory": (path.is_dir, "directory"),
        "File": (path.is_file, "file"),
        "Socket": (path.is_socket, "socket file"),
        "CharDevice": (path.is_char_device, "character device"),
        "BlockDevice": (path.is_block_device, "block device"),
    }
    kind = source.type.removesuffix("OrCreate")
    if source.type not in ("", "DirectoryOrCreate", "FileOrCreate", *checks):
        raise ConfigError(f"hostPath type {source.type!r} is unknown")
    if source.type not in checks:
        if kind == "File" and not strictpath.exists(path):
            path.touch()
            path.chmod(0o644)
        elif not strictpath.exists(path):
            make_directory(path, Path(path.anchor))
        # A pod that runs with the wrong type must be able to restart.
        if not kind or surroundings.resumed:
            return
    has_type, name = checks[kind]
    if not has_type():
        raise ConfigError(f"hostPath type check failed: {source.path} is not a {name}")


class HostPathPlugin(VolumePlugin):
    """Serves hostPath PersistentVolumes, including those provisioned by the class `shared`."""

    source = "hostPath"

    def set_up(self, use: VolumeUse) -> Path:
        if use.volume is not None and is_local(use.volume):
            if not use.surroundings.resumed:
                shared.check_no_image(use.volume, use.path)
            return shared.prepare(use.volume, use.path)
        check(HostPathVolumeSource.from_dict(dict(use.source)), use.path, use.surroundings)
        return use.path

    def measure(self, use: VolumeUse, place: Path) -> VolumeUsage | None:
        if use.volume is not None and is_local(use.volume):
            return provisioned.measure(use.volume, place)
        return super().measure(use, place)
