"""Detects lost nodes, taints them, and has their pods replaced.

Heartbeats are kept in the leader's memory. A node is silent when its last heartbeat is older than its lease plus a
margin. A new leader has no heartbeats yet. It counts from the start of its term plus one second per hundred nodes, or
from the node's creation if that is later.

A silent node's Ready condition becomes Unknown, its pods become unready, and it gets the taint `unreachable`.
`tainteviction` decides which pods are replaced, and when.

A silent node may still run its pods. If many nodes are silent at once, the control plane's network is the likely fault,
so evictions slow down or stop (`nodezones`). If all nodes are silent, pods also keep their readiness, so that Services
keep their endpoints. In both cases, pods that remain on a silent node get the `status.reason` NodeNotReady.

The agent writes the Ready and pressure conditions, and this controller writes them only while the node is silent. The
`node.kubernetes.io/*` taints for these conditions and for `spec.unschedulable` are written only by this controller.
When a node returns and reports its status, the taints are updated to match.
"""

from __future__ import annotations

import datetime as dt
import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Protocol

import msgspec

from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import NORMAL, WARNING, Failure, Patch, Plan, RecordEvent, Result
from steersman._wallclock import elapsed_s, is_future
from steersman.clock import rfc3339
from steersman.types import Node
from steersman.types.core import Taint
from steersman.types.meta import Condition
from steersman_common.annotations import AGENT_RESTARTED_AT, fenced_by_lease
from steersman_common.notfound import or_none
from steersman_common.pods import failover
from steersman_common.wellknown import (
    DISK_PRESSURE_TAINT,
    MEMORY_PRESSURE_TAINT,
    NETWORK_UNAVAILABLE_TAINT,
    NODE_NOT_READY,
    NOT_READY_TAINT,
    PID_PRESSURE_TAINT,
    UNREACHABLE_TAINT,
    UNSCHEDULABLE_TAINT,
)
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue
from steersman_control.controllers.nodes import tainteviction
from steersman_control.controllers.nodes.nodezones import Zones
from steersman_control.controllers.nodes.podowners import PodOwners
from steersman_control.scheduler.taints import NO_EXECUTE, NO_SCHEDULE
from steersman_control.views.kinds import Pod

NAME = "node-controller"
LEASE_S = 8.0
# Added to the lease to cover heartbeat latency and clock drift. It delays failover by the same time.
MARGIN_S = 2.0
# The delay before a lost node's pods get a `status.reason`. Most are superseded by then, which saves the write.
UNKNOWN_AFTER_S = 10.0
CHECK_SLACK_S = 0.05  # check just after the lease ends, not just before
RECHECK_S = 5.0  # between checks while evictions are paused because too many nodes are silent
RESTART_S = 300.0  # how long an announced restart of the agent delays evictions: Kubernetes' default toleration
AGENT_CONDITIONS = ("Ready", "MemoryPressure", "DiskPressure", "PIDPressure")
CONDITION_TAINTS = {  # condition type -> taint when it is True
    "MemoryPressure": MEMORY_PRESSURE_TAINT,
    "DiskPressure": DISK_PRESSURE_TAINT,
    "PIDPressure": PID_PRESSURE_TAINT,
    "NetworkUnavailable": NETWORK_UNAVAILABLE_TAINT,
}
MANAGED_TAINTS = frozenset((NOT_READY_TAINT, UNREACHABLE_TAINT, UNSCHEDULABLE_TAINT, *CONDITION_TAINTS.values()))
REUNION_S = 0.01  # extra time per node for all agents to reconnect to a new leader
HEARTBEATS_PER_S = 100.0  # the rate that a leader handles cheaply
HEARTBEATS_PER_LEASE = 4  # the minimum, for any cluster size


def heartbeat_period(nodes: int, lease_s: float, shortest_s: float = 1.0) -> float:
    """Return the seconds between a node's heartbeats. The period grows with the cluster, as far as the lease allows."""
    return max(shortest_s, min(nodes / HEARTBEATS_PER_S, lease_s / HEARTBEATS_PER_LEASE))


