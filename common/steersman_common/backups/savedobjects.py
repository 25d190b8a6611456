"""Decides which of a namespace's saved objects a restore recreates, in which order, and with which fields."""

from __future__ import annotations

import copy
import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

from steersman._mergepatch import merge_patch
from steersman.document import Document
from steersman.types import Job
from steersman_common import scaledtozero
from steersman_common.images import manifests
from steersman_common.images.reference import ImageNameError, parse
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_common.volumes import local
from steersman_common.volumes.data import HELD, awaits_acceptance
from steersman_common.wellknown import (
    BIND_COMPLETED,
    BOUND_BY_CONTROLLER,
    HELM_RELEASE_NAMESPACE,
    LEGACY_CONTROLLER_UID,
    SERVICE_ACCOUNT_TOKEN_TYPE,
    SERVICE_ACCOUNT_UID,
)

# The dependencies of pods come before workloads. Other kinds come last, dependents before their owners.
ORDER: Final = (
    "LimitRange",
    "ServiceAccount",
    "Secret",
    "ConfigMap",
    "Role",
    "RoleBinding",
    "NetworkPolicy",
    "Service",
    "Pod",
    "ControllerRevision",
    "ReplicaSet",
    "ReplicationController",
    "Deployment",
    "StatefulSet",
    "DaemonSet",
    "Job",
    "CronJob",
)
RECREATED_BY_OWNER: Final = ("Pod", "Job", "EndpointSlice")
BINDING_ANNOTATIONS: Final = (
    BIND_COMPLETED,
    BOUND_BY_CONTROLLER,
    local.SELECTED_NODE,
    HELD,
)
FINISHED_STATUS: Final = "steersman.io/finished-status"  # annotation: create the Job with this status
KEEP_STATUS: Final = "steersman.io/keep-status"  # annotation: create the custom resource with its `status`
RESTORE_MANAGER: Final = "steer-restore"  # the field manager of a restore's writes
JOB_UID_LABELS: Final = (LEGACY_CONTROLLER_UID, "batch.kubernetes.io/controller-uid")


def restorable(objects: Sequence[Document], namespace: str) -> list[Document]:
    """The saved objects of a namespace that no controller recreates, in the order to create them."""
    in_namespace = [document for document in objects if document["metadata"].get("namespace") == namespace]
    with_selector = {
        d["metadata"]["name"] for d in in_namespace if core_kind(d) == "Service" and d["spec"].get("selector")
    }
    selected = [
        document
        for document in in_namespace
        if not _is_transient(document)
        and not (core_kind(document) == "Endpoints" and document["metadata"]["name"] in with_selector)
    ]
    owners = {document["metadata"]["uid"]: owner_uids(document) for document in selected}

    def position(document: Document) -> tuple[int, int]:
        stage = ORDER.index(kind) if (kind := core_kind(document)) in ORDER else len(ORDER)
        return stage, dependents_first(document["metadata"]["uid"], owners)

    return sorted(selected, key=position)


def dependents_first(uid: str, owners: Mapping[str, Iterable[str]]) -> int:
    """A sort key that puts objects before their owners, whose operators would otherwise create empty replacements.

    `owners` has the UIDs of each object's owners, by its own UID.
    """
    ancestors, generation = set[str](), {uid}
    while generation := {owner for dependent in generation for owner in owners.get(dependent, ())} - ancestors:
        ancestors |= generation
    return -len(ancestors)


def display_name(document: Document) -> str:
    """How messages name an object."""
    return f"{document['kind'].lower()}/{document['metadata'].get('name', '')}"


def group_and_kind(document: Document) -> tuple[str, str]:
    return document["apiVersion"].rpartition("/")[0], document["kind"]


def owner_uids(document: Document) -> set[str]:
    return {reference["uid"] for reference in document["metadata"].get("ownerReferences", ())}


def controller_of(document: Document) -> Document:
    """The reference to an object's controller. Empty if it has none."""
    return next((owner for owner in document["metadata"].get("ownerReferences", ()) if owner.get("controller")), {})


def is_history(document: Document) -> bool:
    """Whether an object is a revision of a workload, which `rollout undo` and an unfinished rollout need."""
    return core_kind(document) in ("ReplicaSet", "ControllerRevision") and bool(controller_of(document))


