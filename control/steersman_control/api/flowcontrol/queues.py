"""The queues in which requests of one priority level wait for a seat. No I/O.

Each flow is assigned a few of the queues, called its hand, based on its name (shuffle sharding). Two flows rarely have
the same hand, so a flow that fills its queues does not block others. A request joins the shortest queue in its hand.

The next request comes from the queue that has used the fewest seat-seconds. A request is charged an estimate when it
starts, which is corrected when it ends. An empty queue restarts level with the others, so idle time earns no credit.
"""

from __future__ import annotations

from collections import deque
from hashlib import sha256
from typing import Final, Generic, TypeVar

ESTIMATED_SERVICE_TIME_S: Final = 0.003  # how long a request is expected to hold its seat
HAND_LIMIT: Final = 60  # queues in a hand; validation allows no more

Waiter = TypeVar("Waiter")


class Queue(Generic[Waiter]):
    """A FIFO queue of requests. `served` is the seat time that it has received, in seconds."""

    __slots__ = ("served", "waiting")

    def __init__(self) -> None:
        self.served = 0.0
        self.waiting: deque[Waiter] = deque()


class FairQueues(Generic[Waiter]):
    """All queues of a level. With a `count` of 0 nobody may wait.

    Attributes:
        count, hand_size, length_limit: may change at any time; requests that are already queued stay queued.
        waiting: how many wait in all queues.
    """

    def __init__(self, count: int = 0, hand_size: int = 1, length_limit: int = 0) -> None:
        self.count = count
        self.hand_size = hand_size
        self.length_limit = length_limit
        self.waiting = 0
        self._queues: dict[int, Queue[Waiter]] = {}  # created on demand, and cleared when no request waits
        self._progress = 0.0  # `served` of the most recently chosen queue, before that request

    def join(self, flow: str, waiter: Waiter) -> Queue[Waiter] | None:
        """Add a request to the shortest queue of its flow's hand. Return the queue, or None if there is no room."""
        if not self.count:
            return None
        queue = min(
            (self._queues.setdefault(number, Queue()) for number in hand(flow, self.count, self.hand_size)),
            key=lambda candidate: len(candidate.waiting),
        )
        if len(queue.waiting) >= self.length_limit:
            return None
        if not queue.waiting:
            queue.served = max(queue.served, self._progress)
        queue.waiting.append(waiter)
        self.waiting += 1
        return queue

    def next(self) -> Waiter:
        """Remove and return the next request; at least one must be waiting."""
        queue = min(
            (candidate for candidate in self._queues.values() if candidate.waiting),
            key=lambda candidate: candidate.served,
        )
        self._progress = queue.served
        queue.served += ESTIMATED_SERVICE_TIME_S
        waiter = queue.waiting.popleft()
        self._count_departure()
        return waiter

    def withdraw(self, queue: Queue[Waiter], waiter: Waiter) -> None:
        """Remove a waiting request."""
        queue.waiting.remove(waiter)
        self._count_departure()

    def _count_departure(self) -> None:
        self.waiting -= 1
        if not self.waiting:
            self._queues.clear()


def hand(flow: str, count: int, size: int) -> tuple[int, ...]:
    """Choose `size` distinct queues out of `count` for a flow. The choice is deterministic and uniformly distributed.

    >>> hand("a", 64, 3) == hand("a", 64, 3) != hand("b", 64, 3)
    True
    >>> hand("a", 4, 4)
    (0, 1, 2, 3)
    """
    number = int.from_bytes(sha256(flow.encode("utf-8", "surrogateescape")).digest())
    dealt: list[int] = []
    for left in range(count, count - min(size, count, HAND_LIMIT), -1):
        number, card = divmod(number, left)
        for earlier in dealt:  # `card` indexes the remaining queues, so skip the queues that are already dealt
            card += earlier <= card
        dealt.append(card)
        dealt.sort()
    return tuple(dealt)