class Heartbeats(Protocol):
    """The heartbeats that the session service has received."""

    def last(self, node_name: str) -> float | None:
        """Return the monotonic time of a node's last heartbeat, or None if this leader has received none."""
        ...

    @property
    def deaf(self) -> bool:
        """Whether the leader has recently received no heartbeat from any node."""
        ...


@dataclass(frozen=True, slots=True)
class View:
    """A node, its pods and the age of its last heartbeat.

    Attributes:
        node: None if pods are bound to a node that does not exist.
        pods: the pods that are bound to the node.
        silence: the seconds since the last heartbeat, or since this leader's term began.
        lease: how long the agent may run lease-fenced pods after its last acknowledged heartbeat, in seconds.
        missing: the seconds since the controller noticed that the node does not exist.
        turn: the seconds until the rate limit allows evictions from the node. Infinite while evictions are paused.
        deaf: the leader receives no heartbeats from any node.
        exclusive: the UIDs of pods with a volume that only one node at a time may use.
        attached: the UIDs of pods that would stay, but are evicted so that a storage driver can move their volumes.
        replaceable: the UIDs of pods with the default toleration that may run twice.
        waiting: the other pods whose eviction is delayed, by UID, with the reason why they get no early replacement.
    """

    name: str
    node: Node | None
    pods: tuple[Pod, ...]
    silence: float
    lease: float
    missing: float = 0.0
    turn: float = 0.0
    deaf: bool = False
    exclusive: frozenset[str] = frozenset()
    attached: frozenset[str] = frozenset()
    replaceable: frozenset[str] = frozenset()
    waiting: Mapping[str, str] = field(default_factory=dict)

    @property
    def grace(self) -> float:
        """How long a node may be silent."""
        return self.lease + MARGIN_S

    @property
    def silent(self) -> bool:
        return self.silence >= self.grace


def reconcile(view: View, now: dt.datetime) -> Result:
    """Update a node's conditions and taints, and evict its pods as needed."""
    plan = Plan()
    if view.node is None:
        _remove_stranded(view, plan)
        return plan.result()
    status = _ready_status(view.node)
    lost = view.silent and status != "Unknown"
    if not view.silent:
        plan.again(view.grace - view.silence + CHECK_SLACK_S)
    # Patch the taints first, because that patch requires the observed resourceVersion.
    taints = _sync_taints(view, view.node, "Unknown" if lost else status, now, plan)
    if lost:
        _mark_unknown(view, now, plan)
    if not view.silent:
        # If the node has just returned, wait: its next status report removes the `unreachable` taint.
        if not any(taint.key == UNREACHABLE_TAINT for taint in taints):
            pods = [pod for pod in view.pods if status == "True" or not pod.finished]
            tainteviction.evict(pods, taints, view.name, now, plan)
        return plan.result()
    if not view.deaf:
        _mark_pods_unready(view, now, plan)
    _replace_pods(view, taints, now, plan)
    _mark_pods_unknown(view, plan)
    return plan.result()


def _ready_status(node: Node) -> str:
    condition = node.condition("Ready")
    return condition.status if condition is not None else "False"


def _mark_unknown(view: View, now: dt.datetime, plan: Plan) -> None:
    node = view.node
    assert node is not None
    timestamp = rfc3339(now)
    conditions = []
    for kind in AGENT_CONDITIONS:
        old = node.condition(kind)
        if old is not None:
            reason, message = "NodeStatusUnknown", "Kubelet stopped posting node status."
        else:
            reason, message = "NodeStatusNeverUpdated", "Kubelet never posted node status."
        conditions.append(
            Condition(
                type=kind,
                status="Unknown",
                reason=reason,
                message=message,
                last_transition_time=timestamp,
                last_heartbeat_time=old.last_heartbeat_time if old is not None else "",
            ).to_dict()
        )
    plan.add(
        Patch.of(
            node,
            {"status": {"conditions": conditions}},
            format="strategic",
            subresource="status",
            done=RecordEvent(reference(node), NORMAL, "NodeNotReady", f"Node {node.name} status is now: NodeNotReady"),
        ),
        f"node {node.name} is lost: no heartbeat for {view.silence:.1f} s, its lease is {view.lease:g} s",
    )


