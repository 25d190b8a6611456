"""A callback that can be handed out before its listeners exist."""

from __future__ import annotations

from collections.abc import Callable


class Notifier:
    """Calls every subscribed listener when it is called, so that a component can notify others that are built later."""

    def __init__(self) -> None:
        self._listeners: list[Callable[[], None]] = []

    def subscribe(self, listener: Callable[[], None]) -> None:
        self._listeners.append(listener)

    def __call__(self) -> None:
        for listener in self._listeners:
            listener()
