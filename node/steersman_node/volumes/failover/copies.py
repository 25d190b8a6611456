"""Stores the failover copies of other nodes' volumes, and changes their role. All functions block, and raise OSError.

    PARENT/.pvc-….failover.img     a Btrfs image with the received snapshot; reserved if its volume is
    PARENT/.pvc-….failover.json    the `Record`, which names that snapshot

The record is written when a snapshot is complete and synced, and the previous snapshot is deleted only afterwards. So
the record always names a whole moment. Whatever else is in the image is left over, and is deleted before the next use.

Every function holds the lock of the volume's path, and can be repeated after the agent was killed in it.
"""

from __future__ import annotations

import datetime as dt
import errno
import logging
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import replace

from steersman._files import sync_directory, write_atomically
from steersman.clock import SystemEntropy, rfc3339
from steersman_common import strictpath
from steersman_common.volumes import failover, local
from steersman_common.volumes.failover import ORPHANED_COPY, SUFFIX, FailoverCopy
from steersman_common.volumes.listing import lineage_in
from steersman_common.volumes.room import NoRoomError
from steersman_node.host import mounts
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts
from steersman_node.volumes.diskimages import btrfs, diskimage
from steersman_node.volumes.failover import streams
from steersman_node.volumes.failover.protocol import Offer
from steersman_node.volumes.files import disks
from steersman_node.volumes.interface import make_directory
from steersman_node.volumes.layouts.btrfsimage import BtrfsCopy, BtrfsImage
from steersman_node.volumes.margins import margin
from steersman_node.volumes.records import inventory, provisioned, replaced, staging
from steersman_node.volumes.space.room import Allowance, Room

log = logging.getLogger(__name__)


class Record(msgspec.Struct, frozen=True):
    """`description` is what an orphan needs (`inventory`)."""

    copy: FailoverCopy
    description: dict[str, Any]


def _place(path: Path) -> Path:
    return path.with_name(f".{path.name}{SUFFIX}")


def _copy(path: Path) -> BtrfsCopy:
    return BtrfsCopy(_place(path))


def _image(path: Path) -> Path:
    return _copy(path).image


def allocated(path: Path) -> int:
    """Return the disk space that the failover copy for a volume's path takes."""
    return diskimage.allocated(_image(path))


def _record_file(path: Path) -> Path:
    return path.with_name(f".{path.name}{SUFFIX}.json")


def read(path: Path) -> Record | None:
    """Return the record of the failover copy for a volume's path, or None if there is no complete copy."""
    try:
        return (
            msgspec.json.decode(_record_file(path).read_bytes(), type=Record)
            if strictpath.exists(_image(path))
            else None
        )
    except FileNotFoundError:
        return None
    except msgspec.DecodeError as error:
        raise OSError(f"{_record_file(path)} is damaged: {error}") from None


def _write(path: Path, record: Record) -> None:
    write_atomically(_record_file(path), msgspec.json.encode(record), durable=True)


def paths(notes: Path) -> Iterator[Path]:
    """Yield the volume's path for each failover copy on this node's disks, complete or not."""
    for parent in inventory.directories(notes, ()):
        for image in parent.glob(f".pvc-*{SUFFIX}.img"):
            yield parent / image.name[1:].removesuffix(f"{SUFFIX}.img")


# --- receiving ---


def make_room(volume: PersistentVolume, notes: Path, room: Room, *, is_doubled: bool = False) -> None:
    """Create the image for a volume's copy, or expand it to the volume's capacity. Raises ConfigError, NoRoomError.

    The image is reserved if the volume is. An existing copy that has no room to grow continues at its present size.
    An image that `is_doubled` holds two unrelated snapshots, even of a volume that has exceeded its capacity.
    """
    path, size = provisioned.path_of(volume), provisioned.size_of(volume) * (2 if is_doubled else 1)
    image, is_reserved = _image(path), provisioned.requires_reservation(volume)
    with provisioned.lock_at(path):
        if strictpath.exists(image):
            with suppress(OSError):  # the copy does not depend on it
                _copy(path).follow_reservation(is_reserved=is_reserved)
            if _copy(path).holds(size) and not (is_reserved and diskimage.unallocated(image)):
                return
        disks.check(path.parent, notes)
        make_directory(path.parent, Path(path.anchor))
        inventory.remember_parent(path.parent, notes)
        try:
            with room.writing([path.parent], namespace=provisioned.namespace_of(volume)) as allowance:
                _create_or_grow(path, size, allowance, is_reserved=is_reserved)
        except NoRoomError:
            if is_doubled or read(path) is None:
                raise