def _sync_taints(view: View, node: Node, ready: str, now: dt.datetime, plan: Plan) -> tuple[Taint, ...]:
    """Update the managed taints to match the node's conditions, and return all resulting taints.

    The NoExecute taint is added only when the eviction rate limit allows it, and not during an announced restart of the
    agent. Users' NoExecute taints get a `timeAdded` if they have none, because tolerationSeconds counts from it.
    """
    existing = {(taint.key, taint.effect) for taint in node.spec.taints}
    desired: list[tuple[str, str]] = []
    paused = ""  # why evictions wait
    if ready in ("Unknown", "False"):
        key = UNREACHABLE_TAINT if ready == "Unknown" else NOT_READY_TAINT
        desired.append((key, NO_SCHEDULE))
        restart_s = restart_remaining_s(node, now)
        if view.turn == math.inf:
            paused = "so many nodes are not ready that the control plane's own network may be at fault"
        elif restart_s > 0:
            paused = f"its agent has {restart_s:.0f} s more to restart, because of the annotation {AGENT_RESTARTED_AT}"
        delay_s = max(view.turn, restart_s)
        had_its_turn = (key, NO_EXECUTE) in existing and not paused  # under an earlier leader
        if delay_s <= 0 or had_its_turn:
            desired.append((key, NO_EXECUTE))
        else:
            plan.again(min(delay_s, RECHECK_S))
    if node.spec.unschedulable:
        desired.append((UNSCHEDULABLE_TAINT, NO_SCHEDULE))
    for kind, key in CONDITION_TAINTS.items():
        condition = node.condition(kind)
        if condition is not None and condition.status == "True":
            desired.append((key, NO_SCHEDULE))
    retained = [
        taint for taint in node.spec.taints if taint.key not in MANAGED_TAINTS or (taint.key, taint.effect) in desired
    ]
    timestamped = [
        msgspec.structs.replace(taint, time_added=_rounded_up(now))
        if taint.effect == NO_EXECUTE and (not taint.time_added or is_future(taint.time_added, now))
        else taint
        for taint in retained
    ]
    added = [
        Taint(key=key, effect=effect, time_added=_rounded_up(now))
        for key, effect in desired
        if (key, effect) not in existing
    ]
    taints = (*timestamped, *added)
    if taints == node.spec.taints:
        return taints
    removed = [taint for taint in node.spec.taints if taint not in retained]
    if paused and (added or removed):
        message = f"Pods on node {node.name} are not evicted: {paused}"
        plan.add(RecordEvent(reference(node), WARNING, "NodeEvictionPaused", message))
    changes = [f"+{t.key}:{t.effect}" for t in added] + [f"-{t.key}:{t.effect}" for t in removed]
    plan.add(
        Patch.of(node, {"spec": {"taints": [taint.to_dict() for taint in taints]}}, if_unchanged=True),
        f"taints of node {node.name}: {' '.join(changes)}",
    )
    return taints


def restart_remaining_s(node: Node, now: dt.datetime) -> float:
    """Return how much longer an announced restart of the node's agent may take. It is not positive if there is none."""
    try:
        return RESTART_S - elapsed_s(node.metadata.annotations.get(AGENT_RESTARTED_AT, ""), now)
    except (ValueError, TypeError):  # not a time, or one without a zone
        return 0.0


def _rounded_up(now: dt.datetime) -> str:
    """The next whole second: times are written in seconds, and an eviction must not come early."""
    return rfc3339(now if now.microsecond == 0 else now + dt.timedelta(seconds=1))


