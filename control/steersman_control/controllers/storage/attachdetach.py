"""The attach/detach controller, which runs `attaching` for each CSI volume.

A volume is identified by its driver and handle, because several PersistentVolumes may name it. An attachment that has
outlived all of them is detached by the same rules.

If a CSIDriver is created again with `attachRequired: false`, an attached volume stays attached until its pods end.
Kubernetes detaches it at once, which could lose data. A new pod does not wait for a detach that has already begun,
because the attacher may have been uninstalled.
"""

from __future__ import annotations

import datetime as dt
import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

from steersman._reconciliation.intents import Failure
from steersman.types import Node
from steersman.types.storage import (
    CSIDriver,
    PersistentVolume,
    PersistentVolumeClaim,
    VolumeAttachment,
)
from steersman_common.notfound import or_none
from steersman_common.volumes.csi import name_on_node
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue, enqueue_changed
from steersman_control.controllers.nodes.nodelifecycle import node_of
from steersman_control.controllers.storage.attaching import View, attachment_name_of, reconcile
from steersman_control.scheduler.pod import claims_of
from steersman_control.views.kinds import Pod

NAME: Final = "attachdetach-controller"
GENERATED_NAME: Final = re.compile(r"csi-[0-9a-f]{64}")  # of the attachments that this controller creates


def _claims(pod: Pod) -> Iterable[str]:
    """Index a scheduled, unfinished pod by its claims."""
    claims = claims_of(pod) if pod.spec.node_name else ()
    if not claims or pod.finished:
        return ()
    return [f"{pod.namespace}/{claim.name}" for claim in claims]


def _volume_key(volume: PersistentVolume) -> tuple[str, ...]:
    """Index a CSI volume by its name on nodes."""
    source = volume.spec.csi
    return (name_on_node(source.driver, source.volume_handle),) if source is not None else ()


