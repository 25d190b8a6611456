"""VolumeBinding: the node must have access to the pod's bound volumes, and be able to bind its pending claims.

As in Kubernetes, an unready claim is reported without node counts, because the problem is the pod's and not the nodes'.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

import numpy as np

from steersman import quantity
from steersman.types.core import NodeSelectorRequirement, NodeSelectorTerm
from steersman.types.meta import LabelSelector
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim, StorageClass
from steersman_common.volumes import failover
from steersman_common.wellknown import NO_PROVISIONER
from steersman_control.scheduler.filters.node_affinity import matching
from steersman_control.scheduler.nodes import Mask, NodeTable
from steersman_control.scheduler.plugin import ClusterEvent, Filter, Refusal
from steersman_control.scheduler.pod import ClaimName, PodInfo
from steersman_control.scheduler.volumes import class_of, requested_size, size, unfit

NAME: Final = "VolumeBinding"
CONFLICT: Final = "node(s) didn't match PersistentVolume's node affinity"
NO_VOLUME: Final = "node(s) didn't find available persistent volumes to bind"
NO_CAPACITY: Final = "node(s) did not have enough free storage"
NO_BTRFS: Final = "node(s) had no Btrfs for a replicated volume"
IMMEDIATE: Final = "pod has unbound immediate PersistentVolumeClaims"


def refuse(pod: PodInfo, nodes: NodeTable) -> Sequence[Refusal]:
    refusals = []
    static_claims = []
    for name in pod.claims:
        claim = nodes.volumes.claim(pod.namespace, name.name)
        if name.only_for_placement and (claim is None or claim.deleting):
            continue
        if reason := _not_ready(pod, name, claim, nodes):
            return (Refusal(reason, np.ones(nodes.size, np.bool_), kind="claim not ready", of_pod=True),)
        assert claim is not None
        volume = nodes.volumes.volume_of(claim)
        if volume is not None:
            refusals.append(Refusal(CONFLICT, ~_reachable(volume, nodes)))
        elif storage_class := _provisioning_class(claim, nodes):
            refusals.append(Refusal(NO_VOLUME, ~_in_topologies(storage_class, nodes)))
            refusals.append(Refusal(NO_CAPACITY, ~_has_capacity(claim, nodes)))
            if failover.is_replicated_class(storage_class.to_dict()):
                refusals.append(Refusal(NO_BTRFS, ~nodes.has_btrfs))
        elif claim not in static_claims:
            static_claims.append(claim)
    if static_claims:
        refusals.append(Refusal(NO_VOLUME, ~_can_bind_all(static_claims, nodes)))
    return [refusal for refusal in refusals if refusal.nodes.any()]


def _not_ready(pod: PodInfo, name: ClaimName, claim: PersistentVolumeClaim | None, nodes: NodeTable) -> str:
    """Return why a claim cannot be used on any node, or ""."""
    if claim is None:
        if name.ephemeral:
            return f'waiting for ephemeral volume controller to create the persistentvolumeclaim "{name.name}"'
        return f'persistentvolumeclaim "{name.name}" not found'
    if claim.deleting:
        return f'persistentvolumeclaim "{name.name}" is being deleted'
    if claim.status.phase == "Lost":
        return f'persistentvolumeclaim "{name.name}" bound to non-existent persistentvolume "{claim.spec.volume_name}"'
    if name.ephemeral and all(owner.uid != pod.uid for owner in claim.metadata.owner_references):
        return f"PVC {claim.key} was not created for pod {pod.key} (pod is not owner)"
    if nodes.volumes.volume_of(claim) is None and not nodes.volumes.waits(claim):
        return IMMEDIATE
    return ""


def _reachable(volume: PersistentVolume, nodes: NodeTable) -> Mask:
    """Return a new mask of the nodes that a volume can be used on. The caller may change it."""
    required = volume.spec.node_affinity.required if volume.spec.node_affinity is not None else None
    if required is None:
        return np.ones(nodes.size, np.bool_)
    feasible = np.zeros(nodes.size, np.bool_)
    for term in required.node_selector_terms:
        feasible |= matching(term, nodes)
    return feasible


def _provisioning_class(claim: PersistentVolumeClaim, nodes: NodeTable) -> StorageClass | None:
    """Return a claim's class if it has a provisioner. Any other claim needs an existing volume."""
    storage_class = nodes.volumes.storage_class(class_of(claim))
    return storage_class if storage_class is not None and storage_class.provisioner != NO_PROVISIONER else None


