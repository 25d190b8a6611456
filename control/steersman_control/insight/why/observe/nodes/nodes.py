"""Explains why a node is not ready, accepts no pods, or cannot be drained."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from steersman.answers import Finding
from steersman.selectors import from_label_selector
from steersman.types import Node, Pod
from steersman.types.policy import PodDisruptionBudget
from steersman.types.storage import PersistentVolume
from steersman_common.cluster.relocation import FIND_MEMBERS
from steersman_common.nodes.faults import PRESSURES, Fault, FaultKind, faults_of
from steersman_common.text.shell import shell_command
from steersman_common.volumes.local import home_of
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause, quoted
from steersman_control.insight.why.clues import timeline
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Field, Grade, listed, note, several, wrong
from steersman_control.insight.why.fixes import Fix, Remedy, advise
from steersman_control.insight.why.observe.nodes import deadnodes, kernel, podnetwork


def examine(view: View, node: Node) -> Iterator[Explanation]:
    """Explain a node's faults and its cordon."""
    pods = [pod for pod in view.list(Pod) if pod.spec.node_name == node.name and not pod.finished]
    for fault in faults_of(node):
        if explanation := _of_fault(view, node, fault):
            yield explanation
    yield from kernel.of_node(view, node)
    if node.spec.unschedulable:
        blocked = [blocker for pod in pods if (blocker := _blocking_budget(view, pod)) is not None]
        yield Explanation(
            grade=Grade.NOTE,
            state=f"is cordoned, but still runs {several(len(pods), 'pod')}" if blocked else "accepts no new pods",
            cause=blocked[0] if blocked else Cause("node-cordoned", "it is cordoned"),
            remedy="make the budget's other pods healthy, or add a replica" if blocked else _after_drain(view, node),
            findings=tuple(Finding(text=str(blocker)) for blocker in blocked[1:3]),
            fields=(Field("spec.unschedulable", "Node", node.name),),
        )
    taints = [f"{taint.key}:{taint.effect}" for taint in node.spec.taints]
    findings = [Finding(text=f"taints: {listed(taints)}")] if taints else []
    if boot := timeline.last_reboot(view, node.name):
        findings.append(Finding(text=f"it rebooted {view.age(boot)} ago"))
    if node.ready and (ready := node.condition("Ready")):
        since = view.age(ready.last_transition_time)
        state = f"{f'has been ready for {since}' if since else 'is ready'} and runs {several(len(pods), 'pod')}"
        yield Explanation(grade=Grade.FINE, state=state, findings=tuple(findings))


def _of_fault(view: View, node: Node, fault: Fault) -> Explanation | None:
    condition = fault.condition
    age = view.age(condition.last_transition_time)
    since = f" for {age}" if age else ""
    match fault.kind:
        case FaultKind.SILENT:
            return wrong(f"has not been ready{since}", *_of_silence(view, node))
        case FaultKind.NOT_READY:
            cause = quoted("node-not-ready", condition.message)
            return wrong(f"has not been ready{since}", cause, "check the agent's log on the host")
        case FaultKind.PRESSURE:
            resource = PRESSURES[condition.type]
            cause = Cause(
                "node-pressure", "it is low on {resource}: {message}", resource=resource, message=condition.message
            )
            return wrong("accepts no new pods", cause, f"free {resource} on the host, or move pods to other nodes")
        case FaultKind.POD_NETWORK:
            return podnetwork.of_node(node)
        case FaultKind.OTHER:
            cause = Cause(
                "node-condition",
                "it has the condition {condition}: {message}",
                condition=condition.type,
                message=condition.message or condition.reason or "no reason is given",
            )
            remedy = "repair what the condition reports, and check that the program that has set it then clears it"
            return wrong(f"has had a problem{since}" if since else "has a problem", cause, remedy)


