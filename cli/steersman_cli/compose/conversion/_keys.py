"""Finds a project's keys that are harmless to ignore or refused, by the rules in `_keytable`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from steersman.document import Document
from steersman_cli.compose.conversion.notes import Finding
from steersman_cli.compose.loading._keytable import KEYS, UNKNOWN, Rule

# The keys whose values have keys of the specification. Other mappings, such as `environment`, hold only the user's data.
_PARENTS: Final = frozenset(key[:end] for key in KEYS for end, letter in enumerate(key) if letter == ".")


def review(document: Document) -> list[Finding]:
    """Return a finding for each key of a project that has no effect."""
    return list(dict.fromkeys(_review_keys(document, "", ())))


def _review_keys(mapping: Document, prefix: str, path: tuple[str, ...]) -> Iterator[Finding]:
    for key, value in mapping.items():
        if key.startswith("x-"):
            continue
        rule = KEYS.get(prefix + key, UNKNOWN)
        if rule.verdict == "implemented":
            yield from _review_value(value, prefix + key, (*path, key))
        elif rule.reason and _applies(rule, value):
            yield Finding((*path, key), rule.reason, ignored=True, unsafe=rule.verdict == "refused")


def _review_value(value: Any, pattern: str, path: tuple[str, ...]) -> Iterator[Finding]:
    if pattern not in _PARENTS:
        return
    if isinstance(value, list):
        for item in value:
            yield from _review_value(item, pattern, path)
    elif isinstance(value, dict) and f"{pattern}.*" in _PARENTS:
        for name, item in value.items():
            yield from _review_value(item, f"{pattern}.*", (*path, name))
    elif isinstance(value, dict):
        yield from _review_keys(value, f"{pattern}.", path)


def _applies(rule: Rule, value: Any) -> bool:
    """Whether a value asks for something. `false` does only if the rule allows `true`."""
    if rule.allowed and value not in (None, ""):
        return str(value) not in rule.allowed
    return bool(value)
