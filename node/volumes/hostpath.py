"""hostPath volumes: files and directories of the host."""

from __future__ import annotations

from pathlib import Path

from node.volumes import provisioned, shared
from node.volumes.interface import make_directory
from node.volumes.plugin import VolumePlugin, VolumeUsage, VolumeUse
from steersman.types.core import HostPathVolumeSource
from steersman_common.kubelet.sources import ConfigError
from steersman_common.localvolumes import is_local


def check(source: HostPathVolumeSource) -> None:
    """Check a hostPath against its type, creating it if the type says so (Kubernetes' HostPathType)."""
    path = Path(source.path)
    checks = {
        "Directory": (path.is_dir, "directory"),
        "File": (path.is_file, "file"),
        "Socket": (path.is_socket, "socket file"),
        "CharDevice": (path.is_char_device, "character device"),
        "BlockDevice": (path.is_block_device, "block device"),
    }
    match source.type:
        case "DirectoryOrCreate" | "":
            if not path.exists():
                make_directory(path, Path(path.anchor))
        case "FileOrCreate":
            if not path.exists():
                path.touch()
                path.chmod(0o644)
        case kind if kind in checks:
            has_type, name = checks[kind]
            if not has_type():
                raise ConfigError(f"hostPath type check failed: {source.path} is not a {name}")
        case other:
            raise ConfigError(f"hostPath type {other!r} is unknown")


class HostPathPlugin(VolumePlugin):
    """Serves hostPath PersistentVolumes, including those provisioned by the class `shared`."""

    source = "hostPath"

    def set_up(self, use: VolumeUse) -> Path:
        if use.volume is not None and is_local(use.volume):
            if not use.surroundings.resumed:
                shared.check_no_image(use.volume, Path(use.source["path"]))
            return shared.prepare(use.volume, Path(use.source["path"]))
        source = HostPathVolumeSource.from_dict(dict(use.source))
        check(source)
        return Path(source.path)

    def measure(self, use: VolumeUse, place: Path) -> VolumeUsage | None:
        if use.volume is not None and is_local(use.volume):
            return provisioned.measure(use.volume, place)
        return super().measure(use, place)
