"""Chooses the node that keeps a replicated volume's failover copy, and offers the class `replicated`.

The scheduler's filters say where the volume's pods could run. A copy then stays on its node, even if that is busy,
cordoned or off, because the node may return with it. It goes elsewhere only if the node was deleted,
or had no room for a first copy.

An adopted orphan has the path of the volume that it came from. A node stores copies by path, so such *twins* never share
a node for their copies. If they have chosen one at the same time, the twin with the greater name leaves.
"""

from __future__ import annotations

import datetime as dt
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from msgspec.structs import replace

from steersman._reconciliation.intents import NOTHING, Create, Failure, Patch, Plan, Result
from steersman.types import Node
from steersman.types.storage import PersistentVolume, StorageClass
from steersman_common.volumes import failover, local
from steersman_common.volumes.trash import TrashedVolume
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue
from steersman_control.scheduler import filters
from steersman_control.scheduler.decide import FilterCache, Profile, passing
from steersman_control.scheduler.nodes import NodeTable
from steersman_control.scheduler.plugin import Filter
from steersman_control.scheduler.pod import claims_of, pod_info
from steersman_control.views.kinds import Pod

NAME: Final = "failover-copy-controller"
CLASS_KEY: Final = ""  # any other key is a volume's name
RETRY_S: Final = 30.0  # for a volume without a node, whose pod may change
NODE_FILTERS: Final = tuple(rule for rule in filters.DEFAULT if rule.static)  # selectors, taints and cordons
# These depend on the other pods, which come and go. So they only rank the nodes.
POD_FILTERS: Final = (
    filters.node_ports.FILTER,
    filters.node_resources_fit.FILTER,
    filters.pod_topology_spread.FILTER,
    filters.inter_pod_affinity.FILTER,
)


@dataclass(frozen=True, slots=True)
class View:
    """A replicated volume with the pods that use it, or None to create the class. `loads` counts each node's copies."""

    volume: PersistentVolume | None
    nodes: Sequence[Node] = ()
    pods: Sequence[Pod] = ()
    loads: Mapping[str, int] = field(default_factory=dict)
    twins: Sequence[PersistentVolume] = ()
    trashed_on: Sequence[str] = ()  # the nodes whose trash has data at the volume's path
    other_pods: Sequence[Pod] = ()


def _supports(node: Node) -> bool:
    return failover.FEATURE in node.status.declared_features


def _feasible(view: View, rules: Sequence[Filter]) -> set[str]:
    """Return the nodes that these filters allow for all pods of the volume. Without pods, a node must have no taint."""
    table = NodeTable()
    for node in view.nodes:
        table.set_node(node)
    own = {pod.uid for pod in view.pods}
    if not all(rule.static for rule in rules):
        for pod in view.other_pods:
            if pod.spec.node_name in table.rows and not pod.finished and pod.uid not in own:
                table.place(pod_info(pod), pod.spec.node_name)
    names = set(table.rows)
    for pod in view.pods or [Pod()]:
        unplaced = pod_info(replace(pod, spec=replace(pod.spec, node_name="")))
        feasible, _ = passing(table, unplaced, Profile(filters=tuple(rules)), FilterCache())
        names &= set(table.named(feasible))
    return names


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001
    """Give a volume with data a node for its failover copy."""
    volume, plan = view.volume, Plan()
    if volume is None:
        plan.add(Create(failover.storage_class()), "all nodes support replicated volumes")
        return plan.result()
    annotations, present = volume.metadata.annotations, failover.node_of(volume)
    is_busy = volume.deleting or not annotations.keys().isdisjoint((local.MOVING_TO, failover.PROMOTE))
    if is_busy or local.LAYOUT not in annotations or annotations.get(local.PROBLEM) == local.DATA_MISSING:
        return NOTHING
    must_leave = any(failover.node_of(twin) == present and twin.name < volume.name for twin in view.twins)
    may_stay = not must_leave and any(node.name == present for node in view.nodes)
    if may_stay and f". {present} {failover.NO_ROOM}" not in annotations.get(failover.PROBLEM, ""):
        return NOTHING
    allowed = _feasible(view, NODE_FILTERS)
    candidates = [
        node.name
        for node in view.nodes
        if node.name not in (present, local.node_of(volume), *map(failover.node_of, view.twins))
        and node.ready
        and _supports(node)
        and node.name in allowed
    ]
    occupied = {*map(local.node_of, view.twins), *view.trashed_on}  # a copy is not promoted beside that data
    if may_stay:  # try the nodes in turn
        candidates = [name for name in candidates if name not in occupied] or candidates
        chosen = min(candidates, key=lambda name: (name < present, name), default=present)
    else:
        free = _feasible(view, (*NODE_FILTERS, *POD_FILTERS)) if len(candidates) > 1 else set()
        ranks = {name: (name in occupied, name not in free, view.loads.get(name, 0), name) for name in candidates}
        chosen = min(candidates, key=ranks.__getitem__, default="")
    if chosen != annotations.get(failover.NODE, ""):
        problem = failover.unconfirmed_message(chosen, failover.lack_of_room(volume)) if chosen else None
        patch = {"metadata": {"annotations": {failover.NODE: chosen or None, failover.PROBLEM: problem}}}
        plan.add(
            Patch.of(volume, patch, if_unchanged=True), f"{volume.name} gets a failover copy on {chosen or 'no node'}"
        )
    if not candidates:
        plan.again(RETRY_S)
    return plan.result()


