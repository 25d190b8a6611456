"""Escapes control characters in text that other users wrote, so that a terminal does not act on them."""

from __future__ import annotations

from typing import Final

# C0, DEL and C1. kubectl writes ESC and carriage return in the same way.
CELL_ESCAPES: Final = {code: f"\\x{code:02x}" for code in (*range(0x20), *range(0x7F, 0xA0))} | str.maketrans(
    {"\x1b": "^[", "\r": "\\r", "\n": "\\n", "\t": "\\t"}
)
_TEXT_ESCAPES: Final = {code: escape for code, escape in CELL_ESCAPES.items() if chr(code) not in "\n\t"}


def printable(text: str) -> str:
    """Text with its control characters made visible, except for line feeds and tabs."""
    return text.translate(_TEXT_ESCAPES)
