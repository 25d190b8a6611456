"""Moves deleted volumes to the trash, restores them for claims that name them, and expires them.

The `persistentvolumes` controller calls `move_to_trash`, and the controller here does the rest.
`steersman_common.volumes.trash` describes the states. Each step is one write, and at every moment the data has a
PersistentVolume, a TrashedVolume or both.

No wall clock can expire a volume by itself, because it may be wrong for a whole boot. Leaders also count the period on
their monotonic clocks, and save the count in the annotation `AGE`. Time during which the cluster is off does not count.

A volume that `steer volume list` still shows after its time in `EXPIRES` can be restored.
"""

from __future__ import annotations

import datetime as dt
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import Any, Final

from steersman import AsyncClient
from steersman._mergepatch import merge_patch
from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import (
    NORMAL,
    WARNING,
    Create,
    Delete,
    Failure,
    Patch,
    Plan,
    RecordEvent,
    Result,
)
from steersman._wallclock import is_future
from steersman.clock import parse_time, rfc3339
from steersman.types import Namespace, Node
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim
from steersman_common.notfound import or_none
from steersman_common.volumes import failover, local
from steersman_common.volumes.data import DATA_ID, awaited_backup
from steersman_common.volumes.lineage import Ancestry
from steersman_common.volumes.trash import (
    AGE,
    NAMESPACE_UID,
    RESTORED_FROM,
    RESTORING,
    TrashedVolume,
    period_of_replaced,
    restore_problem,
)
from steersman_common.wellknown import VOLUME_FINALIZER
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue, enqueue_changed
from steersman_control.controllers.storage.provisioning import claim_reference

SAVE_AGE_S: Final = 1800.0  # each new leader can delay an expiry by this much
REMEMBERED_UIDS: Final = 20  # how many of its earlier UIDs a restored volume records
POLICY: Final = "persistentVolumeReclaimPolicy"
WAS_RETAINED: Final = "steersman.io/was-retained"  # annotation of trashed data whose volume had the policy Retain
# Annotations that do not apply to a restored volume.
TRANSIENT: Final = (
    local.COPY_OF,
    local.MOVING_TO,
    local.LOSS_ACCEPTED,
    local.OTHER_COPY,
    local.PROBLEM,
    local.PROBLEM_MESSAGE,
    local.PROBLEM_REASON,
    failover.NODE,
    failover.PROBLEM,
    failover.PROMOTE,  # the node would set aside the restored data, for a copy that it no longer has
)


@dataclass(frozen=True, slots=True)
class Disposal:
    """A volume to move to the trash, its retention period, and any existing TrashedVolume of the same name."""

    document: dict[str, Any]
    period_s: float
    trashed: TrashedVolume | None


def move_to_trash(volume: PersistentVolume, disposal: Disposal, now: dt.datetime, plan: Plan) -> None:
    """Replace a deleted, unbound volume by a TrashedVolume. Its node need not be up."""
    if disposal.trashed is None:
        failed = RecordEvent(reference(volume), WARNING, "VolumeFailedDelete", "Cannot move the volume to the trash: ")
        plan.add(Create(_trashed_volume(volume, disposal, now), failed=failed), f"{volume.name} goes to the trash")
    elif disposal.trashed.spec.volume_uid == volume.uid:
        finalizers = [name for name in volume.metadata.finalizers if name not in (VOLUME_FINALIZER, local.FINALIZER)]
        # If another finalizer keeps the object, its node must not erase the data.
        patch = {"metadata": {"finalizers": finalizers}, "spec": {POLICY: "Retain"}}
        plan.add(Patch(PersistentVolume, volume.name, patch, revision=volume.metadata.resource_version))


def _trashed_volume(volume: PersistentVolume, disposal: Disposal, now: dt.datetime) -> dict[str, Any]:
    annotations = {key: value for key, value in volume.metadata.annotations.items() if key not in TRANSIENT}
    metadata = {
        "name": volume.name,
        "resourceVersion": volume.metadata.resource_version,
        "labels": volume.metadata.labels,
        "annotations": annotations,
    }
    return {
        "apiVersion": TrashedVolume.API_VERSION,
        "kind": TrashedVolume.KIND,
        "metadata": {"name": volume.name, "finalizers": [local.FINALIZER]},
        "spec": {
            "namespace": volume.spec.claim_ref.namespace if volume.spec.claim_ref is not None else "",
            "namespaceUID": annotations.get(NAMESPACE_UID, ""),
            "volumeUID": volume.uid,
            "node": local.node_of(volume),
            "expirationTime": rfc3339(now + dt.timedelta(seconds=disposal.period_s)),
            "volume": {"metadata": metadata, "spec": disposal.document["spec"]},
        },
    }


