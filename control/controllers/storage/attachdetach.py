"""Creates and deletes VolumeAttachments, so that CSI volumes are attached only to the nodes whose pods use them.

A volume is detached when no pod on the node needs it, and the node reports that it is no longer in use. The mounts of an
unreachable node are unknown. Its volumes stay attached until an administrator marks it out of service, or until six
minutes after its pods were force-deleted. A volume that only one node may use is detached from the old node before it is
attached to the new one. Source: Kubernetes' attach/detach controller.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from control.controllers.framework.controller import Controller, ControllerContext, Enqueue, enqueue_changed
from control.controllers.nodes.tainteviction import OUT_OF_SERVICE
from control.scheduler.pod import claims_of
from control.scheduler.volumes import SHARED_MODES
from control.views.kinds import Pod
from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import NORMAL, WARNING, Create, Delete, Failure, Plan, RecordEvent, Result
from steersman.types import Node
from steersman.types.storage import (
    CSIDriver,
    CSIVolumeSource,
    PersistentVolume,
    PersistentVolumeClaim,
    VolumeAttachment,
)
from steersman_common.csivolumes import attachment_name, name_on_node
from steersman_common.notfound import or_none

NAME: Final = "attachdetach-controller"
FORCE_S: Final = 360.0  # after this time, an unneeded volume is detached from an unready node even if it is mounted


@dataclass(frozen=True, slots=True)
class View:
    """A PersistentVolume and where it is attached.

    Attributes:
        driver: None if there is no CSIDriver object. The volume then requires attaching.
        pods: the pods that use the volume, by node.
        attachments: the attachments that this controller created, by node. Users' attachments are left alone.
        nodes: the nodes of unneeded attachments, read from the API instead of the cache.
        idle: when each attachment became unneeded, by node.
        status_changed: the nodes whose attachment has a new status from the driver.
    """

    volume: PersistentVolume
    driver: CSIDriver | None = None
    pods: Mapping[str, tuple[Pod, ...]] = field(default_factory=dict)
    attachments: Mapping[str, VolumeAttachment] = field(default_factory=dict)
    nodes: Mapping[str, Node] = field(default_factory=dict)
    idle: Mapping[str, dt.datetime] = field(default_factory=dict)
    status_changed: frozenset[str] = frozenset()


def reconcile(view: View, now: dt.datetime) -> Result:
    """Attach a volume where it is needed, detach it where it is not."""
    plan = Plan()
    for node, attachment in view.attachments.items():
        if node in view.status_changed:
            _record_outcome(view, attachment, plan)
        if node not in view.pods and not attachment.deleting and _may_detach(view, node, now, plan):
            plan.add(Delete.of(attachment), f"no pod on {node} needs {attachment.spec.source.persistent_volume_name}")
    volume = view.volume
    if volume.spec.csi is None or (view.driver is not None and not view.driver.spec.attach_required):
        return plan.result()
    for node in sorted(view.pods.keys() - view.attachments.keys()):
        if view.attachments and SHARED_MODES.isdisjoint(volume.spec.access_modes):
            _record_conflict(view, volume, node, plan)
            break
        plan.add(Create(_attachment(volume, volume.spec.csi, node)), f"pods on {node} need {volume.name}")
        if SHARED_MODES.isdisjoint(volume.spec.access_modes):
            break  # only one node may attach it
    return plan.result()


def _may_detach(view: View, node_name: str, now: dt.datetime, plan: Plan) -> bool:
    """Whether a volume that no pod needs can be detached from a node."""
    node, source = view.nodes.get(node_name), view.volume.spec.csi
    assert source is not None
    volume_name = name_on_node(source.driver, source.volume_handle)
    if node is not None and volume_name not in node.status.volumes_in_use:
        return True
    if node is not None and any(taint.key == OUT_OF_SERVICE for taint in node.spec.taints):
        return True
    if node is not None and node.ready:
        return False
    remaining_s = FORCE_S - (now - view.idle.get(node_name, now)).total_seconds()
    if remaining_s > 0:
        plan.again(remaining_s)
    return remaining_s <= 0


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
    for pod in view.pods.get(attachment.spec.node_name, ()):
        if status.attached:
            text = f'AttachVolume.Attach succeeded for volume "{name}" '
            plan.add(RecordEvent(reference(pod), NORMAL, "SuccessfulAttachVolume", text))
        elif status.attach_error is not None:
            text = f'AttachVolume.Attach failed for volume "{name}" : {status.attach_error.message}'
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


def _claims(pod: Pod) -> Iterable[str]:
    """Index a scheduled, unfinished pod by its claims."""
    claims = claims_of(pod) if pod.spec.node_name else ()
    if not claims or pod.finished:
        return ()
    return [f"{pod.namespace}/{claim.name}" for claim in claims]


class AttachDetachController(Controller[str, View]):
    """Reconciles a PersistentVolume when it, its pods, its attachments or their nodes change."""

    name = NAME
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._client = context.client
        self._clock = context.clock
        self._pods = context.cache(Pod, claims_on_nodes=_claims)
        self._claims = context.cache(PersistentVolumeClaim)
        self._volumes = context.cache(PersistentVolume)
        self._drivers = context.cache(CSIDriver)
        self._nodes = context.cache(Node)
        self._attachments = context.cache(
            VolumeAttachment,
            volume=lambda attachment: (attachment.spec.source.persistent_volume_name,),
            node=lambda attachment: (attachment.spec.node_name,),
        )
        self._idle: dict[str, dt.datetime] = {}  # by the attachment's uid
        self._reported: dict[str, tuple[bool, str]] = {}  # by UID: the last reported (attached, error)

    def watch(self, enqueue: Enqueue) -> None:
        def pod_changed(old: Pod | None, new: Pod | None) -> None:
            before = set(_claims(old) if old is not None else ())
            after = set(_claims(new) if new is not None else ())
            for key in before ^ after:
                claim = self._claims.get(*key.split("/", 1))
                if claim is not None and claim.spec.volume_name:
                    enqueue(claim.spec.volume_name, self._pods.change_revision)

        def claim_changed(_old: PersistentVolumeClaim | None, new: PersistentVolumeClaim | None) -> None:
            if new is not None and new.spec.volume_name and (_old is None or not _old.spec.volume_name):
                enqueue(new.spec.volume_name, self._claims.change_revision)

        def attachment_changed(old: VolumeAttachment | None, new: VolumeAttachment | None) -> None:
            attachment = new or old
            assert attachment is not None
            if new is None:
                self._idle.pop(attachment.uid, None)
                self._reported.pop(attachment.uid, None)
            enqueue(attachment.spec.source.persistent_volume_name, self._attachments.change_revision)

        def node_changed(old: Node | None, new: Node | None) -> None:
            if old is None or new is None or _detach_fields(old) != _detach_fields(new):
                node = new or old
                assert node is not None
                for attachment in self._attachments.by_index("node", node.name):
                    enqueue(attachment.spec.source.persistent_volume_name, self._nodes.change_revision)

        def volumes_of(driver: CSIDriver) -> list[str]:
            volumes = self._volumes.list()
            return [volume.name for volume in volumes if volume.spec.csi and volume.spec.csi.driver == driver.name]

        enqueue_changed(self._volumes, enqueue, lambda volume: [volume.name] if volume.spec.csi else [])
        self._pods.subscribe(pod_changed)
        self._claims.subscribe(claim_changed)
        self._attachments.subscribe(attachment_changed)
        self._nodes.subscribe(node_changed)
        enqueue_changed(self._drivers, enqueue, volumes_of)

    async def observe(self, key: str, failure: Failure | None) -> View | None:  # noqa: ARG002
        volume = self._volumes.get("", key)
        source = volume.spec.csi if volume is not None else None
        if volume is None or source is None:
            return None
        attachments = {
            attachment.spec.node_name: attachment
            for attachment in self._attachments.by_index("volume", key)
            if attachment.name == attachment_name(source.driver, source.volume_handle, attachment.spec.node_name)
        }
        pods = self._pods_by_node(volume)
        idle: dict[str, dt.datetime] = {}
        nodes: dict[str, Node] = {}
        for name, attachment in attachments.items():
            if name in pods or attachment.deleting:
                self._idle.pop(attachment.uid, None)
                continue
            idle[name] = self._idle.setdefault(attachment.uid, self._clock.now())
            # Read the node live, not from a cache: data safety depends on what it has mounted.
            node = await or_none(self._client.get(Node, name))
            if node is not None:
                nodes[name] = node
        return View(
            volume,
            self._drivers.get("", source.driver),
            pods,
            attachments,
            nodes,
            idle,
            self._changed_statuses(attachments),
        )

    def _pods_by_node(self, volume: PersistentVolume) -> dict[str, tuple[Pod, ...]]:
        claim_ref = volume.spec.claim_ref
        claim = self._claims.get(claim_ref.namespace, claim_ref.name) if claim_ref is not None else None
        if claim_ref is None or claim is None or claim.uid != claim_ref.uid or claim.spec.volume_name != volume.name:
            return {}
        by_node: dict[str, tuple[Pod, ...]] = {}
        for pod in self._pods.by_index("claims_on_nodes", claim.key):
            by_node[pod.spec.node_name] = (*by_node.get(pod.spec.node_name, ()), pod)
        return by_node

    def _changed_statuses(self, attachments: Mapping[str, VolumeAttachment]) -> frozenset[str]:
        nodes = set()
        for node, attachment in attachments.items():
            error = attachment.status.attach_error
            state = attachment.status.attached, error.message if error is not None else ""
            if self._reported.get(attachment.uid, (False, "")) != state or (error is not None and not state[0]):
                self._reported[attachment.uid] = state
                nodes.add(node)
        return frozenset(nodes)


def _detach_fields(node: Node) -> tuple[Any, ...]:
    """The parts of a node that affect detaching."""
    ready = tuple(condition.status for condition in node.status.conditions if condition.type == "Ready")
    return node.status.volumes_in_use, ready, tuple(taint.key for taint in node.spec.taints)
