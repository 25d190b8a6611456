"""Limits the rate of evictions from lost nodes, and pauses them if the control plane may be partitioned.

As in Kubernetes, nodes are grouped by the labels `topology.kubernetes.io/region` and `…/zone`:

- Normally, each zone starts evicting from one node every `EVICTION_INTERVAL_S`. The first node does not wait.
- If at least `UNHEALTHY_ZONE_THRESHOLD` of a zone's nodes are not ready, but not all of them, evictions slow down in a
  large zone and stop in a small one.
- If no node in the cluster is ready, evictions stop, because the control plane is probably cut off.

Source of the rules and numbers: k8s.io/kubernetes/pkg/controller/nodelifecycle.
"""

from __future__ import annotations

import math
from collections import defaultdict
from typing import Final

from steersman.types import Node
from steersman_common.wellknown import REGION_LABEL, ZONE_LABEL

EVICTION_INTERVAL_S: Final = 10.0  # --node-eviction-rate=0.1
SLOW_EVICTION_INTERVAL_S: Final = 100.0  # --secondary-node-eviction-rate=0.01
UNHEALTHY_ZONE_THRESHOLD: Final = 0.55  # --unhealthy-zone-threshold
MAX_IGNORED_LOST_NODES: Final = 2  # this many lost nodes never slow eviction down
LARGE_ZONE_SIZE: Final = 50  # --large-cluster-size-threshold, in nodes of a zone

Zone = tuple[str, str]


def zone_of(node: Node) -> Zone:
    """Return a node's region and zone. A missing label gives ""."""
    labels = node.metadata.labels
    return labels.get(REGION_LABEL, ""), labels.get(ZONE_LABEL, "")


class Zones:
    """Tracks the nodes of each zone, and when evictions from each lost node may start. Times are monotonic."""

    def __init__(self) -> None:
        self._zones: dict[str, Zone] = {}  # by node name
        self._nodes: defaultdict[Zone, set[str]] = defaultdict(set)
        self._lost: defaultdict[Zone, set[str]] = defaultdict(set)
        self._eviction_times: dict[str, float] = {}
        self._next_slot: dict[Zone, float] = {}

    def note(self, node: Node, *, ready: bool) -> None:
        """Record a node's current state."""
        zone = zone_of(node)
        if self._zones.get(node.name) != zone:
            self.forget(node.name)
            self._zones[node.name] = zone
            self._nodes[zone].add(node.name)
        if ready:
            self._lost[zone].discard(node.name)
            self._eviction_times.pop(node.name, None)
        else:
            self._lost[zone].add(node.name)

    def forget(self, name: str) -> None:
        """Stop tracking a node."""
        zone = self._zones.pop(name, None)
        if zone is not None:
            self._nodes[zone].discard(name)
            self._lost[zone].discard(name)
            if not self._nodes[zone]:
                del self._nodes[zone], self._lost[zone]
                self._next_slot.pop(zone, None)
            self._eviction_times.pop(name, None)

    def turn(self, name: str, now: float) -> float:
        """Return the seconds until evictions from a lost node may start, or infinity while they are paused."""
        zone = self._zones[name]
        interval = self._eviction_interval(zone)
        if interval == math.inf:
            self._eviction_times.pop(name, None)
            return math.inf
        due = self._eviction_times.get(name)
        if due is None:
            due = self._eviction_times[name] = max(now, self._next_slot.get(zone, -math.inf))
            self._next_slot[zone] = due + interval
        return max(0.0, due - now)

    def _eviction_interval(self, zone: Zone) -> float:
        """Return the seconds between evictions from two nodes of a zone."""
        if all(len(self._lost[other]) == len(nodes) for other, nodes in self._nodes.items()):
            return math.inf
        lost, total = len(self._lost[zone]), len(self._nodes[zone])
        if lost == total or lost <= MAX_IGNORED_LOST_NODES or lost < UNHEALTHY_ZONE_THRESHOLD * total:
            return EVICTION_INTERVAL_S
        return SLOW_EVICTION_INTERVAL_S if total > LARGE_ZONE_SIZE else math.inf
