"""Keeps the self-test's result for each other node, and chooses the nodes to test next. No I/O.

A round tests the next `WINDOW` nodes in the order of names, the nodes whose paths have failed, and the last node whose
path has passed. So its cost is bounded, and every node gets its turn. The first `MAX_FAILING` failed paths keep their
places until they recover, so a stable fault gives a stable result.

A failure must last before it is confirmed:

- A silent node may have crashed. The control plane gets the time to mark it as NotReady, and that time runs only while
  this agent has a session. The silence of a node that is not Ready is ignored.
- If another path works, the fault may be the other node's. That node gets the time to report a fault of all its pods. Its
  path is then left out here, so that one broken node does not give every node a condition.
"""

from __future__ import annotations

import bisect
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

from steersman_common.network.ipfamilies import IPV4, Family

WINDOW: Final = 10  # a cluster with up to this many other nodes tests every path in every round
MAX_FAILING: Final = 10  # limits the packets of a round, and the size of the node's condition
SIZES_PER_STEP: Final = 8  # more sizes at once find the largest packet sooner, with larger bursts


class Loss(NamedTuple):
    """A failed path. `largest_packet` is the size of the largest IP packet that passes, or 0 if none does."""

    largest_packet: int = 0
    family: Family = IPV4

    @property
    def is_total(self) -> bool:
        return self.largest_packet == 0


class Patience(NamedTuple):
    """How long a result must last before it is confirmed.

    Attributes:
        rounds: the equal results in a row, for a recovery too.
        margin_s: the time on top of the nodes' lease, for the news of a lost node to arrive.
        head_start_s: the further time for another node to report its own fault. It exceeds the interval of the rounds.
    """

    rounds: int = 3
    margin_s: float = 10.0
    head_start_s: float = 15.0


DEFAULT_PATIENCE: Final = Patience()
NO_PATIENCE: Final = Patience(1, 0.0, 0.0)


class Round(NamedTuple):
    """The results of one round, and the cluster's state at its end.

    Attributes:
        results: by tested node, the loss or None.
        not_ready: the tested nodes that are not Ready.
        broken: the tested nodes whose own condition explains a loss.
        heard: the nodes whose own tests have arrived here since the last round.
    """

    results: Mapping[str, Loss | None]
    not_ready: Collection[str] = ()
    broken: Collection[str] = ()
    heard: Collection[str] = ()


@dataclass(slots=True)
class _History:
    """The results of a path that has failed. `latest` has been of the same kind since `since`."""

    latest: Loss | None
    since: float
    rounds: int = 1
    confirmed: Loss | None = None
    heard: bool = False

    def add(self, result: Loss | None, now: float) -> None:
        if result is None or self.latest is None:
            same_kind = result is self.latest
        else:
            same_kind = result.is_total == self.latest.is_total
        if not same_kind:
            self.since = now
        # A size that varies must neither hide the fault nor keep changing the confirmed result.
        is_repeated = result == self.latest if self.confirmed else same_kind
        self.rounds = self.rounds + 1 if is_repeated else 1
        self.latest = result