def _relevant(node: Node | None) -> object:
    return node and (node.ready, _supports(node), node.spec.unschedulable, node.spec.taints, node.metadata.labels)


class FailoverCopyController(Controller[str, View]):
    """Reconciles a replicated volume when it or a node changes. The class is offered at most once by each leader."""

    name = NAME
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._volumes = context.cache(PersistentVolume)
        self._classes = context.cache(StorageClass)
        self._nodes = context.cache(Node)
        self._pods = context.cache(Pod)
        self._trash = context.cache(TrashedVolume)
        self._replicated: set[str] = set()
        self._has_seen_class = False

    def watch(self, enqueue: Enqueue) -> None:
        def volume_changed(old: PersistentVolume | None, new: PersistentVolume | None) -> None:
            if new is not None and failover.is_replicated(new):
                self._replicated.add(new.name)
                for volume in (new, *self._twins(new)):
                    enqueue(volume.name, self._volumes.change_revision)
            elif old is not None:
                self._replicated.discard(old.name)

        def class_changed(_old: StorageClass | None, new: StorageClass | None) -> None:
            self._has_seen_class |= new is not None and new.name == failover.CLASS

        def node_changed(old: Node | None, new: Node | None) -> None:
            if _relevant(old) == _relevant(new):
                return
            if not self._has_seen_class and (new is None or _supports(new)):
                enqueue(CLASS_KEY, self._nodes.change_revision)
            for name in self._replicated:
                enqueue(name, self._nodes.change_revision)

        self._volumes.subscribe(volume_changed)
        self._classes.subscribe(class_changed)
        self._nodes.subscribe(node_changed)

    def _twins(self, volume: PersistentVolume) -> list[PersistentVolume]:
        others = (self._volumes.get("", name) for name in self._replicated - {volume.name})
        return [other for other in others if other is not None and other.spec.local == volume.spec.local]

    async def observe(self, key: str, failure: Failure | None) -> View | None:  # noqa: ARG002
        nodes = self._nodes.list()
        if key == CLASS_KEY:
            is_due = not self._has_seen_class and self._classes.get("", failover.CLASS) is None
            return View(None) if is_due and nodes and all(map(_supports, nodes)) else None
        volume = self._volumes.get("", key)
        if volume is None or not failover.is_replicated(volume):
            return None
        claim = volume.spec.claim_ref
        pods = [
            pod
            for pod in (self._pods.list(claim.namespace) if claim else ())
            if claim and not pod.finished and any(used.name == claim.name for used in claims_of(pod))
        ]
        trashed_on = [each.spec.node for each in self._trash.list() if each.volume.spec.local == volume.spec.local]
        loads = Counter(map(failover.node_of, self._volumes.list()))
        return View(volume, nodes, pods, loads, self._twins(volume), trashed_on, self._pods.list())
