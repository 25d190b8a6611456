"""An index of a cluster's objects, and accessors for the fields that a migration needs."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from typing import Final

from steersman.document import Document
from steersman_common.backups.savedobjects import controller_of, core_kind, display_name, is_finished_job, is_history

READER_LABEL: Final = "steersman.io/migration-reader"  # on the temporary pods that read the source's volumes
CLAIM: Final = "PersistentVolumeClaim"
WORKLOADS: Final = ("CronJob", "Job", "Deployment", "ReplicaSet", "ReplicationController", "DaemonSet", "StatefulSet")


class Inventory:
    """The objects of a cluster, without the migration's own pods."""

    def __init__(self, documents: Iterable[Document]) -> None:
        self.by_uid = {uid(document): document for document in documents if READER_LABEL not in labels_of(document)}
        self.objects = list(self.by_uid.values())
        self._by_kind = defaultdict[str, dict[tuple[str, str], Document]](dict)
        for document in self.objects:
            self._by_kind[core_kind(document)][namespace(document), name(document)] = document

    @property
    def cluster_uid(self) -> str:
        return uid(self.find("Namespace", "kube-system"))

    def of_kind(self, *kinds: str) -> list[Document]:
        return [document for kind in kinds for document in self._by_kind[kind].values()]

    def find(self, kind: str, object_name: str, in_namespace: str = "") -> Document:
        """An object of a built-in kind. Empty if it does not exist."""
        return self._by_kind[kind].get((in_namespace, object_name), {})

    def workload_of(self, pod: Document) -> Document:
        """The object that decides whether a pod runs: its Deployment, its other controller, or the pod itself."""
        owner = self.by_uid.get(controller_of(pod).get("uid", ""), pod)
        return self.by_uid.get(controller_of(owner)["uid"], owner) if is_history(owner) else owner

    def users_of(self, claim: Document) -> list[Document]:
        """The scheduled, unfinished pods that mount a claim."""
        return [pod for pod in self.of_kind("Pod") if is_active(pod) and key(claim) in claims_of(pod)]

    def writers_of(self, claim: Document) -> list[Document]:
        return [pod for pod in self.users_of(claim) if any(not m.get("readOnly") for _, m in mounts_of(pod, claim))]


def name(document: Document) -> str:
    return str(document["metadata"]["name"])


def namespace(document: Document) -> str:
    return str(document["metadata"].get("namespace", ""))


def key(document: Document) -> str:
    return f"{namespace(document)}/{name(document)}"


def uid(document: Document) -> str:
    return str(document["metadata"].get("uid", ""))


def labels_of(document: Document) -> dict[str, str]:
    return document.get("metadata", {}).get("labels") or {}


def title(document: Document) -> str:
    """How the plan and `--exclude` name an object: NAMESPACE/KIND/NAME, or KIND/NAME if it is cluster-wide."""
    return f"{namespace(document)}/{display_name(document)}".lstrip("/")


def is_active(pod: Document) -> bool:
    return bool(pod["spec"].get("nodeName")) and pod.get("status", {}).get("phase") not in ("Succeeded", "Failed")


def pod_template(document: Document) -> Document:
    """A pod itself, or the template of a workload that can still create pods. Empty for other objects."""
    kind = core_kind(document)
    if kind == "Pod":
        return document
    if kind not in WORKLOADS or is_history(document) or is_finished_job(document):
        return {}
    template: Document = document["spec"].get("jobTemplate", document)["spec"]["template"]
    return template


def volumes_of(document: Document) -> list[Document]:
    return pod_template(document).get("spec", {}).get("volumes") or []


def claims_of(document: Document) -> set[str]:
    """The keys of the claims that a pod or a workload's template names."""
    sources = (volume.get("persistentVolumeClaim") for volume in volumes_of(document))
    return {f"{namespace(document)}/{source['claimName']}" for source in sources if source}


def containers_of(document: Document) -> list[Document]:
    spec = pod_template(document).get("spec", {})
    return [*spec.get("containers", ()), *spec.get("initContainers", ())]


def mounts_of(pod: Document, claim: Document) -> list[tuple[str, Document]]:
    """A pod's mounts of a claim, each with the name of its container."""
    return [
        (container["name"], mount | ({"readOnly": True} if source.get("readOnly") else {}))
        for volume in volumes_of(pod)
        if (source := volume.get("persistentVolumeClaim", {})).get("claimName") == name(claim)
        for container in containers_of(pod)
        for mount in container.get("volumeMounts", ())
        if mount["name"] == volume["name"]
    ]