async def trash_replaced(
    client: AsyncClient, document: dict[str, Any], uid: str, data_id: str, now: dt.datetime
) -> None:
    """Put a volume's previous data, which its node has renamed to "pvc-UID", into the trash. Raises ApiError.

    With a period of 0, the data expires at once.
    """
    name, source = f"pvc-{uid}", "local" if "local" in document["spec"] else "hostPath"
    path = PurePosixPath(document["spec"][source]["path"]).with_name(name)
    annotations = dict.fromkeys(
        (RESTORED_FROM, local.ADOPTED, local.COPIED_TO, local.MOVED_FROM, local.ACTUAL_CAPACITY)
    )
    annotations |= Ancestry().annotations  # the volume may show that of its new data already
    annotations[WAS_RETAINED] = "true" if document["spec"].get(POLICY) == "Retain" else None
    metadata = {"name": name, "uid": uid, "annotations": annotations | {DATA_ID: data_id}}
    spec = {source: {"path": str(path)}, POLICY: "Delete"}
    document = merge_patch(document, {"metadata": metadata, "spec": spec})
    volume = PersistentVolume.from_dict(document)
    period_s = await period_of_replaced(client, volume)
    await client.create(_trashed_volume(volume, Disposal(document, period_s, None), now))


async def namespace_uid_of(client: AsyncClient, claim: PersistentVolumeClaim) -> str:
    """The UID of a claim's namespace; "" if the claim is gone.

    Two caches could pair the claim with an earlier or later namespace of the same name, so this reads from the store.
    """
    namespace = await or_none(client.get(Namespace, claim.namespace))
    current = await or_none(client.get(PersistentVolumeClaim, claim.name, claim.namespace))
    return namespace.uid if namespace is not None and current is not None and current.uid == claim.uid else ""


@dataclass(frozen=True, slots=True)
class View:
    """The objects that have or request one volume name.

    Attributes:
        requests: the pending claims that name the volume, oldest first, each with the UID of its namespace.
        node: the node that can erase the data; "" if there is none in the cluster.
        age_s: how long the volume has been in the trash, by monotonic clocks.
        is_binding: whether the claim of the PersistentVolume is still pending.
    """

    trashed: TrashedVolume | None
    volume: PersistentVolume | None = None
    requests: tuple[tuple[PersistentVolumeClaim, str], ...] = ()
    node: str = ""
    age_s: float = 0.0
    is_binding: bool = False


def reconcile(view: View, now: dt.datetime) -> Result:
    """Take the next step in restoring or expiring a trashed volume."""
    plan, trashed = Plan(), view.trashed
    claim = _entitled_claim(view, plan)
    if trashed is None:
        return plan.result()
    if view.volume is not None:
        # Clients wait for their claim for as long as the TrashedVolume exists.
        if view.volume.uid != trashed.spec.volume_uid and not (view.is_binding and trashed.state == RESTORING):
            forget = _delete(trashed) if trashed.state == RESTORING else _set_erasable(trashed, erasable=False)
            plan.add(forget, f"{trashed.name} has a PersistentVolume again")
    elif view.node not in ("", trashed.spec.node):
        plan.add(Patch.of(trashed, {"spec": {"node": view.node}}))
    elif trashed.deleting:
        if not view.node and not trashed.is_shared:
            plan.add(_set_erasable(trashed, erasable=False), f"the node of {trashed.name} has left the cluster")
    elif claim is not None and trashed.state == RESTORING:
        done = RecordEvent(reference(claim), NORMAL, "RestoredFromTrash", "Restored volume {name} from the trash")
        failed = RecordEvent(reference(claim), WARNING, "FailedBinding", "Cannot restore the volume from the trash: ")
        plan.add(Create(_restored_volume(trashed, claim), done=done, failed=failed))
    elif claim is not None:
        plan.add(_set_erasable(trashed, erasable=False), f"{claim.key} requests {trashed.name}")
    elif trashed.state == RESTORING:
        plan.add(_set_erasable(trashed, erasable=True), f"no claim requests {trashed.name} any more")
    elif (remaining_s := _remaining_s(trashed, view.age_s, now)) > 0:
        if view.age_s >= _saved_age_s(trashed) + SAVE_AGE_S:
            patch = {"metadata": {"annotations": {AGE: str(int(view.age_s))}}}
            plan.add(Patch.of(trashed, patch))
        return Result(plan.result().intents, requeue_after=min(remaining_s, SAVE_AGE_S))
    else:
        plan.add(_delete(trashed), f"{trashed.name} has expired")
    return plan.result()


def _remaining_s(trashed: TrashedVolume, age_s: float, now: dt.datetime) -> float:
    created, expires = parse_time(trashed.metadata.creation_timestamp), parse_time(trashed.spec.expiration_time)
    by_date = 0.0 if is_future(created, now) else (expires - now).total_seconds()
    return max((expires - created).total_seconds() - age_s, by_date)


def _saved_age_s(trashed: TrashedVolume) -> float:
    text = trashed.metadata.annotations.get(AGE, "")
    return float(text) if text.isdecimal() else 0.0


def _entitled_claim(view: View, plan: Plan) -> PersistentVolumeClaim | None:
    """Return the first claim that may restore the data. Record an event on each rejected claim."""
    for claim, namespace_uid in view.requests:
        if not (problem := restore_problem(view.trashed, claim, namespace_uid)):
            return claim
        if not awaited_backup(claim.to_dict()):  # its volume is created when the data has arrived
            plan.add(RecordEvent(reference(claim), WARNING, "FailedBinding", problem))
    return None


