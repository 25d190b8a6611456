"""Explains why a pod is not scheduled, by running the scheduler's rules again.

Scheduling decisions are pure functions, so they are recomputed from the current state instead of stored.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import islice
from statistics import mode
from typing import Final

import numpy as np

from steersman import types
from steersman.answers import Detail, Finding
from steersman.types import Node
from steersman_common import pythonpolicies
from steersman_common.wellknown import NOT_READY_TAINT, UNREACHABLE_TAINT
from steersman_control.insight.why.cause import Cause, quoted
from steersman_control.insight.why.clues import graph, mentions, spelling
from steersman_control.insight.why.cluster.view import View, per_view
from steersman_control.insight.why.explanation import Explanation, Field, Grade, context, listed, waiting, wrong
from steersman_control.insight.why.fixes import Fix, Reason, Remedy, advise, advise_check
from steersman_control.insight.why.observe.objects import policies
from steersman_control.insight.why.observe.scheduling import shortages, topology, typos
from steersman_control.insight.why.observe.scheduling.table import PROFILE, fits_without, node_table
from steersman_control.insight.why.observe.storage import claims
from steersman_control.insight.why.ranking import with_others
from steersman_control.scheduler.decide import FilterCache, RefusalCount, explained, passing, place
from steersman_control.scheduler.explain import explain
from steersman_control.scheduler.filters.node_ports import clash
from steersman_control.scheduler.filters.taint_toleration import untolerated
from steersman_control.scheduler.nodes import Mask, NodeTable
from steersman_control.scheduler.pod import PodInfo, pod_info
from steersman_control.views.kinds import Pod

STATE: Final = "is pending"
# The fields of a pod that each filter reads.
FIELDS: Final = {
    "NodeAffinity": ("affinity.nodeAffinity", "nodeSelector"),
    "InterPodAffinity": ("affinity.podAffinity", "affinity.podAntiAffinity"),
    "PodTopologySpread": ("topologySpreadConstraints",),
    "TaintToleration": ("tolerations",),
    "NodePorts": ("containers[{}].ports",),
}
VOLUME_KINDS: Final = ("PersistentVolumeClaim", "PersistentVolume", "StorageClass")


def pending(view: View, pod: Pod, workload: str) -> Explanation:
    """Explain why a pod is not scheduled. `workload` is the object to edit, such as "deployment/web"."""
    if pod.spec.scheduling_gates:
        remedy: Remedy = "remove the gate, or check the controller that should do so"
        spec = (view.get("Pod", pod.namespace, pod.name) or {}).get("spec", {})
        gates = listed(gate["name"] for gate in spec.get("schedulingGates", ()))
        cause = Cause("scheduling-gate", "it has the scheduling gate {gates}", gates=gates)
        return waiting(STATE, cause, remedy, Field("schedulingGates"))
    scheduled = pod.condition("PodScheduled")
    if pod.spec.scheduler_name != PROFILE.name:
        if scheduled is not None and scheduled.message:  # so that scheduler runs
            cause = Cause(
                "unschedulable",
                "the scheduler {scheduler} reports: {message}",
                scheduler=pod.spec.scheduler_name,
                message=scheduled.message.rstrip("."),
            )
            return wrong(STATE, cause, Fix("relax that requirement, or read that scheduler's log", workload))
        cause = Cause(
            "other-scheduler",
            "it is assigned to the scheduler {scheduler}, not to the built-in one",
            scheduler=pod.spec.scheduler_name,
        )
        fix = Fix("start that scheduler, or remove schedulerName", workload)
        if spelling.is_similar(pod.spec.scheduler_name, PROFILE.name):
            patch = {"schedulerName": PROFILE.name}
            fix = Fix(f"change schedulerName to {PROFILE.name}", workload, patch, _stored(view, pod_info(pod)))
        return wrong(STATE, cause, fix, Field("schedulerName"))
    reported = scheduled.message if scheduled is not None else ""
    if failure := policies.failure_in(reported):
        return failure.behind(STATE)
    nodes = node_table(view)
    inputs = ("Node", "Pod", *(VOLUME_KINDS if pod_info(pod).claims else ()))
    if not all(view.may_list(kind, "") for kind in inputs):  # the decision cannot be recomputed
        if scheduled is None or not scheduled.message:
            return waiting(STATE, Cause("awaiting-scheduler"))
        cause = Cause("unschedulable", "the scheduler reports: {message}", message=scheduled.message.rstrip("."))
        return wrong(STATE, cause, Fix("relax that requirement, or ask an administrator for a matching node", workload))
    info = pod_info(pod)
    decision = place(nodes, info, PROFILE, FilterCache())
    if pod.status.nominated_node_name:
        cause = Cause(
            "awaiting-preemption",
            "it is waiting for preempted pods to terminate on node {node}",
            node=pod.status.nominated_node_name,
        )
        return waiting(STATE, cause)
    if decision.node and (filtered := pythonpolicies.FILTERED.search(reported)):  # policies are not run again
        cause = Cause("unschedulable", "the scheduler reports: {message}", message=reported.rstrip("."))
        return wrong(STATE, cause, f"change the pod or a node so that the policy {filtered['policy']} accepts them")
    if decision.node:
        if unbound := claims.of_pod(view, pod.namespace, [claim.name for claim in info.claims]):
            return unbound.behind(STATE)  # the scheduler has chosen a node, and waits for the volume
        cause = (
            Cause("awaiting-scheduler", "the scheduler has not processed it yet")
            if scheduled is None
            else Cause(
                "awaiting-scheduler",
                "the scheduler has not retried since it began to fit on {node}",
                node=decision.node,
            )
        )
        return waiting(STATE, cause, "wait a few seconds")
    if not decision.nodes:
        return wrong(STATE, Cause("no-nodes", "the cluster has no nodes"), advise("add a node", "steer token create"))
    refused, eligible = _decisive_refusal(nodes, info, decision.refused)
    findings = (Finding(text=explain(decision)),)
    others = list(_other_refusals(view, nodes, info, refused, eligible, workload))
    names = [claim.name for claim in info.claims] if refused.plugin == "VolumeBinding" else []
    if (unbound := claims.of_pod(view, pod.namespace, names)) and unbound.cause:
        unbound = claims.with_correction(view, _stored(view, info), workload, unbound)
        return with_others(replace(unbound.behind(STATE, *findings), grade=Grade.WRONG), others)
    opponents = topology.terminating_opponents(nodes, info) if refused.plugin == "InterPodAffinity" else []
    if opponents and fits_without(view, info, {other.uid for other in opponents}):
        is_stuck = any(nodes.unreachable[nodes.pods[other.uid][0]] for other in opponents)
        grade = wrong if is_stuck else waiting
        return grade("", *topology.awaited_termination(opponents)).behind(STATE, *findings)
    cause, remedy = _explain_refusal(view, nodes, info, refused, eligible, workload)
    details: tuple[Detail, ...] = ()
    tied = claims.of_volume_node(view, pod.namespace, [claim.name for claim in info.claims])
    if tied and tied[0] != cause:
        details = (context(tied[0]),)
    old_pods = _old_pods(view, pod) if workload.startswith("deployment/") else set()
    if old_pods and fits_without(view, info, old_pods):
        cause = cause.wrapped(
            "the new pod fits only when an old pod has stopped, and the old pods wait for it: {cause}"
        )
        remedy = Fix("raise strategy.rollingUpdate.maxUnavailable, so that an old pod stops first", workload)
    paths = (
        path.format(container.name) for path in FIELDS.get(refused.plugin, ()) for container in pod.spec.containers
    )
    of_nodes = node_fields(view, info.node_selector) if refused.plugin == "NodeAffinity" else []
    amounts = mentions.quoted_in(
        view, graph.key(view, "Pod", pod.namespace, pod.name), " ".join(cause.terms()), ".resources."
    )
    refusal = wrong("", cause, remedy, *map(Field, paths), *amounts, *of_nodes)
    return with_others(replace(refusal, details=details), others).behind(STATE, *findings)


def _stored(view: View, pod: PodInfo) -> types.Pod:
    stored = view.get(types.Pod, *pod.key.split("/"))
    assert stored is not None
    return stored


def _other_refusals(
    view: View, nodes: NodeTable, pod: PodInfo, decisive: RefusalCount, eligible: Mask, workload: str
) -> Iterator[Explanation]:
    """Explain each further filter or resource that rejects all nodes by itself. `prerequisites.py` checks the claims."""
    _, refusals = passing(nodes, pod, PROFILE, FilterCache(), whole=True)
    for name in dict.fromkeys(rule.name for rule, _, _ in refusals):
        own = [(rule, refusal, nodes.alive) for rule, refusal, _ in refusals if rule.name == name]
        rejected = np.logical_or.reduce([refusal.nodes for _, refusal, _ in own])
        if name not in (decisive.plugin, "VolumeBinding") and not (nodes.alive & ~rejected).any():
            yield wrong(STATE, *_explain_refusal(view, nodes, pod, explained(own)[0], nodes.alive, workload))
    among = eligible if decisive.plugin == "NodeResourcesFit" else nodes.alive
    further = islice(shortages.explain(view, nodes, pod, among, _noun(nodes, among), workload), 1, None)
    yield from (wrong(STATE, *reason) for reason in further)


def node_fields(view: View, selector: Mapping[str, str]) -> list[Field]:
    """Return the labels and taints of the node that comes closest to a selector."""
    nodes = sorted(view.list(Node), key=lambda node: len(selector.keys() & node.metadata.labels.keys()))
    node = max(nodes, key=lambda node: spelling.is_near(selector, node.metadata.labels), default=None)
    return [*Field.labels(node, selector), Field("spec.taints", "Node", node.name)] if node else []


def _old_pods(view: View, pod: Pod) -> set[str]:
    """Return the UIDs of the pods from other templates of the same workload."""
    siblings = _pods_by_workload(view, pod.namespace).get(_workload_of(view, pod), ())
    return {other.uid for other in siblings if other.metadata.controller != pod.metadata.controller}


@per_view
def _pods_by_workload(view: View, namespace: str) -> dict[tuple[graph.Key, str], list[Pod]]:
    pods: dict[tuple[graph.Key, str], list[Pod]] = {}
    for pod in view.list(Pod, namespace):
        pods.setdefault(_workload_of(view, pod), []).append(pod)
    return pods


def _workload_of(view: View, pod: Pod) -> tuple[graph.Key, str]:
    return graph.template_of(view, graph.key(view, "Pod", pod.namespace, pod.name))


def _decisive_refusal(nodes: NodeTable, pod: PodInfo, refused: Sequence[RefusalCount]) -> tuple[RefusalCount, Mask]:
    """Return the scheduler's most useful reason for rejecting nodes, and the nodes that passed the filters before it.

    The most frequent refusal often misleads: a node selector rejects most nodes on purpose. So this takes the filter
    that rejected the last of the selected nodes.
    """
    most_frequent = min(refused, key=lambda refusal: (not refusal.of_pod, -refusal.count))
    _, refusals = passing(nodes, pod, PROFILE, FilterCache(), whole=True)
    selected = nodes.alive.copy()
    for rule, refusal, _ in refusals:
        if rule.name == "NodeAffinity":
            selected &= ~refusal.nodes
    if most_frequent.of_pod:
        return most_frequent, nodes.alive
    if not selected.any():  # removing any other obstacle would not help
        unmatched = [(rule, refusal, nodes.alive) for rule, refusal, _ in refusals if rule.name == "NodeAffinity"]
        return explained(unmatched)[0], nodes.alive
    # Each entry is a filter, its refusal, and the selected nodes that were still feasible before that filter.
    narrowed = [(rule, refusal, before & selected) for rule, refusal, before in refusals]
    last, _, eligible = next(entry for entry in reversed(narrowed) if (entry[1].nodes & entry[2]).any())
    counts = explained([entry for entry in narrowed if entry[0] is last])
    return max(counts, key=lambda refusal: refusal.count), eligible


def _noun(nodes: NodeTable, eligible: Mask) -> str:
    return "node" if eligible.sum() == nodes.count else "eligible node"


def _explain_refusal(
    view: View, nodes: NodeTable, pod: PodInfo, refused: RefusalCount, eligible: Mask, workload: str
) -> Reason:
    """The cause and the remedy for a refusal of the eligible nodes."""
    noun = _noun(nodes, eligible)
    match refused.plugin:
        case "NodeResourcesFit" if pod.requests:
            return next(shortages.explain(view, nodes, pod, eligible, noun, workload))
        case "NodeUnschedulable":
            names = nodes.named(nodes.unschedulable & eligible)
            if tied := claims.of_volume_node(view, pod.namespace, [claim.name for claim in pod.claims]):
                return tied
            cause = Cause("node-cordoned", "node {nodes} is cordoned", nodes=listed(names))
            return cause, advise("uncordon it", "steer uncordon {}", names[0])
        case "TaintToleration":
            return _untolerated_taint(view, set(nodes.named(eligible)), pod, workload) or (
                quoted("unschedulable", refused.reason),
                Fix("add a toleration", workload),
            )
        case "NodeAffinity":
            return _unmatched_labels(view, nodes, pod, workload)
        case "NodePorts":
            return _port_conflict(nodes, pod, noun)
        case "VolumeBinding":
            tied = claims.of_volume_node(view, pod.namespace, [claim.name for claim in pod.claims])
            remedy = advise_check("check its claims", "steer why pvc/{}", pod.claims[0].name, namespace=pod.namespace)
            return tied or (quoted("unschedulable", refused.reason), remedy)
        case "VolumeRestrictions":
            names = [claim.name for claim in pod.claims]
            mode = (
                "ReadWriteOncePod, and another pod uses it"
                if "OncePod" in refused.reason
                else "ReadWriteOnce, and in use on another node"
            )
            text = "run one pod for each claim, as a StatefulSet does, or use a ReadWriteMany claim"
            cause = Cause(
                "claim-in-use", "its claim {claims} is {mode}", claims=listed(names, conjunction="or"), mode=mode
            )
            return cause, Fix(text, workload)
        case "InterPodAffinity" | "PodTopologySpread":
            return topology.unmet_rule(nodes, pod, refused, noun, workload)
        case "VolumeZone":
            return topology.wrong_zone(nodes, pod, eligible, noun)
    return quoted("unschedulable", refused.reason), Fix("relax that requirement, or add a node that meets it", workload)


def _untolerated_taint(view: View, eligible: set[str], pod: PodInfo, workload: str) -> Reason | None:
    taints = {node.name: untolerated(pod, node.spec.taints) for node in view.list(Node) if node.name in eligible}
    if not any(taints.values()):
        return None
    key = mode(taint.key for taint in taints.values() if taint)
    names = [name for name, taint in taints.items() if taint and taint.key == key]
    if key in (NOT_READY_TAINT, UNREACHABLE_TAINT):
        cause = Cause("node-not-ready", "node {nodes} is not ready", nodes=listed(names))
        return cause, advise_check("check the node", "steer why node/{}", names[0])
    cause = Cause(
        "untolerated-taint",
        "node {nodes} has the taint {key}, which the pod does not tolerate",
        nodes=listed(names),
        key=key,
    )
    if key.startswith("node.kubernetes.io/"):  # it reflects the node's state, and would come back
        return cause, advise_check("check the node", "steer why node/{}", names[0])
    matching = [taint for taint in taints.values() if taint and taint.key == key]
    if fix := typos.of_tolerations(view, _stored(view, pod), matching, workload):
        return cause, fix
    return cause, advise("add a toleration to the pod, or remove the taint", "steer taint node {} {}-", names[0], key)


def _unmatched_labels(view: View, nodes: NodeTable, pod: PodInfo, workload: str) -> Reason:
    for key, value in pod.node_selector.items():
        if value not in nodes.codes(key)[1]:
            cause = Cause("no-node-matches", "no node has the label {key}={value}", key=key, value=value)
            return cause, _selector_remedy(view, nodes, pod, key, workload)
    cause = Cause("no-node-matches", "no node has the labels that its nodeSelector and node affinity require")
    return cause, Fix("change that requirement, or label a node", workload)


def _selector_remedy(view: View, nodes: NodeTable, pod: PodInfo, key: str, workload: str) -> Remedy:
    """Correct a misspelled value, or label a node. Overwriting a label would break the selectors of other pods."""
    value = pod.node_selector[key]
    column, _ = nodes.codes(key)
    if fix := typos.of_selector(view, _stored(view, pod), key, workload):
        return fix
    if unlabelled := nodes.named(nodes.alive & (column < 0)):
        return advise(
            f"correct nodeSelector in {workload}, or label a node",
            "steer label node {} {}={}",
            unlabelled[0],
            key,
            value,
        )
    return Fix("select an existing value in nodeSelector, or add a matching node", workload)


def _port_conflict(nodes: NodeTable, pod: PodInfo, noun: str) -> Reason:
    host_ports = ", ".join(str(port) for _, _, port in sorted(pod.ports))
    holders = [
        nodes.pods[uid][1].key
        for by_pod in nodes.ports.values()
        for uid, ports in by_pod.items()
        if uid != pod.uid and clash(pod.ports, ports)
    ]
    cause = Cause(
        "host-port-in-use",
        "its host port {host_ports} is in use on every {noun}, by {holders}",
        host_ports=host_ports,
        noun=noun,
        holders=listed(holders),
    )
    return cause, (
        "remove those pods if they are no longer needed, choose another hostPort, or replace it with a Service"
    )
