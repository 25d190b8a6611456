"""Converts help texts and docstrings to Markdown."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterable, Sequence

CODE_SPAN = re.compile(r"(`[^`]*`)")
# Underscores inside a word, as in `dry_run`, do not start emphasis.
SPECIAL = re.compile(r"[\\*<\[]|(?<!\w)_")


def prose(text: str) -> str:
    """Plain text on one line, with Markdown's special characters escaped outside of code spans."""
    parts = CODE_SPAN.split(" ".join(text.split()))
    return "".join(part if index % 2 else SPECIAL.sub(r"\\\g<0>", part) for index, part in enumerate(parts))


def summary(text: str) -> str:
    """The first sentence of a text."""
    paragraph = " ".join(text.strip().partition("\n\n")[0].split())
    sentence, full_stop, _ = paragraph.partition(". ")
    return prose(sentence + full_stop.rstrip())


def code_block(text: str, language: str = "") -> str:
    body = textwrap.dedent(text).strip("\n")
    return f"```{language}\n{body}\n```"


def code_list(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def link_to_heading(heading: str) -> str:
    anchor = re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")
    return f"[`{heading}`](#{anchor})"


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """A table, or an empty string if there are no rows."""
    lines = [_row(row) for row in rows]
    return "\n".join((_row(header), "|" + "---|" * len(header), *lines)) if lines else ""


def _row(cells: Sequence[str]) -> str:
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"
