"""The names and objects of replicated volumes, which the control plane, the nodes and `steer` share.

A replicated volume has a *failover copy*: a whole earlier moment of its data on a second node, which that node fetches
every 20 seconds. Only `steer node recover` and `steer volume move` make it the volume, which is called *promotion*.

An *epoch* names one unbroken history of the data. A new disk image has a new epoch, and so has a copy that was promoted
without its volume's last writes. Within an epoch, snapshots have increasing numbers. A failover copy is replaced only by
a later snapshot of its own epoch. In every other case it is kept as an orphan, and a new copy is made beside it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, ClassVar, Final

import msgspec

from steersman.document import annotations_of
from steersman.types import KubeObject, View
from steersman_common.nodes.recovery import recover_command
from steersman_common.volumes import local
from steersman_common.volumes.lineage import Lineage

CLASS: Final = "replicated"
PARAMETER: Final = "replicated"  # of a StorageClass: "true"
FEATURE: Final = "SteersmanReplicatedVolumes"  # in the `declaredFeatures` of a node that has Btrfs
PATH: Final = "failover-copy"  # in the kubelet API
SUFFIX: Final = ".failover"  # of a failover copy's files, as in .pvc-….failover.img
ORPHANED_COPY: Final = "failoverCopy"  # in the description of an orphan that was one: "VOLUME/EPOCH"
PERIOD_S: Final = 20.0
MAX_AGE_S: Final = 60.0

# Annotations of a PersistentVolume.
REPLICATED: Final = "steersman.io/replicated"  # "true"
NODE: Final = "steersman.io/failover-node"  # the node that keeps the failover copy
EPOCH: Final = "steersman.io/epoch"  # as the volume's node reports it
PROBLEM: Final = "steersman.io/failover-problem"  # why the failover copy is missing or too old
PROMOTE: Final = "steersman.io/promote"  # the epoch of the failover copy that the volume's node has yet to promote

BEHIND: Final = "FailoverCopyBehind"  # the condition of a claim whose failover copy is missing or too old
FIRST_COPY: Final = "FirstCopy"  # its reason while the first copy is being made, and nothing has failed
STALLED: Final = "Stalled"  # the condition of a claim whose volume's node runs, but cannot write to the volume
NO_ROOM: Final = "has no room for the failover copy"  # in a PROBLEM, after which another node is chosen
PROMOTING: Final = (
    "the failover copy is becoming the volume. If that takes more than a minute, see the log of the node's agent"
)
NEEDS_BTRFS: Final = "install the package btrfs-progs there, use a kernel that has Btrfs, and restart the agent"


class SourceSpec(View, frozen=True):
    """`volume` is the PersistentVolume, and `address` is that of its node's kubelet API, or ""."""

    volume: dict[str, Any] = msgspec.field(default_factory=dict)
    address: str = ""
    discard: bool = False  # see `may_discard`


class FailoverSource(KubeObject, frozen=True):
    """A replicated volume, as sent to the node that keeps its failover copy. It is never stored."""

    API_VERSION: ClassVar[str] = "steersman.io/v1"
    KIND: ClassVar[str] = "FailoverSource"
    PLURAL: ClassVar[str] = "failoversources"
    NAMESPACED: ClassVar[bool] = False

    spec: SourceSpec = msgspec.field(default_factory=SourceSpec)


class FailoverCopy(msgspec.Struct, frozen=True, rename="camel"):
    """A complete failover copy, as its node records and lists it.

    Attributes:
        path: that of its volume.
        number: that of its snapshot.
        time: it has all writes that were acknowledged before this time, by the clock of its own node.
        allocated: the bytes that it takes on its disk. Only listings have it.
    """

    volume: str
    path: str
    epoch: str
    number: int
    time: str
    lineage: Lineage = msgspec.field(default_factory=Lineage)
    allocated: int = 0


def storage_class() -> dict[str, Any]:
    """Return the StorageClass `replicated`."""
    return {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": CLASS},
        "provisioner": local.PROVISIONER,
        "parameters": {PARAMETER: "true"},
        "reclaimPolicy": "Delete",
        "volumeBindingMode": "WaitForFirstConsumer",
        "allowVolumeExpansion": True,
    }


