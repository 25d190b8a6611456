"""Priority levels: each has a share of the member's seats, and lends what it does not use. No I/O.

Each request in flight holds one seat. A request immediately gets a free seat from its level's own share. Beyond that
share, the level may borrow the unused lendable seats of other levels. A lender can always use its whole share at once,
so the total can exceed the limit slightly until the borrowing requests finish. (Kubernetes adjusts the limits every 10
seconds instead.)
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, Protocol

from steersman_common.process.histogram import Counts
from steersman_control.api.flowcontrol.queues import ESTIMATED_SERVICE_TIME_S, FairQueues, Queue

# Kubernetes' histogram buckets, in seconds.
BUCKETS: Final = (0.0, 0.005, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 15.0, 30.0)


class Seat(Protocol):
    """A unit of concurrency, which a request holds while it is served."""

    def leave(self, since: float) -> None:
        """Free the seat. `since` is the `Flow.now` time at which it was taken."""
        ...


class Tally:
    """The metrics of one FlowSchema's requests at one priority level."""

    __slots__ = ("dispatched", "executed", "executing", "rejected", "waited", "waiting", "watched", "withdrawn")

    def __init__(self) -> None:
        self.dispatched = self.executing = self.waiting = 0
        self.rejected: dict[str, int] = {}  # by reason
        # Seconds in a seat. For watches, the seconds until the watch started.
        self.executed, self.watched = Counts(BUCKETS), Counts(BUCKETS)
        # Seconds in a queue, for the requests that got a seat and for those that did not.
        self.waited, self.withdrawn = Counts(BUCKETS), Counts(BUCKETS)


class PriorityLevel:
    """The seats and queues of one priority level.

    Attributes:
        exempt: whether its requests always get a seat.
        seats: its nominal share of the member's seats.
        lendable: how many of its seats other levels may borrow.
        borrowable: how many seats it may borrow from other levels.
        own: how many of its requests may be in flight without borrowing.
        executing: how many of its requests are in flight.
    """

    __slots__ = ("borrowable", "executing", "exempt", "lendable", "name", "own", "queues", "seats", "uid")

    def __init__(self, name: str) -> None:
        self.name, self.uid = name, ""
        self.exempt = False
        self.seats = self.lendable = self.executing = 0
        self.borrowable = self.own = math.inf
        self.queues: FairQueues[Ticket] = FairQueues()


class PriorityLevels:
    """All priority levels of a member that has `seats` seats in total."""

    def __init__(self, seats: int) -> None:
        self._seats = seats
        self.by_name: dict[str, PriorityLevel] = {}
        self.waiting = 0

    def configure(self, documents: Iterable[Mapping[str, Any]]) -> None:
        """Apply PriorityLevelConfigurations.

        Requests in flight continue. Requests that are queued at a removed level get a seat at once.
        """
        configurations = {document["metadata"]["name"]: document for document in documents}
        specs = {name: _type_settings(document["spec"]) for name, document in configurations.items()}
        shares = sum(spec.get("nominalConcurrencyShares", 0) for spec in specs.values()) or 1
        previous, self.by_name = self.by_name, {}
        for name, document in configurations.items():
            level = self.by_name[name] = previous.pop(name) if name in previous else PriorityLevel(name)
            spec, queues = specs[name], level.queues
            level.uid = document["metadata"].get("uid", "")
            level.exempt = document["spec"]["type"] == "Exempt"
            level.seats = math.ceil(self._seats * spec.get("nominalConcurrencyShares", 0) / shares)
            level.lendable = round(level.seats * spec.get("lendablePercent", 0) / 100)
            limit = spec.get("borrowingLimitPercent")
            level.borrowable = math.inf if limit is None else round(level.seats * limit / 100)
            level.own = math.inf if level.exempt else level.seats
            queuing = spec.get("limitResponse", {}).get("queuing") or {}
            queues.count = queuing.get("queues", 0)
            queues.hand_size, queues.length_limit = queuing.get("handSize", 1), queuing.get("queueLengthLimit", 0)
        for removed in previous.values():
            removed.own = math.inf
            self._seat_waiting(removed)
        self.dispatch()

    def free(self, level: PriorityLevel) -> float:
        """Return how many more seats a level could borrow now."""
        spare = 0
        for other in self.by_name.values():
            unused = other.seats - other.executing
            if unused > 0 and other is not level:
                spare += min(unused, other.lendable)
            elif unused < 0 and not other.exempt:
                spare += unused  # subtract the seats that `other` has already borrowed
        return max(0, min(spare, level.borrowable - max(0, level.executing - level.seats)))

    def has_seat(self, level: PriorityLevel) -> bool:
        """Return whether a level has a free seat of its own, or can borrow a seat."""
        return level.executing < level.own or self.free(level) > 0

    def dispatch(self) -> None:
        """Give free seats to waiting requests."""
        if self.waiting:
            for level in self.by_name.values():
                self._seat_waiting(level)

    def _seat_waiting(self, level: PriorityLevel) -> None:
        while level.queues.waiting and self.has_seat(level):
            level.queues.next().begin()