def _create_or_grow(path: Path, size: int, allowance: Allowance, *, is_reserved: bool) -> None:
    copy = _copy(path)
    image = copy.image
    if is_reserved:
        allowance.check(btrfs.image_size(size) - (diskimage.allocated(image) if strictpath.exists(image) else 0))
    if not strictpath.exists(image):
        _record_file(path).unlink(missing_ok=True)
        sync_directory(path.parent)
        copy.create(size)
    copy.extend(size)
    if is_reserved:
        allowance.reserve(image)
    copy.grow(size)


def receive(
    volume: PersistentVolume, offer: Offer, time: str, chunks: Iterable[bytes], room: Room | None = None
) -> Record:
    """Store a snapshot's stream, above the floor of `room`. If this fails, the copy stays as it was."""
    path, name = provisioned.path_of(volume), str(offer.number)
    with provisioned.lock_at(path), _copy(path).all_subvolumes() as top:
        previous = _predecessor(path, offer)
        kept = {str(previous.copy.number)} if previous else set()
        streams.keep_only(top, kept)  # the stream may need the space of leftovers
        with streams.within_floor(volume, _image(path), chunks, room) as checked_chunks:
            streams.apply(top, name, checked_chunks)
        record = _record(volume, offer, time)
        streams.keep_only(top, {name})
        return record


def has_other_sector_size(path: Path) -> bool:
    """Whether a copy's image may be unable to apply its volume's streams (`btrfs`)."""
    return btrfs.sector_size(_image(path)) != btrfs.SECTOR_BYTES


def receive_into_new_image(
    volume: PersistentVolume, offer: Offer, time: str, chunks: Iterable[bytes], room: Room, notes: Path
) -> Record:
    """Like `receive`, for a whole snapshot. The new image replaces the old one when the snapshot is complete."""
    path, name = provisioned.path_of(volume), str(offer.number)
    with provisioned.lock_at(path), staging.staged(path, "new-copy", notes) as place:
        previous = _predecessor(path, offer)
        new = BtrfsCopy(place)
        new.create(_copy(path).capacity())
        with new.all_subvolumes() as top:
            with streams.within_floor(volume, new.image, chunks, room) as checked_chunks:
                streams.apply(top, name, checked_chunks)
            if previous:  # the old record must name a whole moment in this image too, until it is replaced
                btrfs.snapshot(top / name, top / str(previous.copy.number))
        new.image.rename(_image(path))
        sync_directory(path.parent)
        return _record(volume, offer, time)


def _predecessor(path: Path, offer: Offer) -> Record | None:
    previous = read(path)
    if previous and (offer.epoch != previous.copy.epoch or offer.number <= previous.copy.number):
        raise OSError("the volume's node has sent a snapshot that does not follow the copy")
    return previous


def _record(volume: PersistentVolume, offer: Offer, time: str) -> Record:
    path = provisioned.path_of(volume)
    copy = FailoverCopy(volume.name, str(path), offer.epoch, offer.number, time, offer.lineage)
    _write(path, record := Record(copy, inventory.description_of(volume)))
    return record


def confirm(volume: PersistentVolume, offer: Offer, time: str) -> Record:
    """Return the record of a copy that still had all of its volume's data at `time`.

    A new time alone is not stored, so that an idle volume causes no writes.
    """
    path = provisioned.path_of(volume)
    with provisioned.lock_at(path):
        stored = read(path)
        if stored is None or (stored.copy.epoch, stored.copy.number) != (offer.epoch, offer.number):
            raise OSError("the volume's node has confirmed another snapshot than the copy's")
        copy = replace(stored.copy, volume=volume.name, lineage=offer.lineage)
        record = Record(replace(copy, time=time), inventory.description_of(volume))
        if Record(copy, record.description) != stored:
            _write(path, record)
        return record


# --- changing roles ---


def promote(volume: PersistentVolume, notes: Path) -> None:
    """Make the failover copy the data of a volume that now belongs to this node. Other data at its path becomes an orphan.

    Without such a copy, the volume's data is then missing.
    """
    path, annotations = provisioned.path_of(volume), volume.metadata.annotations
    with provisioned.lock_at(path):
        has_image = layouts.unopened_at(path).kind == local.IMAGE
        if has_image and provisioned.read_description(path).get("uid") == volume.uid:
            return
        if has_image or (strictpath.is_dir(path) and any(path.iterdir())):
            replaced.move_data(path, replaced.new_place(volume, notes, goes_to_trash=False))
        record = read(path)
        if record is not None and record.copy.epoch == annotations[failover.PROMOTE]:
            epoch = record.copy.epoch if local.MOVED_FROM in annotations else btrfs.new_epoch()
            _make_volume(path, record, epoch, path, inventory.description_of(volume))
            log.info("promoted the failover copy of volume %s, which is from %s", volume.name, record.copy.time)
        elif orphan := _orphan_of(path.parent, f"{volume.name}/{annotations[failover.PROMOTE]}"):
            _take_back(orphan, volume)


