"""Property names as written in expressions: reserved words and names that are not identifiers are escaped."""

from __future__ import annotations

from steersman_control.cel.syntax import KEYWORDS, RESERVED


def is_reserved(name: str) -> bool:
    return name in KEYWORDS or name in RESERVED


def escaped(name: str) -> str | None:
    """Escape a property name for CEL (`a__dot__b`, `__namespace__`). Return None if it cannot become an identifier."""
    if is_reserved(name):
        return f"__{name}__"
    result = (
        name.replace("__", "__underscores__").replace(".", "__dot__").replace("-", "__dash__").replace("/", "__slash__")
    )
    return result if result.isidentifier() and result.isascii() else None


def unescaped(name: str) -> str:
    """Return the property name for an escaped identifier."""
    inner = name[2:-2]
    if name.startswith("__") and name.endswith("__") and is_reserved(inner):
        return inner
    result = name.replace("__dot__", ".").replace("__dash__", "-").replace("__slash__", "/")
    return result.replace("__underscores__", "__")