def _mark_pods_unready(view: View, now: dt.datetime, plan: Plan) -> None:
    """Mark the pods as unready, because their health is unknown. The message says if a pod will not be replaced."""
    timestamp = rfc3339(now)
    for pod in view.pods:
        before = pod.condition("Ready")
        if pod.finished or (before is not None and before.reason == NODE_NOT_READY):
            continue
        message = f"Node {view.name} has stopped sending heartbeats."
        if pod.uid in view.attached:
            message += (
                " The pod may still be running there. It becomes Terminating when its toleration ends, by default after "
                f"{failover.WAIT_S} seconds. Its volumes stay attached until the node returns, their storage driver "
                f"moves them, or the node gets the taint {tainteviction.OUT_OF_SERVICE}."
            )
        elif tainteviction.stays_on_a_lost_node(pod, exclusive=pod.uid in view.exclusive) and not fenced_by_lease(pod):
            message += (
                " The pod may still be running there. It is not replaced until the node returns, the pod is deleted "
                f"with --force, or the node gets the taint {tainteviction.OUT_OF_SERVICE}."
            )
        elif pod.uid in view.waiting:
            message += (
                f" The pod may still be running there. It is evicted only after {failover.WAIT_S} seconds, because "
                f"{view.waiting[pod.uid]}."
            )
        condition = Condition(
            type="Ready", status="False", reason=NODE_NOT_READY, message=message, last_transition_time=timestamp
        )
        event = RecordEvent(reference(pod), WARNING, NODE_NOT_READY, f"Node is not ready: {message}")
        plan.add(
            tainteviction.with_condition(pod, condition, event),
            f"mark pod {pod.key} as not ready: node {view.name} is not ready",
        )


def _mark_pods_unknown(view: View, plan: Plan) -> None:
    """Give the pods a `status.reason`, which `get pods` prints instead of Running. The agent's next report removes it.

    This does not affect Services, so it is also done while no node is heard from.
    """
    pods = [pod for pod in view.pods if not pod.finished and not pod.deleting and not pod.status.reason]
    if pods and view.silence < view.grace + UNKNOWN_AFTER_S:
        plan.again(view.grace + UNKNOWN_AFTER_S - view.silence + CHECK_SLACK_S)
        return
    status = {"reason": NODE_NOT_READY, "message": f"Node {view.name} is not reporting, so the pod's state is unknown."}
    for pod in pods:
        # Only if unchanged: the agent may be back, and its report must win.
        plan.add(
            Patch.of(pod, {"status": status}, subresource="status", if_unchanged=True),
            f"the state of pod {pod.key} is unknown: node {view.name} is not reporting",
        )


def _replace_pods(view: View, taints: tuple[Taint, ...], now: dt.datetime, plan: Plan) -> None:
    """Have the pods of a silent node replaced, where that is safe without the node's confirmation."""
    evictable = []
    delayed = {*view.replaceable, *view.waiting}
    for pod in view.pods:
        fenced_after_s = tainteviction.fence_over(pod, view.grace)
        if tainteviction.out_of_service(pod, taints):
            tainteviction.remove(pod, plan, f"node {view.name} is out of service")
        elif pod.finished and not pod.deleting:
            continue
        elif view.silence >= fenced_after_s:
            tainteviction.remove(
                pod, plan, f"the lease of node {view.name} has expired, so the node has stopped the pod"
            )
        elif fenced_after_s < math.inf:
            plan.again(fenced_after_s - view.silence)
        elif pod.uid in view.attached:
            evictable.append(pod)
            if tainteviction.has_default_toleration(pod):
                delayed.add(pod.uid)
        elif not tainteviction.stays_on_a_lost_node(pod, exclusive=pod.uid in view.exclusive):
            evictable.append(pod)
            if pod.uid in view.replaceable:
                tainteviction.supersede(pod, taints, now, plan)
    tainteviction.evict(evictable, taints, view.name, now, plan, delayed, view.attached)


def _remove_stranded(view: View, plan: Plan) -> None:
    """Delete the pods of a deleted node, after the same delay as on a lost node."""
    for pod in view.pods:
        seconds = tainteviction.tolerated(pod)
        wait = 0.0 if pod.finished else view.grace + (seconds if seconds < math.inf else 0.0)
        if view.missing < wait:
            plan.again(wait - view.missing)
            continue
        tainteviction.remove(pod, plan, f"its node {view.name} no longer exists")


@dataclass(frozen=True, slots=True)
class Options:
    """The heartbeats and the lease duration that this controller needs.

    Attributes:
        heartbeats: the time of each node's last heartbeat.
        lease: returns the longest lease that any agent may hold, in seconds. It changes with the size of the cluster.
        must_reconnect: whether nodes need time to reach a new leader. Simulated nodes do not.
    """

    heartbeats: Heartbeats
    lease: Callable[[], float] = lambda: LEASE_S
    must_reconnect: bool = True


