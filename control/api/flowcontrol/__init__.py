"""API Priority and Fairness: FlowSchemas and PriorityLevelConfigurations share the API's capacity under load.

    classification.py   which FlowSchema a request matches
    levels.py           priority levels: seats, and who may borrow them
    queues.py           the fair queues of one level
    flows.py            the member's part: follows both kinds, remembers, waits, refuses
    metrics.py          apiserver_flowcontrol_…
    defaults.py         the objects that every cluster has
    upkeep.py           the leader's part: creates and repairs those, reports which FlowSchemas dangle

A seat is a request in flight. All of a member's requests share one event loop, so seats don't divide processors: most of
them wait for the log, for a webhook or for another member. Seats limit how many requests wait there at once, and whose
they are. A request that finds a free seat is counted and nothing else; only when all are taken does it wait in a queue.

The control plane's own calls, and what another member has let in already, take no seat.

Source: KEP-1040, API Priority and Fairness.
"""

from __future__ import annotations

from control.api.flowcontrol.flows import FlowControl
from control.api.flowcontrol.levels import Flow, Seat

__all__ = ["Flow", "FlowControl", "Seat"]
