"""Decides which VolumeAttachments to create and delete, so that CSI volumes are attached only to the nodes whose pods use them.

A volume is detached when no pod on the node needs it, and the node reports that it is no longer in use. The mounts of an
unreachable node are unknown. Its volumes stay attached until an administrator marks it out of service, or until six
minutes after its pods were force-deleted. A volume that only one node may use is detached from the old node before it is
attached to the new one. Source: Kubernetes' attach/detach controller.

An unreachable node gets no new attachment. A storage driver fails over by deleting the attachment, and waits until it is
gone. Kubernetes recreates it only at its check every minute, which leaves the driver the time to delete the pod.

A node may begin to use a volume just after the controller has read its status. So each side writes before it reads:

    controller:  annotate the attachment as DETACHING ─► read `volumesInUse` ─► delete that version of the attachment
    agent:       add the volume to `volumesInUse` ─► read the attachment ─► mount, unless it is annotated or deleted

At least one side sees the other's write. The annotation is removed if a pod needs the volume again. It has the role of
removing a volume from a node's `volumesAttached` in Kubernetes.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import NORMAL, WARNING, Create, Delete, Patch, Plan, RecordEvent, Result
from steersman.clock import parse_time
from steersman.types import Node
from steersman.types.storage import (
    CSIDriver,
    CSIVolumeSource,
    PersistentVolume,
    VolumeAttachment,
)
from steersman_common.volumes.csi import DETACHING, attachment_name
from steersman_control.controllers.nodes.tainteviction import OUT_OF_SERVICE
from steersman_control.scheduler.volumes import SHARED_MODES, requires_attaching
from steersman_control.views.kinds import Pod

FORCE_S: Final = 360.0  # after this time, an unneeded volume is detached from an unready node even if it is mounted
ATTACH_TIMEOUT_S: Final = 120.0  # after this time without an answer from the attacher, the waiting pods get an event


@dataclass(frozen=True, slots=True)
class View:
    """A volume and where it is attached.

    Attributes:
        volume: one of its PersistentVolumes, or None if all are deleted.
        driver: None if there is no CSIDriver object. The volume then requires attaching.
        pods: the pods that use the volume, by node.
        attachments: the attachments that this controller created, by node. Users' attachments are left alone.
        nodes: the nodes with an attachment but no pod, read from the API, and later than `attachments`.
        idle: when each attachment became unneeded, by node.
        status_changed: the nodes whose attachment has a new status from the driver.
        volumes_by_node: the PersistentVolume that a node's pods use. It defaults to `volume`.
        unreachable: the nodes of `pods` that have stopped sending heartbeats.
    """

    volume: PersistentVolume | None
    driver: CSIDriver | None = None
    pods: Mapping[str, tuple[Pod, ...]] = field(default_factory=dict)
    attachments: Mapping[str, VolumeAttachment] = field(default_factory=dict)
    nodes: Mapping[str, Node] = field(default_factory=dict)
    idle: Mapping[str, dt.datetime] = field(default_factory=dict)
    status_changed: frozenset[str] = frozenset()
    volumes_by_node: Mapping[str, PersistentVolume] = field(default_factory=dict)
    unreachable: frozenset[str] = frozenset()


def reconcile(view: View, now: dt.datetime) -> Result:
    """Attach a volume where it is needed, detach it where it is not."""
    plan = Plan()
    needed = view.pods.keys() if requires_attaching(view.driver) else set()
    for node, attachment in view.attachments.items():
        if node in needed:
            if node in view.status_changed:
                _record_outcome(view, attachment, plan)
            _cancel_detach(attachment, plan)
            _record_silence(view, attachment, now, plan)
        elif node in view.pods and _may_be_attached(attachment):  # the driver used to require attaching
            _cancel_detach(attachment, plan)
        elif not attachment.deleting and (node in view.pods or _may_detach(view, attachment, now, plan)):
            _detach(attachment, plan)
    for node in sorted(needed - view.attachments.keys() - view.unreachable):
        volume = view.volumes_by_node.get(node, view.volume)
        assert volume is not None
        assert volume.spec.csi is not None
        is_exclusive = SHARED_MODES.isdisjoint(volume.spec.access_modes)
        if view.attachments and is_exclusive:
            _record_conflict(view, volume, node, plan)
            continue
        plan.add(Create(_attachment(volume, volume.spec.csi, node)), f"pods on {node} need {volume.name}")
        if is_exclusive:
            break
    return plan.result()


def attachment_name_of(volume_in_use: str, node: str) -> str:
    """Return the name of the VolumeAttachment for a name in a node's `status.volumesInUse`."""
    plugin_and_driver, _, handle = volume_in_use.partition("^")
    return attachment_name(plugin_and_driver.rpartition("/")[2], handle, node)


