"""The provisioner `steersman.io/local`: creates a volume for a claim, as a directory on the node of the claim's pod.

With the StorageClass parameter `shared`, the directory is on a file system that all nodes have mounted, so the claim's
pods can run on any node.

This module creates only the PersistentVolume. The node's agent creates the directory when a pod first mounts it, and
deletes it with the volume. A clone (`dataSource`) is copied immediately, by the node that has the source. Claims of other
provisioners get the annotation that triggers external provisioning.
"""

from __future__ import annotations

from typing import Any, Final

from control.scheduler.volumes import NO_PROVISIONER, requested_size, size
from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import NORMAL, WARNING, Create, Patch, Plan, RecordEvent
from steersman.types import Node
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim, StorageClass
from steersman_common.localvolumes import (
    COPY_OF,
    DEFAULT_PARENT,
    FINALIZER,
    PROVISIONED_BY,
    PROVISIONER,
    SELECTED_NODE,
    SIZE,
    WATCHED,
    is_local,
    name_on_node,
)
from steersman_common.trash import PERIOD

HOSTNAME: Final = "kubernetes.io/hostname"  # a node's label
PROVISIONER_ANNOTATIONS: Final = (
    "volume.kubernetes.io/storage-provisioner",
    "volume.beta.kubernetes.io/storage-provisioner",
)
MODES: Final = frozenset(("ReadWriteOnce", "ReadWriteOncePod"))


def provision(
    claim: PersistentVolumeClaim,
    storage_class: StorageClass,
    node: Node | None,
    original: PersistentVolume | None,
    plan: Plan,
) -> None:
    """Provision a volume for a claim that no existing volume matches.

    `node` is the selected node. For a clone, it is the node of the source volume `original`.
    """
    provisioner = storage_class.provisioner
    if provisioner == PROVISIONER:
        _provision_local(claim, storage_class, node, original, plan)
    elif provisioner == NO_PROVISIONER:
        if SELECTED_NODE in claim.metadata.annotations:
            plan.add(_clear_selected_node(claim), f"no volume on the selected node matches {claim.key}")
    else:
        if claim.metadata.annotations.get(PROVISIONER_ANNOTATIONS[0]) != provisioner:
            patch = {"metadata": {"annotations": dict.fromkeys(PROVISIONER_ANNOTATIONS, provisioner)}}
            plan.add(Patch.of(claim, patch))
        text = (
            f"Waiting for a volume to be created either by the external provisioner '{provisioner}' or manually "
            "by the system administrator. "
            "If volume creation is delayed, please verify that the provisioner is running and correctly registered."
        )
        plan.add(RecordEvent(reference(claim), NORMAL, "ExternalProvisioning", text))


def _provision_local(
    claim: PersistentVolumeClaim,
    storage_class: StorageClass,
    node: Node | None,
    original: PersistentVolume | None,
    plan: Plan,
) -> None:
    if problem := _local_problem(claim, storage_class) or _clone_problem(claim, original):
        text = f'failed to provision volume with StorageClass "{storage_class.name}": {problem}'
        plan.add(RecordEvent(reference(claim), WARNING, "ProvisioningFailed", text))
    elif node is None:
        plan.add(_clear_selected_node(claim), f"the selected node of {claim.key} no longer exists")
    else:
        document = volume_for(claim, storage_class, node, original)
        done = RecordEvent(reference(claim), NORMAL, "ProvisioningSucceeded", "Successfully provisioned volume {name}")
        plan.add(Create(document, done=done), f"provision a directory for {claim.key} on {node.name}")


def _is_shared(storage_class: StorageClass) -> bool:
    """Whether the class's directory is the same one on all nodes."""
    return storage_class.parameters.get("shared") == "true"


def _local_problem(claim: PersistentVolumeClaim, storage_class: StorageClass) -> str:
    """Return why a claim cannot get a local volume, or "" if it can."""
    spec = claim.spec
    if SELECTED_NODE not in claim.metadata.annotations and spec.data_source is None:
        return "no node is selected: set volumeBindingMode WaitForFirstConsumer in the StorageClass"
    if spec.selector is not None:
        return "claim.Spec.Selector is not supported"
    if _is_shared(storage_class):
        return "" if spec.volume_mode == "Filesystem" else "shared volumes do not support volumeMode Block"
    if not MODES.issuperset(spec.access_modes):
        return "local volumes only support the access modes ReadWriteOnce and ReadWriteOncePod"
    return ""


