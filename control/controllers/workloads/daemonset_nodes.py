"""Decides which nodes are eligible for a DaemonSet, and pins its pods to them.

Its pods go through the scheduler, as all do: each has an affinity to the one node that it is for, and tolerates the
taints that nodes get while they have a problem. A node that a template's selector, affinity and tolerations admit
should run a pod; one that has since got a NoSchedule taint keeps the pod that it has.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum
from typing import Final

import msgspec

from control.controllers.workloads.pods import Document, pod_document
from control.controllers.workloads.revisions import HASH_LABEL
from control.scheduler.nodeselector import selects
from control.scheduler.taints import NO_EXECUTE, NO_SCHEDULE, NOT_READY, UNREACHABLE, UNSCHEDULABLE, tolerates
from control.views import DaemonSet, Pod, PodSpec
from steersman.types import Node, View
from steersman.types.core import Taint, Toleration

GENERATION: Final = "deprecated.daemonset.template.generation"  # annotation; its pods have the number as a label
GENERATION_LABEL: Final = "pod-template-generation"
TOLERATED: Final = (  # by all pods of DaemonSets
    (NOT_READY, NO_EXECUTE),
    (UNREACHABLE, NO_EXECUTE),
    ("node.kubernetes.io/disk-pressure", NO_SCHEDULE),
    ("node.kubernetes.io/memory-pressure", NO_SCHEDULE),
    ("node.kubernetes.io/pid-pressure", NO_SCHEDULE),
    (UNSCHEDULABLE, NO_SCHEDULE),
)
TOLERATED_IN_HOST_NETWORK: Final = (("node.kubernetes.io/network-unavailable", NO_SCHEDULE),)


class Place(Enum):
    """Whether a DaemonSet's pod should run on a node, and whether it may stay there."""

    WANTED = "should run a pod"
    KEPT = "keeps the pod that it has, and gets no new one"
    EXCLUDED = "must not run one"


class _Spec(PodSpec, frozen=True):
    host_network: bool = False


class _Template(View, frozen=True):
    spec: _Spec = field(default_factory=_Spec)


@dataclass(frozen=True, slots=True)
class Placement:
    """The parts of a template that say where its pods may run."""

    spec: PodSpec
    tolerations: tuple[Toleration, ...]

    def of(self, node: Node) -> Place:
        """Whether the DaemonSet's pod should run on a node, and whether it may stay there."""
        spec, affinity = self.spec, self.spec.affinity
        required = affinity.node_affinity if affinity is not None else None
        terms = required.required_during_scheduling_ignored_during_execution if required is not None else None
        if (
            spec.node_name not in ("", node.name)
            or not spec.node_selector.items() <= node.metadata.labels.items()
            or (terms is not None and not selects(terms, node))
        ):
            return Place.EXCLUDED
        effects = {taint.effect for taint in node.spec.taints if not self._tolerates(taint)}
        if NO_EXECUTE in effects:
            return Place.EXCLUDED
        return Place.KEPT if NO_SCHEDULE in effects else Place.WANTED

    def _tolerates(self, taint: Taint) -> bool:
        return any(tolerates(one, taint) for one in self.tolerations)


def placement(ds: DaemonSet) -> Placement:
    """Read a DaemonSet's template."""
    spec = msgspec.json.decode(ds.spec.template, type=_Template).spec
    return Placement(spec, (*spec.tolerations, *(Toleration.from_dict(one) for one in tolerations(spec.host_network))))


def tolerations(host_network: bool) -> list[Document]:
    """What pods of DaemonSets tolerate whatever their template says."""
    taints = (*TOLERATED, *TOLERATED_IN_HOST_NETWORK) if host_network else TOLERATED
    return [{"key": key, "operator": "Exists", "effect": effect} for key, effect in taints]


def daemon_pod(ds: DaemonSet, template: Document, digest: str, node: str) -> Document:
    """The pod for a node; `digest` names its revision."""
    document = pod_document(ds, template)
    labels = {**document["metadata"].get("labels", {}), HASH_LABEL: digest}
    if generation := ds.metadata.annotations.get(GENERATION):
        labels[GENERATION_LABEL] = generation
    document["metadata"]["labels"] = labels
    spec = document["spec"]
    affinity = spec.get("affinity") or {}
    named = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}
    only_there = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [named]}}
    own = spec.get("tolerations") or []
    document["spec"] = {
        **spec,
        "affinity": {**affinity, "nodeAffinity": {**(affinity.get("nodeAffinity") or {}), **only_there}},
        "tolerations": [*own, *(one for one in tolerations(bool(spec.get("hostNetwork"))) if one not in own)],
    }
    return document


def node_of(pod: Pod) -> str:
    """The node that a pod is on, or is for; "" when it says neither."""
    if pod.spec.node_name:
        return pod.spec.node_name
    affinity = pod.spec.affinity.node_affinity if pod.spec.affinity is not None else None
    required = affinity.required_during_scheduling_ignored_during_execution if affinity is not None else None
    for term in required.node_selector_terms if required is not None else ():
        for one in term.match_fields:
            if one.key == "metadata.name" and one.operator == "In" and len(one.values) == 1:
                return one.values[0]
    return ""
