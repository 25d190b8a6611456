"""Lets the tasks of one pod wait for each other. `plan` decides what they wait for."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager


class Turns:
    """What the plan needs besides the checkpoint. A restarted agent builds it again from the containers' states."""

    def __init__(self) -> None:
        self.untried: set[str] = set()  # regular containers that have not yet started, or failed to
        self.starting: set[str] = set()  # containers that the runtime is starting
        self.changed = asyncio.Event()  # replaced each time that it is set

    def notify(self) -> None:
        changed, self.changed = self.changed, asyncio.Event()
        changed.set()

    async def wait_for(self, condition: Callable[[], object]) -> None:
        while not condition():
            await self.changed.wait()

    def tried(self, name: str) -> None:
        if name in self.untried:
            self.untried.remove(name)
            self.notify()

    @contextmanager
    def start_of(self, name: str) -> Iterator[None]:
        self.starting.add(name)
        try:
            yield
        finally:
            self.starting.discard(name)
            self.notify()
