"""Binds claims to PersistentVolumes, and protects both from deletion while they are in use.

A claim binds to the volume whose claimRef names it, or else to the smallest free volume that matches its class, access
modes, selector and size. The volume's claimRef is authoritative. It is written first, conditional on the observed
resourceVersion, and the claim is then updated to match. An interrupted binding therefore completes later.

With WaitForFirstConsumer, binding waits until the scheduler or the pod's `nodeName` has selected a node. If no volume
matches, the claim goes to its class's provisioner (`provisioning`). A claim without a class gets the default class as
soon as one exists.

A volume becomes Released when its claim is deleted. A volume of the built-in provisioner is then deleted if its reclaim
policy is Delete. Its object is removed once the data is in the `trash`, or the node has deleted the directory. Drivers
reclaim their own volumes, and all other volumes are kept.

Finalizers protect a bound volume, and a claim that a pod uses. Source: Kubernetes' persistent volume and protection
controllers.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final

from control.controllers.framework.controller import Controller, ControllerContext, Enqueue, enqueue_changed
from control.controllers.framework.ownerreferences import remove_finalizer
from control.controllers.storage.claimstatus import sync_status
from control.controllers.storage.provisioning import claim_reference, directory_is_gone, is_copied, provision
from control.controllers.storage.trash import Disposal, move_to_trash, namespace_uid_of
from control.scheduler.nodeselector import selects
from control.scheduler.pod import claims_of
from control.scheduler.volumes import requested_size, size, unfit, waits
from control.views.kinds import Pod
from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import (
    NORMAL,
    WARNING,
    Delete,
    Failure,
    Patch,
    Plan,
    RecordEvent,
    Result,
    UpdateStatus,
)
from steersman.clock import rfc3339
from steersman.types import Namespace, Node, core
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim, StorageClass
from steersman_common.localvolumes import COPY_OF, FINALIZER, PROVISIONED_BY, SELECTED_NODE, is_local, node_of
from steersman_common.notfound import or_none
from steersman_common.references import claim_names
from steersman_common.trash import CLASS_PERIOD, NAMESPACE_UID, PERIOD, SETTINGS_NAMESPACE, TrashedVolume, period_of

NAME: Final = "persistentvolume-binder"
VOLUME_FINALIZER: Final = "kubernetes.io/pv-protection"  # the API adds it on creation
CLAIM_FINALIZER: Final = "kubernetes.io/pvc-protection"
BOUND_BY: Final = "pv.kubernetes.io/bound-by-controller"  # annotation: the controller chose the volume
COMPLETED: Final = "pv.kubernetes.io/bind-completed"  # annotation of a claim that has its volume
OLD_CLASS: Final = "volume.beta.kubernetes.io/storage-class"  # annotation: a claim's class, before 1.6
DEFAULT_CLASS_ANNOTATIONS: Final = (
    "storageclass.kubernetes.io/is-default-class",
    "storageclass.beta.kubernetes.io/is-default-class",
)

Key = tuple[str, str]  # (namespace, name) for a claim, or ("", name) for a volume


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
        original: the source volume, if the claim is a clone.
        namespace_uid: the UID of the claim's namespace, if the volume does not record it yet.
        disposal: set if the volume is being deleted and goes to the trash.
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
    original: PersistentVolume | None = None
    namespace_uid: str = ""
    disposal: Disposal | None = None


def reconcile(view: View, now: dt.datetime) -> Result:
    """Take the next step in binding, expanding or releasing a claim or a volume."""
    plan = Plan()
    if view.of_claim:
        assert view.claim is not None
        _reconcile_claim(view, view.claim, now, plan)
    else:
        assert view.volume is not None
        _reconcile_volume(view.volume, view, now, plan)
    return plan.result()


# --- claims ---------------------------------------------------------------------------------------------------------


def _reconcile_claim(view: View, claim: PersistentVolumeClaim, now: dt.datetime, plan: Plan) -> None:
    if claim.deleting:
        if not view.used and CLAIM_FINALIZER in claim.metadata.finalizers:
            plan.add(remove_finalizer(claim, CLAIM_FINALIZER), f"no pod uses {claim.key}")
    elif claim.spec.volume_name:
        _sync_claim(claim, view, now, plan)
    else:
        _find_volume(view, claim, plan)


def _sync_claim(claim: PersistentVolumeClaim, view: View, now: dt.datetime, plan: Plan) -> None:
    """Complete the binding of a claim that names a volume, and keep its status and size up to date."""
    volume = view.volume
    if volume is None:
        if claim.status.phase == "Bound":
            plan.add(_claim_phase(claim, "Lost"), f"volume {claim.spec.volume_name} of {claim.key} no longer exists")
            text = "Bound claim has lost its PersistentVolume. Any data on the volume is lost!"
            plan.add(RecordEvent(reference(claim), WARNING, "ClaimLost", text))
    elif _is_available_to(volume, claim):
        if not _is_bound_to(volume, claim):
            plan.add(_bind(volume, claim, chosen=False), f"{claim.key} requests the volume {volume.name}")
        elif claim.status.phase != "Bound":
            status = {
                "phase": "Bound",
                "accessModes": list(volume.spec.access_modes),
                "capacity": dict(volume.spec.capacity),
            }
            if volume.spec.volume_attributes_class_name:
                status["currentVolumeAttributesClassName"] = volume.spec.volume_attributes_class_name
            plan.add(UpdateStatus.of(claim, status))
        elif is_local(volume) and requested_size(claim) <= size(volume):
            sync_status(claim, volume, view.node, now, plan)
        else:
            _expand(claim, volume, plan)
    elif claim.status.phase == "Bound":
        plan.add(_claim_phase(claim, "Lost"), f"volume {volume.name} of {claim.key} is bound to another claim")


def _expand(claim: PersistentVolumeClaim, volume: PersistentVolume, plan: Plan) -> None:
    """Expand a claim to its requested size. A local volume's node resizes it, and then reports the new size."""
    if requested_size(claim) > size(volume) and is_local(volume):
        capacity = {"storage": claim.spec.resources.requests["storage"]}
        plan.add(Patch.of(volume, {"spec": {"capacity": capacity}}), f"expand {claim.key}")
    elif volume.spec.csi is not None:  # the CSI resizer expands the volume, and nodes report the new size
        if requested_size(claim) > size(volume):
            text = "waiting for an external controller to expand this PVC"
            plan.add(RecordEvent(reference(claim), NORMAL, "ExternalExpanding", text))
    elif claim.status.capacity != volume.spec.capacity:
        status = {"capacity": dict(volume.spec.capacity)}
        plan.add(UpdateStatus.of(claim, status))


