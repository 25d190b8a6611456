"""The pods of a StatefulSet and their claims: what they are called, and what is made for each ordinal.

Pod `db-0` has the claim `data-db-0` of the template `data`. A claim outlives its pod, so the next pod of that name
finds its data again. `persistentVolumeClaimRetentionPolicy` says when a claim goes after all: it is then owned by the
StatefulSet (whenDeleted) or, once scaling down took its ordinal away, by its pod (whenScaled), and garbage collection
does the rest.

Raising a template's size expands the claims that were made from it; where the storage class cannot expand volumes the
API refuses, and an event says so.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from control.controllers.framework.ownerreferences import controller_reference
from control.controllers.workloads.pods import Document, pod_document
from control.controllers.workloads.revisions import HASH_LABEL
from control.views import Pod, StatefulSet
from steersman import quantity
from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import NORMAL, WARNING, Create, Delete, Patch, Plan, RecordEvent
from steersman.types import KubeObject
from steersman.types.meta import OwnerReference
from steersman.types.storage import PersistentVolumeClaim

POD_NAME: Final = "statefulset.kubernetes.io/pod-name"
POD_INDEX: Final = "apps.kubernetes.io/pod-index"
DELETE: Final = "Delete"

Claims = Mapping[str, PersistentVolumeClaim]  # by name


def ordinal_of(sts: StatefulSet, name: str) -> int | None:
    """The ordinal in a pod's name; None: the name does not belong to this StatefulSet."""
    base, _, number = name.rpartition("-")
    canonical = number.isdecimal() and str(int(number)) == number
    return int(number) if base == sts.name and canonical else None


def ordinals(sts: StatefulSet) -> range:
    """The ordinals that should have a pod."""
    start = sts.spec.ordinals.start
    return range(start, start + sts.spec.replicas)


def claim_names(sts: StatefulSet, ordinal: int) -> dict[str, str]:
    """The claims of a pod, by the name of their template."""
    templates = (template["metadata"]["name"] for template in sts.spec.volume_claim_templates)
    return {name: f"{name}-{sts.name}-{ordinal}" for name in templates}


def is_claim_of(sts: StatefulSet, claim: str) -> bool:
    """Whether a claim has the name of one of the StatefulSet's."""
    return _claim_ordinal(sts, claim) is not None


def _claim_ordinal(sts: StatefulSet, claim: str) -> int | None:
    number = claim.rpartition("-")[2]
    return int(number) if number.isdecimal() and claim in claim_names(sts, int(number)).values() else None


# --- pods -----------------------------------------------------------------------------------------------------------


def stateful_pod(sts: StatefulSet, template: Document, revision: str, ordinal: int) -> Document:
    """The pod of an ordinal: the template with a stable name, host name and claims."""
    name = f"{sts.name}-{ordinal}"
    document = pod_document(sts, template, name=name)
    labels = document["metadata"].get("labels", {})
    document["metadata"]["labels"] = {**labels, POD_NAME: name, POD_INDEX: str(ordinal), HASH_LABEL: revision}
    claims = claim_names(sts, ordinal)
    spec = document["spec"]
    volumes = [
        *({"name": volume, "persistentVolumeClaim": {"claimName": claim}} for volume, claim in claims.items()),
        *(volume for volume in spec.get("volumes") or () if volume["name"] not in claims),
    ]
    document["spec"] = {**spec, "hostname": name, "subdomain": sts.spec.service_name}
    if volumes:
        document["spec"]["volumes"] = volumes
    return document


def create_pod(sts: StatefulSet, document: Document) -> Create:
    name = document["metadata"]["name"]
    return Create(document, sts.namespace, *_events(sts, "create", f"Pod {name} in StatefulSet {sts.name}"))


def delete_pod(sts: StatefulSet, pod: Pod) -> Delete:
    done, failed = _events(sts, "delete", f"Pod {pod.name} in StatefulSet {sts.name}")
    return Delete(Pod, pod.name, pod.namespace, uid=pod.uid, done=done, failed=failed)


def _events(sts: StatefulSet, verb: str, what: str) -> tuple[RecordEvent, RecordEvent]:
    """The events for an action that succeeded, and for one that was refused."""
    about = reference(sts)
    return (
        RecordEvent(about, NORMAL, f"Successful{verb.title()}", f"{verb} {what} successful"),
        RecordEvent(about, WARNING, f"Failed{verb.title()}", f"{verb} {what} failed error: "),
    )


# --- claims ---------------------------------------------------------------------------------------------------------


def create_claims(sts: StatefulSet, ordinal: int, present: Claims, plan: Plan) -> str:
    """Create the claims that a pod lacks; returns which one the pod must wait for because it is on its way out."""
    for template, name in zip(sts.spec.volume_claim_templates, claim_names(sts, ordinal).values(), strict=True):
        claim = present.get(name)
        if claim is None:
            document = _claim_document(sts, template, name)
            what = f"Claim {name} Pod {sts.name}-{ordinal} in StatefulSet {sts.name}"
            plan.add(Create(document, sts.namespace, *_events(sts, "create", what)), f"create claim {name}")
        elif claim.deleting or _goes_with_a_pod(sts, ordinal, claim, None):
            return name
    return ""


