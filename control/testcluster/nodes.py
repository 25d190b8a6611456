"""The simulated nodes of a test cluster."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

from control.member.member import Member
from steersman._testing.protocol import Settings


class Nodes:
    """Created before the member starts.

    Attributes:
        calls: The functions that a test can call, by name.
    """

    def __init__(self, member: Member, settings: Settings) -> None:
        self._member = member
        self._settings = settings
        self.calls: dict[str, Callable[..., Awaitable[Any]]] = {}

    async def start(self) -> None:
        """Return when the nodes are ready."""

    def save(self) -> object:
        """Return what the nodes know apart from the store."""
        return None

    def restore(self, saved: object) -> None:
        """Return to a result of `save`. The store has just been reset. This may be called twice for one reset."""