def _find_volume(view: View, claim: PersistentVolumeClaim, plan: Plan) -> None:
    """Bind a claim without a volumeName to a reserved or free volume, or else have one provisioned."""
    reserved = [
        volume for volume in view.volumes if volume.spec.claim_ref is not None and _is_available_to(volume, claim)
    ]
    chosen = next((volume for volume in reserved if _is_bound_to(volume, claim)), None)
    if chosen is not None and not is_copied(chosen, view.node):
        plan.reasons.append(f"{chosen.name} is still being copied")
        return
    if chosen is not None:
        annotations = {COMPLETED: "yes"}
        if BOUND_BY in chosen.metadata.annotations:
            annotations[BOUND_BY] = "yes"
        patch = {"metadata": {"annotations": annotations}, "spec": {"volumeName": chosen.name}}
        plan.add(Patch.of(claim, patch), f"{chosen.name} is bound to {claim.key}")
        return
    fitting = [volume for volume in reserved if not unfit(volume, claim)]
    skip_free_volumes = view.waits or claim.spec.data_source is not None
    free = (
        ()
        if skip_free_volumes
        else (v for v in view.volumes if v.spec.claim_ref is None and _matches(v, claim, view.node))
    )
    best = min([*fitting] or [*free], key=size, default=None)
    if best is not None:
        plan.add(
            _bind(best, claim, chosen=best.spec.claim_ref is None),
            f"{best.name} is the smallest volume for {claim.key}",
        )
    elif view.waits and view.placed:
        selection = {"metadata": {"annotations": {SELECTED_NODE: view.placed}}}
        plan.add(Patch.of(claim, selection), "its pod is already on a node")
    elif view.waits:
        text = "waiting for first consumer to be created before binding"
        plan.add(RecordEvent(reference(claim), NORMAL, "WaitForFirstConsumer", text))
    elif view.storage_class is not None:
        provision(claim, view.storage_class, view.node, view.original, plan)
    elif _may_get_class(claim) and view.default_class:
        chosen_class = {"spec": {"storageClassName": view.default_class}}
        change = Patch.of(claim, chosen_class)
        plan.add(change, f"{view.default_class} is now the default storage class")
    elif not claim.spec.storage_class_name:
        text = "no persistent volumes available for this claim and no storage class is set"
        plan.add(RecordEvent(reference(claim), NORMAL, "FailedBinding", text))


