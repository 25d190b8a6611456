"""API Priority and Fairness: FlowSchemas and PriorityLevelConfigurations share the API's capacity under load.

    classification.py   which FlowSchema a request matches
    levels.py           priority levels: seats, and who may borrow them
    queues.py           the fair queues of one level
    flows.py            on each member: watches the configuration, and classifies, queues or rejects requests
    metrics.py          apiserver_flowcontrol_…
    defaults.py         the objects that every cluster has
    upkeep.py           on the leader: maintains the defaults and the Dangling conditions

A seat is a request in flight. All of a member's requests share one event loop, so seats don't divide CPU time: most
requests wait for the log, for a webhook or for another member. Seats limit how many requests wait there at once, and
whose they are. A request that finds a free seat is only counted. It waits in a queue only if all seats are taken.

The control plane's own calls, and requests that another member has already admitted, take no seat.

Source: KEP-1040, API Priority and Fairness.

Every request takes one seat. In Kubernetes a large list takes up to ten, but here its items are cached as JSON.
"""

from __future__ import annotations

from steersman_control.api.flowcontrol.flows import FlowControl
from steersman_control.api.flowcontrol.levels import Flow, Seat

__all__ = ["Flow", "FlowControl", "Seat"]
