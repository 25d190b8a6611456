"""Joins the PersistentVolumes and the trash with what the nodes find on their disks. `volumecopies` relates the result."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from pathlib import PurePosixPath
from typing import Any, Final

import msgspec

from steersman.document import Document, annotations_of
from steersman_common.volumes import inplace, local
from steersman_common.volumes.data import data_id, deletion_claim, is_provisioned
from steersman_common.volumes.failover import FailoverCopy
from steersman_common.volumes.lineage import Lineage
from steersman_common.volumes.trash import TrashedVolume
from steersman_common.wellknown import HOSTNAME, VOLUME_FINALIZER

ORPHANED: Final = "Orphaned"
MISSING: Final = "Missing"
TERMINATING: Final = "Terminating"
BACKED_UP: Final = "BackedUp"
NOT_IN_CLUSTER: Final = "it is not in the cluster"


class Presence(StrEnum):
    """What a volume's node has just said about its data."""

    PRESENT = "Present"
    ABSENT = "Absent"
    UNKNOWN = "Unknown"  # the node did not answer, or cannot read the disk


class Disks(msgspec.Struct, frozen=True):
    """An agent's page `volumes`.

    Attributes:
        volumes: the description of each provisioned volume.
        unreadable: by directory, why it cannot be searched.
        hand_made: the names of the hand-made volumes that have data on the node.
        in_place: by the volume of a directory in place, whether that exists. It is left out if the node cannot tell.
    """

    volumes: list[dict[str, Any]]
    unreadable: dict[str, str] = {}
    hand_made: list[str] = msgspec.field(default_factory=list, name="handMade")
    in_place: dict[str, bool] = msgspec.field(default_factory=dict, name="inPlace")
    failover_copies: list[FailoverCopy] = msgspec.field(default=[], name="failoverCopies")


@dataclass(frozen=True, slots=True)
class Volume:
    """One copy of a volume's data.

    Attributes:
        status: a PersistentVolume's phase, Terminating, Orphaned, Missing, DiskFull, ReadOnly or BackedUp; or a state
            of the trash.
        claim: as "namespace/name". For an orphan, the claim that it last had.
        document: the PersistentVolume. For an orphan, the description that its node reports.
        trashed: the TrashedVolume, if the volume is in the trash.
        data_id: "" if an orphan does not record it.
        seen_on: the other nodes that show this data, as they do if they mount the same disk. For a hand-made volume
            that is not tied to one node, the nodes that may have data at its path.
    """

    name: str
    status: str
    node: str
    path: str
    claim: str = ""
    capacity: str = ""
    message: str = ""
    document: Document = field(default_factory=dict)
    trashed: TrashedVolume | None = None
    data_id: str = ""
    lineage: Lineage = field(default_factory=Lineage)
    presence: Presence = Presence.UNKNOWN
    seen_on: tuple[str, ...] = ()

    def to_dict(self) -> dict[str, str]:
        """Return the volume for `-o json`."""
        keys = ("name", "status", "node", "path", "claim", "capacity", "message", "presence")
        fields = {key: str(getattr(self, key)) for key in keys} | {"dataId": self.data_id}
        if self.trashed is not None:
            fields |= {
                "deleted": self.trashed.metadata.creation_timestamp,
                "expires": self.trashed.spec.expiration_time,
            }
        return fields

    @property
    def phase(self) -> str:
        """The phase of its PersistentVolume, which the status may hide."""
        return str(self.document.get("status", {}).get("phase", ""))

    @property
    def is_being_deleted(self) -> bool:
        is_released = self.phase == "Released" or self.status == TERMINATING
        return is_released and self.document["spec"].get("persistentVolumeReclaimPolicy") == "Delete"

    @property
    def is_being_erased(self) -> bool:
        """Whether this PersistentVolume exists only to delete an orphan. It stays if that command is interrupted."""
        return self.claim == f"kube-system/{deletion_claim(PurePosixPath(self.path).name)}"


