"""The rule that keeps the load balancers and the Ingress controller from fighting another controller over a status.

A controller repeats a write that was undone, because a person or a restore may have done that once. When its writes to
one object have been undone `UNDONE_MAX` times within `WINDOW_S`, it yields that object's status, and does not try again.

A write names the version of the object that it changes. So the change that follows this version is the controller's own,
and any other change of the status is somebody else's. The counts are in memory, and start again with a new leader, or
when the object's spec changes.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, Generic, TypeVar

from steersman import Cache
from steersman.clock import Clock
from steersman.types import Service
from steersman.types.ingress import Ingress

UNDONE_MAX: Final = 3
WINDOW_S: Final = 300.0  # also catches controllers that write only once a minute
CAUSE: Final = f"another controller has undone its address {UNDONE_MAX} times"

K = TypeVar("K", bound=Service | Ingress)


@dataclass(slots=True)
class _History(Generic[K]):
    written_version: str = ""  # the resourceVersion that the last write was based on
    is_own: bool = False  # the controller made the last change of the status
    undone_at: list[float] = field(default_factory=list)
    overwritten: K | None = None


class StatusConflicts(Generic[K]):
    """Follows who changes the part of each object's status that `status_of` returns."""

    def __init__(self, cache: Cache[K], status_of: Callable[[K], object], clock: Clock) -> None:
        self._status_of = status_of
        self._clock = clock
        self._histories: dict[str, _History[K]] = {}  # by UID
        cache.subscribe(self._changed)

    def note_write(self, uid: str, version: str) -> None:
        """Note that the controller is about to write the status of this version of an object."""
        self._histories.setdefault(uid, _History()).written_version = version

    def has_yielded(self, obj: K) -> bool:
        history = self._histories.get(obj.uid)
        return history is not None and len(history.undone_at) >= UNDONE_MAX

    def overwritten(self, obj: K) -> K | None:
        """Return the object as it was before others changed its status, unless the controller has written since."""
        history = self._histories.get(obj.uid)
        return history.overwritten if history is not None else None

    def _changed(self, old: K | None, new: K | None) -> None:
        if old is None:
            return
        if new is None or new.uid != old.uid or new.spec != old.spec:
            self._histories.pop(old.uid, None)
            return
        if self._status_of(new) == self._status_of(old):
            return
        history = self._histories.setdefault(old.uid, _History())
        was_own = history.is_own
        history.is_own = old.metadata.resource_version == history.written_version
        history.overwritten = None if history.is_own else history.overwritten or old
        if was_own and not history.is_own and not self.has_yielded(old):
            now = self._clock.monotonic()
            history.undone_at = [*(time for time in history.undone_at if now - time < WINDOW_S), now]
