"""Names and builds the pods and claims of a StatefulSet.

For the claim template `data`, pod `db-0` gets the claim `data-db-0`. A claim outlives its pod, so the next pod with
that name gets the same data. `persistentVolumeClaimRetentionPolicy` is implemented with owner references and garbage
collection: a claim is owned by the StatefulSet (whenDeleted), or by its pod during a scale-down (whenScaled).

Increasing a template's size expands its existing claims. If the storage class does not allow expansion, the API rejects
the update, and an event reports that.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from steersman import quantity
from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import NORMAL, WARNING, Create, Delete, Patch, Plan, RecordEvent
from steersman.document import Document
from steersman.types import KubeObject
from steersman.types.meta import OwnerReference
from steersman.types.storage import PersistentVolumeClaim
from steersman_common.wellknown import CONTROLLER_REVISION_HASH
from steersman_control.controllers.framework.ownerreferences import controller_reference
from steersman_control.controllers.workloads.pods import pod_document
from steersman_control.views.kinds import Pod, StatefulSet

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
    """Return whether a claim's name matches one of the StatefulSet's claim templates."""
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
    document["metadata"]["labels"] = {
        **labels,
        POD_NAME: name,
        POD_INDEX: str(ordinal),
        CONTROLLER_REVISION_HASH: revision,
    }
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
    return Delete.of(pod, done=done, failed=failed)


def _events(sts: StatefulSet, verb: str, subject: str) -> tuple[RecordEvent, RecordEvent]:
    """The events for an action that succeeded, and for one that was refused."""
    event_ref = reference(sts)
    return (
        RecordEvent(event_ref, NORMAL, f"Successful{verb.title()}", f"{verb} {subject} successful"),
        RecordEvent(event_ref, WARNING, f"Failed{verb.title()}", f"{verb} {subject} failed error: "),
    )


# --- claims ---------------------------------------------------------------------------------------------------------


def create_claims(sts: StatefulSet, ordinal: int, existing: Claims, plan: Plan) -> str:
    """Create a pod's missing claims. Return the name of an old claim whose deletion the pod must await, or ""."""
    for template, name in zip(sts.spec.volume_claim_templates, claim_names(sts, ordinal).values(), strict=True):
        claim = existing.get(name)
        if claim is None:
            document = _claim_document(sts, template, name)
            subject = f"Claim {name} Pod {sts.name}-{ordinal} in StatefulSet {sts.name}"
            plan.add(Create(document, sts.namespace, *_events(sts, "create", subject)), f"create claim {name}")
        elif claim.deleting or _is_owned_by_old_pod(sts, ordinal, claim, None):
            return name
    return ""


def _claim_document(sts: StatefulSet, template: Document, name: str) -> Document:
    meta = template["metadata"]
    labels = {**(meta.get("labels") or {}), **sts.spec.selector.match_labels}
    metadata: Document = {"name": name, "namespace": sts.namespace, "labels": labels}
    metadata |= {key: meta[key] for key in ("annotations", "finalizers", "ownerReferences") if meta.get(key)}
    owners = metadata.get("ownerReferences", ())
    has_controller = any(owner.get("controller") for owner in owners)
    if sts.spec.persistent_volume_claim_retention_policy.when_deleted == DELETE and not has_controller:
        metadata["ownerReferences"] = [*owners, controller_reference(sts)]
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": template["spec"]}