@dataclass(frozen=True, slots=True)
class Listing:
    """The volumes that were found.

    Attributes:
        unsearched: by node, why it did not answer.
        unreadable: by node, why it could not search all of its disks.
        elsewhere: in the listing of one node, the volumes of the others.
        nodes: the names of the cluster's nodes.
        failover_copies: by node, of all nodes that have answered.
    """

    volumes: list[Volume]
    unsearched: dict[str, str]
    trash: list[Volume] = field(default_factory=list)
    unreadable: dict[str, str] = field(default_factory=dict)
    elsewhere: list[Volume] = field(default_factory=list)
    nodes: frozenset[str] = frozenset()
    failover_copies: Mapping[str, Sequence[FailoverCopy]] = field(default_factory=dict)

    @property
    def gaps(self) -> dict[str, str]:
        """By node, why it may have volumes that are not listed."""
        return self.unreadable | self.unsearched

    def on(self, node: str) -> Listing:
        """Return the listing of one node."""
        return Listing(
            [volume for volume in self.volumes if volume.node == node],
            {name: reason for name, reason in self.unsearched.items() if name == node},
            [volume for volume in self.trash if volume.node == node],
            {name: reason for name, reason in self.unreadable.items() if name == node},
            [volume for volume in (*self.volumes, *self.trash) if volume.node != node],
            self.nodes,
            self.failover_copies,
        )


def class_directories(storage_classes: Iterable[Document]) -> list[str]:
    """Return the directories that nodes search besides those that they know."""
    directories = []
    for storage_class in storage_classes:
        parameters = storage_class.get("parameters") or {}
        is_local = storage_class["provisioner"] == local.PROVISIONER and parameters.get("shared") != "true"
        if is_local and "path" in parameters:
            directories.append(parameters["path"])
    return directories


def from_trash(trashed: TrashedVolume) -> Volume:
    return Volume(
        trashed.name,
        trashed.state,
        "" if trashed.is_shared else trashed.spec.node,
        str(PurePosixPath(trashed.path)),
        trashed.claim,
        str(trashed.volume.spec.capacity["storage"]),
        trashed=trashed,
        data_id=data_id(trashed.spec.volume),
    )


def from_backup(document: Document, lineage: str) -> Volume:
    """Describe the copy of a PersistentVolume in a backup."""
    saved = _stored(document, {})
    return replace(saved, status=BACKED_UP, node="", message="", lineage=Lineage.parse(lineage))


def join(
    stored: Iterable[Document],
    trash: Sequence[Volume],
    nodes: Sequence[Document],
    answers: Mapping[str, Disks | str],
    earlier_trash: Sequence[Volume] = (),
) -> Listing:
    """Build the listing of all nodes. `answers` has each node's disks, or why it did not answer.

    `earlier_trash` was read before `stored`, so that a volume that enters or leaves the trash is no orphan.
    """
    disks = {node: answer for node, answer in answers.items() if isinstance(answer, Disks)}
    unsearched = {node: answer for node, answer in answers.items() if isinstance(answer, str)}
    unreadable = {node: "; ".join(answer.unreadable.values()) for node, answer in disks.items() if answer.unreadable}
    on_disk = {node: answer.volumes for node, answer in disks.items()}
    volumes = _without_trash(compare(stored, nodes, on_disk), [*earlier_trash, *trash], on_disk)
    volumes = [_with_directory(_with_holders(volume, disks), disks) for volume in volumes]
    by_place = _by_place(on_disk)
    names = frozenset(node["metadata"]["name"] for node in nodes)
    departed = {volume.node for volume in (*volumes, *trash)} - {"", *answers, *names}
    unsearched |= dict.fromkeys(sorted(departed), NOT_IN_CLUSTER)

    def doubted(volume: Volume) -> Volume:
        is_doubtful = volume.presence == Presence.ABSENT and volume.node in unreadable
        return replace(volume, presence=Presence.UNKNOWN) if is_doubtful else volume

    trash = [doubted(_observed(volume, by_place)) if volume.node in on_disk else volume for volume in trash]
    copies = {node: answer.failover_copies for node, answer in disks.items()}
    return Listing(
        [doubted(volume) for volume in volumes], unsearched, trash, unreadable, nodes=names, failover_copies=copies
    )


