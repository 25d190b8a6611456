"""Maintains a Lease for each node in `kube-node-lease` with the time of its last heartbeat, for tools that read it.

These Leases are informational: `nodelifecycle` uses the heartbeats in the leader's memory. A Lease is therefore renewed
only every `RENEW_S`, and a silent node's Lease keeps its last time. The Node owns its Lease, so both are deleted together.
"""

from __future__ import annotations

import datetime as dt
from dataclasses import dataclass
from typing import Final

from steersman._reconciliation.intents import Create, Failure, Patch, Plan, Result
from steersman.clock import parse_time, rfc3339_micro
from steersman.types import Lease, Namespace, Node
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue
from steersman_control.controllers.nodes.nodelifecycle import Options

NAME: Final = "node-lease-controller"
NAMESPACE: Final = "kube-node-lease"
RENEW_S: Final = 60.0  # how old a live node's renewal time may be; each renewal is a write
DURATION_S: Final = 240  # four renewal intervals, as for a kubelet


@dataclass(frozen=True, slots=True)
class View:
    """A node, its Lease and the age of its last heartbeat.

    Attributes:
        lease: None if the node has no Lease yet.
        silence: the seconds since the last heartbeat, or None if this leader has received none.
    """

    node: Node
    lease: Lease | None
    silence: float | None


def reconcile(view: View, now: dt.datetime) -> Result:
    """Create the node's Lease, or renew it if the node has sent a newer heartbeat."""
    plan = Plan(requeue_after=RENEW_S)
    if view.silence is None:
        return plan.result()
    node, lease = view.node, view.lease
    last_heartbeat = now - dt.timedelta(seconds=view.silence)
    spec = {"holderIdentity": node.name, "leaseDurationSeconds": DURATION_S, "renewTime": rfc3339_micro(last_heartbeat)}
    if lease is None:
        owner = {"apiVersion": "v1", "kind": "Node", "name": node.name, "uid": node.uid}
        metadata = {"name": node.name, "namespace": NAMESPACE, "ownerReferences": [owner]}
        document = {"apiVersion": Lease.API_VERSION, "kind": Lease.KIND, "metadata": metadata, "spec": spec}
        plan.add(Create(document, NAMESPACE), f"node {node.name} has no lease")
        return plan.result()
    renewed = lease.spec.renew_time
    if not renewed or abs(last_heartbeat - parse_time(renewed)).total_seconds() > RENEW_S / 2:
        # Half of the interval, because this check may come a little early.
        patch = Patch(Lease, node.name, {"spec": spec}, NAMESPACE, uid=lease.uid)
        plan.add(patch, f"renew the lease of node {node.name}: it has sent a heartbeat")
    return plan.result()


class NodeLeaseController(Controller[str, View]):
    """Reconciles a node when it is created, when its readiness changes, and every `RENEW_S`."""

    name = NAME
    options = Options
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext, options: Options) -> None:
        self._nodes, self._leases = context.cache(Node), context.cache(Lease)
        self._namespaces = context.cache(Namespace)
        self._heartbeats = options.heartbeats
        self._clock = context.clock

    def watch(self, enqueue: Enqueue) -> None:
        def changed(old: Node | None, new: Node | None) -> None:
            if new is not None and (old is None or _ready(old) != _ready(new)):
                enqueue(new.name, new.metadata.revision)

        self._nodes.subscribe(changed)

    async def observe(self, key: str, failure: Failure | None) -> View | None:  # noqa: ARG002
        node = self._nodes.get("", key)
        if node is None or node.deleting or self._namespaces.get("", NAMESPACE) is None:
            return None
        last_heartbeat = self._heartbeats.last(key)
        silence = self._clock.monotonic() - last_heartbeat if last_heartbeat is not None else None
        return View(node, self._leases.get(NAMESPACE, key), silence)


def _ready(node: Node) -> str:
    condition = node.condition("Ready")
    return condition.status if condition is not None else ""
