"""The input of the PersistentVolume controller's decisions, in `binding` and `reclaiming`."""

from __future__ import annotations

from dataclasses import dataclass

from steersman.types import Node
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim, StorageClass
from steersman_control.controllers.storage.trash import Disposal


@dataclass(frozen=True, slots=True)
class View:
    """A claim or a volume, with its related objects.

    Attributes:
        claim, volume: the reconciled object, and its counterpart if it has one.
        volumes: all volumes. Set only for an unbound claim.
        storage_class: the class of the volume, or of an unbound claim.
        waits: whether the claim waits for its first consumer, and no node is selected yet.
        node: the claim's selected node, or the volume's node.
        used: whether pods use the claim. Set only while it is being deleted.
        of_claim: whether the claim is reconciled, and not the volume.
        placed: the node of a pod that uses the claim and bypassed the scheduler.
        default_class: the name of the default StorageClass.
        source, original: the source claim and its volume, if the claim is a clone.
        source_user: a pod that uses a shared source.
        namespace_uid: the UID of the claim's namespace, if the volume does not record it yet.
        disposal: set if the volume is being deleted and goes to the trash.
        is_moving: whether `steer volume move` is replacing the volume, which needs it to have no finalizers.
        has_agent: whether a real agent reports on the volumes of `node`. Simulated nodes do not.
        awaits_failover_copy: whether a node is about to delete the failover copy of the volume.
    """

    claim: PersistentVolumeClaim | None = None
    volume: PersistentVolume | None = None
    volumes: tuple[PersistentVolume, ...] = ()
    storage_class: StorageClass | None = None
    waits: bool = False
    node: Node | None = None
    used: bool = False
    of_claim: bool = True
    placed: str = ""
    default_class: str = ""
    source: PersistentVolumeClaim | None = None
    original: PersistentVolume | None = None
    namespace_uid: str = ""
    disposal: Disposal | None = None
    is_moving: bool = False
    has_agent: bool = True
    awaits_failover_copy: bool = False
    source_user: str | None = None