def _may_get_class(claim: PersistentVolumeClaim) -> bool:
    """Return whether a claim's class is unset. An empty name explicitly requests no class."""
    return claim.spec.class_name is None and OLD_CLASS not in claim.metadata.annotations


def _matches(volume: PersistentVolume, claim: PersistentVolumeClaim, node: Node | None) -> bool:
    """Return whether a volume satisfies a claim, and is usable on the selected node, if any."""
    affinity = volume.spec.node_affinity
    required = affinity.required if affinity is not None else None
    return not unfit(volume, claim) and (node is None or required is None or selects(required, node))


def _is_available_to(volume: PersistentVolume, claim: PersistentVolumeClaim) -> bool:
    """Return whether a volume is unclaimed, or is reserved for or bound to this claim."""
    claim_ref = volume.spec.claim_ref
    return claim_ref is None or (
        (claim_ref.namespace, claim_ref.name) == (claim.namespace, claim.name) and claim_ref.uid in ("", claim.uid)
    )


def _is_bound_to(volume: PersistentVolume, claim: PersistentVolumeClaim) -> bool:
    claim_ref = volume.spec.claim_ref
    return claim_ref is not None and claim_ref.uid == claim.uid


def _bind(volume: PersistentVolume, claim: PersistentVolumeClaim, *, chosen: bool) -> Patch:
    patch: dict[str, Any] = {"spec": {"claimRef": claim_reference(claim)}}
    if chosen:
        patch["metadata"] = {"annotations": {BOUND_BY: "yes"}}
    return Patch.of(volume, patch, if_unchanged=True)


# --- volumes --------------------------------------------------------------------------------------------------------


def _reconcile_volume(volume: PersistentVolume, view: View, now: dt.datetime, plan: Plan) -> None:
    claim_ref, claim = volume.spec.claim_ref, view.claim
    if claim_ref is None or not claim_ref.uid:
        phase = "Available"
    elif claim is None or claim.uid != claim_ref.uid:
        phase = "Failed" if _needs_manual_reclaim(volume) else "Released"
    else:
        phase = "Bound" if claim.spec.volume_name == volume.name else volume.status.phase or "Available"
    _record_for_trash(volume, view, plan)
    if volume.deleting:
        if phase != "Bound" and view.disposal is not None:
            move_to_trash(volume, view.disposal, now, plan)
        elif phase != "Bound" and VOLUME_FINALIZER in volume.metadata.finalizers:
            plan.add(remove_finalizer(volume, VOLUME_FINALIZER), f"{volume.name} is not bound to a claim")
        elif phase != "Bound" and FINALIZER in volume.metadata.finalizers and directory_is_gone(volume, view.node):
            plan.add(remove_finalizer(volume, FINALIZER), f"the directory of {volume.name} has been deleted")
    elif phase != volume.status.phase:
        _set_phase(volume, phase, now, plan)
    elif phase == "Released" and is_local(volume) and volume.spec.persistent_volume_reclaim_policy == "Delete":
        plan.add(Delete.of(volume), f"the claim of {volume.name} has been deleted")


def _record_for_trash(volume: PersistentVolume, view: View, plan: Plan) -> None:
    """Copy what the trash needs from the namespace and the class, which may be deleted together with the claim."""
    annotations: dict[str, str | None] = {NAMESPACE_UID: view.namespace_uid} if view.namespace_uid else {}
    if view.storage_class is not None and is_local(volume):
        period = view.storage_class.metadata.annotations.get(PERIOD)
        if period != volume.metadata.annotations.get(CLASS_PERIOD):
            annotations[CLASS_PERIOD] = period
    if annotations:
        plan.add(Patch.of(volume, {"metadata": {"annotations": annotations}}))


def _needs_manual_reclaim(volume: PersistentVolume) -> bool:
    """Return whether a volume should be recycled or deleted, but has no provisioner or driver to do it."""
    has_provisioner = volume.spec.csi is not None or PROVISIONED_BY in volume.metadata.annotations
    return volume.spec.persistent_volume_reclaim_policy != "Retain" and not has_provisioner


