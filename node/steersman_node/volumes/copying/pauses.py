"""Records when this agent has paused a pod or frozen its volume, so that the pod is not blamed for it.

`freezing` writes the record from any thread, and the pods' workers read it. Pods are named by their uids.
"""

from __future__ import annotations

import math
import threading
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from steersman.clock import Clock

# After a pause, a program works off the requests and timers that have queued up. It gets as long as the pause took,
# within these bounds.
MIN_RECOVERY_S: Final = 2.0
MAX_RECOVERY_S: Final = 30.0
REMEMBERED_S: Final = 3600.0  # longer than any probe, and than nearly every initial delay
START_WAIT_S: Final = 30.0  # how long a pause waits for a container that is being started


@dataclass(eq=False)
class _Pause:
    uid: str
    freezer: Path | None  # None: only the pod's writes wait, or it has no cgroup yet
    began: float
    ended: float = math.inf
    delays_starts: bool = True

    @property
    def recovered(self) -> float:
        return self.ended + min(MAX_RECOVERY_S, max(MIN_RECOVERY_S, self.ended - self.began))


class Pauses:
    """The current and recent pauses of a node's pods. Times are on the monotonic clock."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._pauses: list[_Pause] = []
        self._starts: Counter[str] = Counter()  # by uid: the containers that are being started
        self._changed = threading.Condition()

    @contextmanager
    def recording(self, freezers: dict[str, Path | None]) -> Iterator[None]:
        """Count pods as paused during the block, which freezes them. `freezers` has their cgroups' files, by uid.

        The runtime fails to start a container in a frozen cgroup. So this first waits for the starts that have begun.
        """
        now = self._clock.monotonic()
        pauses = [_Pause(uid, freezer, now) for uid, freezer in freezers.items()]
        with self._changed:
            self._pauses = [pause for pause in self._pauses if pause.ended > now - REMEMBERED_S] + pauses
            self._changed.wait_for(lambda: not self._is_starting(freezers), START_WAIT_S)
        try:
            yield
        finally:
            for pause in pauses:
                pause.ended = self._clock.monotonic()

    def hold(self, uid: str, freezer: Path) -> Callable[[], None]:
        """Count a pod as paused until the result is called, because one of its containers is frozen. Others may start."""
        pause = _Pause(uid, freezer, self._clock.monotonic(), delays_starts=False)
        with self._changed:
            self._pauses = [other for other in self._pauses if other.ended > pause.began - REMEMBERED_S] + [pause]

        def end() -> None:
            pause.ended = self._clock.monotonic()

        return end

    def delays_starts(self, uid: str) -> bool:
        return any(pause.delays_starts for pause in self._current(uid))

    def _is_starting(self, uids: Collection[str]) -> bool:
        return any(self._starts[uid] for uid in uids)

    @contextmanager
    def starting(self, uid: str) -> Iterator[bool]:
        """Yield whether a container of the pod may start. If so, a new pause waits for the end of the block."""
        with self._changed:
            may_start = not self.delays_starts(uid)
            self._starts[uid] += 1
        try:
            yield may_start
        finally:
            with self._changed:
                self._starts -= Counter([uid])
                self._changed.notify_all()

    def is_paused(self, uid: str) -> bool:
        return bool(self._current(uid))

    def freezer_of(self, uid: str) -> Path | None:
        """Return the file through which the pod's cgroup is frozen now."""
        return next((pause.freezer for pause in self._current(uid) if pause.freezer), None)

    def _current(self, uid: str) -> list[_Pause]:
        return [pause for pause in self._pauses if pause.uid == uid and pause.ended == math.inf]

    def has_disturbed(self, uid: str, since: float) -> bool:
        """Whether the pod was paused, or was recovering from a pause, at any time from `since` until now."""
        return any(pause.uid == uid and pause.recovered > since for pause in self._pauses)

    def paused_s(self, uid: str, since: float) -> float:
        """Return for how long the pod has been paused after `since`. Overlapping pauses count once."""
        now = self._clock.monotonic()
        total_s = 0.0
        for pause in self._pauses:  # in the order of their beginnings
            end = min(pause.ended, now)
            if pause.uid == uid and end > since:
                total_s += end - max(pause.began, since)
                since = end
        return total_s