def _claim_document(sts: StatefulSet, template: Document, name: str) -> Document:
    meta = template["metadata"]
    labels = {**(meta.get("labels") or {}), **sts.spec.selector.match_labels}
    metadata: Document = {"name": name, "namespace": sts.namespace, "labels": labels}
    if meta.get("annotations"):
        metadata["annotations"] = meta["annotations"]
    if sts.spec.persistent_volume_claim_retention_policy.when_deleted == DELETE:
        metadata["ownerReferences"] = [controller_reference(sts)]
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": template["spec"]}


def keep_claims(sts: StatefulSet, pods: Mapping[int, Pod], present: Claims, plan: Plan) -> set[int]:
    """Make sure that claims have the owners that the retention policy gives them, and the size of their template;
    returns the pods that get some.
    """
    handed_over = set()
    wanted_ordinals = ordinals(sts)  # may be billions: go through the claims instead
    claimed = {ordinal for name in present if (ordinal := _claim_ordinal(sts, name)) is not None}
    in_use = (ordinal for ordinal in claimed if ordinal in wanted_ordinals or ordinal in pods)
    for ordinal, claim, template in _present(sts, in_use, present):
        pod = pods.get(ordinal)
        if claim.deleting or _goes_with_a_pod(sts, ordinal, claim, pod):
            continue
        wanted = _owner(sts, ordinal, pod)
        owners = _owners_patch(sts, ordinal, claim, wanted)
        if owners and wanted is pod:
            handed_over.add(ordinal)
        if patch := owners | _growth(claim, template):
            _, failed = _events(sts, "update", f"Claim {claim.name} in StatefulSet {sts.name}")
            change = Patch(PersistentVolumeClaim, claim.name, patch, claim.namespace, uid=claim.uid, failed=failed)
            plan.add(change, f"update claim {claim.name} to match its StatefulSet")
    return handed_over


def _present(
    sts: StatefulSet, numbers: Iterable[int], present: Claims
) -> Iterator[tuple[int, PersistentVolumeClaim, Document]]:
    """The existing claims, each with its ordinal and its template."""
    for ordinal in sorted(numbers):
        for template, name in zip(sts.spec.volume_claim_templates, claim_names(sts, ordinal).values(), strict=True):
            if name in present:
                yield ordinal, present[name], template


def _our_references(sts: StatefulSet, ordinal: int, claim: PersistentVolumeClaim) -> list[OwnerReference]:
    """The owner references that this controller gave a claim, whatever their uid: the StatefulSet, or its pod."""
    names = ((sts.KIND, sts.name), (Pod.KIND, f"{sts.name}-{ordinal}"))
    return [ref for ref in claim.metadata.owner_references if (ref.kind, ref.name) in names]


def _goes_with_a_pod(sts: StatefulSet, ordinal: int, claim: PersistentVolumeClaim, present: Pod | None) -> bool:
    """Whether a claim belongs to an earlier pod than the present one: scaling down gave it up."""
    pods = [ref.uid for ref in _our_references(sts, ordinal, claim) if ref.kind == Pod.KIND]
    return bool(pods) and (present is None or present.uid not in pods)


def _owner(sts: StatefulSet, ordinal: int, pod: Pod | None) -> KubeObject | None:
    """The owner with which a claim is deleted."""
    policy = sts.spec.persistent_volume_claim_retention_policy
    if policy.when_scaled == DELETE and pod is not None and ordinal not in ordinals(sts):
        return pod
    return sts if policy.when_deleted == DELETE else None


def _owners_patch(
    sts: StatefulSet, ordinal: int, claim: PersistentVolumeClaim, wanted: KubeObject | None
) -> dict[str, Any]:
    """The change of a claim's owners; nothing for a claim that something else controls."""
    ours = _our_references(sts, ordinal, claim)
    others = [ref for ref in claim.metadata.owner_references if ref not in ours]
    controllers = [(wanted.uid, True)] if wanted is not None else []
    if [(ref.uid, ref.controller) for ref in ours] == controllers or any(ref.controller for ref in others):
        return {}
    added = [controller_reference(wanted)] if wanted is not None else []
    return {"metadata": {"ownerReferences": [*(ref.to_dict() for ref in others), *added]}}


def _growth(claim: PersistentVolumeClaim, template: Document) -> dict[str, Any]:
    """The change of a bound claim's size: up only, volumes do not shrink."""
    wanted = (template["spec"].get("resources") or {}).get("requests", {}).get("storage")
    has = claim.spec.resources.requests.get("storage")
    if wanted is None or has is None or claim.status.phase != "Bound":
        return {}
    if quantity.parse(str(wanted)) <= quantity.parse(str(has)):
        return {}
    return {"spec": {"resources": {"requests": {"storage": wanted}}}}
