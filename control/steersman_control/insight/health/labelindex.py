"""Finds things by their labels without a look at the others. Matching every Service with every pod is quadratic."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import cached_property
from typing import Generic, TypeVar

T = TypeVar("T")
Labels = Mapping[str, str]


class LabelIndex(Generic[T]):
    """Items with labels. Results keep the items' order."""

    def __init__(self, entries: Iterable[tuple[Labels, T]]) -> None:
        self._entries = list(entries)
        self._positions: dict[tuple[str, str], list[int]] = {}
        for position, (labels, _) in enumerate(self._entries):
            for label in labels.items():
                self._positions.setdefault(label, []).append(position)

    def with_all(self, wanted: Labels) -> list[T]:
        """Return the items that have all of these labels."""
        positions = self._positions.get(self._rarest(wanted), ()) if wanted else range(len(self._entries))
        candidates = (self._entries[position] for position in positions)
        return [item for labels, item in candidates if wanted.items() <= labels.items()]

    def with_label(self, label: tuple[str, str], limit: int) -> list[T]:
        """Return the first items that have a label."""
        return [self._entries[position][1] for position in self._positions.get(label, [])[:limit]]

    def within(self, offered: Labels) -> list[T]:
        """Return the items that have some of these labels, and no others: the selectors that match them."""
        positions = sorted(position for label in offered.items() for position in self._by_rarest.get(label, ()))
        candidates = (self._entries[position] for position in positions)
        return [item for labels, item in candidates if labels.items() <= offered.items()]

    @cached_property
    def _by_rarest(self) -> dict[tuple[str, str], list[int]]:
        positions: dict[tuple[str, str], list[int]] = {}
        for position, (labels, _) in enumerate(self._entries):
            if labels:
                positions.setdefault(self._rarest(labels), []).append(position)
        return positions

    def _rarest(self, labels: Labels) -> tuple[str, str]:
        return min(labels.items(), key=lambda label: len(self._positions.get(label, ())))