class Flow:
    """The requests of one FlowSchema that have the same distinguisher (a user or a namespace).

    Attributes:
        now: the clock's monotonic time.
        headers: the response headers that identify the FlowSchema and the priority level.
    """

    __slots__ = ("_levels", "_times", "headers", "level", "name", "now", "schema", "tally")

    def __init__(
        self,
        levels: PriorityLevels,
        level: PriorityLevel,
        schema: str,
        name: str,
        tally: Tally,
        now: Callable[[], float],
        *,
        watch: bool = False,
        headers: tuple[tuple[str, str], ...] = (),
    ) -> None:
        self._levels = levels
        self._times = tally.watched if watch else tally.executed
        self.level = level
        self.schema = schema
        self.name = name
        self.tally = tally
        self.now = now
        self.headers = headers

    def enter(self) -> bool:
        """Take a seat of the level's own share, if one is free and nobody waits for it."""
        level = self.level
        if level.executing >= level.own or level.queues.waiting:
            return False
        self.begin()
        return True

    def borrow(self) -> bool:
        """Borrow a seat from another level, unless requests are already queued. Return whether that succeeded."""
        if self.level.queues.waiting or not self._levels.has_seat(self.level):
            return False
        self.begin()
        return True

    def begin(self) -> None:
        """Count a request that got its seat."""
        self.level.executing += 1
        self.tally.executing += 1
        self.tally.dispatched += 1

    def leave(self, since: float) -> None:
        """Release a request's seat."""
        self.level.executing -= 1
        self.tally.executing -= 1
        self._times.add(self.now() - since)
        if self._levels.waiting:
            self._levels.dispatch()

    def join(self, wake: Callable[[], None]) -> Ticket | None:
        """Queue a request, and call `wake` when it gets a seat. Return None if it cannot be queued."""
        ticket = Ticket(self, wake)
        queue = self.level.queues.join(self.name, ticket)
        if queue is None:
            return None
        ticket.queue = queue
        self.count_waiting(1)
        return ticket

    def count_waiting(self, change: int) -> None:
        """Count a request that starts or stops waiting."""
        self._levels.waiting += change
        self.tally.waiting += change


class Ticket:
    """A queued request. Once it is `seated`, the ticket serves as its seat."""

    __slots__ = ("_wake", "flow", "queue", "seated")

    queue: Queue[Ticket]

    def __init__(self, flow: Flow, wake: Callable[[], None]) -> None:
        self.flow = flow
        self.seated = False
        self._wake = wake

    def begin(self) -> None:
        """Give the request its seat."""
        self.seated = True
        self.flow.count_waiting(-1)
        self.flow.begin()
        self._wake()

    def leave(self, since: float) -> None:
        """Free the seat; its queue is charged for the time."""
        self.queue.served += self.flow.now() - since - ESTIMATED_SERVICE_TIME_S
        self.flow.leave(since)

    def withdraw(self) -> None:
        """Stop waiting."""
        self.flow.level.queues.withdraw(self.queue, self)
        self.flow.count_waiting(-1)


def _type_settings(spec: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the `limited` or `exempt` section of a level's spec."""
    return spec.get("limited") or spec.get("exempt") or {}
