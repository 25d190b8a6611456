"""Reads text files in UTF-8, or in UTF-16 with a byte order mark, as PowerShell and Notepad write them.

Other encodings are refused, because a wrong guess would store wrong characters.
"""

from __future__ import annotations

import codecs
from pathlib import Path
from typing import Final

SIZE_LIMIT: Final = 64 << 20  # bytes of one file: twenty times what one request may hold


def read_text(path: Path) -> str:
    """The text of a file.

    Raises:
        OSError: it cannot be read.
        ValueError: it is too large, or not text; the message says how to fix it.
    """
    with path.open("rb") as file:
        return decoded(file.read(SIZE_LIMIT + 1))


def decoded(data: bytes) -> str:
    """Decode a file's bytes. Raises ValueError, as `read_text` does."""
    if len(data) > SIZE_LIMIT:
        raise ValueError(f"it is larger than the limit of {SIZE_LIMIT >> 20} MiB: split it")
    is_utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    try:
        text = data.decode("utf-16" if is_utf16 else "utf-8-sig")
    except UnicodeDecodeError as error:
        lines = error.object[: error.start].decode(error.encoding).split("\n")
        raise ValueError(
            f"it is not {'UTF-16' if is_utf16 else 'UTF-8'} text: byte 0x{error.object[error.start]:02x} in line "
            f"{len(lines)}, column {len(lines[-1]) + 1} is invalid: save it as UTF-8"
        ) from None
    if "\0" in text:
        raise ValueError(
            "it is not UTF-8 text: it contains zero bytes, so it may be UTF-16 without a byte order mark: save "
            "it as UTF-8"
        )
    return text
