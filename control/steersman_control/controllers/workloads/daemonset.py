"""The DaemonSet controller, which keeps one pod on each eligible node (see `daemonset_nodes`).

RollingUpdate replaces the pods of older templates. With `maxUnavailable`, it deletes up to that many old pods and then
creates their replacements. With `maxSurge`, it creates the new pod first, and deletes the old pod when the new one is
available. An unavailable old pod is replaced at once. With OnDelete, users delete old pods themselves.

Source of the rules: k8s.io/kubernetes/pkg/controller/daemon, KEP-1591.

Deliberate differences from Kubernetes:

- Adopted pods are compared by their template, not by `pod-template-generation`. So a DaemonSet that is recreated with
  another template after `--cascade=orphan` rolls it out.
- A failed pod is replaced when it is 10 seconds old, not after a delay of up to 15 minutes. So the daemon returns soon
  after its node recovers.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import NORMAL, WARNING, Failure, Plan, RecordEvent, Result, UpdateStatus
from steersman._wallclock import elapsed_s
from steersman.types import Node
from steersman.types.apps import DaemonSetStatus, RollingUpdateDaemonSet
from steersman_common.pods import stopping
from steersman_common.wellknown import CONTROLLER_REVISION_HASH
from steersman_control.controllers.framework.controller import (
    Controller,
    ControllerContext,
    Enqueue,
    NamespacedName,
    enqueue_changed,
)
from steersman_control.controllers.framework.dependents import Dependents, selector_of
from steersman_control.controllers.framework.ownerreferences import claim, controlled_by
from steersman_control.controllers.workloads import revisions, waits
from steersman_control.controllers.workloads.daemonset_nodes import Eligibility, daemon_pod, node_of, placement
from steersman_control.controllers.workloads.pods import BURST, create_pod, delete_pod, is_available, template_of
from steersman_control.controllers.workloads.rollout import scaled
from steersman_control.views.kinds import ControllerRevision, DaemonSet, Pod

NAME: Final = "daemonset-controller"
# A failed pod is kept until it reaches this age, so that a node that rejects the pod causes no hot loop.
FAILED_POD_KEPT_S: Final = 10.0
# Each reconcile covers all nodes, and each starting pod updates its status several times. Pod changes are therefore
# batched for this long per node, which limits the cost in a large cluster to a few percent of a core.
BATCH_DELAY_PER_NODE_S: Final = 0.0002


@dataclass(frozen=True, slots=True)
class View:
    """A DaemonSet with its pods, its revisions and all nodes.

    Attributes:
        pods, revisions: the objects that it controls, and matching ones in its namespace that have no controller.
        same_name: the ControllerRevision, if any, that already has the name for the current template.
        failure: why a write of the previous reconcile failed.
    """

    daemon_set: DaemonSet
    nodes: tuple[Node, ...]
    pods: tuple[Pod, ...] = ()
    revisions: tuple[ControllerRevision, ...] = ()
    same_name: ControllerRevision | None = None
    failure: Failure | None = None


@dataclass(slots=True)
class _Node:
    """A node, and the pods that are bound or pinned to it.

    `new` holds the active pods of the current template, and `old` those of older templates, oldest first.
    """

    name: str
    eligibility: Eligibility
    pods: list[Pod]
    new: list[Pod] = field(default_factory=list)
    old: list[Pod] = field(default_factory=list)


@dataclass(slots=True)
class _Round:
    """The working state of one reconcile. `missing` lists nodes that need a pod, and `surplus` the pods to delete."""

    ds: DaemonSet
    digest: str
    nodes: list[_Node]
    available: set[str]  # the UIDs of the available pods
    now: dt.datetime
    plan: Plan
    missing: list[str] = field(default_factory=list)
    surplus: dict[str, tuple[Pod, str]] = field(default_factory=dict)  # by uid, with the reason

    def remove(self, pods: Iterable[Pod], reason: str) -> None:
        self.surplus.update({pod.uid: (pod, reason) for pod in pods if not pod.deleting})


def reconcile(view: View, now: dt.datetime) -> Result:
    """Create, delete and update the nodes' pods, and write the status."""
    return decide(view, now).result


def decide(view: View, now: dt.datetime) -> waits.Decision:
    """Reconcile, and also return what an update waits for."""
    plan, ds = Plan(), view.daemon_set
    if ds.deleting:
        return waits.Decision(plan.result())
    history = revisions.record(ds, view.revisions, view.same_name, plan)
    pods = claim(ds, selector_of(ds), (pod for pod in view.pods if controlled_by(pod, ds) or pod.active), plan)
    available = {pod.uid for pod in pods if is_available(pod, ds.spec.min_ready_seconds, now, plan)}
    nodes, stranded = _by_node(view, pods, history.hash)
    state = _Round(ds, history.hash, nodes, available, now, plan)
    surge, unavailable = _limits(state)
    state.remove(stranded, "its node does not exist")
    for node in nodes:
        _sync_node(state, node, surges=surge > 0)
    if ds.spec.update_strategy.type == "RollingUpdate":
        if surge:
            _surge(state, surge)
        else:
            _replace(state, unavailable)
    _write_pods(state, view.failure)
    revisions.clean_up(ds, history, {pod.metadata.labels.get(CONTROLLER_REVISION_HASH, "") for pod in pods}, plan)
    _write_status(state, history.collisions)
    return waits.Decision(plan.result(), _wait(state))