def is_replicated_class(document: Mapping[str, Any]) -> bool:
    return (
        document.get("provisioner") == local.PROVISIONER and (document.get("parameters") or {}).get(PARAMETER) == "true"
    )


def is_replicated(volume: KubeObject) -> bool:
    return local.is_local(volume) and volume.metadata.annotations.get(REPLICATED) == "true"


def node_of(volume: KubeObject) -> str:
    """Return the node that keeps a volume's failover copy, or ""."""
    node = volume.metadata.annotations.get(NODE, "") if is_replicated(volume) else ""
    return node if node != local.node_of(volume) else ""


def name_on_node(volume: str) -> str:
    """Return a failover copy's name in its node's `status.volumesInUse`."""
    return f"kubernetes.io/failover-copy/{volume}"


def may_discard(volume: Mapping[str, Any], *, is_node_ready: bool) -> bool:
    """Whether a volume is being deleted, and its own node has its data for the trash. Otherwise the copy may be the last."""
    metadata = volume["metadata"]
    return (
        is_node_ready
        and bool(metadata.get("deletionTimestamp"))
        and local.FINALIZER in metadata.get("finalizers", ())
        and volume.get("status", {}).get("phase") == "Released"
        and volume["spec"].get("persistentVolumeReclaimPolicy") == "Delete"
        and local.PROBLEM not in annotations_of(volume)
    )


def current_copy(volume: Mapping[str, Any], copies: Mapping[str, Iterable[FailoverCopy]]) -> FailoverCopy | None:
    """Return the failover copy of a volume's present history. `copies` has those of each node."""
    annotations, wanted = annotations_of(volume), volume["metadata"]["name"]
    on_node = copies.get(annotations.get(NODE, ""), ())
    return next((copy for copy in on_node if (copy.volume, copy.epoch) == (wanted, annotations.get(EPOCH))), None)


def problem_of(volume: KubeObject) -> str:
    """Return why a volume with data has no current failover copy, or ""."""
    annotations = volume.metadata.annotations
    if not is_replicated(volume) or local.LAYOUT not in annotations:
        return ""
    if annotations.get(local.PROBLEM) == local.DATA_MISSING:
        if not node_of(volume):
            return ""  # the copy was released, and missing data gets no new one
        return (
            f"The failover copy on {node_of(volume)} may be the last copy of the data. If the volume's disk is only "
            f"unmounted, mount it: that loses nothing. Otherwise run `{recover_command(local.node_of(volume))}`, which "
            "gives the claim that copy"
        )
    if not node_of(volume):
        return (
            "The volume has no failover copy, so its data would be lost with its node. The copy needs a second node that "
            "is Ready, and on which the claim's pod could run. `steer doctor` names the nodes that lack Btrfs"
        )
    return annotations.get(PROBLEM, "")


def unconfirmed_message(node: str, reason: str = "") -> str:
    return f"No failover copy on {node} is confirmed yet. {reason or 'The first one is being made'}"


def outdated_message(node: str, time: str, reason: str) -> str:
    return f"The failover copy on {node} is from {time}, more than a minute ago. {reason}"


def stalled_message(volume: KubeObject) -> str:
    """Return the PROBLEM that the copy's node reports when the volume's node takes requests, and finishes none."""
    node = local.node_of(volume)
    return (
        f"Writes to the volume hang on {node}: that node runs, but has not finished a snapshot for a minute, so its "
        f"disk may be failing. If this lasts, switch the machine off, and then run `{recover_command(node)}`"
    )


def is_stalled(volume: KubeObject) -> bool:
    return problem_of(volume) == stalled_message(volume)


def lack_of_room(volume: KubeObject) -> str:
    """Return the report that a node had no room for a first copy, or "". It stays while the next node tries."""
    reason = volume.metadata.annotations.get(PROBLEM, "").partition(". ")[2]
    return reason if NO_ROOM in reason else ""


def is_first_copy(volume: KubeObject) -> bool:
    """Whether a volume's only problem is that its first failover copy is not complete yet."""
    return problem_of(volume) == unconfirmed_message(node_of(volume))


def two_claims_message(names: Iterable[str]) -> str:
    return (
        f"a pod can have only one replicated claim, but this one has {' and '.join(sorted(names))}. Their failover "
        "copies would be from different moments. Use one claim, and mount its directories with subPath"
    )
