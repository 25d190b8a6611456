"""The metric families of claims, volumes, storage classes and the trash. Pure functions."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from steersman import quantity
from steersman.document import Document, annotations_of
from steersman_common.backups.results import OPT_OUT, unaccepted_live_copy
from steersman_control.insight.state.families import (
    Family,
    KindFamilies,
    Labels,
    Sample,
    at,
    conditions,
    created,
    info,
    named,
    named_cluster,
    state,
    time,
)


def _claim_info(document: Document) -> Labels:
    spec = document["spec"]
    return {
        "storageclass": spec.get("storageClassName") or "",
        "volumename": spec.get("volumeName", ""),
        "volumemode": spec.get("volumeMode", ""),
    }


def _opted_out(document: Document) -> Iterable[Sample]:
    return (({}, 1.0),) if annotations_of(document).get(OPT_OUT) == "false" else ()


def _requested_storage(document: Document) -> Iterable[Sample]:
    size = at("spec", "resources", "requests", "storage")(document)
    return (({}, float(quantity.parse(size))),) if size else ()


def _live_copy(document: Document) -> Iterable[Sample]:
    return (({}, 1.0),) if unaccepted_live_copy(annotations_of(document)) else ()


CLAIMS: Final = KindFamilies(
    "PersistentVolumeClaim",
    named("persistentvolumeclaim"),
    (
        Family("kube_persistentvolumeclaim_info", "Storage class and volume of the claim.", info(_claim_info)),
        created("kube_persistentvolumeclaim"),
        Family("kube_persistentvolumeclaim_status_phase", "Phase of the claim.",
               state("phase", ("Lost", "Bound", "Pending"), "status", "phase")),
        Family("kube_persistentvolumeclaim_status_condition", "Conditions of the claim.", conditions()),
        Family("kube_persistentvolumeclaim_resource_requests_storage_bytes", "Requested storage in bytes.", _requested_storage),
        Family("steersman_persistentvolumeclaim_backup_disabled", "1 if backups leave out the claim's data.", _opted_out),
        Family("kube_persistentvolumeclaim_access_mode", "Access modes of the claim.",
               lambda d: (({"access_mode": mode}, 1.0) for mode in d["spec"].get("accessModes") or ())),
        Family("steersman_persistentvolumeclaim_live_backup",
               "1 if the claim's last backup is a live copy, and the claim does not accept live copies.", _live_copy),
    ),
)  # fmt: skip


def _volume_claim(document: Document) -> Iterable[Sample]:
    ref = document["spec"].get("claimRef")
    return (({"name": ref.get("name", ""), "claim_namespace": ref.get("namespace", "")}, 1.0),) if ref else ()


def _volume_capacity(document: Document) -> Iterable[Sample]:
    size = at("spec", "capacity", "storage")(document)
    return (({}, float(quantity.parse(size))),) if size else ()


VOLUMES: Final = KindFamilies(
    "PersistentVolume",
    named_cluster("persistentvolume"),
    (
        Family(
            "kube_persistentvolume_info",
            "Information about the PersistentVolume.",
            info(
                lambda d: {
                    "storageclass": d["spec"].get("storageClassName", ""),
                    "volume_mode": d["spec"].get("volumeMode", ""),
                    "reclaim_policy": d["spec"].get("persistentVolumeReclaimPolicy", ""),
                }
            ),
        ),
        created("kube_persistentvolume"),
        Family("kube_persistentvolume_status_phase", "Phase of the volume.",
               state("phase", ("Pending", "Available", "Bound", "Released", "Failed"), "status", "phase")),
        Family("kube_persistentvolume_capacity_bytes", "Capacity of the volume in bytes.", _volume_capacity),
        Family("kube_persistentvolume_claim_ref", "The claim that the volume is bound to.", _volume_claim),
    ),
)  # fmt: skip

STORAGE_CLASSES: Final = KindFamilies(
    "StorageClass",
    named_cluster("storageclass"),
    (
        Family(
            "kube_storageclass_info",
            "Provisioner and policies of the StorageClass.",
            info(
                lambda d: {
                    "provisioner": d.get("provisioner", ""),
                    "reclaim_policy": d.get("reclaimPolicy", ""),
                    "volume_binding_mode": d.get("volumeBindingMode", ""),
                }
            ),
        ),
        created("kube_storageclass"),
    ),
)


def _trashed_labels(document: Document) -> Labels:
    claim = at("spec", "volume", "spec", "claimRef")(document) or {}
    return {
        "volume": document["metadata"]["name"],
        "node": document["spec"].get("node", ""),
        "namespace": claim.get("namespace", ""),
        "persistentvolumeclaim": claim.get("name", ""),
    }


TRASHED_VOLUMES: Final = KindFamilies(
    "TrashedVolume",
    _trashed_labels,
    (
        Family(
            "steersman_trashed_volume_expiration_timestamp_seconds",
            "When the trashed volume will be erased, as a Unix timestamp.",
            time("spec", "expirationTime"),
        ),
    ),
)

ALL_KINDS: Final = (CLAIMS, VOLUMES, STORAGE_CLASSES, TRASHED_VOLUMES)
