"""The `Name:  value` layout of descriptions, and their common sections: name, labels and conditions."""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable
from typing import Any

from steersman.clock import parse_time
from steersman.document import Document
from steersman_cli.framework.output import aligned
from steersman_common.changes import LAST_APPLIED
from steersman_common.text.durations import human_duration
from steersman_common.text.terminal import printable

Lines = list[str]


def age_of(timestamp: str | None, now: dt.datetime) -> str:
    return human_duration((now - parse_time(timestamp)).total_seconds()) if timestamp else "<unknown>"


def long_time(timestamp: str | None) -> str:
    return parse_time(timestamp).strftime("%a, %d %b %Y %H:%M:%S %z") if timestamp else "<unset>"


def pairs(values: dict[str, Any] | None, separator: str = "=") -> Lines:
    return [f"{key}{separator}{value}" for key, value in sorted((values or {}).items())] or ["<none>"]


class Page:
    """Lines of `Name:  value` with one indent per level; a value may be several lines."""

    def __init__(self) -> None:
        self.rows: list[tuple[int, str, Lines]] = []

    def put(self, name: str, value: Any = "", *, level: int = 0) -> None:
        lines = value if isinstance(value, list) else [str(value)]
        self.rows.append((level, f"{name}:", lines))

    def text(self, line: str, *, level: int = 0) -> None:
        self.rows.append((level, line, []))

    def render(self) -> str:
        """Return the page as text, with the values of each indentation level aligned."""
        out: Lines = []
        widths: dict[int, int] = {}
        for level, name, lines in self.rows:
            if lines and any(lines):
                widths[level] = max(widths.get(level, 0), len(name))
        for level, name, lines in self.rows:
            indent = "  " * level
            if not lines or not any(lines):
                out.append(f"{indent}{name}")
                continue
            width = widths[level] + 2
            out.append(f"{indent}{name.ljust(width)}{lines[0]}".rstrip())
            out += [f"{indent}{' ' * width}{line}".rstrip() for line in lines[1:]]
        return printable("\n".join(out)) + "\n"


def header(page: Page, document: Document) -> None:
    meta = document["metadata"]
    page.put("Name", meta["name"])
    if "namespace" in meta:
        page.put("Namespace", meta["namespace"])


def label_lines(page: Page, document: Document, *, level: int = 0) -> None:
    meta = document["metadata"]
    page.put("Labels", pairs(meta.get("labels")), level=level)
    annotations = {k: v for k, v in (meta.get("annotations") or {}).items() if k != LAST_APPLIED}
    page.put("Annotations", pairs(annotations, ": "), level=level)


def controlled_by(page: Page, document: Document) -> None:
    for owner in document["metadata"].get("ownerReferences", ()):
        if owner.get("controller"):
            page.put("Controlled By", f"{owner['kind']}/{owner['name']}")


def condition_lines(page: Page, document: Document, columns: Iterable[str] = ("type", "status", "reason")) -> None:
    conditions = document.get("status", {}).get("conditions")
    if not conditions:
        return
    names = list(columns)
    titles = [name[0].upper() + name[1:] for name in names]
    rows = [titles, ["-" * len(title) for title in titles]]
    for condition in conditions:
        rows.append([str(condition.get(name) or "") for name in names])
    page.text("Conditions:")
    for line in aligned(rows, 2):
        page.text(line, level=1)


def selector_text(selector: Document | None) -> str:
    if not selector:
        return "<none>"
    terms = [f"{key}={value}" for key, value in sorted((selector.get("matchLabels") or {}).items())]
    for expression in selector.get("matchExpressions", ()):
        values = f" ({','.join(expression.get('values', []))})" if expression.get("values") else ""
        terms.append(f"{expression['key']} {expression['operator'].lower()}{values}")
    return ",".join(terms)