def _with_holders(volume: Volume, disks: Mapping[str, Disks]) -> Volume:
    """Find the data of a hand-made volume that is not tied to one node. It is wherever its pods have run."""
    if volume.node or is_provisioned(volume.document):
        return volume
    nodes = [node for node, answer in disks.items() if volume.name in answer.hand_made]
    return replace(volume, seen_on=tuple(nodes))


def _with_directory(volume: Volume, disks: Mapping[str, Disks]) -> Volume:
    """Add whether the node of a directory in place has found it."""
    exists = disks[volume.node].in_place.get(volume.name) if volume.node in disks else None
    if exists is None or volume.status == ORPHANED:
        return volume
    if exists:
        return replace(volume, presence=Presence.PRESENT)
    if volume.status == "Bound":
        volume = replace(volume, status=MISSING, message=inplace.missing_message(volume.document))
    return replace(volume, presence=Presence.ABSENT)


def _without_trash(
    volumes: Iterable[Volume], trash: Sequence[Volume], on_disk: Mapping[str, list[Document]]
) -> list[Volume]:
    """Drop the orphans that are the data of trashed volumes.

    A second node may show the same disk. But what it shows counts as a copy of its own, unless the trashed volume's node
    shows the same file. It may have been salvaged from that node's disk.
    """
    places = {(volume.node, volume.path) for volume in trash}
    places |= {(node, entry["path"]) for node, entries in on_disk.items() for entry in entries if entry.get("trashed")}
    by_path: dict[str, list[Document]] = {}
    for place, entry in _by_place(on_disk).items():
        if place in places:
            by_path.setdefault(entry["path"], []).append(entry)

    def is_trashed(orphan: Volume) -> bool:
        if ("", orphan.path) in places:
            return True
        return any(_is_same_file(entry, orphan.document) for entry in by_path.get(orphan.path, ()))

    return [volume for volume in volumes if not (volume.status == ORPHANED and is_trashed(volume))]


def _is_same_file(description: Document, other: Document) -> bool:
    """Whether two nodes describe one volume. A copy has the same UID, but another inode."""
    inodes = {entry["inode"] for entry in (description, other) if "inode" in entry}
    return description.get("uid") == other.get("uid") and len(inodes) <= 1


def compare(
    stored: Iterable[Document], nodes: Iterable[Document], on_disk: Mapping[str, list[Document]]
) -> list[Volume]:
    """Join the PersistentVolumes with what each node has on its disks."""
    by_hostname = {
        node["metadata"].get("labels", {}).get(HOSTNAME, node["metadata"]["name"]): node["metadata"]["name"]
        for node in nodes
    }
    by_place = _by_place(on_disk)
    volumes = [_stored(document, by_hostname) for document in stored if _path(document)]
    volumes = [_observed(volume, by_place) if volume.node in on_disk else volume for volume in volumes]
    by_path: dict[str, list[int]] = {}
    for index, volume in enumerate(volumes):
        by_path.setdefault(volume.path, []).append(index)
    for (node, path), description in by_place.items():
        candidates = by_path.get(path, ())
        if any(volumes[index].node in ("", node) for index in candidates):
            continue
        for index in candidates:
            if _is_same_disk(volume := volumes[index], by_place.get((volume.node, path), {}), description):
                volumes[index] = replace(volume, seen_on=(*volume.seen_on, node))
                break
        else:
            volumes.append(_orphan(node, description))
    return sorted(volumes, key=lambda volume: (volume.node, volume.claim, volume.name))


