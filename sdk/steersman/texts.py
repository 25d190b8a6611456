"""Reads text files in UTF-8, or in UTF-16 with a byte order mark, as PowerShell and Notepad write them.

Anything else is refused with the place, the code page that it looks like, and how to fix it: guessing would store
wrong characters.
"""

from __future__ import annotations

import codecs
import re
from pathlib import Path
from typing import Final

SIZE_LIMIT: Final = 64 << 20  # bytes of one file: twenty times what one request may hold
_KANA: Final = re.compile("[\u3041-\u30fa]")
_CONTROL: Final = re.compile(rb"[\x00-\x08\x0e-\x1a\x1c-\x1f]")


def read_text(path: Path) -> str:
    """The text of a file.

    Raises:
        OSError: it cannot be read.
        ValueError: it is too large, or not text; the message says how to fix it.
    """
    with path.open("rb") as file:
        return decoded(file.read(SIZE_LIMIT + 1))


def decoded(data: bytes) -> str:
    """The text that bytes stand for. Raises ValueError as `read_text`."""
    if len(data) > SIZE_LIMIT:
        raise ValueError(f"it is larger than the limit of {SIZE_LIMIT >> 20} MiB: split it")
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        try:
            return data.decode("utf-16")
        except UnicodeDecodeError:
            raise ValueError("it starts as UTF-16 but is truncated or corrupt: save it as UTF-8") from None
    try:
        text = data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        raise ValueError(f"it is not UTF-8 text: {_why(error.object, error.start)}") from None
    if "\0" in text:
        raise ValueError(
            "it is not UTF-8 text: it contains zero bytes, so it may be UTF-16 without a byte order mark: save "
            "it as UTF-8"
        )
    return text


def _why(data: bytes, at: int) -> str:
    """What an invalid UTF-8 byte suggests about the file."""
    if _CONTROL.search(data):
        return "it contains binary data"
    start = data.rfind(b"\n", 0, at) + 1
    line = data.count(b"\n", 0, at) + 1
    place = f"byte 0x{data[at]:02x} in line {line}, column {len(data[start:at].decode(errors='replace')) + 1}"
    if _mostly_utf8(data):
        return f"{place}. The rest is valid UTF-8, so retype that character"
    name, codec = _code_page(data)
    letter = data[at : at + 4].decode(codec, "replace")[0]  # no more of it: it may be a secret
    return f'{place}. It looks like {name}, where this is "{letter}": save it as UTF-8'


def _mostly_utf8(data: bytes) -> bool:
    """Whether more characters beyond ASCII are UTF-8 than are not."""
    text = data.decode(errors="replace")
    wrong = text.count("\ufffd")
    return sum(letter > "\x7f" for letter in text) - wrong > wrong


def _code_page(data: bytes) -> tuple[str, str]:
    """The code page that the bytes beyond ASCII look like, and Python's name of it."""
    if len(_KANA.findall(data.decode("cp932", "replace"))) > 1:
        return "Shift-JIS", "cp932"
    runs = re.findall(rb"[\x80-\xff]+", data)
    beyond = b"".join(runs)
    if len(beyond) > 2 * len(runs):  # words of such letters alone: no Latin script
        cyrillic = sum(byte >= 0xC0 for byte in beyond) > 0.9 * len(beyond)
        return ("Windows-1251", "cp1251") if cyrillic else ("an East Asian code page", "gb18030")
    dos = sum(0x80 <= byte <= 0x9A or 0xA0 <= byte <= 0xA5 for byte in beyond)
    return ("DOS code page 850", "cp850") if 2 * dos > len(beyond) else ("Windows-1252", "cp1252")
