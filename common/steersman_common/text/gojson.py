"""Writes JSON byte for byte as Go does, for annotations that kubectl compares and for hashes in names."""

from __future__ import annotations

import json
from typing import Any, Final

_ESCAPED: Final = {ord(sign): f"\\u{ord(sign):04x}" for sign in "<>&\u2028\u2029"}  # they occur only in strings


def go_json(value: Any) -> str:
    """The value with sorted keys and no spaces, and characters that are special in HTML or JavaScript escaped."""
    return json.dumps(value, sort_keys=True, separators=(",", ":"), ensure_ascii=False).translate(_ESCAPED)
