"""Sets of completion indexes, and their string form in a Job's status: "0,2-4".

Three or more consecutive indexes are written as a range.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

INDEX_LIMIT: Final = 10_000_000  # the most finished indexes per Job; a set of this size takes about 600 MB


def spans(text: str | None, limit: int) -> list[range]:
    """Parse index ranges. Drop indexes from `limit` upwards, because an elastic Job may have shrunk."""
    parts = (part.partition("-") for part in (text or "").split(","))
    return [
        range(int(first), min(int(last or first) + 1, limit))
        for first, _, last in parts
        if first.isdecimal() and (not last or last.isdecimal())
    ]


def parse(text: str | None, limit: int) -> set[int]:
    """Parse the indexes below `limit` into a set. Raise ValueError if there are more than INDEX_LIMIT."""
    ranges = spans(text, limit)
    if sum(map(len, ranges)) > INDEX_LIMIT:
        raise ValueError(f"the status lists more than {INDEX_LIMIT} indexes")
    return set().union(*ranges)


def text(indexes: Iterable[int]) -> str:
    """The indexes as a string, in order."""
    runs: list[list[int]] = []
    for index in sorted(indexes):
        if runs and index == runs[-1][1] + 1:
            runs[-1][1] = index
        else:
            runs.append([index, index])
    return ",".join(
        str(first) if first == last else f"{first}{',' if last == first + 1 else '-'}{last}" for first, last in runs
    )
