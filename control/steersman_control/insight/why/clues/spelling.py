"""Decides whether a name is a typo of another. It is strict, because a suggested command acts on the result."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Final

SHORTEST_WORD: Final = 3  # shorter words are different names, such as the suffixes a and b
SHORTEST_WITH_WRONG_LETTER: Final = 5  # "api" and "app" are different names
SHORTEST_PREFIX: Final = 5  # "mongo" stands for "mongodb", but "auth" does not stand for "author"
FILLERS: Final = ("service", "svc", "headless")  # words that people add to the name of any Service


def is_similar(first: str, second: str) -> bool:
    """Whether two names differ only in case, separators, and one mistyped letter per word.

    >>> [is_similar("web", name) for name in ("wbe", "Web", "webb", "we", "anti", "web2")]
    [True, True, True, True, False, False]
    >>> is_similar("front_end", "front-end"), is_similar("shop/api:1", "shop/app:1"), is_similar("shard-a", "shard-b")
    (True, False, False)
    """
    own, others = words(first), words(second)
    if len(own) != len(others):
        return "".join(own) == "".join(others) and numbers(first) == numbers(second)
    return all(map(_is_similar_word, own, others))


def words(name: str) -> list[str]:
    return re.split(r"[-_./:]", name.lower())


def numbers(name: str) -> list[str]:
    return re.findall(r"\d+", name)


def meant(name: str, existing: Iterable[str]) -> str:
    """Return the only existing name of which `name` is a typo, or "".

    >>> meant("appconfig", ["app-config", "db"]), meant("webs", ["web", "Webs"])
    ('app-config', '')
    """
    matches = {candidate for candidate in existing if is_similar(name, candidate)}
    return matches.pop() if len(matches) == 1 and name not in matches else ""


def is_variant(host: str, service: str) -> bool:
    """Whether a host name is a Service's name with words added or left out. It is too loose for a patch.

    >>> is_variant("redis", "shop-redis-master"), is_variant("shop-app-mongo", "shop-mongodb")
    (True, True)
    >>> is_variant("shop-statsd", "shop"), is_variant("jaeger-agent", "datadog-agent")
    (False, False)
    """
    asked = [word for word in host.split("-") if word not in FILLERS]
    named = [word for word in service.split("-") if word not in FILLERS]
    if not (asked and named and _has_word(named, asked[-1])):  # the last word says what is wanted
        return False
    return all(_has_word(named, word) for word in asked) or all(_has_word(asked, word) for word in named)


def variant_words(name: str) -> set[str]:
    """Return the beginnings of a name's words. Of two variants, one has all of the other's."""
    return {word[:SHORTEST_PREFIX] for word in name.split("-") if word not in FILLERS}


def _has_word(others: Iterable[str], word: str) -> bool:
    for other in others:
        shorter, longer = sorted((word, other), key=len)
        if word == other or (len(shorter) >= SHORTEST_PREFIX and longer.startswith(shorter) and longer.isalpha()):
            return True
    return False


def is_near(selector: Mapping[str, str], labels: Mapping[str, str]) -> bool:
    """Whether labels match a selector, apart from typos."""
    return all(key in labels and is_similar(value, labels[key]) for key, value in selector.items())


def is_typo(first: str, second: str) -> bool:
    """Whether two names differ in one mistyped letter."""
    return abs(len(first) - len(second)) < 2 and first.lower() != second.lower() and _is_similar_word(first, second)


def _is_similar_word(first: str, second: str) -> bool:
    if first == second:
        return True
    length = max(len(first), len(second))
    if length < SHORTEST_WORD or numbers(first) != numbers(second):
        return False
    # Compare the words from their first difference on: two swapped letters, or one wrong, extra or missing letter.
    start = next(index for index in range(length) if first[index : index + 1] != second[index : index + 1])
    rest = first[start:]
    other = second[start:]
    swapped = rest[:2] == other[:2][::-1] and rest[2:] == other[2:]
    replaced = rest[1:] == other[1:] and length >= SHORTEST_WITH_WRONG_LETTER
    return swapped or replaced or rest[1:] == other or rest == other[1:]
