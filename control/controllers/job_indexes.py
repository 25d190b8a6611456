"""Sets of completion indexes, and their string form in a Job's status: "0,2-4"; three in a row make a range."""

from __future__ import annotations

from collections.abc import Iterable


def parse(text: str | None, limit: int) -> set[int]:
    """The indexes below `limit` that a string names: an elastic Job may have shrunk since it was written."""
    found: set[int] = set()
    for part in (text or "").split(","):
        first, _, last = part.partition("-")
        if first.isdecimal() and (not last or last.isdecimal()):
            found.update(range(int(first), min(int(last or first) + 1, limit)))
    return found


def text(indexes: Iterable[int]) -> str:
    """The indexes as a string, in order."""
    spans: list[list[int]] = []
    for index in sorted(indexes):
        if spans and index == spans[-1][1] + 1:
            spans[-1][1] = index
        else:
            spans.append([index, index])
    return ",".join(
        str(first) if first == last else f"{first}{',' if last == first + 1 else '-'}{last}" for first, last in spans
    )
