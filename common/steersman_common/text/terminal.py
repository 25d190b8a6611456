"""Escapes control characters in text that other users wrote, so that a terminal does not act on them."""

from __future__ import annotations

from typing import Final

_CONTROLS: Final = (*range(0x20), *range(0x7F, 0xA0))  # C0, DEL and C1
_REORDERING: Final = (
    *range(0x202A, 0x202F),
    *range(0x2066, 0x206A),
)  # bidirectional embeddings, overrides and isolates
CELL_ESCAPES: Final = (
    {code: f"\\x{code:02x}" for code in _CONTROLS}
    | {code: f"\\u{code:04x}" for code in _REORDERING}
    | str.maketrans({"\x1b": "^[", "\r": "\\r", "\n": "\\n", "\t": "\\t"})  # kubectl writes ESC and CR in the same way
)
_TEXT_ESCAPES: Final = {code: escape for code, escape in CELL_ESCAPES.items() if chr(code) not in "\n\t"}


def printable(text: str) -> str:
    """Text with its control characters made visible, except for line feeds and tabs."""
    return text.translate(_TEXT_ESCAPES)