def _may_be_attached(attachment: VolumeAttachment) -> bool:
    """Whether an attacher has begun its work. It adds its finalizer before it calls the driver."""
    return bool(attachment.metadata.finalizers) or attachment.status.attached


def _may_detach(view: View, attachment: VolumeAttachment, now: dt.datetime, plan: Plan) -> bool:
    """Whether a volume can be detached from a node that has none of its pods."""
    node_name = attachment.spec.node_name
    node = view.nodes.get(node_name)
    if node is not None:
        in_use = {attachment_name_of(name, node_name) for name in node.status.volumes_in_use}
        if attachment.name not in in_use or any(taint.key == OUT_OF_SERVICE for taint in node.spec.taints):
            return True
    if node is not None and node.ready:
        return False
    remaining_s = FORCE_S - (now - view.idle.get(node_name, now)).total_seconds()
    if remaining_s > 0:
        plan.again(remaining_s)
    return remaining_s <= 0


def _detach(attachment: VolumeAttachment, plan: Plan) -> None:
    """Take the next of the two steps of a detach."""
    reason = f"no pod on {attachment.spec.node_name} needs {attachment.spec.source.persistent_volume_name}"
    if DETACHING in attachment.metadata.annotations:
        plan.add(Delete.of(attachment, revision=attachment.metadata.revision), reason)
    else:
        plan.add(Patch.of(attachment, {"metadata": {"annotations": {DETACHING: "true"}}}), reason)


def _cancel_detach(attachment: VolumeAttachment, plan: Plan) -> None:
    if DETACHING in attachment.metadata.annotations and not attachment.deleting:
        reason = f"pods on {attachment.spec.node_name} need {attachment.spec.source.persistent_volume_name} again"
        plan.add(Patch.of(attachment, {"metadata": {"annotations": {DETACHING: None}}}), reason)


def _attachment(volume: PersistentVolume, source: CSIVolumeSource, node: str) -> dict[str, Any]:
    return {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "VolumeAttachment",
        "metadata": {"name": attachment_name(source.driver, source.volume_handle, node)},
        "spec": {"attacher": source.driver, "nodeName": node, "source": {"persistentVolumeName": volume.name}},
    }


def _record_outcome(view: View, attachment: VolumeAttachment, plan: Plan) -> None:
    """Record the outcome of attaching the volume as an event on its pods."""
    name, status = attachment.spec.source.persistent_volume_name, attachment.status
    for pod in view.pods[attachment.spec.node_name]:
        if status.attached:
            text = f'AttachVolume.Attach succeeded for volume "{name}" '
            plan.add(RecordEvent(reference(pod), NORMAL, "SuccessfulAttachVolume", text))
        elif status.attach_error is not None:
            text = f'AttachVolume.Attach failed for volume "{name}" : {status.attach_error.message}'
            plan.add(RecordEvent(reference(pod), WARNING, "FailedAttachVolume", text))


def _record_silence(view: View, attachment: VolumeAttachment, now: dt.datetime, plan: Plan) -> None:
    """Record an event on the pods of an attachment that no attacher answers."""
    status, created = attachment.status, attachment.metadata.creation_timestamp
    if status.attached or status.attach_error is not None or attachment.deleting or not created:
        return
    remaining_s = ATTACH_TIMEOUT_S - (now - parse_time(created)).total_seconds()
    plan.again(remaining_s if remaining_s > 0 else ATTACH_TIMEOUT_S)
    if remaining_s > 0:
        return
    text = (
        f'AttachVolume.Attach failed for volume "{attachment.spec.source.persistent_volume_name}" : timed out waiting '
        f"for external-attacher of {attachment.spec.attacher} CSI driver to attach the volume. Check that it runs, or "
        "set attachRequired: false in the CSIDriver"
    )
    for pod in view.pods[attachment.spec.node_name]:
        plan.add(RecordEvent(reference(pod), WARNING, "FailedAttachVolume", text))


def _record_conflict(view: View, volume: PersistentVolume, node: str, plan: Plan) -> None:
    """Record an event on pods whose volume is still attached to another node, naming what holds it."""
    users = sorted(pod.name for other in view.attachments for pod in view.pods.get(other, ()))
    reason = (
        f"Volume is already used by pod(s) {', '.join(users)}"
        if users
        else "Volume is already exclusively attached to one node and can't be attached to another"
    )
    for pod in view.pods[node]:
        text = f'Multi-Attach error for volume "{volume.name}" {reason}'
        plan.add(RecordEvent(reference(pod), WARNING, "FailedAttachVolume", text))