def _orphan_of(parent: Path, copy: str) -> Path | None:
    """Find a copy that became an orphan because the command that promotes it was interrupted. Adopting it ends this."""
    orphans = (image.with_suffix("") for image in sorted(parent.glob("pvc-*.img")))
    return next((path for path in orphans if provisioned.read_description(path).get(ORPHANED_COPY) == copy), None)


def _take_back(orphan: Path, volume: PersistentVolume) -> None:
    path = provisioned.path_of(volume)
    with provisioned.lock_at(orphan):
        description = inventory.description_of(volume) | {"lineage": lineage_in(provisioned.read_description(orphan))}
        write_atomically(provisioned.description_of(path), msgspec.json.encode(description), durable=True)
        replaced.move_data(orphan, path)
        provisioned.description_of(orphan).unlink()
        sync_directory(path.parent)


def keep_as_orphan(path: Path) -> None:
    """Turn a copy that no volume continues into an orphan with a new name. An image without a complete copy is deleted."""
    with provisioned.lock_at(path):
        if (record := read(path)) is None:
            discard(path)
            return
        uid = SystemEntropy().uid()
        description = record.description | {"uid": uid, ORPHANED_COPY: f"{record.copy.volume}/{record.copy.epoch}"}
        _make_volume(path, record, btrfs.new_epoch(), path.with_name(f"pvc-{uid}"), description)
        log.warning("the failover copy of volume %s is kept as the orphan pvc-%s", record.copy.volume, uid)


def _make_volume(path: Path, record: Record, epoch: str, destination: Path, description: dict[str, Any]) -> None:
    name = str(record.copy.number)
    if diskimage.lacks_room(_image(path)):
        raise OSError(errno.ENOSPC, f"the disk of {path.parent} is full. Free space there, and it continues by itself")
    with _copy(path).all_subvolumes() as top:
        btrfs.delete(top, btrfs.subvolumes(top) - {name})
        btrfs.snapshot(top / name, top / btrfs.DATA, read_only=False)
        btrfs.write_history(top, btrfs.History(epoch, record.copy.number))
        btrfs.sync(top)
    if diskimage.unallocated(_image(path)):
        description = description | {"size": ""}  # so that the volume does not wait for a reservation
    content = msgspec.json.encode(description | {"lineage": record.copy.lineage})
    write_atomically(provisioned.description_of(destination), content, durable=True)
    destination.mkdir(exist_ok=True)
    _image(path).rename(diskimage.image_at(destination))
    sync_directory(path.parent)
    _record_file(path).unlink()


def demote(volume: PersistentVolume, old_uid: str) -> None:
    """Turn what a move has left of a volume into its failover copy, if the last snapshot has all of its data."""
    path = provisioned.path_of(volume)
    with provisioned.lock_at(path):
        description = provisioned.read_description(path)
        if strictpath.exists(_image(path)) or description.get("uid") != old_uid:
            return
        layout = layouts.at(path)
        if not isinstance(layout, BtrfsImage):
            return
        with layout.all_subvolumes() as top:
            history = btrfs.read_history(top)
            name = str(history.number)
            if history.epoch != volume.metadata.annotations.get(
                failover.EPOCH
            ):  # the new node has not confirmed the data
                return
            if (
                name not in btrfs.subvolumes(top)
                or not btrfs.is_unchanged(top, name)
                or btrfs.has_nested_subvolume(top)
            ):
                return
            time = rfc3339(dt.datetime.fromtimestamp((top / btrfs.HISTORY).stat().st_mtime, dt.UTC))
            if not provisioned.requires_reservation(volume) or diskimage.unallocated(layout.image):
                margin.give_back(layout)
                btrfs.trim(top)
        copy = FailoverCopy(volume.name, str(path), history.epoch, history.number, time, lineage_in(description))
        _write(path, Record(copy, inventory.description_of(volume)))
        mounts.unmount(path)
        with suppress(FileNotFoundError):
            path.rmdir()
        layout.image.rename(_image(path))
        provisioned.description_of(path).unlink()
        sync_directory(path.parent)


def discard(path: Path) -> None:
    """Delete a copy that is incomplete, or whose volume was deleted (`failover.may_discard`)."""
    with provisioned.lock_at(path):
        _record_file(path).unlink(missing_ok=True)
        staging.remove(_place(path))