class AttachDetachController(Controller[str, View]):
    """Reconciles a volume when its PersistentVolumes, its pods, its attachments or their nodes change.

    A key is the volume's name on nodes, or the name of an attachment for which no PersistentVolume is left.
    """

    name = NAME
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._client = context.client
        self._clock = context.clock
        self._pods = context.cache(Pod, claims_on_nodes=_claims, node=node_of)
        self._claims = context.cache(PersistentVolumeClaim)
        self._volumes = context.cache(PersistentVolume, csi_volume=_volume_key)
        self._drivers = context.cache(CSIDriver)
        self._nodes = context.cache(Node)
        self._attachments = context.cache(
            VolumeAttachment,
            volume=lambda attachment: (attachment.spec.source.persistent_volume_name,),
            node=lambda attachment: (attachment.spec.node_name,),
        )
        self._orphans: set[str] = set()  # the names of attachments whose PersistentVolume was found missing
        self._idle: dict[str, dt.datetime] = {}  # by the attachment's uid
        self._reported: dict[str, tuple[bool, str]] = {}  # by UID: the last reported (attached, error)

    def watch(self, enqueue: Enqueue) -> None:
        def enqueue_volume(name: str, cause: int) -> None:
            volume = self._volumes.get("", name)
            for key in _volume_key(volume) if volume is not None else ():
                enqueue(key, cause)

        def enqueue_attachments(attachments: Iterable[VolumeAttachment], cause: int) -> None:
            for attachment in attachments:
                if key := self._key_of(attachment):
                    enqueue(key, cause)

        def enqueue_claims(keys: Iterable[str], cause: int) -> None:
            for key in keys:
                if claim := self._claims.get(*key.split("/", 1)):
                    enqueue_volume(claim.spec.volume_name, cause)

        def pod_changed(old: Pod | None, new: Pod | None) -> None:
            before = set(_claims(old) if old is not None else ())
            after = set(_claims(new) if new is not None else ())
            enqueue_claims(before ^ after, self._pods.change_revision)

        def claim_changed(old: PersistentVolumeClaim | None, new: PersistentVolumeClaim | None) -> None:
            if new is not None and (old is None or not old.spec.volume_name):
                enqueue_volume(new.spec.volume_name, self._claims.change_revision)

        def volume_deleted(old: PersistentVolume | None, new: PersistentVolume | None) -> None:
            if old is not None and new is None:
                attachments = (*self._attachments.by_index("volume", old.name), *self._orphaned_attachments())
                enqueue_attachments(attachments, self._volumes.change_revision)

        def attachment_changed(old: VolumeAttachment | None, new: VolumeAttachment | None) -> None:
            attachment = new or old
            assert attachment is not None
            enqueue_attachments([attachment], self._attachments.change_revision)
            if new is None:
                self._idle.pop(attachment.uid, None)
                self._reported.pop(attachment.uid, None)
                if attachment.name in self._orphans and (key := self._volume_key_of(attachment)):
                    enqueue(key, self._attachments.change_revision)  # another node may wait for the volume

        def node_changed(old: Node | None, new: Node | None) -> None:
            if old is None or new is None or _detach_fields(old) != _detach_fields(new):
                node = new or old
                assert node is not None
                enqueue_attachments(self._attachments.by_index("node", node.name), self._nodes.change_revision)
            if old is not None and _is_unreachable(old) and not _is_unreachable(new):
                for pod in self._pods.by_index("node", old.name):
                    enqueue_claims(_claims(pod), self._nodes.change_revision)

        def volumes_of(driver: CSIDriver) -> list[str]:
            sources = [volume.spec.csi for volume in self._volumes.list() if volume.spec.csi is not None]
            return [name_on_node(driver.name, csi.volume_handle) for csi in sources if csi.driver == driver.name]

        enqueue_changed(self._volumes, enqueue, _volume_key)
        self._volumes.subscribe(volume_deleted)
        self._pods.subscribe(pod_changed)
        self._claims.subscribe(claim_changed)
        self._attachments.subscribe(attachment_changed)
        self._nodes.subscribe(node_changed)
        enqueue_changed(self._drivers, enqueue, volumes_of)

    def _key_of(self, attachment: VolumeAttachment) -> str:
        """Return the key to reconcile for an attachment, or "" if a user has created it. Note if it is an orphan."""
        if not GENERATED_NAME.fullmatch(attachment.name):
            return ""
        volume = self._volumes.get("", attachment.spec.source.persistent_volume_name)
        if volume is None:
            self._orphans.add(attachment.name)
            return attachment.name
        return next(iter(_volume_key(volume)), "")

    def _orphaned_attachments(self) -> list[VolumeAttachment]:
        """Return the attachments whose PersistentVolume is still missing."""
        orphans = []
        for name in sorted(self._orphans):
            attachment = self._attachments.get("", name)
            if attachment is None or self._volumes.get("", attachment.spec.source.persistent_volume_name):
                self._orphans.remove(name)
            else:
                orphans.append(attachment)
        return orphans

    def _volume_key_of(self, attachment: VolumeAttachment) -> str:
        """Return the key of an attachment's volume, or "" if no PersistentVolume names it. Slow for an orphan."""
        named = self._volumes.get("", attachment.spec.source.persistent_volume_name)
        for volume in [named] if named is not None else self._volumes.list():
            for key in _volume_key(volume):
                if attachment.name == attachment_name_of(key, attachment.spec.node_name):
                    return key
        return ""

    def _volumes_of(self, key: str) -> list[PersistentVolume]:
        """Return the PersistentVolumes for a key. For an orphan, these are others that name the same volume."""
        if orphan := self._attachments.get("", key):
            key = self._volume_key_of(orphan)
        return sorted(self._volumes.by_index("csi_volume", key), key=lambda volume: volume.name)

    def _attachments_of(self, key: str, volumes: list[PersistentVolume]) -> dict[str, VolumeAttachment]:
        """Return the attachments that this controller has created for a key, by node."""
        if not volumes:
            orphan = self._attachments.get("", key)
            if orphan is None or self._volumes.get("", orphan.spec.source.persistent_volume_name) is not None:
                return {}
            return {orphan.spec.node_name: orphan}
        candidates = self._orphaned_attachments()
        for volume in volumes:
            candidates += self._attachments.by_index("volume", volume.name)
        (volume_key,) = _volume_key(volumes[0])
        return {
            attachment.spec.node_name: attachment
            for attachment in candidates
            if attachment.name == attachment_name_of(volume_key, attachment.spec.node_name)
        }

    async def observe(self, key: str, failure: Failure | None) -> View | None:  # noqa: ARG002
        volumes = self._volumes_of(key)
        attachments = self._attachments_of(key, volumes)
        source = volumes[0].spec.csi if volumes else None
        driver = self._drivers.get("", source.driver) if source is not None else None
        pods: dict[str, tuple[Pod, ...]] = {}
        volumes_by_node: dict[str, PersistentVolume] = {}
        for volume in volumes:
            for pod in self._pods_of(volume):
                pods[pod.spec.node_name] = (*pods.get(pod.spec.node_name, ()), pod)
                volumes_by_node.setdefault(pod.spec.node_name, volume)
        idle: dict[str, dt.datetime] = {}
        nodes: dict[str, Node] = {}
        for name, attachment in attachments.items():
            if name in pods or attachment.deleting:
                self._idle.pop(attachment.uid, None)
                continue
            idle[name] = self._idle.setdefault(attachment.uid, self._clock.now())
            # Read the node live, not from a cache: data safety depends on what it has mounted.
            if node := await or_none(self._client.get(Node, name)):
                nodes[name] = node
        changed = self._changed_statuses(attachments)
        unreachable = frozenset(name for name in pods if _is_unreachable(self._nodes.get("", name)))
        first = volumes[0] if volumes else None
        return View(first, driver, pods, attachments, nodes, idle, changed, volumes_by_node, unreachable)

    def _pods_of(self, volume: PersistentVolume) -> Iterable[Pod]:
        claim_ref = volume.spec.claim_ref
        claim = self._claims.get(claim_ref.namespace, claim_ref.name) if claim_ref is not None else None
        if claim_ref is None or claim is None or claim.uid != claim_ref.uid or claim.spec.volume_name != volume.name:
            return ()
        return self._pods.by_index("claims_on_nodes", claim.key)

    def _changed_statuses(self, attachments: Mapping[str, VolumeAttachment]) -> frozenset[str]:
        nodes = set()
        for node, attachment in attachments.items():
            error = attachment.status.attach_error
            state = attachment.status.attached, error.message if error is not None else ""
            if self._reported.get(attachment.uid, (False, "")) != state or (error is not None and not state[0]):
                self._reported[attachment.uid] = state
                nodes.add(node)
        return frozenset(nodes)


def _is_unreachable(node: Node | None) -> bool:
    ready = node.condition("Ready") if node is not None else None
    return ready is not None and ready.status == "Unknown"


def _detach_fields(node: Node) -> tuple[Any, ...]:
    """The parts of a node that affect detaching."""
    ready = tuple(condition.status for condition in node.status.conditions if condition.type == "Ready")
    return node.status.volumes_in_use, ready, tuple(taint.key for taint in node.spec.taints)
