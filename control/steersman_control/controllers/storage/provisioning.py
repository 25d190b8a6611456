"""The provisioner `steersman.io/local`: creates a volume for a claim, as a directory on the node of the claim's pod.

With the StorageClass parameter `shared`, the directory is on a file system that all nodes have mounted, so the claim's
pods can run on any node.

This module creates only the PersistentVolume. The node's agent creates the directory when a pod first mounts it, and
deletes it with the volume. A clone (`dataSource`) is copied immediately, by the node that has the source, and a shared
volume's directory is created immediately. Their claims are bound when the node has confirmed that. Claims of other
provisioners get the annotation that triggers external provisioning.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final

from steersman import quantity
from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import NORMAL, WARNING, Create, Patch, Plan, RecordEvent
from steersman.types import Node
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim, StorageClass
from steersman_common.cluster import versions
from steersman_common.volumes import builder as volumebuilder
from steersman_common.volumes import failover
from steersman_common.volumes.data import HELD, SALVAGED_FROM, awaits_acceptance
from steersman_common.volumes.local import (
    COPY_OF,
    IN_PLACE,
    LAYOUT,
    PROVISIONER,
    SELECTED_NODE,
    SIZE,
    UNLIMITED,
    WATCHED,
    is_local,
    is_unlimited,
    name_on_node,
    node_of,
)
from steersman_common.wellknown import NO_PROVISIONER
from steersman_control.scheduler.volumes import requested_size

PROVISIONER_ANNOTATIONS: Final = (
    "volume.kubernetes.io/storage-provisioner",
    "volume.beta.kubernetes.io/storage-provisioner",
)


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
        text = (
            f"no volume plugin matched name: {NO_PROVISIONER}. No available PersistentVolume matches this claim, "
            f'and StorageClass "{storage_class.name}" creates none'
        )
        plan.add(RecordEvent(reference(claim), WARNING, "ProvisioningFailed", text))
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
    try:
        settings = volumebuilder.settings_for(claim.to_dict(), storage_class.to_dict())
        problem = _request_problem(claim) or _clone_problem(claim, original)
    except volumebuilder.UnsuitableClassError as error:
        problem = str(error)
    if not problem and original is not None and node is None:
        problem = f"the source is on {node_of(original)}, which is not in the cluster"
    if not problem and settings.is_replicated and node and failover.FEATURE not in node.status.declared_features:
        problem = f"{node.name} cannot keep replicated volumes: {failover.NEEDS_BTRFS}"
    if problem:
        text = f'failed to provision volume with StorageClass "{storage_class.name}": {problem}'
        plan.add(RecordEvent(reference(claim), WARNING, "ProvisioningFailed", text))
        return
    if node is None:
        plan.add(_clear_selected_node(claim), f"the selected node of {claim.key} no longer exists")
        return
    stays_in_class = original is not None and original.spec.storage_class_name == storage_class.name
    if original is not None and stays_in_class and original.metadata.annotations.get(SIZE) == WATCHED:
        settings = replace(settings, size_mode=settings.size_mode or WATCHED)  # its data may exceed its capacity
        settings = replace(settings, is_unlimited=settings.is_unlimited or is_unlimited(original))
    document = volumebuilder.build_volume(f"pvc-{claim.uid}", volumebuilder.request_of(claim.to_dict()), settings, node)
    if original is not None:
        document["metadata"]["annotations"][COPY_OF] = str(volumebuilder.path_of(original.to_dict()))
    done = RecordEvent(reference(claim), NORMAL, "ProvisioningSucceeded", "Successfully provisioned volume {name}")
    plan.add(Create(document, done=done), f"provision a directory for {claim.key} on {node.name}")


def _request_problem(claim: PersistentVolumeClaim) -> str:
    """Return why a claim cannot get a volume from any class of this provisioner, or ""."""
    if SELECTED_NODE not in claim.metadata.annotations and claim.spec.data_source is None:
        return "no node is selected: set volumeBindingMode WaitForFirstConsumer in the StorageClass"
    return "" if claim.spec.selector is None else "claim.Spec.Selector is not supported"


def _clone_problem(claim: PersistentVolumeClaim, original: PersistentVolume | None) -> str:
    """Return why a claim's data source cannot be cloned, or "" if it can or there is none."""
    source = claim.spec.data_source
    if source is None:
        return ""
    if source.api_group or source.kind != claim.KIND:
        return f"the data source must be a PersistentVolumeClaim, not a {source.kind}: snapshots require a CSI driver"
    if original is None:
        return f'the source persistentvolumeclaim "{source.name}" is not bound'
    if IN_PLACE in original.metadata.annotations:
        return (
            f'persistentvolumeclaim "{source.name}" is a directory in place, which cannot be cloned. Back it up, and '
            "restore it into a new claim with --into"
        )
    if not is_local(original):
        return (
            f'persistentvolumeclaim "{source.name}" cannot be cloned: its volume was not provisioned by {PROVISIONER}'
        )
    if original.spec.volume_mode != claim.spec.volume_mode:
        return f"the source has volumeMode {original.spec.volume_mode}, but the claim requests {claim.spec.volume_mode}"
    capacity = volumebuilder.attainable_capacity(original.to_dict())
    if requested_size(claim) < quantity.units(capacity):
        return (
            f"the source has a capacity of {capacity}, but the claim requests only "
            f"{claim.spec.resources.requests['storage']}"
        )
    return ""