class NodeLifecycle(Controller[str, View]):
    """Reconciles a node when it or its pods change, and when its heartbeat could be overdue."""

    name = NAME
    options = Options
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext, options: Options) -> None:
        self._client = context.client
        self._nodes = context.cache(Node)
        self._pods = context.cache(Pod, node=node_of)
        self._heartbeats = options.heartbeats
        self._clock = context.clock
        self._lease = options.lease
        self._started_at = self._clock.monotonic() if options.must_reconnect else -math.inf
        self._missing: dict[str, float] = {}
        self._owners = PodOwners(context)
        self._zones = Zones()

    def watch(self, enqueue: Enqueue) -> None:
        def node_changed(old: Node | None, new: Node | None) -> None:
            node = new or old
            assert node is not None
            if new is None:
                self._zones.forget(node.name)
            elif old is None or _ready_status(old) != _ready_status(new):
                self._zones.note(new, ready=_ready_status(new) == "True")
            enqueue(node.name, self._nodes.change_revision)

        def pod_changed(old: Pod | None, new: Pod | None) -> None:
            if new is None or not new.spec.node_name:
                return
            bound = old is None or old.spec.node_name != new.spec.node_name
            node = self._nodes.get("", new.spec.node_name)
            if node is None or (bound and any(t.effect == NO_EXECUTE for t in node.spec.taints)):
                enqueue(new.spec.node_name, new.metadata.revision)

        self._nodes.subscribe(node_changed)
        self._pods.subscribe(pod_changed)

    async def observe(self, key: str, failure: Failure | None) -> View | None:  # noqa: ARG002
        node = self._nodes.get("", key)
        pods = tuple(self._pods.by_index("node", key))
        now = self._clock.monotonic()
        if node is None:
            if not pods or await or_none(self._client.get(Node, key)) is not None:
                self._missing.pop(key, None)
                return None
            since = self._missing.setdefault(key, now)
            return View(key, None, pods, 0.0, self._lease(), now - since)
        self._missing.pop(key, None)
        last_heartbeat = self._heartbeats.last(key)
        # Without a heartbeat in this term, count from the time by which the node should have reconnected.
        expected = self._started_at + math.floor(len(self._nodes) * REUNION_S)
        silence = max(
            now - (last_heartbeat if last_heartbeat is not None and last_heartbeat >= self._started_at else expected),
            0.0,
        )
        if last_heartbeat is None:  # a newly created Node gets the full grace period for its first heartbeat
            age = elapsed_s(node.metadata.creation_timestamp, self._clock.now())
            silence = min(silence, max(age, 0.0))
        view = View(key, node, pods, silence, self._lease())
        ready = not view.silent and _ready_status(node) == "True"
        self._zones.note(node, ready=ready)
        if ready:
            return view
        turn, deaf = self._zones.turn(key, now) if pods else 0.0, self._heartbeats.deaf
        view = replace(view, turn=turn, deaf=deaf)
        return await self._classify_pods(view) if view.silent else view

    async def _classify_pods(self, view: View) -> View:
        """Add which of a silent node's pods may run twice."""
        exclusive = set()
        attached = set()
        replaceable = set()
        waiting = {}
        for pod in view.pods:
            is_exclusive = self._owners.has_exclusive_volume(pod)
            stays = tainteviction.stays_on_a_lost_node(pod, exclusive=is_exclusive) and not fenced_by_lease(pod)
            if stays and self._owners.is_held_by_attachments(pod):
                attached.add(pod.uid)
            elif is_exclusive:
                exclusive.add(pod.uid)
            elif tainteviction.has_default_toleration(pod) and not fenced_by_lease(pod) and not pod.deleting:
                if reason := await self._owners.reason_to_wait(pod):
                    waiting[pod.uid] = reason
                else:
                    replaceable.add(pod.uid)
        return replace(
            view,
            exclusive=frozenset(exclusive),
            attached=frozenset(attached),
            replaceable=frozenset(replaceable),
            waiting=waiting,
        )


def node_of(pod: Pod) -> tuple[str, ...]:
    """Index a pod by its node."""
    return (pod.spec.node_name,) if pod.spec.node_name else ()
