"""Unmounts and measures the data of trashed volumes. All functions block, and raise ConfigError or OSError.

A TrashedVolume can be outdated. If the description file beside the data (see `inventory`) names a later user, the data
is left alone.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import chain
from pathlib import Path

from steersman_common import strictpath
from steersman_common.gate.erasing import UNKNOWN_USER
from steersman_common.volumes import local
from steersman_common.volumes.trash import TrashedVolume
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts
from steersman_node.volumes.diskimages import diskimage
from steersman_node.volumes.files import disks, extents
from steersman_node.volumes.margins import unused
from steersman_node.volumes.records import provisioned, shared, staging
from steersman_node.volumes.space import trashclones


def volume_of(trashed: TrashedVolume) -> PersistentVolume:
    return PersistentVolume.from_dict(trashed.spec.volume)


def last_user(path: Path) -> str | None:
    """The UID of the last PersistentVolume or pod that used some data; None if none is recorded, or UNKNOWN_USER."""
    description = provisioned.read_description(path)
    if not description and strictpath.exists(provisioned.description_of(path)):
        return UNKNOWN_USER
    return description.get("uid") or None  # "" just after an import


def half_erased(path: Path) -> Path:
    return path.with_name(f".{path.name}.erasing")


def release(trashed: TrashedVolume, notes: Path) -> bool:
    """Free the mount and the loop device of a trashed volume. Returns False if its data has been erased already."""
    volume, path = volume_of(trashed), Path(trashed.path)
    with provisioned.volume_lock(volume):
        provisioned.check_disk(volume, notes)
        if trashed.is_shared or last_user(path) not in trashed.volume_uids:
            return True
        disks.remember(path.parent, notes)
        layouts.unopened_at(path).release()
        unused.trim_if_due(path)
        staging.remove(half_erased(path))
        return provisioned.has_data(volume, notes)


def device_of(trashed: TrashedVolume) -> int:
    """The file system that holds a volume."""
    if trashed.is_shared:
        shared.check(Path(trashed.path))
    return Path(trashed.path).parent.stat().st_dev


def usage(trashed: TrashedVolume) -> tuple[int, int]:
    """The bytes and inodes that erasing a volume would free, not counting its own inode.

    Where files can share blocks, this is an estimate that does not look at other volumes. Decisions use `usages`.
    """
    found: list[extents.Extent] = []
    size, inodes = _own_usage(Path(trashed.path), found)
    repeated = extents.bytes_by_holders({trashed.path: found})[frozenset((trashed.path,))]
    return size + repeated, inodes


def usages(volumes: Sequence[TrashedVolume], neighbours: Iterable[Path]) -> list[trashclones.Usage]:
    """Measure the trashed volumes of a disk whose files can share blocks.

    If a block occurs twice in the trash, its other holders are sought in the volumes' directories, in `neighbours`, and
    in Btrfs snapshots.
    """
    paths = {trashed.uid: Path(trashed.path) for trashed in volumes}
    found: dict[str, list[extents.Extent]] = {uid: [] for uid in paths}
    own = {uid: trashclones.Usage(*_own_usage(path, found[uid])) for uid, path in paths.items()}
    by_holders = extents.bytes_by_holders(found)
    if any(extents.OTHERS not in holders for holders in by_holders):
        roots = {*neighbours, *(path.parent for path in paths.values())}
        measured = [*paths.values(), *map(diskimage.image_at, paths.values())]
        in_snapshots = extents.in_snapshots(Path(volumes[0].path).parent, chain.from_iterable(found.values()))
        found[extents.OTHERS] = [*in_snapshots, *extents.shared_below(roots, device_of(volumes[0]), measured)]
        by_holders = extents.bytes_by_holders(found)
    return list(trashclones.freeable(own, by_holders).values())


def paths_on(device: int, volumes: Iterable[PersistentVolume]) -> Iterator[Path]:
    """Yield the directories and images of the provisioned local volumes on a disk."""
    for volume in volumes:
        if local.is_local(volume) and "local" in volume.spec:
            path = provisioned.path_of(volume)
            with suppress(OSError):
                if path.parent.stat().st_dev == device:
                    yield from (path, diskimage.image_at(path))


def _own_usage(path: Path, shared_extents: list[extents.Extent]) -> tuple[int, int]:
    """Return a volume's usage without its shared blocks, which are added to `shared_extents`."""
    found = shared_extents if extents.can_share(path.parent) else None
    return layouts.unopened_at(path).disk_usage(found)
