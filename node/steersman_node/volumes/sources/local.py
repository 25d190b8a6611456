"""The plug-in for `local` PersistentVolumes: host directories and devices, either static or provisioned (`provisioned`)."""

from __future__ import annotations

import logging
import threading
from dataclasses import dataclass, field
from pathlib import Path

from steersman_common import strictpath
from steersman_common.gate import decide
from steersman_common.gate.mounting import Mount
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes import inplace
from steersman_common.volumes.local import is_local
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.files import disks
from steersman_node.volumes.files.ownership import give_to_pod
from steersman_node.volumes.plugin import VolumePlugin, VolumeUsage, VolumeUse, of_file_system
from steersman_node.volumes.records import lineage, provisioned, userdirectories
from steersman_node.volumes.sources import devicegrowth
from steersman_node.volumes.sources.podmounts import PodMounts
from steersman_node.volumes.space import growth, reservations
from steersman_node.volumes.trash import erasure
from steersman_node.volumes.upkeep import preparation

log = logging.getLogger(__name__)


@dataclass(slots=True)
class _Writers:
    """The pods that mount a volume for writing. `owned` means that the first pod's fsGroup has been applied."""

    pods: set[str] = field(default_factory=set)
    owned: bool = False
    lock: threading.Lock = field(default_factory=threading.Lock)


class LocalPlugin(VolumePlugin):
    """Serves local volumes. `notes` holds the records of provisioned volumes, and `mounts` the per-pod mounts."""

    source = "local"

    def __init__(
        self,
        notes: Path,
        mounts: Path,
        keep_free: reservations.KeepFree = reservations.keep_all,
        reservation_obstacle: reservations.ReservationObstacle = reservations.no_obstacle,
    ) -> None:
        self._keep_free = keep_free
        self._reservation_obstacle = reservation_obstacle
        self._notes = notes
        self._mounts = PodMounts(mounts)
        self._writers: dict[str, _Writers] = {}  # by volume
        self._writers_lock = threading.Lock()

    def set_up(self, use: VolumeUse) -> Path:
        assert use.volume is not None
        if userdirectories.is_in_place(use.volume):
            return self._directory_in_place(use.volume, use.path)
        if is_local(use.volume):
            path = preparation.prepare(use.volume, self._notes, self._keep_free, self._reservation_obstacle)
            lineage.before_write(use.volume)
        else:
            path = use.path
        if not strictpath.exists(path):
            raise ConfigError(f'path "{use.source["path"]}" does not exist')
        if not is_local(use.volume) and strictpath.is_dir(path):
            if disks.is_empty(path):  # it may be the mount point of the volume's disk
                disks.check(path, self._notes)
            disks.remember(path, self._notes)
        if use.is_block and not path.is_block_device():
            raise ConfigError(
                f'persistentvolume "{use.volume.name}" has volumeMode Block, but "{path}" is not a block device'
            )
        if use.is_block:
            return path
        if path.is_block_device():
            path = self._mounts.mount(
                use, erasure.file_system_of(path, use.source.get("fsType") or "ext4"), str(path), use.mount_options
            )
            try:
                self._grow_device(use)
            except OSError as error:
                log.warning("volume %s keeps its size: %s", use.volume.name, error)
        elif use.mount_options:
            path = self._mounts.mount(use, "bind", str(path), use.mount_options)
        if not use.read_only:
            self._apply_fs_group(use.volume.name, use, path)
        return path

    def _directory_in_place(self, volume: PersistentVolume, path: Path) -> Path:
        """Its files keep their owners and modes, whatever the pod's fsGroup is."""
        with provisioned.volume_lock(volume):  # waits while a backup has stopped the other pods' writes
            if refusal := decide(Mount(volume, path, disk_problem="", is_missing=False)):
                raise ConfigError(refusal)
            if not userdirectories.exists(path, self._notes):
                raise ConfigError(inplace.missing_message(volume.to_dict()))
            disks.remember(path, self._notes)
        return path

    def _apply_fs_group(self, volume: str, use: VolumeUse, path: Path) -> None:
        """Apply fsGroup for a volume's first pod only, as the kubelet does: a running pod may rely on its files' modes."""
        with self._writers_lock:
            writers = self._writers.setdefault(volume, _Writers())
            writers.pods.add(use.pod.uid)
        with writers.lock:
            if not writers.owned and not use.surroundings.resumed:
                give_to_pod(path, use.pod)
            writers.owned = True

    def needs_remount(self, use: VolumeUse, place: Path) -> bool:
        return (
            use.volume is not None
            and is_local(use.volume)
            and provisioned.needs_remount(use.volume, self._notes, place)
        )

    def tear_down(self, pod_uid: str) -> None:
        with self._writers_lock:
            for writers in self._writers.values():
                writers.pods.discard(pod_uid)
            self._writers = {volume: writers for volume, writers in self._writers.items() if writers.pods}
        self._mounts.release(pod_uid)

    def refresh(self, use: VolumeUse) -> None:
        if use.volume is not None and is_local(use.volume):
            growth.grow(use.volume, self._keep_free)
        elif not use.is_block and use.path.is_block_device():
            self._grow_device(use)

    def _grow_device(self, use: VolumeUse) -> None:
        assert use.volume is not None
        device = use.path
        capacity = provisioned.size_of(use.volume)
        if devicegrowth.was_raised(device, use.volume.uid, capacity, self._notes) and not use.read_only:
            devicegrowth.grow(device, self._mounts.path(use), capacity)

    def measure(self, use: VolumeUse, place: Path) -> VolumeUsage | None:
        if use.is_block or use.volume is None:
            return None
        if is_local(use.volume) or userdirectories.is_in_place(use.volume):
            return provisioned.measure(use.volume, place)
        return of_file_system(place)
