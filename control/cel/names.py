"""Property names as written in expressions: reserved words and names that are not identifiers are escaped."""

from __future__ import annotations

from typing import Final

_WORDS: Final = frozenset(
    (
        "as",
        "break",
        "const",
        "continue",
        "else",
        "for",
        "function",
        "if",
        "import",
        "let",
        "loop",
        "package",
        "namespace",
        "return",
        "var",
        "void",
        "while",
    )
)


def escaped(name: str) -> str | None:
    """A property's name as written in expressions (`__dot__` and the like; reserved words in underscores); None if it
    can't be.
    """
    if name in ("true", "false", "null", "in") or name in _WORDS:
        return f"__{name}__"
    out = (
        name.replace("__", "__underscores__").replace(".", "__dot__").replace("-", "__dash__").replace("/", "__slash__")
    )
    return out if out.isidentifier() and out.isascii() else None


def unescaped(name: str) -> str:
    """The property that an expression's name means."""
    inner = name[2:-2]
    if name.startswith("__") and name.endswith("__") and (inner in _WORDS or inner in ("true", "false", "null", "in")):
        return inner
    out = name.replace("__dot__", ".").replace("__dash__", "-").replace("__slash__", "/")
    return out.replace("__underscores__", "__")