def _set_erasable(trashed: TrashedVolume, *, erasable: bool) -> Patch:
    """Add or remove the finalizer that makes the node erase the data when the TrashedVolume is deleted."""
    others = [name for name in trashed.metadata.finalizers if name != local.FINALIZER]
    patch = {"metadata": {"finalizers": [*others, local.FINALIZER] if erasable else others}}
    return Patch(TrashedVolume, trashed.name, patch, revision=trashed.metadata.resource_version)


def _delete(trashed: TrashedVolume) -> Delete:
    return Delete(TrashedVolume, trashed.name, revision=trashed.metadata.revision)


def _restored_volume(trashed: TrashedVolume, claim: PersistentVolumeClaim) -> dict[str, Any]:
    old = trashed.volume.metadata
    annotations = {
        **old.annotations,
        local.SELECTED_NODE: trashed.spec.node,
        NAMESPACE_UID: trashed.spec.namespace_uid,
        RESTORED_FROM: " ".join(trashed.volume_uids[-REMEMBERED_UIDS:]),
    }
    annotations.pop(local.ACTUAL_CAPACITY, None)  # so an agent of any version reports on the data, which confirms it
    metadata = {"name": trashed.name, "labels": old.labels, "annotations": annotations, "finalizers": [local.FINALIZER]}
    spec = {**trashed.spec.volume["spec"], "claimRef": claim_reference(claim)}
    if annotations.pop(WAS_RETAINED, None):
        spec[POLICY] = "Retain"
    return {"apiVersion": "v1", "kind": PersistentVolume.KIND, "metadata": metadata, "spec": spec}


def _requested_volume(claim: PersistentVolumeClaim) -> tuple[str, ...]:
    """Index a pending claim by the provisioned volume that it names."""
    waits = claim.status.phase == "Pending" and claim.spec.volume_name.startswith("pvc-") and not claim.deleting
    return (claim.spec.volume_name,) if waits else ()


class TrashController(Controller[str, View]):
    """Reconciles a volume name when its TrashedVolume, its PersistentVolume, a claim for it or a node changes."""

    name = "volume-trash-controller"
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._client = context.client
        self._clock = context.clock
        self._trash = context.cache(TrashedVolume)
        self._volumes = context.cache(PersistentVolume)
        self._claims = context.cache(PersistentVolumeClaim, requested_volume=_requested_volume)
        self._nodes = context.cache(Node)
        self._trashed_at: dict[str, float] = {}  # by UID, on the monotonic clock

    def watch(self, enqueue: Enqueue) -> None:
        def trash_changed(old: TrashedVolume | None, new: TrashedVolume | None) -> None:
            trashed = new or old
            assert trashed is not None
            if new is None:
                self._trashed_at.pop(trashed.uid, None)
            enqueue(trashed.name, self._trash.change_revision)

        def claim_changed(old: PersistentVolumeClaim | None, new: PersistentVolumeClaim | None) -> None:
            for claim in filter(None, (old, new)):
                for name in _requested_volume(claim):
                    enqueue(name, self._claims.change_revision)

        def node_changed(old: Node | None, new: Node | None) -> None:
            if old is None or new is None or old.ready != new.ready:
                for trashed in self._trash.list():
                    enqueue(trashed.name, self._nodes.change_revision)

        self._trash.subscribe(trash_changed)
        enqueue_changed(self._volumes, enqueue, lambda volume: [volume.name])
        self._claims.subscribe(claim_changed)
        self._nodes.subscribe(node_changed)

    async def observe(self, key: str, failure: Failure | None) -> View | None:  # noqa: ARG002
        trashed, volume = self._trash.get("", key), self._volumes.get("", key)
        claims = sorted(
            self._claims.by_index("requested_volume", key), key=lambda claim: claim.metadata.creation_timestamp
        )
        if volume is not None:
            owner = volume.spec.claim_ref
            return View(
                trashed, volume, is_binding=owner is not None and any(claim.uid == owner.uid for claim in claims)
            )
        requests = tuple([(claim, await namespace_uid_of(self._client, claim)) for claim in claims])
        if trashed is None:
            return View(None, requests=requests)
        return View(trashed, None, requests, self._eraser(trashed), self._age_s(trashed))

    def _eraser(self, trashed: TrashedVolume) -> str:
        """Return the node that erases the data.

        This is the volume's own node. If a shared volume's node is down, it is any Ready node.
        """
        volume_node = self._nodes.get("", local.node_of(trashed.volume))
        if volume_node is not None and (volume_node.ready or not trashed.is_shared):
            return volume_node.name
        return min((node.name for node in self._nodes.list() if node.ready and trashed.is_shared), default="")

    def _age_s(self, trashed: TrashedVolume) -> float:
        now = self._clock.monotonic()
        return now - self._trashed_at.setdefault(trashed.uid, now - _saved_age_s(trashed))