def _of_silence(view: View, node: Node) -> tuple[Cause, Remedy]:
    if lost_packets := podnetwork.of_silent_node(view, node):
        return lost_packets
    check = (
        "check that the host is up, that the agent runs (systemctl status steersman-node), and that it "
        f"can reach the control plane; {FIND_MEMBERS} there"
    )
    remedy = deadnodes.recover(node.name, check) if deadnodes.has_applications(view, node.name) else check
    return Cause("node-silent", "its agent has stopped sending heartbeats"), remedy


def _after_drain(view: View, node: Node) -> Remedy:
    uncordon = advise("uncordon it", "steer uncordon {}", node.name)
    if any(home_of(volume) == node.name for volume in view.list(PersistentVolume)):
        move = shell_command("steer volume move --from {}", node.name)
        return replace(uncordon, text=f"to retire it, move its volumes with `{move}`, or else uncordon it")
    return uncordon


def _blocking_budget(view: View, pod: Pod) -> Cause | None:
    """Describe the disruption budget that blocks a pod's eviction, if any."""
    for budget in view.list(PodDisruptionBudget, pod.namespace):
        if budget.status.disruptions_allowed <= 0 and from_label_selector(budget.spec.selector).matches(
            pod.metadata.labels
        ):
            shortage = _needs(budget)
            return shortage.wrapped(
                "{object} blocks the eviction of pod {pod}: {cause}", object=Ref.of(budget), pod=pod.name
            )
    return None


def _needs(budget: PodDisruptionBudget) -> Cause:
    return Cause(
        "budget-allows-no-eviction",
        "it needs {pods} and has {current_healthy}",
        pods=several(budget.status.desired_healthy, "healthy pod"),
        current_healthy=budget.status.current_healthy,
    )


def _overlap(view: View, budget: PodDisruptionBudget) -> Explanation | None:
    """Explain that another budget selects the same pod, which makes the Eviction API refuse to evict it."""
    others = [other for other in view.list(PodDisruptionBudget, budget.namespace) if other.name != budget.name]
    if others:
        for pod in view.list(Pod, budget.namespace, from_label_selector(budget.spec.selector)):
            for other in others:
                if from_label_selector(other.spec.selector).matches(pod.metadata.labels):
                    cause = Cause(
                        "budgets-overlap",
                        "{object} selects that pod too, and a pod may have only one",
                        object=Ref.of(other),
                    )
                    return Explanation(
                        grade=Grade.NOTE,
                        state=f"blocks every eviction of pod {pod.name}",
                        cause=cause,
                        remedy=Fix("change one of the selectors", f"pdb/{budget.name}"),
                        origin=Ref(budget.KIND, budget.namespace, min(budget.name, other.name)),
                    )
    return None


def examine_budget(view: View, budget: PodDisruptionBudget) -> Iterator[Explanation]:
    """Explain whether a disruption budget allows evictions."""
    status = budget.status
    if not status.expected_pods:
        cause = Cause("selector-matches-nothing", "no pod matches its selector")
        yield Explanation(grade=Grade.PAST, state="protects no pods", cause=cause, remedy="correct the selector")
        return
    if overlap := _overlap(view, budget):
        yield overlap
    if status.disruptions_allowed > 0:
        state = f"currently allows {several(status.disruptions_allowed, 'eviction')}"
        yield Explanation(grade=Grade.FINE, state=state, findings=(Finding(text=str(_needs(budget))),))
        return
    field = "maxUnavailable" if budget.spec.min_available is None else "minAvailable"
    healthy = status.current_healthy >= status.expected_pods
    if healthy and (owner := budget.metadata.controller):
        text = f"try the drain, because {owner.kind} {owner.name} may move its pod first, or else change that resource"
        yield note("allows no evictions at the moment", _needs(budget), text)
        return
    yield note(
        "allows no evictions, which blocks node drains,",
        _needs(budget),
        Fix(f"add replicas, or change {field}", f"pdb/{budget.name}")
        if healthy
        else "make the unhealthy pods ready first",
        Field(f"spec.{field}", budget.KIND, budget.name),
    )
