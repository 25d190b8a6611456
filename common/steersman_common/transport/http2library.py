"""The system library with which a member serves HTTP/2."""

from __future__ import annotations

import ctypes
import sys
from contextlib import suppress
from typing import Final

_MACOS_NAMES: Final = (
    "libnghttp2.14.dylib",
    "/opt/homebrew/lib/libnghttp2.14.dylib",  # Homebrew's directory is not searched on Apple silicon
)
NAMES: Final = _MACOS_NAMES if sys.platform == "darwin" else ("libnghttp2.so.14",)
APT_PACKAGE: Final = "libnghttp2-14"
DNF_PACKAGE: Final = "libnghttp2"
MISSING: Final = "libnghttp2 is not installed, so the REST API is served only over HTTP/1.1"
REMEDY: Final = f"install the package {APT_PACKAGE} ({DNF_PACKAGE} with dnf or Homebrew), and restart the member"


def find() -> ctypes.PyDLL | None:
    """Load the library. Return None if it is not installed.

    Its functions keep the GIL. They never wait, and a busy thread would delay each return by several milliseconds.
    """
    for name in NAMES:
        with suppress(OSError):
            return ctypes.PyDLL(name)
    return None
