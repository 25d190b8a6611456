"""Runs a simulated world of Raft cores or of whole members, and shows what happened in one that breaks a promise."""

from __future__ import annotations

from contextlib import suppress
from typing import TypeVar

from tests.sim.raft.simulator import RaftSimulation

World = TypeVar("World", bound=RaftSimulation)


def survived(kind: type[World], seed: int) -> World:
    """Return the world after its run. A trace costs time, so only a world that has failed runs again with one."""
    world = kind(seed)
    try:
        world.run()
    except Exception as error:
        traced = kind(seed, keep_trace=True)
        with suppress(Exception):
            traced.run()
        print(*traced.lines, sep="\n")
        error.add_note(f"The world's seed is {seed}. Its trace is in the captured output.")
        raise
    return world
