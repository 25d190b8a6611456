"""Priority levels: each has a share of the member's seats, and lends what it does not use. No I/O.

A request takes a seat of its level's own share immediately. Beyond it, the level may borrow what others lend and
leave free. A lender has its whole share back at once when it needs it; until borrowers end, a few more requests than
there are seats are then in flight. (Kubernetes moves the limits every 10 seconds instead.)
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, Protocol

from control.api.flowcontrol.queues import ESTIMATED_SERVICE_TIME_S, FairQueues, Queue
from steersman._shared.histogram import Counts

# Seconds, as Kubernetes' metrics divide them.
BUCKETS: Final = (0.0, 0.005, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 15.0, 30.0)


class Seat(Protocol):
    """What a request holds while it is served."""

    def leave(self, since: float) -> None:
        """Free it; `since`: when it was taken, by `Flow.now`."""
        ...


class Tally:
    """What is counted of the requests that one FlowSchema brought to one priority level."""

    __slots__ = ("dispatched", "executed", "executing", "rejected", "waited", "waiting", "watched", "withdrawn")

    def __init__(self) -> None:
        self.dispatched = self.executing = self.waiting = 0
        self.rejected: dict[str, int] = {}  # by reason
        self.executed, self.watched = Counts(BUCKETS), Counts(BUCKETS)  # seconds in a seat; of watches: to begin
        self.waited, self.withdrawn = Counts(BUCKETS), Counts(BUCKETS)  # seconds in a queue; without a seat in the end


class PriorityLevel:
    """One level.

    Attributes:
        exempt: whether its requests always have a seat.
        seats: its share.
        lendable, borrowable: how many of them others may use, and how many of others' it may use.
        own: how many of its requests may be in flight without borrowing.
        executing: how many are.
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
        """Apply PriorityLevelConfigurations. Requests in flight continue; those waiting at a removed level get a seat
        at once.
        """
        parts = {document["metadata"]["name"]: document for document in documents}
        specs = {name: _part(document["spec"]) for name, document in parts.items()}
        shares = sum(spec.get("nominalConcurrencyShares", 0) for spec in specs.values()) or 1
        before, self.by_name = self.by_name, {}
        for name, document in parts.items():
            level = self.by_name[name] = before.pop(name) if name in before else PriorityLevel(name)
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
        for gone in before.values():
            gone.own = math.inf
            self._seat_waiting(gone)
        self.dispatch()

    def free(self, level: PriorityLevel) -> float:
        """How many more seats a level could borrow now."""
        spare = 0
        for other in self.by_name.values():
            unused = other.seats - other.executing
            if unused > 0 and other is not level:
                spare += min(unused, other.lendable)
            elif unused < 0 and not other.exempt:
                spare += unused  # borrowed already
        return max(0, min(spare, level.borrowable - max(0, level.executing - level.seats)))

    def has_seat(self, level: PriorityLevel) -> bool:
        """Whether a request of a level may begin, its own share or others' considered."""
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
    """Requests that are told apart from others: of one FlowSchema and, by its distinguisher, one user or namespace.

    Attributes:
        now: the clock's monotonic time.
        headers: the response headers that identify it.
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
        """Take a seat that another level lends, if nobody waits for it."""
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
        """Wait for a seat: `wake` is called when it is there. None: there is no room to wait."""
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
    """A request that had to wait: first for a seat, then on it (`seated`)."""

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


def _part(spec: Mapping[str, Any]) -> Mapping[str, Any]:
    """What a level's spec says for its type."""
    return spec.get("limited") or spec.get("exempt") or {}
