"""Explains YAML and JSON syntax errors: the cause, its position, and how to fix it."""

from __future__ import annotations

import re
from typing import Final

import yaml

BLANKS: Final = {
    sign: (
        f"{name} in the indentation: YAML allows only plain spaces. Replace it; it often comes from copying a web page"
    )
    for sign, name in {
        "\u00a0": "a non-breaking space",
        "\u202f": "a narrow non-breaking space",
        "\u2003": "an em space",
        "\u2002": "an en space",
        "\u200b": "a zero-width space",
        "\u3000": "an ideographic space",
        "\ufeff": "a byte order mark",
    }.items()
}
_BLANK_FIRST: Final = re.compile(f"[ \t]*([{''.join(BLANKS)}])")
_BLANK_AFTER: Final = re.compile("[^:]*:([\u00a0\u202f\u2003\u2002\u200b\u3000])")
CURLY_QUOTES: Final = "\u201c\u201d\u201e\u2018\u2019"  # word processors substitute them for plain ones
_TAB_FIRST: Final = re.compile(r" *\t")
_FENCE: Final = "a Markdown code fence: remove the lines that begin with ```"


class YamlTextError(ValueError):
    """Text is not valid YAML or JSON of the expected form; the message says where and why."""


def explained(text: str, error: yaml.YAMLError) -> str:
    """Explain a YAML parser's error in one line."""
    mark = getattr(error, "problem_mark", None)
    if mark is None:
        position = getattr(error, "position", None)
        if isinstance(position, int) and position < len(text):
            return f"{place(text, position)}: {getattr(error, 'reason', 'a sign that YAML does not allow')}"
        return " ".join(str(error).split())
    lines = text.split("\n")
    for number in dict.fromkeys((mark.line, mark.line - 1, 0)):  # the parser may notice a mistake only on the next line
        line = lines[number] if 0 <= number < len(lines) else ""
        if line.lstrip().startswith("```"):
            return f"line {number + 1}, column {line.index('`') + 1}: {_FENCE}"
        if line.lstrip().startswith(("//", "/*")):
            return (
                f"line {number + 1}: // and /* comments are not valid YAML or JSON: remove the comment, or start it "
                "with # in YAML"
            )
        if match := _BLANK_FIRST.match(line):
            return f"line {number + 1}, column {match.end()}: {BLANKS[match[1]]}"
        if match := _BLANK_AFTER.match(line):
            return f"line {number + 1}, column {match.end()}: expected a plain space, found U+{ord(match[1]):04X}"
        if number == mark.line and (match := _TAB_FIRST.match(line)):
            return f"line {number + 1}, column {match.end()}: a tab in the indentation: YAML allows only spaces"
    parts = [part for part in (getattr(error, "context", None), getattr(error, "problem", None)) if part]
    return f"line {mark.line + 1}, column {mark.column + 1}: {', '.join(parts)}"


def place(text: str, at: int) -> str:
    """Format an offset in the text as a line and column."""
    return f"line {text.count(chr(10), 0, at) + 1}, column {at - text.rfind(chr(10), 0, at)}"