def _clone_problem(claim: PersistentVolumeClaim, original: PersistentVolume | None) -> str:
    """Return why a claim's data source cannot be cloned, or "" if it can or there is none."""
    source = claim.spec.data_source
    if source is None:
        return ""
    if source.api_group or source.kind != claim.KIND:
        return f"the data source must be a PersistentVolumeClaim, not a {source.kind}: snapshots require a CSI driver"
    if original is None:
        return f'the source persistentvolumeclaim "{source.name}" is not bound'
    if not is_local(original):
        return (
            f'persistentvolumeclaim "{source.name}" cannot be cloned: its volume was not provisioned by {PROVISIONER}'
        )
    if original.spec.volume_mode != claim.spec.volume_mode:
        return f"the source has volumeMode {original.spec.volume_mode}, but the claim requests {claim.spec.volume_mode}"
    if requested_size(claim) < size(original):
        return (
            f"the source has a capacity of {original.spec.capacity['storage']}, but the claim requests only "
            f"{claim.spec.resources.requests['storage']}"
        )
    return ""


def _clear_selected_node(claim: PersistentVolumeClaim) -> Patch:
    """Let the scheduler choose another node."""
    patch: dict[str, Any] = {"metadata": {"annotations": {SELECTED_NODE: None}}}
    return Patch.of(claim, patch)


def volume_for(
    claim: PersistentVolumeClaim, storage_class: StorageClass, node: Node, original: PersistentVolume | None = None
) -> dict[str, Any]:
    """Build a PersistentVolume that is pre-bound to the claim."""
    name = f"pvc-{claim.uid}"
    hostname = node.metadata.labels.get(HOSTNAME, node.name)
    expression = {"key": HOSTNAME, "operator": "In", "values": [hostname]}
    path = f"{storage_class.parameters.get('path', DEFAULT_PARENT).rstrip('/')}/{name}"
    annotations = {PROVISIONED_BY: PROVISIONER, SELECTED_NODE: node.name}
    if size_mode := storage_class.parameters.get("size"):
        annotations[SIZE] = size_mode
    if any(owner.controller and owner.kind == "Pod" for owner in claim.metadata.owner_references):
        annotations[PERIOD] = "0"  # ephemeral volumes would push real data out of the trash
    if original is not None:
        source = original.spec.local or original.spec.host_path
        assert source is not None
        annotations[COPY_OF] = source.path
        if original.metadata.annotations.get(SIZE) == WATCHED:  # a clone has its source's layout, and may be as large
            annotations[SIZE] = WATCHED
    location: dict[str, Any] = {
        "local": {"path": path},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [expression]}]}},
    }
    if _is_shared(storage_class):
        location = {"hostPath": {"path": path, "type": ""}}
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {
            "name": name,
            "annotations": annotations,
            "finalizers": [FINALIZER],
        },
        "spec": {
            "accessModes": list(claim.spec.access_modes),
            "capacity": {"storage": claim.spec.resources.requests["storage"]},
            "claimRef": claim_reference(claim),
            **location,
            "persistentVolumeReclaimPolicy": storage_class.reclaim_policy,
            "storageClassName": storage_class.name,
            "volumeMode": claim.spec.volume_mode,
            **({"mountOptions": list(storage_class.mount_options)} if storage_class.mount_options else {}),
        },
    }


def claim_reference(claim: PersistentVolumeClaim) -> dict[str, str]:
    """A volume's claimRef."""
    return {
        "apiVersion": "v1",
        "kind": claim.KIND,
        "namespace": claim.namespace,
        "name": claim.name,
        "uid": claim.uid,
    }


def is_copied(volume: PersistentVolume, node: Node | None) -> bool:
    """Whether a volume has received all of its initial data."""
    return COPY_OF not in volume.metadata.annotations or not directory_is_gone(volume, node)


def directory_is_gone(volume: PersistentVolume, node: Node | None) -> bool:
    """Whether a volume's node has deleted its directory, or is gone itself."""
    return node is None or name_on_node(volume.name) not in node.status.volumes_in_use
