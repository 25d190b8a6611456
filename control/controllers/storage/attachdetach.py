"""Creates and deletes VolumeAttachments, so that CSI volumes are attached only to the nodes whose pods use them.

A volume is detached when no pod on its node needs it and the node reports that it is no longer in use. Nobody knows
what an unreachable node has mounted: its volumes stay attached until an administrator marks it out of service, or, if
the pods were deleted by hand, for another six minutes. A volume that one node at a time may use goes to the next one
only when it is detached from the last. Source: Kubernetes' attach/detach controller.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from control.controllers.framework.controller import Controller, ControllerContext, Enqueue
from control.controllers.nodes.tainteviction import OUT_OF_SERVICE
from control.scheduler.pod import claims_of
from control.scheduler.volumes import SHARED_MODES
from control.views import Pod
from steersman import ApiError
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

NAME: Final = "attachdetach-controller"
FORCE_S: Final = (
    360.0  # after which a volume that nobody needs is detached from a node that is not Ready, mounted or not
)


@dataclass(frozen=True, slots=True)
class View:
    """A PersistentVolume and where it is attached.

    Attributes:
        driver: None: it has no CSIDriver, which means that its volumes are attached.
        pods: those that use it, by node.
        attachments: by node, those that were made here. Those that users made are left alone.
        nodes: read live, for each attachment that no pod needs.
        idle: since when no pod has needed an attachment, by node.
        news: attachments whose driver has reported something new.
    """

    volume: PersistentVolume
    driver: CSIDriver | None = None
    pods: Mapping[str, tuple[Pod, ...]] = field(default_factory=dict)
    attachments: Mapping[str, VolumeAttachment] = field(default_factory=dict)
    nodes: Mapping[str, Node] = field(default_factory=dict)
    idle: Mapping[str, dt.datetime] = field(default_factory=dict)
    news: frozenset[str] = frozenset()


def reconcile(view: View, now: dt.datetime) -> Result:
    """Attach a volume where it is needed, detach it where it is not."""
    plan = Plan()
    for node, attachment in view.attachments.items():
        if node in view.news:
            _record_outcome(view, attachment, plan)
        if node not in view.pods and not attachment.deleting and _may_go(view, node, now, plan):
            plan.add(
                Delete(VolumeAttachment, attachment.name, uid=attachment.uid),
                f"no pod on {node} needs {attachment.spec.source.persistent_volume_name}",
            )
    volume = view.volume
    if volume.spec.csi is None or (view.driver is not None and not view.driver.spec.attach_required):
        return plan.result()
    for node in sorted(view.pods.keys() - view.attachments.keys()):
        if view.attachments and SHARED_MODES.isdisjoint(volume.spec.access_modes):
            _record_conflict(view, volume, node, plan)
            break
        plan.add(Create(_attachment(volume, volume.spec.csi, node)), f"pods on {node} need {volume.name}")
        if SHARED_MODES.isdisjoint(volume.spec.access_modes):
            break  # the others wait for this one
    return plan.result()


def _may_go(view: View, node: str, now: dt.datetime, plan: Plan) -> bool:
    """Whether a volume that no pod needs can be detached from a node."""
    found, source = view.nodes.get(node), view.volume.spec.csi
    assert source is not None
    mounted = name_on_node(source.driver, source.volume_handle)
    if found is not None and mounted not in found.status.volumes_in_use:
        return True
    if found is not None and any(taint.key == OUT_OF_SERVICE for taint in found.spec.taints):
        return True
    if found is not None and any(one.type == "Ready" and one.status == "True" for one in found.status.conditions):
        return False
    left = FORCE_S - (now - view.idle.get(node, now)).total_seconds()
    if left > 0:
        plan.again(left)
    return left <= 0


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
    why = (
        f"Volume is already used by pod(s) {', '.join(users)}"
        if users
        else "Volume is already exclusively attached to one node and can't be attached to another"
    )
    for pod in view.pods[node]:
        text = f'Multi-Attach error for volume "{volume.name}" {why}'
        plan.add(RecordEvent(reference(pod), WARNING, "FailedAttachVolume", text))


def _claims(pod: Pod) -> Iterable[str]:
    """The claims that a pod on a node uses: an index."""
    claims = claims_of(pod) if pod.spec.node_name else ()
    if not claims or pod.finished:
        return ()
    return [f"{pod.namespace}/{one.name}" for one in claims]


class AttachDetachController(Controller[str, View]):
    """Looks at a PersistentVolume when it, its pods, its attachments or their nodes change."""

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
            volume=lambda one: (one.spec.source.persistent_volume_name,),
            node=lambda one: (one.spec.node_name,),
        )
        self._idle: dict[str, dt.datetime] = {}  # by the attachment's uid
        self._reported: dict[str, tuple[bool, str]] = {}  # likewise: whether it is attached, or why not

    def watch(self, enqueue: Enqueue) -> None:
        def volume_changed(old: PersistentVolume | None, new: PersistentVolume | None) -> None:
            volume = new or old
            assert volume is not None
            if volume.spec.csi is not None:
                enqueue(volume.name, self._volumes.change_revision)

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
            if old is None or new is None or _facts(old) != _facts(new):
                node = new or old
                assert node is not None
                for attachment in self._attachments.by_index("node", node.name):
                    enqueue(attachment.spec.source.persistent_volume_name, self._nodes.change_revision)

        def driver_changed(old: CSIDriver | None, new: CSIDriver | None) -> None:
            driver = new or old
            assert driver is not None
            for volume in self._volumes.list():
                if volume.spec.csi is not None and volume.spec.csi.driver == driver.name:
                    enqueue(volume.name, self._drivers.change_revision)

        self._volumes.subscribe(volume_changed)
        self._pods.subscribe(pod_changed)
        self._claims.subscribe(claim_changed)
        self._attachments.subscribe(attachment_changed)
        self._nodes.subscribe(node_changed)
        self._drivers.subscribe(driver_changed)

    async def observe(self, key: str, failure: Failure | None) -> View | None:  # noqa: ARG002
        volume = self._volumes.get("", key)
        source = volume.spec.csi if volume is not None else None
        if volume is None or source is None:
            return None
        attachments = {
            one.spec.node_name: one
            for one in self._attachments.by_index("volume", key)
            if one.name == attachment_name(source.driver, source.volume_handle, one.spec.node_name)
        }
        pods = self._users(volume)
        idle: dict[str, dt.datetime] = {}
        nodes: dict[str, Node] = {}
        for name, attachment in attachments.items():
            if name in pods or attachment.deleting:
                self._idle.pop(attachment.uid, None)
                continue
            idle[name] = self._idle.setdefault(attachment.uid, self._clock.now())
            node = await self._newest(name)
            if node is not None:
                nodes[name] = node
        return View(
            volume, self._drivers.get("", source.driver), pods, attachments, nodes, idle, self._news(attachments)
        )

    def _users(self, volume: PersistentVolume) -> dict[str, tuple[Pod, ...]]:
        held = volume.spec.claim_ref
        claim = self._claims.get(held.namespace, held.name) if held is not None else None
        if held is None or claim is None or claim.uid != held.uid or claim.spec.volume_name != volume.name:
            return {}
        found: dict[str, tuple[Pod, ...]] = {}
        for pod in self._pods.by_index("claims_on_nodes", claim.key):
            found[pod.spec.node_name] = (*found.get(pod.spec.node_name, ()), pod)
        return found

    async def _newest(self, name: str) -> Node | None:
        """Read a node live, not from a cache: data safety depends on what it has mounted."""
        try:
            return await self._client.get(Node, name)
        except ApiError as error:
            if error.reason != "NotFound":
                raise
            return None

    def _news(self, attachments: Mapping[str, VolumeAttachment]) -> frozenset[str]:
        found = set()
        for node, attachment in attachments.items():
            error = attachment.status.attach_error
            state = attachment.status.attached, error.message if error is not None else ""
            if self._reported.get(attachment.uid, (False, "")) != state:
                self._reported[attachment.uid] = state
                found.add(node)
        return frozenset(found)


def _facts(node: Node) -> tuple[Any, ...]:
    """The parts of a node that affect detaching."""
    ready = tuple(one.status for one in node.status.conditions if one.type == "Ready")
    return node.status.volumes_in_use, ready, tuple(taint.key for taint in node.spec.taints)
