"""Says what an undo would affect, so that `steer why` can advise it.

No simulation runs for an answer, so these rules are cautious. An undo is not advised if it has a conflict, if the caller
may not read all of its objects, or if it may delete a claim: directly, with a namespace, or through an owner.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from steersman.document import Document
from steersman_common.backups.savedobjects import mappings
from steersman_control.insight import changes
from steersman_control.insight.changes import Change
from steersman_control.insight.undo.cascade import is_cleaner
from steersman_control.insight.undo.entry import Inverse
from steersman_control.insight.undo.plan import TRASH, inverse
from steersman_control.insight.undo.timeline import CLAIMS, VOLUMES, Timeline, owners_of, timeline_of
from steersman_control.insight.why.cluster.view import UndoEffects, View, per_view
from steersman_control.store.interface import CompactedError

MAX_WRITES: Final = 1000  # of one change; planning the undo of a larger one would delay the answer
ACCOUNTING: Final = ("ipaddresses.networking.k8s.io", "resourcequotas")  # written together with other objects
AUTOSCALERS: Final = "horizontalpodautoscalers.autoscaling"
DELETING_FIELDS: Final = (
    "metadata.ownerReferences",
    "metadata.finalizers",
    "spec.taints",
    "spec.ttlSecondsAfterFinished",
    "spec.successfulJobsHistoryLimit",
    "spec.failedJobsHistoryLimit",
)
SCALING_FIELDS: Final = (
    "spec.replicas",
    "spec.minReplicas",
    "spec.maxReplicas",
    "spec.ordinals",
    "spec.persistentVolumeClaimRetentionPolicy",
)


def of_undo(view: View, revision: int) -> UndoEffects | None:
    """Return what the undo of a revision's change would affect. None if that is unknown, or may include a claim."""
    first = changes.begin(view, revision)
    if first is None:
        return None
    try:
        return _of_change(_private_view(view), first.revision)
    except CompactedError:
        return None


@per_view
def _private_view(view: View) -> View:
    """Return a view with the same permissions, whose reads do not tell the caller which kinds others have written."""
    private = view.at(view.revision)
    private.looked_at = {}
    private.hidden = {}
    return private


@per_view
def _of_change(view: View, revision: int) -> UndoEffects | None:
    change = changes.change(view, revision)
    if change is None or len(change.writes) > MAX_WRITES:
        return None
    plan = inverse(view, change)
    if any(entry.step.conflicts for entry in plan) or not _is_visible(view, change, plan):
        return None
    names: dict[str, list[str]] = {"change": [], "create": [], "delete": []}
    for entry in plan:
        if not entry.is_due:
            continue
        timeline = timeline_of(view, entry.key)
        if timeline is None or _may_delete_claim(view, entry, timeline):
            return None
        names[entry.step.action].append(f"{entry.step.object.kind} {entry.step.object.name}")
    if not any(names.values()):
        return None
    return UndoEffects(reverted=names["change"], recreated=names["create"], deleted=names["delete"])


def _is_visible(view: View, change: Change, plan: list[Inverse]) -> bool:
    """Whether the caller may read all objects of a change. Otherwise the plan lacks some."""
    for key in _affected_keys(view, change, plan):
        location = view.resolve_key(key)
        if location is not None and location[0].kind != "Event" and not view.writes(*location):
            return False
    return True


def _affected_keys(view: View, change: Change, plan: list[Inverse]) -> Iterator[str]:
    """Yield the keys that a change wrote, and those that its deletions may have led to."""
    for write in change.writes:
        for key in write.keys:
            location = view.resolve_key(key)
            if location is not None and (len(write.keys) == 1 or location[0].qualified not in ACCOUNTING):
                yield key
    recreated = [entry.step.object for entry in plan if entry.step.action == "create"]
    namespaces = {obj.name if obj.kind == "Namespace" else obj.namespace for obj in recreated} - {""}
    if not namespaces:
        return
    for write in view.search(change.revision, lambda _, cause: is_cleaner(cause.actor)):
        for key in write.keys:
            location = view.resolve_key(key)
            if location is not None and location[1] in namespaces:
                yield key


def _may_delete_claim(view: View, entry: Inverse, timeline: Timeline) -> bool:
    step = entry.step
    resource = timeline.resource
    document = timeline.now
    if step.action == "create" or document is None:
        if entry.document is None or not _scales_claims_away(view, timeline, entry.document):
            return False
        if resource.qualified == AUTOSCALERS and entry.document["spec"]["scaleTargetRef"]["kind"] != "StatefulSet":
            return True  # the claims of a custom resource may be in any namespace
        return not _has_no_claims(view, timeline.namespace)
    if resource.qualified in (CLAIMS, VOLUMES, TRASH):
        return True
    if any("volumeClaimTemplate" in mapping for mapping in mappings(document.get("spec"))):
        return True  # the claims of ephemeral volumes go with their pods
    if resource.is_custom:  # its operator decides, and may manage claims in any namespace
        return not _has_no_claims(view)
    if step.action == "delete" or any(path.startswith(DELETING_FIELDS) for path in step.fields):
        may_own_claim = not resource.namespaced or _may_own_claim(view, timeline.namespace, document["metadata"]["uid"])
        if may_own_claim or step.action == "delete":
            return may_own_claim
    if resource.qualified != AUTOSCALERS and not any(path.startswith(SCALING_FIELDS) for path in step.fields):
        return False
    return any(_scales_claims_away(view, timeline, version) for version in (document, entry.document or document))


def _scales_claims_away(view: View, timeline: Timeline, document: Document) -> bool:
    """Whether an object is, or autoscales, a workload that may delete claims when it is scaled down."""
    if timeline.resource.qualified == "statefulsets.apps":
        return _deletes_claims_when_scaled(document)
    if timeline.resource.qualified != AUTOSCALERS:
        return False
    target = document["spec"]["scaleTargetRef"]
    if target["kind"] in ("Deployment", "ReplicaSet", "ReplicationController"):
        return False
    if target["kind"] != "StatefulSet":  # a custom resource, whose operator decides
        return not _has_no_claims(view)
    stateful_set = view.get("apps/v1/StatefulSet", timeline.namespace, target["name"])
    return stateful_set is None or _deletes_claims_when_scaled(stateful_set)


def _deletes_claims_when_scaled(workload: Document) -> bool:
    policy = workload["spec"].get("persistentVolumeClaimRetentionPolicy") or {}
    return policy.get("whenScaled") == "Delete"


def _has_no_claims(view: View, namespace: str = "") -> bool:
    return view.may_list("PersistentVolumeClaim", namespace) and not view.list("PersistentVolumeClaim", namespace)


def _may_own_claim(view: View, namespace: str, uid: str) -> bool:
    owners = _claim_owners(view, namespace)
    return owners is None or uid in owners


@per_view
def _claim_owners(view: View, namespace: str) -> set[str] | None:
    """Return the UIDs of the direct and indirect owners of a namespace's claims. None if some are hidden."""
    if not view.may_list("PersistentVolumeClaim", namespace):
        return None
    uids: set[str] = set()
    dependents = view.list("PersistentVolumeClaim", namespace)
    while dependents:
        for reference in owners_of(dependents.pop()):
            if reference["uid"] in uids:
                continue
            uids.add(reference["uid"])
            kind = f"{reference['apiVersion']}/{reference['kind']}"
            if owner := view.get(kind, namespace, reference["name"]):
                dependents.append(owner)
            elif not view.is_missing(kind, namespace, reference["name"]):
                return None
    return uids
