"""Limits the rate of evictions from lost nodes: one node at a time, and none when the control plane is probably the
one that is cut off.

Nodes are counted by zone (the labels `topology.kubernetes.io/region` and `…/zone`), as Kubernetes' node life cycle
controller does it:

- Usually a node's turn comes every `EVICTION_INTERVAL_S` seconds in each zone; the first has it at once.
- While `UNHEALTHY_ZONE_THRESHOLD` of a zone's nodes or more are not ready, turns come rarely in a large zone,
  and none in a small one.
- While no node of the cluster is ready, there are no turns: the control plane is probably the one that is cut off.

Source of the rules and numbers: k8s.io/kubernetes/pkg/controller/nodelifecycle.
"""

from __future__ import annotations

import math
from collections import defaultdict
from typing import Final

from steersman.types import Node
from steersman_common.labels import REGION_LABEL, ZONE_LABEL

EVICTION_INTERVAL_S: Final = 10.0  # --node-eviction-rate=0.1
SLOW_EVICTION_INTERVAL_S: Final = 100.0  # --secondary-node-eviction-rate=0.01
UNHEALTHY_ZONE_THRESHOLD: Final = 0.55  # --unhealthy-zone-threshold
MAX_IGNORED_LOST_NODES: Final = 2  # this many lost nodes never slow eviction down
LARGE_ZONE_SIZE: Final = 50  # --large-cluster-size-threshold, in nodes of a zone

Zone = tuple[str, str]


def zone_of(node: Node) -> Zone:
    """Region and zone of a node, empty where it does not say."""
    labels = node.metadata.labels
    return labels.get(REGION_LABEL, ""), labels.get(ZONE_LABEL, "")


class Zones:
    """The nodes by zone, and which of the lost ones have had their turn. Times are monotonic."""

    def __init__(self) -> None:
        self._zones: dict[str, Zone] = {}  # of each node
        self._nodes: defaultdict[Zone, set[str]] = defaultdict(set)
        self._lost: defaultdict[Zone, set[str]] = defaultdict(set)
        self._turns: dict[str, float] = {}
        self._next: dict[Zone, float] = {}

    def note(self, node: Node, *, ready: bool) -> None:
        """Record a node's current state."""
        zone = zone_of(node)
        if self._zones.get(node.name) != zone:
            self.forget(node.name)
            self._zones[node.name] = zone
            self._nodes[zone].add(node.name)
        if ready:
            self._lost[zone].discard(node.name)
            self._turns.pop(node.name, None)
        else:
            self._lost[zone].add(node.name)

    def forget(self, name: str) -> None:
        """A node is gone."""
        zone = self._zones.pop(name, None)
        if zone is not None:
            self._nodes[zone].discard(name)
            self._lost[zone].discard(name)
            self._turns.pop(name, None)

    def turn(self, name: str, now: float) -> float:
        """In how many seconds the pods of a lost node may be replaced; infinity: not while so many are lost."""
        zone = self._zones[name]
        every = self._every(zone)
        if every == math.inf:
            self._turns.pop(name, None)
            return math.inf
        due = self._turns.get(name)
        if due is None:
            due = self._turns[name] = max(now, self._next.get(zone, -math.inf))
            self._next[zone] = due + every
        return max(0.0, due - now)

    def _every(self, zone: Zone) -> float:
        """Seconds between two turns in a zone."""
        if all(len(self._lost[one]) == len(nodes) for one, nodes in self._nodes.items()):
            return math.inf
        lost, there = len(self._lost[zone]), len(self._nodes[zone])
        if lost == there or lost <= MAX_IGNORED_LOST_NODES or lost < UNHEALTHY_ZONE_THRESHOLD * there:
            return EVICTION_INTERVAL_S
        return SLOW_EVICTION_INTERVAL_S if there > LARGE_ZONE_SIZE else math.inf