def is_ephemeral_claim(claim: Document) -> bool:
    """Whether a claim was created for a pod's ephemeral volume."""
    owner = controller_of(claim)
    return owner.get("kind") == "Pod" and claim["metadata"]["name"].startswith(f"{owner['name']}-")


def is_finished_job(document: Document) -> bool:
    return core_kind(document) == "Job" and Job.from_dict(document).status.finished


def core_kind(document: Document) -> str:
    """The kind of a built-in object. "" for a custom resource, which may have the same name."""
    group = document["apiVersion"].rpartition("/")[0]
    return document["kind"] if "." not in group or group.endswith(".k8s.io") else ""


def _is_transient(document: Document) -> bool:
    """Whether a restore skips an object, because it is terminating, has finished or is recreated automatically."""
    metadata, kind, status = document["metadata"], core_kind(document), document.get("status") or {}
    if kind == "PersistentVolumeClaim":  # a terminating claim can stay in use for a long time, so it is restored
        return is_ephemeral_claim(document)
    if metadata.get("deletionTimestamp"):
        return True
    if is_finished_job(document):  # if it were missing, the tool that created it would run it again
        return controller_of(document).get("kind") == "CronJob"
    if controller_of(document) and kind in RECREATED_BY_OWNER:
        return True
    if kind == "Pod":
        return status.get("phase") in ("Succeeded", "Failed")
    return (kind, metadata["name"]) == ("ConfigMap", "kube-root-ca.crt")


def creatable(saved: Document, namespace: str = "") -> Document:
    """Copy a saved object without the fields tied to its old instance. Owners are added once their new UIDs are known."""
    document = copy.deepcopy(saved)
    document.pop("status", None)
    metadata = {key: value for key, value in document["metadata"].items() if key in ("name", "labels", "annotations")}
    document["metadata"] = metadata | ({"namespace": namespace} if namespace else {})
    metadata.get("annotations", {}).pop(KEEP_STATUS, None)  # old backups may have it
    spec = document.get("spec", {})
    match core_kind(document):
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
                if key != HELD or not awaits_acceptance(document):
                    metadata.get("annotations", {}).pop(key, None)
        case "Secret" if document.get("type") == SERVICE_ACCOUNT_TOKEN_TYPE:
            document.pop("data", None)  # the token names the old account's UID, so a new one is issued
            metadata.get("annotations", {}).pop(SERVICE_ACCOUNT_UID, None)
    return document


def first_version(saved: Document) -> Document:
    """The form in which a restore creates a saved object."""
    metadata = saved["metadata"]
    document = creatable(saved, metadata.get("namespace", ""))
    document["metadata"] |= {key: metadata[key] for key in ("generateName", "finalizers") if key in metadata}
    if is_finished_job(saved):
        document["metadata"].setdefault("annotations", {})[FINISHED_STATUS] = json.dumps(saved["status"])
        document["spec"]["suspend"] = True  # so that a member that does not know the annotation does not run the Job
    elif not core_kind(saved) and "status" in saved:
        document["status"] = saved["status"]  # ignored if the kind has a status subresource
    elif core_kind(saved) == "Pod" and is_set_by_user(saved, "nodeName"):
        document["spec"]["nodeName"] = saved["spec"]["nodeName"]
    elif core_kind(saved) == "HorizontalPodAutoscaler":
        scaledtozero.carry_over(saved, document)
    return document


def is_set_by_user(document: Document, field: str) -> bool:
    """Whether a field of the spec was written by a client, and not assigned by the cluster."""
    return any(
        f"f:{field}" in entry["fieldsV1"].get("f:spec", {}) and not entry.get("subresource")
        for entry in document["metadata"].get("managedFields", ())
    )


def has_operator_status(saved: Document) -> bool:
    """Whether an object is a custom resource with a status. That is data: it may be the operator's only memory."""
    return not core_kind(saved) and bool(saved.get("status"))


def with_saved_status(document: Document, saved: Document) -> Document:
    """Return an object to create, which the API stores together with the operator's status of `saved`, if any."""
    if not has_operator_status(saved):
        return document
    annotations = {**(document["metadata"].get("annotations") or {}), KEEP_STATUS: "true"}
    return document | {"metadata": document["metadata"] | {"annotations": annotations}, "status": status_at(saved, 1)}


