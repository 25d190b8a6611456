"""The result of a published test case."""

from __future__ import annotations

from typing import NamedTuple


class Outcome(NamedTuple):
    name: str
    problem: str = ""  # how our answer differs from the expected one
    left_out: str = ""  # why the case did not run
