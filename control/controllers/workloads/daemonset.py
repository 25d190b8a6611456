"""DaemonSet: keeps one pod on each eligible node (`daemonset_nodes`) as nodes are added, removed, labelled or
tainted.

RollingUpdate replaces pods of older templates: with `maxUnavailable` it deletes them, at most that many at a time, and
new ones take their place; with `maxSurge` the new pod comes first, and the old one goes when that is available. An old
pod that is not available is replaced at once. With OnDelete users delete old pods themselves. Source of the rules:
k8s.io/kubernetes/pkg/controller/daemon, KEP-1591.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

from control.controllers.framework.controller import (
    Controller,
    ControllerContext,
    Enqueue,
    NamespacedName,
    enqueue_changed,
)
from control.controllers.framework.dependents import Dependents, selector_of
from control.controllers.framework.ownerreferences import claim, controlled_by
from control.controllers.workloads import revisions
from control.controllers.workloads.daemonset_nodes import Place, daemon_pod, node_of, placement
from control.controllers.workloads.pods import BURST, create_pod, delete_pod, is_available, template_of
from control.controllers.workloads.rollout import scaled
from control.views import ControllerRevision, DaemonSet, Pod
from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import NORMAL, WARNING, Failure, Plan, RecordEvent, Result, UpdateStatus
from steersman.clock import parse_time
from steersman.types import Node
from steersman.types.apps import DaemonSetStatus, RollingUpdateDaemonSet

NAME: Final = "daemonset-controller"
# A pod that its node refuses at once is not tried again at once: it stays until it reaches this age.
FAILED_POD_KEPT_S: Final = 10.0
# Each look covers all nodes, and each node's pod reports a few times as it starts. So pod changes are gathered into one
# look for this long per node. That bounds what a large cluster spends on it to a few percent of a core.
GATHER_S: Final = 0.0002


@dataclass(frozen=True, slots=True)
class View:
    """A DaemonSet with its pods, its revisions and all nodes.

    Attributes:
    daemon_set: what to keep.
    nodes: all of them.
    pods, revisions: of its namespace, those that it controls and those without a controller that its selector matches.
    same_name: whatever ControllerRevision has the name that the current template's revision would get.
    failure: why the last round's writes were refused.
    """

    daemon_set: DaemonSet
    nodes: tuple[Node, ...]
    pods: tuple[Pod, ...] = ()
    revisions: tuple[ControllerRevision, ...] = ()
    same_name: ControllerRevision | None = None
    failure: Failure | None = None


@dataclass(slots=True)
class _Node:
    """A node, and the pods that are on it or for it.

    `new` and `old` are the active pods of the present template and of older ones, oldest first.
    """

    name: str
    place: Place
    pods: list[Pod]
    new: list[Pod] = field(default_factory=list)
    old: list[Pod] = field(default_factory=list)


@dataclass(slots=True)
class _Round:
    """What one decision works on: `missing` are the nodes that get a pod, `surplus` the pods that go."""

    ds: DaemonSet
    digest: str
    nodes: list[_Node]
    available: set[str]  # uids
    now: dt.datetime
    plan: Plan
    missing: list[str] = field(default_factory=list)
    surplus: dict[str, tuple[Pod, str]] = field(default_factory=dict)  # by uid, with the reason

    def remove(self, pods: Iterable[Pod], reason: str) -> None:
        self.surplus.update({pod.uid: (pod, reason) for pod in pods if not pod.deleting})


def reconcile(view: View, now: dt.datetime) -> Result:
    """Bring every node one step further, and update the status."""
    plan, ds = Plan(), view.daemon_set
    if ds.deleting:
        return plan.result()
    history = revisions.record(ds, view.revisions, view.same_name, plan)
    pods = claim(ds, selector_of(ds), (pod for pod in view.pods if controlled_by(pod, ds) or pod.active), plan)
    available = {pod.uid for pod in pods if is_available(pod, ds.spec.min_ready_seconds, now, plan)}
    nodes, lost = _by_node(view, pods, history.hash)
    state = _Round(ds, history.hash, nodes, available, now, plan)
    surge, unavailable = _limits(state)
    state.remove(lost, "its node does not exist")
    for node in nodes:
        _keep_one(state, node, surges=surge > 0)
    if ds.spec.update_strategy.type == "RollingUpdate":
        if surge:
            _surge(state, surge)
        else:
            _replace(state, unavailable)
    _write_pods(state, view.failure)
    revisions.clean_up(ds, history, {pod.metadata.labels.get(revisions.HASH_LABEL, "") for pod in pods}, plan)
    _write_status(state, history.collisions)
    return plan.result()


def _by_node(view: View, pods: Iterable[Pod], digest: str) -> tuple[list[_Node], list[Pod]]:
    """The nodes with their pods, oldest first; and the pods that wait for a node that is gone."""
    there = placement(view.daemon_set)
    nodes = {node.name: _Node(node.name, there.of(node), []) for node in view.nodes}
    lost = []
    for pod in sorted(pods, key=lambda pod: (not pod.spec.node_name, pod.metadata.creation_timestamp, pod.name)):
        node = nodes.get(node_of(pod))
        if node is None:
            if not pod.spec.node_name:
                lost.append(pod)
            continue  # pods of a node that was deleted are left to the node controller
        node.pods.append(pod)
        if pod.active:
            (node.new if pod.metadata.labels.get(revisions.HASH_LABEL) == digest else node.old).append(pod)
    return list(nodes.values()), lost


def _limits(state: _Round) -> tuple[int, int]:
    """MaxSurge and maxUnavailable as numbers of nodes; never both 0, or nothing could ever be replaced."""
    rolling = state.ds.spec.update_strategy.rolling_update or RollingUpdateDaemonSet()
    wanted = sum(1 for node in state.nodes if node.place is Place.WANTED)
    surge = scaled(rolling.max_surge, wanted, up=True)
    return surge, max(scaled(rolling.max_unavailable, wanted, up=True), 0 if surge else 1)


# --- one pod on each node -------------------------------------------------------------------------------------------


def _keep_one(state: _Round, node: _Node, *, surges: bool) -> None:
    """Make sure that a node has a pod if it should, and no more than it may have."""
    if node.place is Place.EXCLUDED:
        state.remove(node.pods, f"node {node.name} is not eligible")
        return
    for pod in node.pods:
        if pod.finished and not pod.deleting:
            _remove_finished(state, node, pod)
    running = len(node.new) + len(node.old)
    if running == 0 and node.place is Place.WANTED and (surges or not node.pods):
        state.missing.append(node.name)
    if surges:  # one of each template may be there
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
    """A pod that ended makes room for another; one that failed at once, after a pause."""
    age = (state.now - parse_time(pod.metadata.creation_timestamp)).total_seconds()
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
    """The new and the old pod of each node that would get another, and has no surplus pods."""
    for node in state.nodes:
        if node.place is Place.WANTED and len(node.new) <= 1 and len(node.old) <= 1:
            yield next(iter(node.new), None), next(iter(node.old), None)


def _replace(state: _Round, most: int) -> None:
    """Delete old pods, so that at most `most` nodes are without an available one because of it."""
    unavailable, serving = 0, []
    for new, old in _updatable(state):
        if new is not None or old is None:
            unavailable += new is None or new.uid not in state.available
        elif old.uid in state.available:
            serving.append(old)
        else:
            state.remove((old,), "it is outdated and unavailable")
            unavailable += 1
    state.remove(serving[: max(most - unavailable, 0)], "it is outdated")


def _surge(state: _Round, most: int) -> None:
    """Create new pods beside old ones, at most `most` beside available ones."""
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
    state.missing += serving[: max(most - surging, 0)]


# --- writing --------------------------------------------------------------------------------------------------------


def _write_pods(state: _Round, failure: Failure | None) -> None:
    """Create and delete, at most BURST of each; one pod at a time while the API refuses them."""
    ds, plan = state.ds, state.plan
    refused = failure is not None and failure.verb == "create"
    template = template_of(ds.spec.template)
    for node in state.missing[: 1 if refused else BURST]:
        plan.add(create_pod(ds, daemon_pod(ds, template, state.digest, node)), f"create a pod on node {node}")
    for pod, reason in list(state.surplus.values())[:BURST]:
        plan.add(delete_pod(ds, pod), f"delete pod {pod.name}: {reason}")


def _write_status(state: _Round, collisions: int) -> None:
    ds = state.ds
    wanted = [node for node in state.nodes if node.place is Place.WANTED]
    first: Sequence[Pod] = [node.pods[0] for node in wanted if node.pods]
    available = sum(1 for pod in first if pod.uid in state.available)
    new = DaemonSetStatus(
        observed_generation=ds.metadata.generation,
        desired_number_scheduled=len(wanted),
        current_number_scheduled=len(first),
        updated_number_scheduled=sum(pod.metadata.labels.get(revisions.HASH_LABEL) == state.digest for pod in first),
        number_misscheduled=sum(1 for node in state.nodes if node.place is not Place.WANTED and node.pods),
        number_ready=sum(1 for pod in first if pod.ready),
        number_available=available,
        number_unavailable=len(wanted) - available,
        collision_count=collisions or None,
    )
    if new != ds.status:
        state.plan.add(UpdateStatus(DaemonSet, ds.name, _document(new), ds.namespace, uid=ds.uid))


def _document(status: DaemonSetStatus) -> dict[str, Any]:
    """The status as it is written: Kubernetes leaves some of its counts out when they are zero."""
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


def _place_facts(node: Node) -> tuple[Any, ...]:
    """The parts of a node that matter here: most of its changes are status updates."""
    return node.metadata.labels, node.spec.taints


class DaemonSetController(Controller[NamespacedName, View]):
    """Looks at a DaemonSet when it, one of its pods or revisions changes; at all of them when a node does."""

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

        def gathered(key: NamespacedName, cause: int, after: float = 0.0) -> None:
            enqueue(key, cause, after or len(self._nodes) * GATHER_S)

        self._pods.watch(gathered)
        self._revisions.watch(enqueue)
        self._nodes.subscribe(partial(self._node_changed, enqueue))

    def _node_changed(self, enqueue: Enqueue, old: Node | None, new: Node | None) -> None:
        if old is not None and new is not None and _place_facts(old) == _place_facts(new):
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