def sync_claims(
    sts: StatefulSet, pods: Mapping[int, Pod], existing: Claims, plan: Plan, *, may_scale_down: bool
) -> set[int]:
    """Update the claims' owners to match the retention policy, and their sizes to match the templates.

    A surplus pod gets its claims only when the StatefulSet `may_scale_down`. Until then, it may still be the only
    working replica, and its eviction must not delete its data.

    Returns the ordinals whose pods become owners of claims in this round.
    """
    handed_over = set()
    desired_ordinals = ordinals(sts)  # may be billions: go through the claims instead
    claimed = {ordinal for name in existing if (ordinal := _claim_ordinal(sts, name)) is not None}
    in_use = (ordinal for ordinal in claimed if ordinal in desired_ordinals or ordinal in pods)
    for ordinal, claim, template in _existing_claims(sts, in_use, existing):
        pod = pods.get(ordinal)
        if claim.deleting or _is_owned_by_old_pod(sts, ordinal, claim, pod):
            continue
        owner = _desired_owner(sts, ordinal, pod)
        if pod is not None and owner is pod and not may_scale_down:
            continue
        owners = _owners_patch(sts, ordinal, claim, owner)
        if owners and owner is pod:
            handed_over.add(ordinal)
        if patch := owners | _expansion_patch(claim, template):
            _, failed = _events(sts, "update", f"Claim {claim.name} in StatefulSet {sts.name}")
            change = Patch.of(claim, patch, failed=failed)
            plan.add(change, f"update claim {claim.name} to match its StatefulSet")
    return handed_over


def _existing_claims(
    sts: StatefulSet, claim_ordinals: Iterable[int], existing: Claims
) -> Iterator[tuple[int, PersistentVolumeClaim, Document]]:
    """The existing claims, each with its ordinal and its template."""
    for ordinal in sorted(claim_ordinals):
        for template, name in zip(sts.spec.volume_claim_templates, claim_names(sts, ordinal).values(), strict=True):
            if name in existing:
                yield ordinal, existing[name], template


def _managed_references(sts: StatefulSet, ordinal: int, claim: PersistentVolumeClaim) -> list[OwnerReference]:
    """Return a claim's owner references to the StatefulSet or its pod, matched by name and not by UID."""
    names = ((sts.KIND, sts.name), (Pod.KIND, f"{sts.name}-{ordinal}"))
    return [ref for ref in claim.metadata.owner_references if (ref.kind, ref.name) in names]


def _is_owned_by_old_pod(sts: StatefulSet, ordinal: int, claim: PersistentVolumeClaim, pod: Pod | None) -> bool:
    """Return whether a claim is owned by an earlier pod of this ordinal, which a scale-down removed."""
    pods = [ref.uid for ref in _managed_references(sts, ordinal, claim) if ref.kind == Pod.KIND]
    return bool(pods) and (pod is None or pod.uid not in pods)


def _desired_owner(sts: StatefulSet, ordinal: int, pod: Pod | None) -> KubeObject | None:
    """Return the object whose deletion should also delete the claim, if any."""
    policy = sts.spec.persistent_volume_claim_retention_policy
    if policy.when_scaled == DELETE and pod is not None and ordinal not in ordinals(sts):
        return pod
    return sts if policy.when_deleted == DELETE else None


def _owners_patch(
    sts: StatefulSet, ordinal: int, claim: PersistentVolumeClaim, owner: KubeObject | None
) -> dict[str, Any]:
    """Return the patch that sets a claim's owner. It is empty if another object controls the claim."""
    managed = _managed_references(sts, ordinal, claim)
    others = [ref for ref in claim.metadata.owner_references if ref not in managed]
    controllers = [(owner.uid, True)] if owner is not None else []
    if [(ref.uid, ref.controller) for ref in managed] == controllers or any(ref.controller for ref in others):
        return {}
    added = [controller_reference(owner)] if owner is not None else []
    return {"metadata": {"ownerReferences": [*(ref.to_dict() for ref in others), *added]}}


def _expansion_patch(claim: PersistentVolumeClaim, template: Document) -> dict[str, Any]:
    """Return the patch that expands a bound claim to its template's size. Claims never shrink."""
    desired = (template["spec"].get("resources") or {}).get("requests", {}).get("storage")
    current = claim.spec.resources.requests.get("storage")
    if desired is None or current is None or claim.status.phase != "Bound":
        return {}
    if quantity.parse(str(desired)) <= quantity.parse(str(current)):
        return {}
    return {"spec": {"resources": {"requests": {"storage": desired}}}}