def _can_bind_all(claims: Sequence[PersistentVolumeClaim], nodes: NodeTable) -> Mask:
    """Return the nodes that have a different free volume for each claim.

    A pod that gets only some of its volumes is tied to their node for good. So the pods that are already placed choose
    first. Like the volume binder, each claim takes the smallest volume that fits.
    """
    volumes = sorted(nodes.volumes.volumes(), key=size)
    reserved = {volume.spec.claim_ref.uid: volume for volume in volumes if volume.spec.claim_ref is not None}
    free = [(volume, _reachable(volume, nodes)) for volume in volumes if volume.spec.claim_ref is None]
    for other, row in _claims_being_bound(nodes):
        if other not in claims and other.uid not in reserved:
            taken = next((entry for entry in free if entry[1][row] and unfit(entry[0], other) is None), None)
            free = [entry for entry in free if entry is not taken]
    feasible = np.ones(nodes.size, np.bool_)
    for claim in sorted(claims, key=requested_size):
        if claim.uid in reserved:
            feasible &= _reachable(reserved[claim.uid], nodes)
            continue
        served = np.zeros(nodes.size, np.bool_)
        for volume, available in free:
            if unfit(volume, claim) is None:
                chosen = available & ~served
                available[chosen] = False
                served |= chosen
        feasible &= served
    return feasible


def _claims_being_bound(nodes: NodeTable) -> Iterator[tuple[PersistentVolumeClaim, int]]:
    """Yield the claims of placed pods that still need an existing volume, each with its node's row."""
    for key, users in nodes.claim_users.items():
        claim = nodes.volumes.claim(*key.split("/", 1))
        if claim is not None and not claim.spec.volume_name and _provisioning_class(claim, nodes) is None:
            yield claim, next(iter(users.values()))


def _in_topologies(storage_class: StorageClass, nodes: NodeTable) -> Mask:
    """Return the nodes within a class's allowedTopologies."""
    terms = storage_class.allowed_topologies
    if not terms:
        return np.ones(nodes.size, np.bool_)
    feasible = np.zeros(nodes.size, np.bool_)
    for term in terms:
        mask = np.ones(nodes.size, np.bool_)
        for expression in term.match_label_expressions:
            mask &= nodes.having(expression.key, expression.values)
        feasible |= mask
    return feasible


def _has_capacity(claim: PersistentVolumeClaim, nodes: NodeTable) -> Mask:
    """Return the nodes with enough CSIStorageCapacity for a claim. All nodes pass if the driver does not track it."""
    lookup = nodes.volumes
    storage_class = lookup.storage_class(class_of(claim))
    driver = lookup.driver(storage_class.provisioner) if storage_class is not None else None
    if driver is None or not driver.spec.storage_capacity:
        return np.ones(nodes.size, np.bool_)
    feasible, requested = np.zeros(nodes.size, np.bool_), requested_size(claim)
    for entry in lookup.capacities():
        limit = entry.maximum_volume_size or entry.capacity
        if entry.storage_class_name == class_of(claim) and limit and quantity.parse(str(limit)) >= requested:
            feasible |= _selected(entry.node_topology, nodes)
    return feasible


def _selected(selector: LabelSelector | None, nodes: NodeTable) -> Mask:
    """Return the nodes that match a label selector. An empty selector matches all nodes, and None matches no node."""
    if selector is None:
        return np.zeros(nodes.size, np.bool_)
    feasible = np.ones(nodes.size, np.bool_)
    for key, value in selector.match_labels.items():
        feasible &= nodes.having(key, (value,))
    if selector.match_expressions:
        expressions = (
            NodeSelectorRequirement(entry.key, entry.operator, entry.values) for entry in selector.match_expressions
        )
        feasible &= matching(NodeSelectorTerm(tuple(expressions)), nodes)
    return feasible


FILTER = Filter(
    NAME, refuse, ClusterEvent.NODE_ADDED | ClusterEvent.NODE_LABELS | ClusterEvent.VOLUMES, counts_every_reason=True
)