def _by_place(on_disk: Mapping[str, list[Document]]) -> dict[tuple[str, str], Document]:
    return {(node, entry["path"]): entry for node, entries in on_disk.items() for entry in entries}


def _is_same_disk(volume: Volume, own: Document, other: Document) -> bool:
    """Whether another node's description at a volume's path is of that volume's data, and not of a second copy."""
    if volume.status == MISSING:
        return False
    if "inode" in own and "inode" in other and own["inode"] != other["inode"]:
        return False
    return other.get("uid") == volume.document["metadata"]["uid"] or not ("uid" in other or "uid" in own)


def _observed(volume: Volume, by_place: Mapping[tuple[str, str], Document]) -> Volume:
    """Add the answer of a volume's node."""
    document = volume.trashed.spec.volume if volume.trashed else volume.document
    description = by_place.get((volume.node, volume.path))
    if description is None:  # nodes list only provisioned volumes
        return replace(volume, presence=Presence.ABSENT) if is_provisioned(document) else volume
    if description.get("empty") and annotations_of(document).get(local.LAYOUT) == local.IMAGE:
        return replace(volume, presence=Presence.ABSENT)  # only the mount point is left
    if volume.status == MISSING:
        return volume
    return replace(volume, presence=Presence.PRESENT, lineage=lineage_in(description))


def lineage_in(description: Mapping[str, Any]) -> Lineage:
    """Return the lineage in a volume's description. An invalid one is unknown."""
    try:
        return msgspec.convert(description.get("lineage", {}), Lineage)
    except msgspec.ValidationError:
        return Lineage()


def _orphan(node: str, description: Document) -> Volume:
    return Volume(
        PurePosixPath(description["path"]).name,
        ORPHANED,
        node,
        description["path"],
        description.get("claim", ""),
        description.get("capacity", ""),
        document=description,
        data_id=description.get("dataId", ""),
        lineage=lineage_in(description),
        presence=Presence.PRESENT,
    )


def _path(document: Document) -> str:
    source = document["spec"].get("local") or document["spec"].get("hostPath") or {}
    return str(PurePosixPath(source["path"])) if source else ""


def hostname_of(document: Document) -> str:
    """Return the host name that a PersistentVolume is tied to, or "" unless there is exactly one."""
    hostnames = {
        value
        for term in document["spec"].get("nodeAffinity", {}).get("required", {}).get("nodeSelectorTerms", ())
        for expression in term.get("matchExpressions", ())
        if (expression["key"], expression["operator"]) == (HOSTNAME, "In")
        for value in expression["values"]
    }
    return hostnames.pop() if len(hostnames) == 1 else ""


def _stored(document: Document, by_hostname: Mapping[str, str]) -> Volume:
    metadata, spec = document["metadata"], document["spec"]
    annotations, hostname = metadata.get("annotations", {}), hostname_of(document)
    node = by_hostname.get(hostname, hostname)
    if hostname and hostname not in by_hostname:
        # A node's name may differ from its host name.
        node = annotations.get(local.SELECTED_NODE) or annotations.get(local.IN_PLACE, hostname)
    status, message = document.get("status", {}).get("phase", ""), annotations.get(local.PROBLEM_MESSAGE, "")
    if metadata.get("deletionTimestamp") and VOLUME_FINALIZER not in metadata.get("finalizers", ()):
        status = TERMINATING
    elif local.JOURNAL in annotations:
        status = "Moving"
    elif hostname and hostname not in by_hostname:
        status, message = MISSING, f"{hostname} is not in the cluster"
    elif problem := annotations.get(local.PROBLEM):
        status = MISSING if problem == local.DATA_MISSING else problem
    reference = spec.get("claimRef") or {}
    claim = f"{reference.get('namespace', '')}/{reference.get('name', '')}" if reference else ""
    capacity = annotations.get(local.ACTUAL_CAPACITY) or str(spec["capacity"]["storage"])
    return Volume(
        metadata["name"], status, node, _path(document), claim, capacity, message, document, data_id=data_id(document)
    )
