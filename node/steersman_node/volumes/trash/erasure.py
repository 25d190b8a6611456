"""The only code on a node that destroys a user's data. Each function asks the gate (`steersman_common.gate`) first.

If the gate refuses, the data stays, and is listed as orphaned once nothing refers to it. All functions block, and raise
ConfigError or OSError.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from pathlib import Path

from steersman._files import sync_directory
from steersman_common import strictpath
from steersman_common.gate import decide
from steersman_common.gate.erasing import Erase, Format, PathUser
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes.data import deletion_claim
from steersman_common.volumes.local import ADOPTED, LAYOUT
from steersman_common.volumes.trash import RESTORED_FROM, TrashedVolume
from steersman_node.host import mounts
from steersman_node.host.commands import run
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.records import deletion, provisioned, shared, staging
from steersman_node.volumes.space import trashfiles

log = logging.getLogger(__name__)


def delete_volume(volume: PersistentVolume, notes: Path, users: Sequence[PathUser]) -> None:
    """Forget a deleted volume that skips the trash, and erase its data if the reclaim policy is Delete."""
    with provisioned.volume_lock(volume):  # a clone may be reading the volume
        erases = volume.spec.get("persistentVolumeReclaimPolicy") == "Delete"
        if erases or shared.is_shared(volume):
            provisioned.check_disk(volume, notes)
        (notes / volume.name).unlink(missing_ok=True)
        if erases and (refusal := _erase(volume, _request(volume, users, _owners(volume), is_confirmed=True))):
            log.warning("the data of volume %s is not deleted, because %s", volume.name, refusal)


def erase_trashed(trashed: TrashedVolume, notes: Path, users: Sequence[PathUser]) -> str:
    """Erase a volume that can no longer be restored. Returns why nothing was erased, or ""."""
    volume, path = trashfiles.volume_of(trashed), Path(trashed.path)
    with provisioned.volume_lock(volume):
        provisioned.check_disk(volume, notes)
        request = _request_of_trashed(trashed, users, is_confirmed=True)
        had_data = LAYOUT in volume.metadata.annotations
        is_absent = request.last_user is None and had_data and not provisioned.has_data(volume, notes)
        if refusal := _erase(volume, request):
            return refusal
        staging.remove(trashfiles.half_erased(path))
        (notes / volume.name).unlink(missing_ok=True)
        return f"there is no data at {path}, perhaps because its disk was replaced" if is_absent else ""


def erase_unconfirmed(trashed: TrashedVolume, users: Sequence[PathUser]) -> str:
    """Erase a trashed volume without the control plane's confirmation. Returns why nothing was erased, or "".

    The volume may have been restored meanwhile. Its data disappears in one step, so that no pod finds a part of it.
    """
    path = Path(trashed.path)
    with provisioned.lock_at(path):
        if refusal := decide(_request_of_trashed(trashed, users, is_confirmed=False)):
            return refusal
        if strictpath.exists(path):
            mounts.unmount(path)
            path.rename(trashfiles.half_erased(path))
            sync_directory(path.parent)
        deletion.remove(path)
        staging.remove(trashfiles.half_erased(path))
        return ""


def refusal_for(trashed: TrashedVolume) -> str:
    """Return why a trashed volume that nothing refers to would not be erased, or ""."""
    return decide(_request_of_trashed(trashed, [], is_confirmed=True))


def _erase(volume: PersistentVolume, request: Erase) -> str:
    if refusal := decide(request):
        return refusal
    path = provisioned.path_of(volume)
    deletion.remove(path)
    provisioned.description_of(path).unlink(missing_ok=True)
    log.info("deleted the data of volume %s", volume.name)
    return ""


def _request(
    volume: PersistentVolume, users: Sequence[PathUser], owners: Sequence[str], *, is_confirmed: bool
) -> Erase:
    path = provisioned.path_of(volume)
    return Erase(
        path=str(path),
        users=[_as_declared(user, path) for user in users],
        is_own_path=path.name == volume.metadata.annotations.get(ADOPTED, volume.name),
        owners=owners,
        last_user=trashfiles.last_user(path),
        is_confirmed=is_confirmed,
        is_shared=shared.is_shared(volume),
    )


def _request_of_trashed(trashed: TrashedVolume, users: Sequence[PathUser], *, is_confirmed: bool) -> Erase:
    return _request(trashfiles.volume_of(trashed), users, trashed.volume_uids, is_confirmed=is_confirmed)


def _owners(volume: PersistentVolume) -> list[str]:
    """Return the users whose data a volume has. One that was created for an orphan has that of the orphan's last user.

    The node records the new volume as the last user when it first sees it, unless the disk is too full for that. An
    orphan must be deletable even then.
    """
    annotations, path = volume.metadata.annotations, provisioned.path_of(volume)
    owners = [*annotations.get(RESTORED_FROM, "").split(), volume.uid]
    is_for_deletion = (volume.spec.get("claimRef") or {}).get("name") == deletion_claim(path.name)
    if ADOPTED in annotations and (is_for_deletion or LAYOUT not in annotations):
        owners.append(trashfiles.last_user(path) or "")
    return owners


def _as_declared(user: PathUser, path: Path) -> PathUser:
    """Name a user's path as the volume names its own, whose parent may be a symbolic link.

    The user's own links are not followed, because they may lead to a mount that hangs. `handmade` covers them.
    """
    parent = path.parent.resolve()
    if not Path(user.path).is_relative_to(parent):
        return user
    return PathUser(user.name, str(path.parent / Path(user.path).relative_to(parent)))


def file_system_of(device: Path, fs_type: str) -> str:
    """Return a device's file system. A blank device is formatted with the requested one."""
    tags = ("--match-tag", "TYPE", "--match-tag", "PTTYPE")
    output = run("blkid", "--probe", "--output", "export", *tags, str(device), success_codes=(0, 2))
    probed = dict(line.split("=", 1) for line in output.splitlines() if "=" in line)
    if "TYPE" in probed:
        return probed["TYPE"]
    if refusal := decide(Format(str(device), probed.keys() - {"DEVNAME"})):
        raise ConfigError(refusal)
    run(f"mkfs.{fs_type}", str(device))
    return fs_type
