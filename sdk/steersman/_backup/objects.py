"""Decides which saved objects of a namespace are created again, in which order, and in which form."""

from __future__ import annotations

import copy
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any, Final

from steersman._shared import localvolumes as local
from steersman.images import _manifests
from steersman.images.reference import ImageNameError, parse

Document = dict[str, Any]

# What pods need comes before the workloads that start them. Other kinds come last, in the order of the backup.
ORDER: Final = (
    *("LimitRange", "ServiceAccount", "Secret", "ConfigMap", "Role", "RoleBinding", "NetworkPolicy", "Service"),
    *("Pod", "ReplicaSet", "ReplicationController", "Deployment", "StatefulSet", "DaemonSet", "Job", "CronJob"),
)
RECREATED_BY_OWNER: Final = ("Pod", "ReplicaSet", "ControllerRevision", "Job", "EndpointSlice")
BINDING_ANNOTATIONS: Final = (
    "pv.kubernetes.io/bind-completed",
    "pv.kubernetes.io/bound-by-controller",
    local.SELECTED_NODE,
)
JOB_UID_LABELS: Final = ("controller-uid", "batch.kubernetes.io/controller-uid")


def restorable(objects: Sequence[Document], namespace: str) -> list[Document]:
    """The saved objects of a namespace that no controller recreates, in the order to create them."""
    own = [document for document in objects if document["metadata"].get("namespace") == namespace]
    with_selector = {d["metadata"]["name"] for d in own if _core_kind(d) == "Service" and d["spec"].get("selector")}
    wanted = [
        document
        for document in own
        if not _is_transient(document)
        and not (_core_kind(document) == "Endpoints" and document["metadata"]["name"] in with_selector)
    ]
    return sorted(
        wanted, key=lambda document: ORDER.index(kind) if (kind := _core_kind(document)) in ORDER else len(ORDER)
    )


def _core_kind(document: Document) -> str:
    """The kind of a built-in object. "" for a custom resource, which may have the same name."""
    group = document["apiVersion"].rpartition("/")[0]
    return document["kind"] if "." not in group or group.endswith(".k8s.io") else ""


def _is_transient(document: Document) -> bool:
    metadata, kind, status = document["metadata"], _core_kind(document), document.get("status") or {}
    controlled = any(owner.get("controller") for owner in metadata.get("ownerReferences", ()))
    if metadata.get("deletionTimestamp") or (controlled and kind in RECREATED_BY_OWNER):
        return True
    if kind == "Job":  # a finished Job would run again
        return any(c["type"] in ("Complete", "Failed") and c["status"] == "True" for c in status.get("conditions", ()))
    if kind == "PersistentVolumeClaim":  # that of an ephemeral volume
        return any(owner["kind"] == "Pod" for owner in metadata.get("ownerReferences", ()))
    if kind == "Pod":
        return status.get("phase") in ("Succeeded", "Failed")
    return (kind, metadata["name"]) == ("ConfigMap", "kube-root-ca.crt")


def creatable(saved: Document, namespace: str = "") -> Document:
    """A saved object without what belonged to its old incarnation. Owners are added later, when their new UIDs are known."""
    document = copy.deepcopy(saved)
    document.pop("status", None)
    metadata = {key: value for key, value in document["metadata"].items() if key in ("name", "labels", "annotations")}
    document["metadata"] = metadata | ({"namespace": namespace} if namespace else {})
    spec = document.get("spec", {})
    match _core_kind(document):
        case "Pod":
            for key in ("nodeName", "priority", "ephemeralContainers"):
                spec.pop(key, None)
        case "Job" if not spec.get("manualSelector"):
            spec.pop("selector", None)
            for labels in (metadata.get("labels", {}), spec["template"].get("metadata", {}).get("labels", {})):
                for key in JOB_UID_LABELS:
                    labels.pop(key, None)
        case "PersistentVolumeClaim":
            for key in BINDING_ANNOTATIONS:
                metadata.get("annotations", {}).pop(key, None)
        case "Secret" if document.get("type") == "kubernetes.io/service-account-token":
            document.pop("data", None)  # the token names the old account's UID, so a new one is issued
            metadata.get("annotations", {}).pop("kubernetes.io/service-account.uid", None)
        case "RoleBinding":
            for subject in document.get("subjects", ()):
                if subject.get("namespace") == saved["metadata"]["namespace"]:
                    subject["namespace"] = namespace
    return document


def without_addresses(service: Document) -> Document:
    """A Service that gets a new cluster IP and new node ports."""
    spec = {key: value for key, value in service["spec"].items() if key != "healthCheckNodePort"}
    if spec.get("clusterIP") != "None":
        spec = {key: value for key, value in spec.items() if key not in ("clusterIP", "clusterIPs")}
    spec["ports"] = [{key: value for key, value in port.items() if key != "nodePort"} for port in spec.get("ports", ())]
    return {**service, "spec": spec}


def prerequisites(objects: Sequence[Document], documents: Sequence[Document]) -> list[Document]:
    """The saved CustomResourceDefinitions, StorageClasses and PriorityClasses that these documents need."""
    kinds = {(document["apiVersion"].rpartition("/")[0], document["kind"]) for document in documents}
    names = {
        "StorageClass": set(_values(documents, "storageClassName")),
        "PriorityClass": set(_values(documents, "priorityClassName")),
    }
    return [
        document
        for document in objects
        if document["metadata"]["name"] in names.get(_core_kind(document), ())
        or (
            _core_kind(document) == "CustomResourceDefinition"
            and (document["spec"]["group"], document["spec"]["names"]["kind"]) in kinds
        )
    ]


def image_names(documents: Sequence[Document]) -> set[str]:
    """The images that these documents name, as the cluster's registry stores their names."""
    names = set()
    for text in _values(documents, "image"):
        with suppress(ImageNameError):
            image = parse(text)
            names.add(str(parse(f"{image.repository}:{_manifests.stored_tag(image)}")))
    return names


def _values(node: object, field: str) -> Iterator[str]:
    """The values of all fields with this name, at any depth."""
    if isinstance(node, dict):
        if isinstance(node.get(field), str):
            yield node[field]
        node = list(node.values())
    if isinstance(node, list | tuple):
        for child in node:
            yield from _values(child, field)