def _set_phase(volume: PersistentVolume, phase: str, now: dt.datetime, plan: Plan) -> None:
    status = {"phase": phase, "lastPhaseTransitionTime": rfc3339(now), "reason": None, "message": None}
    if phase == "Failed":
        verb = volume.spec.persistent_volume_reclaim_policy
        text = (
            "the claim was deleted, and no provisioner can reclaim this volume: delete its data manually, then "
            "delete the PersistentVolume"
        )
        status |= {"reason": f"VolumeFailed{verb}", "message": text}
        plan.add(RecordEvent(reference(volume), WARNING, f"VolumeFailed{verb}", text))
    change = UpdateStatus.of(volume, status)
    plan.add(change, f"{volume.name} is {phase}")


def _claim_phase(claim: PersistentVolumeClaim, phase: str) -> UpdateStatus:
    return UpdateStatus.of(claim, {"phase": phase})


class PersistentVolumeController(Controller[Key, View]):
    """Reconciles a claim and its volume when either changes, and pending claims when any volume changes."""

    name = NAME
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._client = context.client
        self._claims = context.cache(PersistentVolumeClaim)
        self._volumes = context.cache(PersistentVolume)
        self._classes = context.cache(StorageClass)
        self._pods = context.cache(Pod)
        self._nodes = context.cache(Node)
        self._namespaces = context.cache(Namespace)
        self._trash = context.cache(TrashedVolume)
        self._pod_nodes: dict[Key, str] = {}  # by claim: the node of a pod that names it

    def watch(self, enqueue: Enqueue) -> None:
        def claim_and_volume(claim: PersistentVolumeClaim) -> Iterator[Key]:
            yield claim.namespace, claim.name
            if claim.spec.volume_name:
                yield "", claim.spec.volume_name

        def volume_and_claims(volume: PersistentVolume) -> Iterator[Key]:
            yield "", volume.name
            for claim in self._claims.list():
                if not claim.spec.volume_name or claim.spec.volume_name == volume.name:
                    yield claim.namespace, claim.name

        def pod_changed(old: Pod | None, new: Pod | None) -> None:
            pod = new or old
            assert pod is not None
            for pod_claim in claims_of(pod):
                self._record_pod_node(
                    (pod.namespace, pod_claim.name), pod if new is not None and not pod.finished else None, enqueue
                )
            if new is None or new.finished:
                for claim in self._claims.list(pod.namespace):
                    if claim.deleting:
                        enqueue((claim.namespace, claim.name), self._pods.change_revision)

        def node_changed(old: Node | None, new: Node | None) -> None:
            if (node := new or old) is not None and (new is None or old is None):
                for volume in self._volumes.list():
                    if node_of(volume) == node.name and volume.spec.claim_ref is not None:
                        enqueue(
                            (volume.spec.claim_ref.namespace, volume.spec.claim_ref.name), self._nodes.change_revision
                        )
            if new is None or old is None or old.status.volumes_in_use != new.status.volumes_in_use:
                for volume in self._volumes.list():
                    if volume.deleting and is_local(volume):
                        enqueue(("", volume.name), self._nodes.change_revision)
                    elif COPY_OF in volume.metadata.annotations and volume.spec.claim_ref is not None:
                        enqueue(
                            (volume.spec.claim_ref.namespace, volume.spec.claim_ref.name), self._nodes.change_revision
                        )

        def class_changed(_old: StorageClass | None, new: StorageClass | None) -> None:
            for volume in self._volumes.list():
                if new is not None and volume.spec.storage_class_name == new.name:
                    enqueue(("", volume.name), self._classes.change_revision)
            for claim in self._claims.list():
                if new is not None and not claim.spec.volume_name and claim.spec.storage_class_name in ("", new.name):
                    enqueue((claim.namespace, claim.name), self._classes.change_revision)

        enqueue_changed(self._trash, enqueue)
        self._nodes.subscribe(node_changed)
        self._classes.subscribe(class_changed)
        enqueue_changed(self._claims, enqueue, claim_and_volume)
        enqueue_changed(self._volumes, enqueue, volume_and_claims)
        self._pods.subscribe(pod_changed)

    def _record_pod_node(self, claim: Key, pod: Pod | None, enqueue: Enqueue) -> None:
        """Record the node of a pod that uses a claim, or forget it if `pod` is None.

        This matters only for pods that bypass the scheduler. Other pods get a node after their claims are bound.
        """
        if pod is None:
            self._pod_nodes.pop(claim, None)
        elif pod.spec.node_name and self._pod_nodes.get(claim) != pod.spec.node_name:
            self._pod_nodes[claim] = pod.spec.node_name
            enqueue(claim, self._pods.change_revision)

    async def observe(self, key: Key, failure: Failure | None) -> View | None:  # noqa: ARG002
        namespace, name = key
        if not namespace:
            volume = self._volumes.get("", name)
            if volume is None:
                return None
            claim_ref = volume.spec.claim_ref
            claim = self._claims.get(claim_ref.namespace, claim_ref.name) if claim_ref is not None else None
            if claim_ref is not None and claim_ref.uid and (claim is None or claim.uid != claim_ref.uid):
                # Read from the API, because a stale cache could make the controller release a volume that is in use.
                claim = await or_none(self._client.get(PersistentVolumeClaim, claim_ref.name, claim_ref.namespace))
            return View(
                claim,
                volume,
                node=self._nodes.get("", node_of(volume)),
                storage_class=self._classes.get("", volume.spec.storage_class_name),
                of_claim=False,
                namespace_uid=await self._unrecorded_namespace(volume, claim),
                disposal=await self._disposal(volume),
            )
        claim = self._claims.get(namespace, name)
        if claim is None:
            return None
        if claim.spec.volume_name:
            volume = self._volumes.get("", claim.spec.volume_name)
            node = self._nodes.get("", node_of(volume)) if volume is not None else None
            return View(claim, volume, node=node, used=await self._is_in_use(claim))
        storage_class = self._classes.get("", claim.spec.storage_class_name) if claim.spec.storage_class_name else None
        selected, original = claim.metadata.annotations.get(SELECTED_NODE, ""), self._clone_source(claim)
        if original is not None:
            selected = node_of(original)
        return View(
            claim,
            None,
            tuple(self._volumes.list()),
            storage_class,
            waits=storage_class is not None and not selected and waits(claim, storage_class),
            node=self._nodes.get("", selected) if selected else None,
            used=await self._is_in_use(claim),
            placed=self._pod_nodes.get(key, ""),
            default_class=self._default_class(),
            original=original,
        )

    async def _unrecorded_namespace(self, volume: PersistentVolume, claim: PersistentVolumeClaim | None) -> str:
        """Return the UID of the claim's namespace if the volume has yet to record it, or else ""."""
        if claim is None or not is_local(volume) or not _is_bound_to(volume, claim):
            return ""
        namespace = self._namespaces.get("", claim.namespace)
        if namespace is not None and namespace.uid == volume.metadata.annotations.get(NAMESPACE_UID):
            return ""
        return await namespace_uid_of(self._client, claim)

    async def _disposal(self, volume: PersistentVolume) -> Disposal | None:
        """Return the input for `move_to_trash`, or None if the volume does not go to the trash."""
        if not volume.deleting or VOLUME_FINALIZER not in volume.metadata.finalizers:
            return None  # without that finalizer, the node may have begun to erase the data
        storage_class = self._classes.get("", volume.spec.storage_class_name)
        if not (period_s := period_of(volume, storage_class, self._namespaces.get("", SETTINGS_NAMESPACE))):
            return None
        document = await self._client.get(PersistentVolume.PLURAL, volume.name)
        return Disposal(document, period_s, self._trash.get("", volume.name))

    def _clone_source(self, claim: PersistentVolumeClaim) -> PersistentVolume | None:
        """Return the volume of the claim that `dataSource` names, if any."""
        source = claim.spec.data_source
        if source is None or source.kind != claim.KIND:
            return None
        source_claim = self._claims.get(claim.namespace, source.name)
        return (
            self._volumes.get("", source_claim.spec.volume_name)
            if source_claim is not None and source_claim.spec.volume_name
            else None
        )

    def _default_class(self) -> str:
        """The newest class that is marked as the default; "" without any."""
        defaults = [
            candidate
            for candidate in self._classes.list()
            if "true" in map(candidate.metadata.annotations.get, DEFAULT_CLASS_ANNOTATIONS)
        ]
        newest = max((candidate.metadata.creation_timestamp for candidate in defaults), default="")
        return min(
            (candidate.name for candidate in defaults if candidate.metadata.creation_timestamp == newest), default=""
        )

    async def _is_in_use(self, claim: PersistentVolumeClaim) -> bool:
        """Return whether a scheduled, unfinished pod uses a terminating claim. Bypass the cache, to protect data."""
        if not claim.deleting:
            return False
        pods = await self._client.list(core.Pod, claim.namespace)
        return any(claim.name in claim_names(pod) for pod in pods if pod.spec.node_name and not pod.finished)