class Paths:
    """The paths from one node to the others.

    Attributes:
        lease_s: the nodes' lease, or None while the agent has no session, and so cannot know which nodes are Ready.
        is_partial: whether another path works besides the failed ones.
    """

    def __init__(self, node_name: str, patience: Patience = DEFAULT_PATIENCE) -> None:
        self.lease_s: float | None = 0.0
        self.is_partial = False
        self._node_name = node_name
        self._patience = patience
        self._last_in_window = node_name  # each node starts elsewhere, so no node is tested by all at once
        self._failing: dict[str, _History] = {}
        self._working = ""  # the last node whose path has passed
        self._rounds_without_pass = patience.rounds

    @property
    def losses(self) -> dict[str, Loss]:
        """The confirmed failures, by node."""
        return {name: history.confirmed for name, history in sorted(self._failing.items()) if history.confirmed}

    @property
    def one_way(self) -> set[str]:
        """The nodes whose packets have arrived although the path to them has failed."""
        return {name for name, history in self._failing.items() if history.heard}

    @property
    def has_doubts(self) -> bool:
        """Whether a result awaits confirmation, so that the next round should follow soon."""
        return any(
            history.latest != history.confirmed and not self._needs_session(history.latest)
            for history in self._failing.values()
        )

    def choose(self, nodes: Collection[str]) -> dict[str, Loss | None]:
        """Return the nodes to test in the next round, each with its latest result."""
        names = sorted(name for name in nodes if name != self._node_name)
        start = bisect.bisect(names, self._last_in_window)
        window = (names[start:] + names[:start])[:WINDOW]
        if window:
            self._last_in_window = window[-1]
        self._failing = {name: history for name, history in self._failing.items() if name in nodes}
        chosen: dict[str, Loss | None] = dict.fromkeys(window)
        if self._working in nodes:
            chosen[self._working] = None
        return chosen | {name: history.latest for name, history in self._failing.items()}

    def record(self, this_round: Round, now: float) -> None:
        """Add a round's results."""
        before = self.losses
        passed = [name for name, loss in this_round.results.items() if loss is None]
        self._rounds_without_pass = 0 if passed else self._rounds_without_pass + 1
        if passed and self._working not in passed:
            self._working = passed[0]
        others_work = self._rounds_without_pass < self._patience.rounds
        for name, loss in this_round.results.items():
            if name in this_round.not_ready:
                is_explained = loss is not None and loss.is_total
            else:
                is_explained = others_work and name in this_round.broken
            if is_explained:
                self._failing.pop(name, None)
            elif history := self._failing.get(name):
                history.add(loss, now)
                history.heard |= name in this_round.heard
            elif loss and len(self._failing) < MAX_FAILING:
                self._failing[name] = _History(loss, now)
        self._confirm(now, others_work=others_work)
        if self.losses != before or not self.has_doubts:
            self.is_partial = others_work

    def _confirm(self, now: float, *, others_work: bool) -> None:
        for name, history in list(self._failing.items()):
            is_repeated = history.rounds >= self._patience.rounds
            if history.latest is None:
                if is_repeated or not history.confirmed:
                    del self._failing[name]
            elif self._needs_session(history.latest):
                history.since = now
            elif is_repeated and now - history.since >= self._wait_s(history.latest, others_work=others_work):
                history.confirmed = history.latest

    def _needs_session(self, loss: Loss | None) -> bool:
        return self.lease_s is None and loss is not None and loss.is_total

    def _wait_s(self, loss: Loss, *, others_work: bool) -> float:
        wait_s = self._patience.margin_s
        if loss.is_total:
            wait_s += self.lease_s or 0.0
        if others_work:
            wait_s += self._patience.head_start_s
        return wait_s


class SizeSearch:
    """Finds the largest packet that passes, in steps that try several sizes at once.

    A path that is unchanged since its `latest` result takes one step. Every step tries the full size again, so a short
    outage is not taken for a size limit.

    Attributes:
        sizes: the sizes to try next; empty when the search is over.
        largest: the largest size that has passed, or 0.
    """

    def __init__(self, smallest: int, full: int, latest: Loss | None) -> None:
        self.largest = 0
        self.sizes = {full}
        if latest is not None:
            known = (smallest, latest.largest_packet, latest.largest_packet + 1)
            self.sizes |= {size for size in known if smallest <= size < full}
        self.smallest = smallest
        self.full = full
        self._tried: set[int] = set()

    def passed(self, size: int) -> None:
        """Record a reply."""
        self.largest = max(self.largest, min(size, self.full))

    def advance(self) -> None:
        """Choose the next sizes, after the wait for replies."""
        self._tried |= self.sizes
        if self.largest == 0:
            sizes = {self.smallest} - self._tried
        else:
            too_large = min((size for size in self._tried if size > self.largest), default=self.largest)
            stride = (too_large - self.largest) // (SIZES_PER_STEP + 1) + 1
            sizes = set(range(self.largest + stride, too_large, stride))
        self.sizes = {*sizes, self.full} if sizes else set()
