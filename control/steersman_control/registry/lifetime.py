"""The span of revisions during which one definition of a custom kind is in force."""

from __future__ import annotations

from collections.abc import Callable


class Lifetime:
    """Shared by the versions of a custom kind, until the definition's spec or names change or it is deleted.

    Attributes:
        start: the revision that brought the definition. A copy of an object that was read earlier may be outdated,
            although the object's revision is the same: it may lack a default, or have a field that is now pruned.
        on_end: the functions to call when the definition is replaced.
    """

    def __init__(self, start: int, refresh: Callable[[], None]) -> None:
        """`refresh` brings the registry up to the store's revision, and may call `end`."""
        self.start = start
        self.on_end: dict[object, Callable[[], None]] = {}
        self.refresh = refresh
        self._end = 0

    def ended_at(self) -> int:
        """Return the revision that replaced the definition, or 0 if it is in force at the store's revision."""
        self.refresh()
        return self._end

    def end(self, revision: int) -> None:
        """Record that `revision` replaced the definition."""
        self._end = revision
        for callback in tuple(self.on_end.values()):
            callback()
