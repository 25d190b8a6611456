"""The gate's rules for actions that destroy a volume's data.

Data is erased only on behalf of the volume that owns it, and only while nothing else uses it. Objects can be outdated:
an agent may have started from saved state, or the cluster from a snapshot. So the description beside the data, which
names its last user, outranks them.
"""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from steersman.document import annotations_of
from steersman_common.volumes.failover import EPOCH, FailoverCopy
from steersman_common.volumes.listing import ORPHANED, Listing, Presence, Volume
from steersman_common.volumes.local import LAYOUT, PROBLEM, READ_ONLY
from steersman_common.volumes.trash import ERASING

UNKNOWN_USER: Final = "(unknown)"  # the last user of data whose description is damaged


class PathUser(NamedTuple):
    """A volume or a pod that refers to a path of a node. `name` is for messages, such as "the volume rescued"."""

    name: str
    path: str


def is_part_of(path: str, data: str) -> bool:
    """Whether a path is a volume's directory, lies in it, or is its disk image. Both are normalized.

    A path above the directory does not count, or one monitoring pod that mounts `/` would keep all data forever.
    """
    return path in (data, f"{data}.img") or path.startswith(f"{data}/")


def other_user(path: str, users: Sequence[PathUser]) -> str:
    """Say which volume or pod uses the data at a path, or return ""."""
    data = posixpath.normpath(path)
    for user in users:
        if is_part_of(user.path, data):
            return f"{user.name} uses {user.path}"
    return ""


@dataclass(frozen=True, slots=True)
class Erase:
    """Erase the data of a deleted volume.

    Attributes:
        users: the other volumes and the pods that refer to paths of the node.
        is_own_path: whether the path was provisioned for the volume, or adopted by it.
        owners: the UIDs that the volume has had.
        last_user: the UID in the description beside the data; None if none is recorded, or UNKNOWN_USER.
        is_confirmed: whether the control plane has given up the volume. If not, it may just have been restored.
    """

    path: str
    users: Sequence[PathUser]
    is_own_path: bool
    owners: Collection[str]
    last_user: str | None
    is_confirmed: bool
    is_shared: bool

    def refusal(self) -> str:
        if not self.is_own_path:
            return f"{self.path} was not provisioned for it"
        if user := other_user(self.path, self.users):
            return user
        if self.last_user is not None and self.last_user not in self.owners:
            if self.last_user == UNKNOWN_USER:
                return "the file that names the last user of its data is damaged"
            return "a newer PersistentVolume or a pod has used its data"
        if not self.is_confirmed and (self.is_shared or self.last_user is None):
            return "the control plane has not confirmed its erasure"
        return ""


@dataclass(frozen=True, slots=True)
class Overwrite:
    """Put new data at a volume's path.

    Attributes:
        users: the other volumes, the trashed volumes and the pods that refer to paths of the node.
        pods: the names of the pods that use the volume's claim, if the volume has data.
    """

    path: str
    users: Sequence[PathUser]
    pods: Sequence[str]

    def refusal(self) -> str:
        if user := other_user(self.path, self.users):
            return f"{user}: choose another node, or restore a backup into a new claim with --into"
        if self.pods:
            return f"the pod {self.pods[0]} uses the volume: stop the pod first"
        return ""


@dataclass(frozen=True, slots=True)
class Format:
    """Create a file system on a device that has none. `signatures` are the other tags that blkid has found on it."""

    device: str
    signatures: Collection[str]

    def refusal(self) -> str:
        if self.signatures:
            return f"{self.device} contains a partition table, not a file system: use the path of a partition"
        return ""


@dataclass(frozen=True, slots=True)
class RemoveNode:
    """Delete a node with its disks. Only a node that has searched all its disks can be known to have no data.

    Attributes:
        listing: that of the node.
        host_has_no_volumes: whether the caller has searched the host itself, so that its agent need not answer.
    """

    node: str
    listing: Listing
    host_has_no_volumes: bool

    @property
    def at_risk(self) -> list[Volume]:
        """The volumes whose data is, or may be, on the node's disks. A Missing volume's disk may only be unmounted."""
        listing = self.listing
        volumes = [volume for volume in listing.volumes if not volume.is_being_deleted]
        volumes += [volume for volume in listing.trash if volume.status != ERASING and not _was_never_used(volume)]
        for volume in listing.elsewhere:
            if self.node in volume.seen_on and volume.presence != Presence.PRESENT:
                volumes.append(volume)
        return volumes

    @property
    def last_copies(self) -> list[FailoverCopy]:
        """The node's failover copies whose data no other node confirms. Any other is made again on another node."""
        copies = self.listing.failover_copies.get(self.node, ())
        return [copy for copy in copies if not any(_continues(volume, copy) for volume in self.listing.elsewhere)]

    @property
    def gap(self) -> str:
        """Why the node may have data that is not listed."""
        return (self.listing.unreadable if self.host_has_no_volumes else self.listing.gaps).get(self.node, "")

    def refusal(self) -> str:
        if volumes := self.at_risk:
            return f"it has the data of {', '.join(volume.name for volume in volumes)}"
        if copies := self.last_copies:
            return f"it may have the last copy of {', '.join(copy.volume for copy in copies)}"
        return self.gap


def _continues(volume: Volume, copy: FailoverCopy) -> bool:
    """Whether a volume's node has just found intact data, of which a failover copy is an earlier moment."""
    if volume.name != copy.volume or volume.status == ORPHANED or volume.trashed:
        return False
    annotations = annotations_of(volume.document)
    is_intact = volume.presence == Presence.PRESENT and annotations.get(PROBLEM) != READ_ONLY
    return is_intact and annotations.get(EPOCH) == copy.epoch


def _was_never_used(volume: Volume) -> bool:
    assert volume.trashed is not None
    return volume.presence == Presence.ABSENT and LAYOUT not in annotations_of(volume.trashed.spec.volume)
