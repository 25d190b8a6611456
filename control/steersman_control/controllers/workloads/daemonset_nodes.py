"""Decides which nodes are eligible for a DaemonSet, and pins its pods to them.

DaemonSet pods go through the scheduler like all others. Each pod has a node affinity for its node, and tolerates the
taints that report node problems. A node is eligible if it satisfies the template's node selector, affinity and
tolerations. A node that later gets a NoSchedule taint keeps its existing pod.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum
from typing import Final, NamedTuple

import msgspec

from steersman.document import Document
from steersman.types import Node, View
from steersman.types.core import Taint, Toleration
from steersman_common.pods.daemonsets import GENERATION_LABEL, TEMPLATE_GENERATION
from steersman_common.pods.nodeselector import selects
from steersman_common.wellknown import (
    CONTROLLER_REVISION_HASH,
    DISK_PRESSURE_TAINT,
    MEMORY_PRESSURE_TAINT,
    NETWORK_UNAVAILABLE_TAINT,
    NOT_READY_TAINT,
    PID_PRESSURE_TAINT,
    UNREACHABLE_TAINT,
    UNSCHEDULABLE_TAINT,
)
from steersman_control.controllers.workloads.pods import pod_document
from steersman_control.scheduler.taints import NO_EXECUTE, NO_SCHEDULE, tolerates
from steersman_control.views.kinds import DaemonSet, Pod, PodSpec

TOLERATED: Final = (  # the tolerations that all DaemonSet pods get
    (NOT_READY_TAINT, NO_EXECUTE),
    (UNREACHABLE_TAINT, NO_EXECUTE),
    (DISK_PRESSURE_TAINT, NO_SCHEDULE),
    (MEMORY_PRESSURE_TAINT, NO_SCHEDULE),
    (PID_PRESSURE_TAINT, NO_SCHEDULE),
    (UNSCHEDULABLE_TAINT, NO_SCHEDULE),
)
TOLERATED_IN_HOST_NETWORK: Final = ((NETWORK_UNAVAILABLE_TAINT, NO_SCHEDULE),)


class Eligibility(Enum):
    """Whether a DaemonSet's pod should run on a node, and whether it may stay there."""

    ELIGIBLE = "should run a pod"
    KEEP_EXISTING = "keeps the pod that it has, and gets no new one"
    EXCLUDED = "must not run one"


class Verdict(NamedTuple):
    """A node's eligibility. `reason` continues "node NAME", and `setting` is the field of the pod spec that decided."""

    eligibility: Eligibility
    reason: str = ""
    setting: str = ""


class _Spec(PodSpec, frozen=True):
    host_network: bool = False


class _Template(View, frozen=True):
    spec: _Spec = field(default_factory=_Spec)


@dataclass(frozen=True, slots=True)
class Placement:
    """The scheduling constraints of a DaemonSet's template."""

    spec: PodSpec
    tolerations: tuple[Toleration, ...]

    def decide(self, node: Node) -> Verdict:
        """Whether the DaemonSet's pod should run on a node and whether it may stay there, and if not, why."""
        spec, affinity = self.spec, self.spec.affinity
        required = affinity.node_affinity if affinity is not None else None
        terms = required.required_during_scheduling_ignored_during_execution if required is not None else None
        if spec.node_name not in ("", node.name):
            return Verdict(Eligibility.EXCLUDED, f"is not its nodeName {spec.node_name}", "nodeName")
        for key, value in spec.node_selector.items():
            if node.metadata.labels.get(key) != value:
                return Verdict(
                    Eligibility.EXCLUDED, f"lacks the label {key}={value} of its nodeSelector", "nodeSelector"
                )
        if terms is not None and not selects(terms, node):
            return Verdict(Eligibility.EXCLUDED, "does not match its required node affinity", "affinity")
        untolerated = [taint for taint in node.spec.taints if not self._tolerates(taint)]
        for effect, eligibility in ((NO_EXECUTE, Eligibility.EXCLUDED), (NO_SCHEDULE, Eligibility.KEEP_EXISTING)):
            if taint := next((taint for taint in untolerated if taint.effect == effect), None):
                name = f"{taint.key}{'=' if taint.value else ''}{taint.value}:{effect}"
                return Verdict(eligibility, f"has the taint {name}, which its pods do not tolerate", "tolerations")
        return Verdict(Eligibility.ELIGIBLE)

    def _tolerates(self, taint: Taint) -> bool:
        return any(tolerates(toleration, taint) for toleration in self.tolerations)


def placement(ds: DaemonSet) -> Placement:
    """Read a DaemonSet's template."""
    spec = msgspec.json.decode(ds.spec.template, type=_Template).spec
    return Placement(
        spec, (*spec.tolerations, *(Toleration.from_dict(toleration) for toleration in tolerations(spec.host_network)))
    )


def tolerations(host_network: bool) -> list[Document]:
    """Return the tolerations that are added to every DaemonSet pod."""
    taints = (*TOLERATED, *TOLERATED_IN_HOST_NETWORK) if host_network else TOLERATED
    return [{"key": key, "operator": "Exists", "effect": effect} for key, effect in taints]


def daemon_pod(ds: DaemonSet, template: Document, digest: str, node: str) -> Document:
    """Build the pod for a node. `digest` is the hash of its revision."""
    document = pod_document(ds, template)
    labels = {**document["metadata"].get("labels", {}), CONTROLLER_REVISION_HASH: digest}
    if generation := ds.metadata.annotations.get(TEMPLATE_GENERATION):
        labels[GENERATION_LABEL] = generation
    document["metadata"]["labels"] = labels
    spec = document["spec"]
    affinity = spec.get("affinity") or {}
    name_term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}
    required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [name_term]}}
    document["spec"] = {
        **spec,
        "affinity": {**affinity, "nodeAffinity": {**(affinity.get("nodeAffinity") or {}), **required}},
        "tolerations": _pod_tolerations(spec),
    }
    return document


def _pod_tolerations(spec: Document) -> list[Document]:
    """Add the tolerations of all DaemonSet pods to a template's. They replace equal ones that have a time limit."""
    added = tolerations(bool(spec.get("hostNetwork")))
    declared = []
    for toleration in spec.get("tolerations") or ():
        unlimited = {key: value for key, value in toleration.items() if key != "tolerationSeconds"}
        declared.append(unlimited if unlimited in added else toleration)
    return [*declared, *(toleration for toleration in added if toleration not in declared)]


def node_of(pod: Pod) -> str:
    """Return the node that a pod is bound or pinned to, or ""."""
    if pod.spec.node_name:
        return pod.spec.node_name
    affinity = pod.spec.affinity.node_affinity if pod.spec.affinity is not None else None
    required = affinity.required_during_scheduling_ignored_during_execution if affinity is not None else None
    if required is not None:
        for term in required.node_selector_terms:
            for requirement in term.match_fields:
                if requirement.key == "metadata.name" and requirement.operator == "In" and len(requirement.values) == 1:
                    return requirement.values[0]
    return ""