def _wait(state: _Round) -> waits.Wait | None:
    """Return why this round replaces none of the old pods that are left."""
    old = [pod for node in state.nodes for pod in node.old]
    if not old or state.missing or state.surplus:
        return None
    if state.ds.spec.update_strategy.type != "RollingUpdate":
        return waits.on_delete(old[0].name)
    pods = (pod for node in state.nodes for pod in node.pods)
    pod = next((pod for pod in pods if pod.deleting or pod.uid not in state.available), None)
    if pod is None:
        return None
    if pod.ready and not pod.deleting:
        return waits.min_ready(state.ds.spec.min_ready_seconds, pod.name)
    reason = f"the update continues only when node {node_of(pod)} has an available pod"
    return waits.Wait(reason, "updateStrategy.rollingUpdate", pod.name)


def _by_node(view: View, pods: Iterable[Pod], digest: str) -> tuple[list[_Node], list[Pod]]:
    """Group the pods by node, oldest first. Also return the unscheduled pods whose node no longer exists."""
    constraints = placement(view.daemon_set)
    nodes = {node.name: _Node(node.name, constraints.decide(node).eligibility, []) for node in view.nodes}
    stranded = []
    for pod in sorted(pods, key=lambda pod: (not pod.spec.node_name, pod.metadata.creation_timestamp, pod.name)):
        if pod.finished and pod.deleting:
            continue  # only a finalizer keeps it
        node = nodes.get(node_of(pod))
        if node is None:
            if not pod.spec.node_name:
                stranded.append(pod)
            continue  # pods of a node that was deleted are left to the node controller
        node.pods.append(pod)
        if pod.active:
            (node.new if pod.metadata.labels.get(CONTROLLER_REVISION_HASH) == digest else node.old).append(pod)
    return list(nodes.values()), stranded


def _limits(state: _Round) -> tuple[int, int]:
    """Return maxSurge and maxUnavailable as node counts. They are never both 0, which would block the rollout."""
    rolling = state.ds.spec.update_strategy.rolling_update or RollingUpdateDaemonSet()
    eligible = sum(1 for node in state.nodes if node.eligibility is Eligibility.ELIGIBLE)
    surge = scaled(rolling.max_surge, eligible, up=True)
    return surge, max(scaled(rolling.max_unavailable, eligible, up=True), 0 if surge else 1)


# --- one pod on each node -------------------------------------------------------------------------------------------


def _sync_node(state: _Round, node: _Node, *, surges: bool) -> None:
    """Plan a pod for an eligible node that has none, and the deletion of surplus pods."""
    if node.eligibility is Eligibility.EXCLUDED:
        state.remove(node.pods, f"node {node.name} is not eligible")
        return
    for pod in node.pods:
        if pod.finished and not pod.deleting:
            _remove_finished(state, node, pod)
    running = len(node.new) + len(node.old)
    if running == 0 and node.eligibility is Eligibility.ELIGIBLE and (surges or not node.pods):
        state.missing.append(node.name)
    if surges:  # a node may have one old pod and one new pod
        state.remove((*node.new[1:], *node.old[1:]), f"node {node.name} has another pod with the same template")
        if node.new and node.old and (not node.old[0].ready or node.new[0].uid in state.available):
            state.remove(node.old[:1], "an updated pod has replaced it")
    elif running > 1:
        first = min((*node.new, *node.old), key=node.pods.index)
        state.remove(
            (pod for pod in node.pods if pod.active and pod is not first),
            f"node {node.name} has another pod of this DaemonSet",
        )


def _remove_finished(state: _Round, node: _Node, pod: Pod) -> None:
    """Delete a finished pod, so that it is replaced. Wait if it failed right after its creation."""
    age = elapsed_s(pod.metadata.creation_timestamp, state.now)
    failed = pod.status.phase == "Failed"
    if failed and age < FAILED_POD_KEPT_S:
        state.plan.again(FAILED_POD_KEPT_S - age)
        return
    phase, verb = pod.status.phase.lower(), "kill" if failed else "delete"
    message = f"Found {phase} daemon pod {pod.key} on node {node.name}, will try to {verb} it"
    event = RecordEvent(reference(state.ds), WARNING if failed else NORMAL, f"{pod.status.phase}DaemonPod", message)
    state.plan.add(event)
    state.remove((pod,), f"it has {phase}")


# --- rolling update -------------------------------------------------------------------------------------------------


def _updatable(state: _Round) -> Iterable[tuple[Pod | None, Pod | None]]:
    """Yield the new and the old pod of each eligible node that has no duplicate pods."""
    for node in state.nodes:
        if node.eligibility is Eligibility.ELIGIBLE and len(node.new) <= 1 and len(node.old) <= 1:
            yield next(iter(node.new), None), next(iter(node.old), None)


