"""A callback that exists before its listeners do."""

from __future__ import annotations

from collections.abc import Callable


class Notifier:
    """Calling it calls every listener, so that a part can notify another part that is built later."""

    def __init__(self) -> None:
        self._listeners: list[Callable[[], None]] = []

    def subscribe(self, listener: Callable[[], None]) -> None:
        self._listeners.append(listener)

    def __call__(self) -> None:
        for listener in self._listeners:
            listener()
