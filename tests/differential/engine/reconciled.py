"""Decides whether the controllers have made the changes to an object that a later request would show."""

from __future__ import annotations

from tests.differential.engine.documents import Json

PROTECTION_FINALIZERS = {
    "PersistentVolume": "kubernetes.io/pv-protection",
    "PersistentVolumeClaim": "kubernetes.io/pvc-protection",
    "VolumeAttributesClass": "kubernetes.io/vac-protection",
}
GARBAGE_COLLECTOR_FINALIZERS = ("orphan", "foregroundDeletion")


def is_reconciled(document: Json) -> bool:
    kind = document.get("kind")
    metadata = document.get("metadata") or {}
    finalizers = metadata.get("finalizers") or []
    if "deletionTimestamp" in metadata:
        return {*GARBAGE_COLLECTOR_FINALIZERS, PROTECTION_FINALIZERS.get(kind)}.isdisjoint(finalizers)
    if kind in PROTECTION_FINALIZERS:
        return PROTECTION_FINALIZERS[kind] in finalizers
    if kind == "CustomResourceDefinition":  # until then, its scope can change
        conditions = document["status"].get("conditions") or ()
        return any(condition["type"] == "Established" and condition["status"] == "True" for condition in conditions)
    if kind == "Secret" and document.get("type") == "kubernetes.io/service-account-token":
        account_exists = metadata.get("annotations", {}).get("kubernetes.io/service-account.name") == "default"
        return not account_exists or "token" in document.get("data", ())
    if kind == "Deployment":  # removing the controller's annotation raises the generation
        return document.get("status", {}).get("observedGeneration") == metadata.get("generation")
    return True