def changed_limit(
    claim: PersistentVolumeClaim, volume: PersistentVolume, storage_class: StorageClass | None
) -> dict[str, str | None]:
    """Return the annotations that a volume needs, because its claim has given up its size, or has got one again.

    A claim without the annotation changes nothing: it may be a new claim for data that is far above its nominal size.
    """
    wanted = claim.metadata.annotations.get(UNLIMITED)
    if wanted not in ("true", "false") or is_unlimited(claim) == is_unlimited(volume):
        return {}
    settings = replace(volumebuilder.settings_of_volume(volume.to_dict()), is_unlimited=is_unlimited(claim))
    if volumebuilder.needs_image(settings, volume.to_dict()):
        return {}
    if not settings.is_unlimited:
        of_class = volumebuilder.settings_of_class(storage_class.to_dict()) if storage_class else None
        is_watched = of_class is not None and of_class.size_mode == WATCHED
        settings = replace(settings, size_mode=WATCHED if is_watched else volumebuilder.UNSET)
    return {key: value or None for key, value in settings.size_annotations.items()}


def inherited_hold(claim: PersistentVolumeClaim, source: PersistentVolumeClaim | None) -> dict[str, str]:
    """Return the annotations that a clone still needs, because it gets the files of a held claim."""
    if source is None or not source.metadata.annotations.get(HELD):
        return {}
    of_source = source.metadata.annotations
    hold: dict[str, str] = {key: of_source[key] for key in (HELD, SALVAGED_FROM) if key in of_source}
    if not awaits_acceptance(source.to_dict()):
        # Whoever ends such a hold finds it by its text, and would release the clone without knowing its data.
        hold[HELD] = f"the claim is a clone of {source.name}, which was held: {of_source[HELD]}"
    return {} if hold.items() <= claim.metadata.annotations.items() else hold


def _clear_selected_node(claim: PersistentVolumeClaim) -> Patch:
    """Let the scheduler choose another node."""
    patch: dict[str, Any] = {"metadata": {"annotations": {SELECTED_NODE: None}}}
    return Patch.of(claim, patch)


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


def awaits_shared_storage(volume: PersistentVolume, node: Node | None) -> bool:
    """Whether a new shared volume's node has yet to confirm its directory. If it cannot answer, any node may create it."""
    if not is_local(volume) or volume.spec.host_path is None or LAYOUT in volume.metadata.annotations:
        return False
    return node is not None and node.ready and bool(versions.of_agent(node.status.node_info.kubelet_version))


def directory_is_gone(volume: PersistentVolume, node: Node | None) -> bool:
    """Whether a volume's node has deleted its directory, or is gone itself."""
    return node is None or name_on_node(volume.name) not in node.status.volumes_in_use
