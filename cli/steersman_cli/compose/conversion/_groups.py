"""Merges overlapping sets of names, such as the services or the claims that must be on one node."""

from __future__ import annotations

from collections.abc import Collection, Iterable


def connected(sets: Iterable[Collection[str]]) -> dict[str, frozenset[str]]:
    """Return each name's group: all names that a chain of overlapping sets connects it with. Takes linear time."""
    neighbours: dict[str, list[str]] = {}
    for names in sets:
        first = next(iter(names), "")
        for name in names:
            neighbours.setdefault(first, []).append(name)
            neighbours.setdefault(name, []).append(first)
    groups: dict[str, frozenset[str]] = {}
    for start in neighbours:
        if start in groups:
            continue
        members = {start}
        pending = [start]
        while pending:
            new = set(neighbours[pending.pop()]) - members
            members |= new
            pending += new
        groups |= dict.fromkeys(members, frozenset(members))
    return groups
