"""Writes Prometheus' text format directly, because series come and go with containers and each page is rebuilt in full.

One `Page` collects samples by family in any order and writes them grouped, as the format demands.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"
_ESCAPES: Final = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n"})


def labels(pairs: Mapping[str, str]) -> str:
    r"""Labels as they appear between braces.

    >>> labels({"pod": "web", "path": 'a"b'})
    'pod="web",path="a\\"b"'
    """
    return ",".join(f'{name}="{value.translate(_ESCAPES)}"' for name, value in pairs.items())


class Page:
    """A page being built. Families appear in the order of their first sample."""

    def __init__(self, families: Mapping[str, tuple[str, str]]) -> None:
        """`families` maps each metric name to its type and help text."""
        self._families = families
        self._lines: dict[str, list[str]] = {}

    def add(self, family: str, labelled: str, value: float) -> None:
        """Add a sample. `labelled` is the result of `labels`, or "" for no labels."""
        braces = f"{{{labelled}}}" if labelled else ""
        self._lines.setdefault(family, []).append(f"{family}{braces} {value!r}\n")

    def text(self) -> str:
        """Render the page."""
        parts: list[str] = []
        for family, lines in self._lines.items():
            kind, description = self._families[family]
            parts.append(f"# HELP {family} {description}\n# TYPE {family} {kind}\n")
            parts.extend(lines)
        return "".join(parts)
