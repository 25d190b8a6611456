"""The `Name:  value` layout of descriptions, and their common sections: name, labels and conditions."""

from __future__ import annotations

import datetime as dt
import re
from collections.abc import Callable, Iterable
from typing import Any, Final

from steersman.clock import parse_time
from steersman.document import Document
from steersman_cli.framework.output import aligned
from steersman_common.changes import LAST_APPLIED
from steersman_common.text.durations import human_duration
from steersman_common.text.terminal import printable

Lines = list[str]
Describer = Callable[["Page", Document], None]
_WORD_START: Final = re.compile(r"(?<=[a-z0-9])(?=[A-Z])")
_ACRONYMS: Final = ("API", "URL", "UID", "GUID")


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
        lines = value if isinstance(value, list) else [value]
        self.rows.append((level, f"{name}:", [part for line in lines for part in str(line).rstrip("\n").split("\n")]))

    def optional(self, name: str, value: Any, *, level: int = 0) -> None:
        """Add a value unless it is unset or empty."""
        if value not in (None, "", []):
            self.put(name, value if isinstance(value, list) else go_value(value), level=level)

    def table(self, titles: Lines, rows: list[Lines], *, level: int = 1) -> None:
        for line in aligned([titles, ["-" * len(title) for title in titles], *rows], 2):
            self.text(line, level=level)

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


def heading(page: Page, document: Document) -> None:
    header(page, document)
    label_lines(page, document)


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
    page.text("Conditions:")
    page.table(titles, [[str(condition.get(name) or "") for name in names] for condition in conditions])


def selector_text(selector: Document | None) -> str:
    if not selector:
        return "<none>"
    terms = [f"{key}={value}" for key, value in sorted((selector.get("matchLabels") or {}).items())]
    for expression in selector.get("matchExpressions", ()):
        key = expression["key"]
        match expression["operator"]:
            case "Exists":
                terms.append(key)
            case "DoesNotExist":
                terms.append(f"!{key}")
            case operator:
                terms.append(f"{key} {operator.lower()} ({','.join(expression.get('values', []))})")
    return ",".join(terms) or "<none>"


def go_value(value: Any) -> str:
    """Format a scalar or a list as Go does."""
    if isinstance(value, list):
        return f"[{' '.join(map(go_value, value))}]"
    return str(value).lower() if isinstance(value, bool) else str(value)


def title_of(field: str) -> str:
    """Turn a field's name into words. Keys such as `app.kubernetes.io/name` stay as they are.

    >>> title_of("apiVersion"), title_of("podCIDR"), title_of("example.com/a")
    ('API Version', 'Pod CIDR', 'example.com/a')
    """
    if not field.replace("-", "").isalnum():
        return field
    words = _WORD_START.split(field)
    return " ".join(word.upper() if word.upper() in _ACRONYMS else word[0].upper() + word[1:] for word in words)


def generic_lines(page: Page, document: Document) -> None:
    """Show an object field by field."""
    heading(page, document)
    shown = ("name", "namespace", "labels", "annotations", "managedFields")
    metadata = {key: value for key, value in document["metadata"].items() if key not in shown}
    field_lines(page, dict(sorted((document | {"metadata": metadata}).items())), 0)


def field_lines(page: Page, fields: Document, level: int) -> None:
    for key, value in fields.items():
        title = title_of(key)
        if value in ("", None, {}, []):
            page.put(title, "<none>", level=level)
        elif isinstance(value, dict | list):
            page.text(f"{title}:", level=level)
            for item in value if isinstance(value, list) else [value]:
                if isinstance(item, dict):
                    field_lines(page, item, level + 1)
                else:
                    page.text(go_value(item), level=level + 1)
        else:
            page.put(title, go_value(value), level=level)
