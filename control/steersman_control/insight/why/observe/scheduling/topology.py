"""Explains why affinity, topology spreading or the zone of a volume keeps a pod off all nodes."""

from __future__ import annotations

from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.explanation import listed, several
from steersman_control.insight.why.fixes import Fix, Reason, advise, advise_check
from steersman_control.scheduler.decide import RefusalCount
from steersman_control.scheduler.filters import volume_zone
from steersman_control.scheduler.filters.inter_pod_affinity import AFFINITY
from steersman_control.scheduler.nodes import Mask, NodeTable
from steersman_control.scheduler.pod import PodInfo


def unmet_rule(nodes: NodeTable, pod: PodInfo, refused: RefusalCount, noun: str, workload: str) -> Reason:
    """Explain a refusal by pod affinity, anti-affinity or a topology spread constraint."""
    for term in pod.affinity if refused.plugin == "InterPodAffinity" else pod.spreads:
        if not (nodes.codes(term.topology_key)[0] >= 0).any():
            cause = Cause(
                "topology-key-missing",
                "no node has the label {topology_key}, which is its topologyKey",
                topology_key=term.topology_key,
            )
            return cause, Fix("label the nodes, or correct topologyKey", workload)
    if refused.reason == AFFINITY and _only_different_pods_match(nodes, pod):
        cause = Cause(
            "pod-affinity-unmet", "no single pod matches all {count} terms of its pod affinity", count=len(pod.affinity)
        )
        return cause, Fix("keep one term required, and make the others preferred", workload)
    rule = {AFFINITY: "affinity"}.get(refused.reason, "anti-affinity")
    rule = "topology spread" if refused.plugin == "PodTopologySpread" else rule
    cause = Cause(
        "pod-affinity-unmet",
        "no {noun} satisfies its pod {rule} rules (the cluster has {nodes})",
        noun=noun,
        rule=rule,
        nodes=several(nodes.count, "node"),
    )
    text = "start the pods that the rule needs" if rule == "affinity" else "add nodes, run fewer replicas"
    return cause, Fix(f"{text}, or make the rule preferred instead of required", workload)


def _only_different_pods_match(nodes: NodeTable, pod: PodInfo) -> bool:
    selections = [term.pods for term in pod.affinity]
    if nodes.present(*selections).any():
        return False
    return all(nodes.present(selection).any() for selection in selections)


def terminating_opponents(nodes: NodeTable, pod: PodInfo) -> list[PodInfo]:
    """Return the terminating pods that anti-affinity separates from a pod, in either direction."""

    def avoids(one: PodInfo, other: PodInfo) -> bool:
        return any(nodes.selects(term.pods, other) for term in one.anti_affinity)

    return [
        other
        for row, other in nodes.pods.values()
        if other.deleting and (avoids(other, pod) or (avoids(pod, other) and not nodes.unreachable[row]))
    ]


def awaited_termination(opponents: list[PodInfo]) -> Reason:
    """Explain that a pod fits as soon as its terminating opponents are gone."""
    first = opponents[0]
    cause = Cause(
        "awaiting-termination",
        "anti-affinity keeps it waiting until the terminating pod {pods} is gone",
        pods=listed(pod.key for pod in opponents),
    )
    return cause, advise_check("wait, or check that pod", "steer why pod/{}", first.name, namespace=first.namespace)


def wrong_zone(nodes: NodeTable, pod: PodInfo, eligible: Mask, noun: str) -> Reason:
    """Explain a refusal by the zone or region label of a volume."""
    label = max(
        volume_zone.labels_of(pod, nodes), key=lambda label: (volume_zone.outside(label, nodes) & eligible).sum()
    )
    cause = Cause(
        "volume-zone-mismatch",
        "its volume {volume} has the label {key}={value}, which no {noun} matches",
        volume=label.volume,
        key=label.key,
        value=label.value,
        noun=noun,
    )
    text = "add a node there, or remove the label if it is wrong"
    return cause, advise(text, "steer label pv {} {}-", label.volume, label.key)