def status_at(saved: Document, generation: int) -> Any:
    """Return a saved status with `observedGeneration` adjusted, because a recreated object starts at generation 1."""
    status = copy.deepcopy(saved["status"])
    for mapping in mappings(status):
        observed = mapping.get("observedGeneration")
        if isinstance(observed, int | str) and str(observed).isdecimal():  # Argo Rollouts writes a string
            is_current = str(observed) == str(saved["metadata"].get("generation"))
            mapping["observedGeneration"] = type(observed)(generation if is_current else 0)
    return status


def managed_fields(saved: Document, newer: Sequence[Document], new_uids: Mapping[str, str]) -> list[Document]:
    """Merge a saved object's managedFields with the entries written since the object was recreated."""
    text = json.dumps(saved["metadata"].get("managedFields", []))
    for old, new in new_uids.items():  # owner references are keyed by UID
        text = text.replace(old, new)
    entries: dict[tuple[str, str, str, str], Document] = {}
    for entry in (*json.loads(text), *newer):
        is_update = entry["operation"] == "Update"
        key = (
            entry.get("manager", ""),
            entry["operation"],
            entry["apiVersion"] if is_update else "",
            entry.get("subresource", ""),
        )
        earlier = entries[key]["fieldsV1"] if key in entries and is_update else {}
        entries[key] = entry | {"fieldsV1": merge_patch(earlier, entry["fieldsV1"])}
    return list(entries.values())


def without_addresses(service: Document, *, cluster_ip: bool = True, node_ports: bool = True) -> Document:
    """Copy a Service without its cluster IPs and node ports, so that new ones are allocated."""
    spec = copy.deepcopy(service["spec"])
    if cluster_ip and spec.get("clusterIP") != "None":
        spec.pop("clusterIP", None)
        spec.pop("clusterIPs", None)
    if node_ports:
        spec.pop("healthCheckNodePort", None)
        for port in spec.get("ports") or ():
            port.pop("nodePort", None)
    return {**service, "spec": spec}


def cluster_wide_dependencies(objects: Sequence[Document], namespace: str) -> list[Document]:
    """The saved cluster-wide objects that name a namespace's accounts or Services, or belong to its Helm releases."""
    return [
        document
        for document in objects
        if "namespace" not in document["metadata"]
        and core_kind(document) not in ("PersistentVolume", "IPAddress", "Namespace")
        and namespace in (*field_values(document, "namespace"), *field_values(document, HELM_RELEASE_NAMESPACE))
    ]


def prerequisites(objects: Sequence[Document], documents: Sequence[Document]) -> list[Document]:
    """The saved CustomResourceDefinitions, StorageClasses and PriorityClasses that these documents need."""
    kinds = set(map(group_and_kind, documents))
    names = {
        "StorageClass": set(field_values(documents, "storageClassName")),
        "PriorityClass": set(field_values(documents, "priorityClassName")),
    }
    return [
        document
        for document in objects
        if document["metadata"]["name"] in names.get(core_kind(document), ())
        or (
            core_kind(document) == "CustomResourceDefinition"
            and (document["spec"]["group"], document["spec"]["names"]["kind"]) in kinds
        )
    ]


def image_names(documents: Sequence[Document]) -> set[str]:
    """The images that these documents name, as the cluster's registry stores their names."""
    names = set()
    for text in field_values(documents, "image"):
        with suppress(ImageNameError):
            image = parse(text)
            names.add(str(parse(f"{image.repository}:{manifests.stored_tag(image)}")))
            if image.digest:
                names.add(f"{image.repository}:{manifests.digest_tag(image.digest)}")
    for text in field_values(
        [each for each in documents if COMPOSE_PROJECT in each["metadata"].get("labels", {})], "image"
    ):
        with suppress(ImageNameError):  # Compose adds a digest to a name, whose tag may be the implicit `latest`
            names.add(str(parse(text.partition("@")[0])))
    return names


def field_values(node: object, field: str) -> Iterator[str]:
    """The values of all fields with this name, at any depth."""
    return (mapping[field] for mapping in mappings(node) if isinstance(mapping.get(field), str))


def mappings(node: object) -> Iterator[Document]:
    """All mappings in a document, at any depth."""
    if isinstance(node, dict):
        yield node
        node = list(node.values())
    if isinstance(node, list | tuple):
        for child in node:
            yield from mappings(child)
