"""Adapts the node lease to the size of the cluster.

A leader handles about 100 heartbeats a second cheaply, and a lease must last for four heartbeats. So a large cluster
needs a longer lease, which also gives all agents the time to reconnect after a change of leader.

Fencing is safe only if no agent holds a longer lease than the leader assumes. This must also hold for a new leader that
cannot reach the agent. Therefore:

- A longer lease is written to the store before any agent receives it.
- A shorter lease goes only to new sessions. The leader assumes it only when every node has confirmed such a session.

Above 100 nodes, heartbeats become less frequent, down to four per lease. A load balancer address moves after two missed
heartbeats.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

from steersman_control.controllers.nodes.nodelifecycle import HEARTBEATS_PER_LEASE, HEARTBEATS_PER_S
from steersman_control.store.interface import Cause, Put, Store, StoreError, Txn

log = logging.getLogger(__name__)

KEY: Final = "/cluster/node-lease"  # holds the lease in seconds; absent until the lease first grows
ACTOR: Final = "node-sessions"
ADAPT_PERIOD_S: Final = 1.0  # about a hundred nodes can join in this time
STEP_S: Final = 8.0  # one step for every 200 nodes, so that the lease rarely changes
MAX_ADAPTED_S: Final = 120.0  # enough for 5,000 nodes; a dead node goes unnoticed for this long


def lease_for(nodes: int, minimum_s: float) -> float:
    """The lease in seconds that a cluster of this size needs."""
    needed_s = nodes * HEARTBEATS_PER_LEASE / HEARTBEATS_PER_S
    steps = needed_s // STEP_S
    return max(minimum_s, min(MAX_ADAPTED_S, steps * STEP_S))


class NodeLease:
    """The duration of the node lease, as one member sees it.

    Call `load` at the start of each term, before any node can be marked as lost.

    Attributes:
        granted_s: the lease that agents receive now.
        assumed_s: the longest lease that any agent may hold. It is never less than `granted_s`.
    """

    def __init__(self, store: Store, minimum_s: float) -> None:
        self._store = store
        self._minimum_s = self.granted_s = self.assumed_s = minimum_s

    async def load(self) -> None:
        """Continue with the lease of the previous leader. Raises StoreError."""
        await self._store.barrier()
        stored = await self._store.get(KEY)
        self.granted_s = self.assumed_s = max(self._minimum_s, float(stored.value) if stored is not None else 0.0)

    async def adapt(self, nodes: int, longest_held_s: Callable[[], float]) -> None:
        """Adapt the lease to the number of nodes.

        `longest_held_s` returns infinity while any node's lease is unknown.
        """
        target_s = lease_for(nodes, self._minimum_s)
        self.granted_s = min(self.granted_s, target_s)
        if target_s > self.assumed_s or (target_s < self.assumed_s and longest_held_s() <= target_s):
            try:
                await self._store.commit([Txn((Put(KEY, str(target_s).encode()),), Cause(0, ACTOR))])
            except StoreError as error:
                log.warning("cannot change the node lease to %g s, will retry: %s", target_s, error)
                return
            log.info("changed the node lease from %g s to %g s for %d nodes", self.assumed_s, target_s, nodes)
            self.assumed_s = target_s
        self.granted_s = target_s
