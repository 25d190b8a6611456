"""The copies of data on the disks, and the objects that name them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from steersman.document import Document, annotations_of
from steersman_common.volumes import local
from steersman_node.volumes.margins.planning import MARGIN
from tests.e2e.datahistories import btrfsimages, classes, contents
from tests.e2e.datahistories.contents import EMPTY, NO_DATA, WAITING

ORPHANED = "Orphaned"
STORAGE_HOST = "storage"  # the node of every copy on shared storage
HAND_MADE_PREFIX = "hand-"  # of the directories that the user creates
VOLUME_FILE = re.compile(rf"(pvc-[0-9a-f-]{{36}}|{HAND_MADE_PREFIX}\d+)(\.img)?")


class Copy(NamedTuple):
    """A volume's directory on a node, and the object that names it.

    Attributes:
        size: the bytes that it takes on the disk.
        is_hidden: it is below the mount point of the node's disk, and not on that disk.
        name: the PersistentVolume or TrashedVolume. For an orphan, the directory.
        status: the phase of the PersistentVolume, the state in the trash, or Orphaned.
        parent: the directory that contains it, as its node sees it.
        source: the directory or disk image in which the test can read it.
        is_sparse: it is not a disk image with all of its blocks.
    """

    node: str
    directory: str
    contents: str
    size: int = 0
    is_hidden: bool = False
    name: str = ""
    status: str = ORPHANED
    claim: str = ""
    is_moving: bool = False
    parent: str = local.DEFAULT_PARENT
    source: Path | None = None
    is_image: bool = False
    is_btrfs: bool = False
    has_ext4: bool = False
    is_sparse: bool = True
    is_hand_made: bool = False
    is_retained: bool = False
    storage_class: str = ""

    def __str__(self) -> str:
        return f"{self.contents} ({self.status} {self.name} on {self.node})"

    @property
    def place(self) -> tuple[str, str]:
        return self.node, f"{self.parent}/{self.directory}"

    @property
    def is_old_image(self) -> bool:
        """Whether it is a sparse ext4 image of the default class."""
        return self.is_image and self.is_sparse and self.has_ext4 and self.storage_class == "local"

    def broken_promise(self) -> str:
        """How a claim's volume differs from what the claim's class promises; "" if it does not."""
        if self.parent != classes.PARENTS.get(self.storage_class, self.parent):
            return f"is in {self.parent}"
        if self.storage_class == classes.SHARED and self.is_image:
            return "is a disk image, which only one node can mount"
        if self.storage_class == classes.SAFE and not self.is_retained:
            return "lacks the policy Retain"
        if self.storage_class in classes.WITH_FAILOVER and not self.is_btrfs:
            return "has no Btrfs, so it can have no failover copy"
        if self.storage_class == classes.REPLICATED and not self.is_sparse and self.size > MARGIN:
            return "has reserved its space"
        if self.storage_class == classes.RESERVED and self.is_sparse:
            return "has not reserved its space"
        return ""


class Observation(NamedTuple):
    """The state of the data.

    Attributes:
        claims: the contents of each claim, by "namespace/name".
        volumes: the volume of each claim that is bound.
        held: the claims on which no pod starts until an interrupted restore is repeated.
        unaccepted: the claims that have got a live copy, and on which no pod starts until the user accepts it.
        ready: the nodes that the API knows, and whether each is Ready.
        pending: what the cluster is still doing.
        reachable: the nodes that run and have their disks.
    """

    claims: dict[str, str]
    volumes: dict[str, Copy]
    copies: list[Copy]
    held: set[str]
    unaccepted: set[str]
    ready: dict[str, bool]
    pending: set[str]
    reachable: set[str]

    @property
    def with_data(self) -> list[Copy]:
        return [copy for copy in self.copies if copy.contents not in NO_DATA]

    @property
    def stored(self) -> set[str]:
        return {copy.contents for copy in self.with_data}

    @property
    def orphaned(self) -> set[str]:
        return {copy.contents for copy in self.with_data if copy.status == ORPHANED}


def read_volumes(node: str, parent: str, stored: Path, live: Path | None) -> Iterator[Copy]:
    """Read the volumes in a node's directory `parent`.

    The test finds that directory at `stored`. `live` is the directory as its node sees it, with the images mounted.
    """
    names = {match[1] for path in stored.glob("*") if (match := VOLUME_FILE.fullmatch(path.name))}
    for name in sorted(names):
        copy = Copy(node, name, EMPTY, name=name, parent=parent, is_hand_made=name.startswith(HAND_MADE_PREFIX))
        image = stored / f"{name}.img"
        if not image.exists():
            label = contents.of_directory(stored / name)
            size = contents.directory_bytes(stored / name, label)
            yield copy._replace(contents=label, size=size, source=stored / name)
            continue
        is_mounted = live is not None and (live / name).is_mount()
        status = image.stat()
        yield copy._replace(
            contents=contents.of_directory(live / name) if is_mounted else contents.of_image(image),
            size=status.st_blocks * 512,
            source=live / name if is_mounted else image,
            is_image=True,
            is_btrfs=btrfsimages.is_btrfs(image),
            has_ext4=contents.has_ext4(image),
            is_sparse=status.st_blocks * 512 < status.st_size,
        )


def _place_of(volume: Document) -> tuple[str, str]:
    spec = volume["spec"]
    if "hostPath" in spec:
        return STORAGE_HOST, spec["hostPath"]["path"]
    (term,) = spec["nodeAffinity"]["required"]["nodeSelectorTerms"]
    return term["matchExpressions"][0]["values"][0], spec["local"]["path"]


def copy_of(volume: Document, by_place: Mapping[tuple[str, str], Copy]) -> Copy:
    """Return what is in the directory that a PersistentVolume names."""
    annotations, reference = annotations_of(volume), volume["spec"].get("claimRef")
    node, path = _place_of(volume)
    is_hand_made = local.PROVISIONED_BY not in annotations
    had_data = annotations.keys() & {local.LAYOUT, local.COPY_OF} and local.LOSS_ACCEPTED not in annotations
    absent = WAITING if had_data or is_hand_made else EMPTY
    copy = by_place.get((node, path)) or Copy(
        node, PurePosixPath(path).name, absent, parent=str(PurePosixPath(path).parent)
    )
    return copy._replace(
        name=volume["metadata"]["name"],
        status=volume.get("status", {}).get("phase", ""),
        claim=f"{reference['namespace']}/{reference['name']}" if reference else "",
        is_moving=bool(annotations.keys() & {local.MOVING_TO, local.JOURNAL}),
        is_hand_made=is_hand_made,
        is_retained=volume["spec"]["persistentVolumeReclaimPolicy"] == "Retain",
    )
