"""Makes a provisioned volume ready for a pod: creates, mounts, expands and allocates it, as far as each is necessary."""

from __future__ import annotations

from pathlib import Path

from steersman._files import sync_directory
from steersman_common import strictpath
from steersman_common.gate import decide
from steersman_common.gate.mounting import Mount
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes.local import ADOPTED
from steersman_common.volumes.trash import RESTORED_FROM
from steersman_node.host import mounts
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts
from steersman_node.volumes.interface import make_directory
from steersman_node.volumes.margins import margin
from steersman_node.volumes.records import provisioned
from steersman_node.volumes.space import growth, reservations
from steersman_node.volumes.space.reservations import KeepFree, ReservationObstacle


def prepare(
    volume: PersistentVolume,
    notes: Path,
    keep_free: KeepFree = reservations.keep_all,
    reservation_obstacle: ReservationObstacle = reservations.no_obstacle,
) -> Path:
    """Return a volume's directory or device. This blocks, and can be repeated.

    Raises:
        ConfigError: its data is not where it was, its reservation must wait, or it can't be provided on this host.
        OSError
    """
    with provisioned.volume_lock(volume):
        problem = provisioned.disk_problem(volume, notes)
        is_missing = not problem and provisioned.is_missing(volume, notes)
        if refusal := decide(Mount(volume, provisioned.path_of(volume), problem, is_missing=is_missing)):
            raise ConfigError(refusal)
        if not provisioned.has_data(volume, notes):
            _create(volume)
        provisioned.record_layout(volume, notes)
        if volume.metadata.annotations.keys() & {RESTORED_FROM, ADOPTED}:
            _drop_old_description(volume)
        place = _mount(volume, keep_free)
        growth.grow(volume, keep_free)
        reservations.reserve_for_pod(volume, keep_free, reservation_obstacle)
        margin.establish(volume, keep_free)
        return place


def _create(volume: PersistentVolume) -> None:
    path = provisioned.path_of(volume)
    if strictpath.exists(path):  # the mount point of a lost image
        mounts.unmount(path)
        path.rmdir()
    make_directory(path.parent, Path(path.anchor))
    layouts.for_new(volume, path).create(provisioned.size_of(volume))
    sync_directory(path.parent)  # before any note says that it has data


def _mount(volume: PersistentVolume, keep_free: KeepFree) -> Path:
    """Mount a volume, expanded if that is possible."""
    layout = provisioned.layout_of(volume)
    size = provisioned.size_of(volume)
    discard = not (reservations.is_wanted(volume) or isinstance(layout, layouts.BtrfsImage))
    if not growth.obstacle(volume, keep_free):
        with growth.attempt(layout, size):
            return layout.mount(size, discard=discard)
    return layout.mount(discard=discard)


def _drop_old_description(volume: PersistentVolume) -> None:
    """Delete the description file if it names a previous PersistentVolume. This works even on a full disk.

    Otherwise an outdated TrashedVolume could erase data that is in use again (see `trashfiles`).
    """
    path = provisioned.path_of(volume)
    if provisioned.read_description(path).get("uid") != volume.uid:
        provisioned.description_of(path).unlink(missing_ok=True)
    sync_directory(path.parent)
