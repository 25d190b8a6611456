"""Quotes the workload controllers: what a rollout waits for, and which nodes a DaemonSet skips.

Their decisions are pure functions, so they are recomputed from the caller's view instead of stored.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TypeVar

from steersman.selectors import from_label_selector
from steersman.types import DaemonSet, Deployment, KubeObject, Node, Pod, StatefulSet
from steersman.types.storage import PersistentVolumeClaim
from steersman_control.controllers.framework.ownerreferences import controlled_by
from steersman_control.controllers.workloads import daemonset, daemonset_nodes, deployment, statefulset
from steersman_control.controllers.workloads.statefulset_pods import is_claim_of
from steersman_control.controllers.workloads.waits import Wait
from steersman_control.insight.health.relations import controlled
from steersman_control.insight.why.cause import Cause, quoted
from steersman_control.insight.why.clues import graph
from steersman_control.insight.why.cluster.view import View, cluster_of
from steersman_control.insight.why.explanation import Explanation, Field, Grade, context, listed, note, several, waiting
from steersman_control.insight.why.fixes import advise, fix_spec
from steersman_control.insight.why.observe.objects import deletion
from steersman_control.views import kinds as views

K = TypeVar("K", bound=KubeObject)


def wait_of(view: View, workload: KubeObject) -> Wait | None:
    """Return what a workload's controller waits for. None also if the caller may not read all that it decides from."""
    namespace = workload.namespace
    name = workload.name
    if not isinstance(workload, Deployment | StatefulSet | DaemonSet) or not view.may_list(Pod, namespace):
        return None
    pods = tuple(view.list(views.Pod, namespace, from_label_selector(workload.spec.selector)))
    if isinstance(workload, Deployment) and (rolled := view.get(views.Deployment, namespace, name)):
        sets = _owned(view, views.ReplicaSet, workload)
        running = {rs.uid: deployment.still_running([pod for pod in pods if controlled_by(pod, rs)]) for rs in sets}
        return deployment.decide(deployment.View(rolled, sets, old_pods=running), view.now).wait
    revisions = _owned(view, views.ControllerRevision, workload)
    if isinstance(workload, StatefulSet) and (stateful := view.get(views.StatefulSet, namespace, name)):
        claims = view.list(PersistentVolumeClaim, namespace) if stateful.spec.volume_claim_templates else []
        own_claims = {claim.name: claim for claim in claims if is_claim_of(stateful, claim.name)}
        return statefulset.decide(statefulset.View(stateful, pods, revisions, own_claims), view.now).wait
    if (daemon := view.get(views.DaemonSet, namespace, name)) and view.may_list(Node, ""):
        return daemonset.decide(daemonset.View(daemon, tuple(view.list(Node)), pods, revisions), view.now).wait
    return None


def _owned(view: View, kind: type[K], owner: KubeObject) -> tuple[K, ...]:
    return tuple(controlled(kind, owner, cluster_of(view)))


def explain(view: View, workload: KubeObject, wait: Wait, members: Sequence[Pod], state: str) -> Explanation:
    """Explain a wait that no failing pod accounts for."""
    namespace = workload.namespace
    field = Field(f"spec.{wait.setting}", workload.KIND, workload.name)
    if wait.setting == "updateStrategy.type":
        remedy = advise("delete the old pods one at a time", "steer delete pod {}", wait.pod, namespace=namespace)
        return note("keeps pods at the old template", quoted("updates-on-delete", wait.reason), remedy)
    if wait.setting.endswith("partition"):
        text = "to update all pods, set the partition to 0"
        everything = {"rollingUpdate": {"partition": 0}}
        return note(
            "keeps pods at the old template",
            quoted("update-partition", wait.reason),
            fix_spec(text, workload, updateStrategy=everything),
        )
    if wait.setting == "minReadySeconds":
        cause = Cause("min-ready-seconds", "{reason} (minReadySeconds)", reason=wait.reason)
        return waiting(state, cause, fix_spec("wait, or lower minReadySeconds", workload), field)
    leaving = next((pod.name for pod in members if pod.deleting and wait.pod in ("", pod.name)), "")
    key = graph.key(view, "PersistentVolumeClaim" if wait.claim else "Pod", namespace, wait.claim or leaving)
    document = view.get(key.kind, namespace, key.name)
    blocker = next(deletion.terminating(view, key.resource, document), None) if document else None
    if blocker is None:
        return waiting(state, quoted("awaiting-controller", wait.reason), "wait for the controller's next step", field)
    cause = Cause("awaiting-termination", "it waits for {blocker} to terminate", blocker=key)
    if blocker.cause:
        cause = blocker.cause.wrapped("it waits for {blocker} to terminate: {cause}", blocker=key)
    return replace(blocker, state=state, cause=cause, details=(context(wait.reason),))


def skipped_nodes(view: View, workload: DaemonSet) -> Iterator[Explanation]:
    """Explain the nodes on which a DaemonSet starts no pod. A taint is a note, because its author may not know it."""
    daemon = view.get(views.DaemonSet, workload.namespace, workload.name)
    by_reason: dict[daemonset_nodes.Verdict, list[str]] = {}
    placement = daemonset_nodes.placement(daemon) if daemon else None
    for node in view.list(Node):
        if placement and (verdict := placement.decide(node)).reason:
            by_reason.setdefault(verdict, []).append(node.name)
    for verdict, names in by_reason.items():
        is_taint = verdict.setting == "tolerations"
        text = "add a toleration" if is_taint else f"label the node, or change {verdict.setting}"
        cause = Cause("node-skipped", "node {nodes} {reason}", nodes=listed(names, 2), reason=verdict.reason)
        skip = note(
            f"skips {several(len(names), 'node')}",
            cause,
            fix_spec(f"{text}, if a pod should run there", workload),
            Field(verdict.setting),
            *([Field("spec.taints", "Node", names[0])] if is_taint else []),
        )
        yield skip if is_taint else replace(skip, grade=Grade.PAST)
