"""Finds the existing names that resemble a missing one, without a look at all of them.

A namespace may have as many missing names as existing ones, and comparing each pair is quadratic.
"""

from __future__ import annotations

from bisect import bisect
from collections import defaultdict
from collections.abc import Iterable, Sequence
from difflib import get_close_matches
from functools import cached_property
from typing import Final

from steersman_control.insight.why.clues import spelling

INDEXED_LETTERS: Final = 24  # of each word. Words with a longer common beginning are told apart one by one.
NEIGHBOURS: Final = 4  # names on each side of a missing one, in alphabetical order
Stem = tuple[str, tuple[str, ...]]  # a word's letters, and its numbers, which a typo does not change


class Names:
    """Existing names, such as those of a namespace's Secrets."""

    def __init__(self, names: Iterable[str]) -> None:
        self._names = sorted(set(names))
        self._by_letters: dict[str, list[str]] = defaultdict(list)  # by all of a name, without its separators
        self._by_word: dict[str, list[str]] = defaultdict(list)
        for name in self._names:
            words = spelling.words(name)
            self._by_letters["".join(words)].append(name)
            for word in set(words):
                self._by_word[word].append(name)
        self._words_by_stem: dict[Stem, list[str]] = defaultdict(list)
        for word in self._by_word:
            for stem in _stems(word):
                self._words_by_stem[stem].append(word)

    def similar(self, name: str) -> list[str]:
        """Return exactly the names for which `spelling.is_similar` holds."""
        words = spelling.words(name)
        rarest = min(map(self._with_word_like, words), key=_total)
        candidates = set(self._by_letters.get("".join(words), ())).union(*rarest)
        return sorted(candidate for candidate in candidates if spelling.is_similar(name, candidate))

    def meant(self, name: str) -> str:
        """Return the only name of which `name` is a typo, or ""."""
        return spelling.meant(name, self.similar(name))

    def closest(self, name: str, cutoff: float = 0.6) -> str:
        """Return a name that looks much the same, or "". It is too loose for a patch.

        It is the best of the names that share the longest beginning, the longest end, or a rare word with `name`.
        """
        candidates = set(_neighbours(self._names, name))
        candidates.update(backwards[::-1] for backwards in _neighbours(self._backwards, name[::-1]))
        for word in spelling.words(name):
            if len(sharing := self._by_word.get(word, ())) <= 2 * NEIGHBOURS:
                candidates.update(sharing)
        return "".join(get_close_matches(name, candidates, 1, cutoff))

    @cached_property
    def _backwards(self) -> list[str]:
        return sorted(name[::-1] for name in self._names)

    def _with_word_like(self, word: str) -> list[list[str]]:
        """Return the names for each word that may be a typo of this one, and for the word itself."""
        alike = {other for stem in _stems(word) for other in self._words_by_stem.get(stem, ())}
        return [self._by_word[other] for other in alike]


def _stems(word: str) -> set[Stem]:
    """Return a word whole, and without each of its letters. Words that differ in one typo have one of these in common."""
    start = word[:INDEXED_LETTERS]
    numbers = tuple(spelling.numbers(word))
    return {(start[:index] + start[index + 1 :], numbers) for index in range(len(start) + 1)}


def _total(groups: Iterable[Sequence[str]]) -> int:
    return sum(map(len, groups))


def _neighbours(ordered: Sequence[str], name: str) -> Sequence[str]:
    """Return the names around the place of `name`. A short list is returned whole."""
    first = max(0, min(bisect(ordered, name) - NEIGHBOURS, len(ordered) - 2 * NEIGHBOURS))
    return ordered[first : first + 2 * NEIGHBOURS]