def _replace(state: _Round, limit: int) -> None:
    """Delete old pods, leaving at most `limit` nodes without an available pod."""
    unavailable, serving = 0, []
    for new, old in _updatable(state):
        if new is not None or old is None:
            unavailable += new is None or new.uid not in state.available
        elif old.uid in state.available:
            serving.append(old)
        else:
            state.remove((old,), "it is outdated and unavailable")
            unavailable += 1
    state.remove(serving[: max(limit - unavailable, 0)], "it is outdated")


def _surge(state: _Round, limit: int) -> None:
    """Create new pods beside old ones. At most `limit` nodes surge while their old pod is available."""
    surging, serving = 0, []
    for new, old in _updatable(state):
        if old is None:
            continue
        node = node_of(old)
        if new is not None:
            surging += new.uid not in state.available
        elif old.uid in state.available:
            serving.append(node)
        else:
            state.missing.append(node)
    state.missing += serving[: max(limit - surging, 0)]


# --- writing --------------------------------------------------------------------------------------------------------


def _write_pods(state: _Round, failure: Failure | None) -> None:
    """Create and delete up to BURST pods each. After a rejected creation, try only one pod."""
    ds, plan = state.ds, state.plan
    refused = failure is not None and failure.verb == "create"
    template = template_of(ds.spec.template)
    missing = [] if stopping.is_workload_stopped(ds.metadata.annotations) else state.missing
    for node in missing[: 1 if refused else BURST]:
        plan.add(create_pod(ds, daemon_pod(ds, template, state.digest, node)), f"create a pod on node {node}")
    for pod, reason in list(state.surplus.values())[:BURST]:
        plan.add(delete_pod(ds, pod), f"delete pod {pod.name}: {reason}")


def _write_status(state: _Round, collisions: int) -> None:
    ds = state.ds
    eligible = [node for node in state.nodes if node.eligibility is Eligibility.ELIGIBLE]
    oldest_pods: Sequence[Pod] = [node.pods[0] for node in eligible if node.pods]
    available = sum(1 for pod in oldest_pods if pod.uid in state.available)
    new = DaemonSetStatus(
        observed_generation=ds.metadata.generation,
        desired_number_scheduled=len(eligible),
        current_number_scheduled=len(oldest_pods),
        updated_number_scheduled=sum(
            pod.metadata.labels.get(CONTROLLER_REVISION_HASH) == state.digest for pod in oldest_pods
        ),
        number_misscheduled=sum(
            1 for node in state.nodes if node.eligibility is not Eligibility.ELIGIBLE and node.pods
        ),
        number_ready=sum(1 for pod in oldest_pods if pod.ready),
        number_available=available,
        number_unavailable=len(eligible) - available,
        collision_count=collisions or None,
    )
    if new != ds.status:
        state.plan.add(UpdateStatus.of(ds, _document(new)))


def _document(status: DaemonSetStatus) -> dict[str, Any]:
    """Serialize the status. As in Kubernetes, some counts are omitted when they are zero."""
    return {
        "observedGeneration": status.observed_generation,
        "desiredNumberScheduled": status.desired_number_scheduled,
        "currentNumberScheduled": status.current_number_scheduled,
        "numberMisscheduled": status.number_misscheduled,
        "numberReady": status.number_ready,
        "updatedNumberScheduled": status.updated_number_scheduled or None,
        "numberAvailable": status.number_available or None,
        "numberUnavailable": status.number_unavailable or None,
        "collisionCount": status.collision_count,
    }


def _eligibility_fields(node: Node) -> tuple[Any, ...]:
    """Return the node fields that affect eligibility, so that status updates can be ignored."""
    return node.metadata.labels, node.spec.taints


class DaemonSetController(Controller[NamespacedName, View]):
    """Reconciles a DaemonSet when it, its pods or its revisions change, and all DaemonSets when a node changes."""

    name = NAME
    subject = "DaemonSet"
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._sets = context.cache(DaemonSet)
        self._nodes = context.cache(Node)
        self._pods = Dependents(context, Pod, self._sets)
        self._revisions = Dependents(context, ControllerRevision, self._sets)

    def watch(self, enqueue: Enqueue) -> None:
        enqueue_changed(self._sets, enqueue)

        def enqueue_batched(key: NamespacedName, cause: int, after: float = 0.0) -> None:
            enqueue(key, cause, after or len(self._nodes) * BATCH_DELAY_PER_NODE_S)

        self._pods.watch(enqueue_batched)
        self._revisions.watch(enqueue)
        self._nodes.subscribe(partial(self._node_changed, enqueue))

    def _node_changed(self, enqueue: Enqueue, old: Node | None, new: Node | None) -> None:
        if old is not None and new is not None and _eligibility_fields(old) == _eligibility_fields(new):
            return
        for ds in self._sets.list():
            enqueue((ds.namespace, ds.name), self._nodes.change_revision)

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:
        ds = self._sets.get(*key)
        if ds is None:
            return None
        same_name = self._revisions.cache.get(ds.namespace, revisions.revision_name(ds))
        nodes = tuple(sorted(self._nodes.list(), key=lambda node: node.name))
        return View(ds, nodes, self._pods.of(ds), self._revisions.of(ds), same_name, failure)
