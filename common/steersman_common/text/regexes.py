"""Splits regular expressions into tokens, for the code that adapts the paths of Ingresses to Envoy."""

from __future__ import annotations

import re
from typing import Final

TOKEN: Final = re.compile(
    r"""\\Q(?:(?!\\E).)*(?:\\E)? | \\.                  # quoted text, an escape
      | \[\^?\]?(?:\[:\^?\w+:\]|\\.|[^\]\\])*+\]?       # a class
      | \(\?[imsU-]*: | \(\?[!=] | .""",
    re.VERBOSE | re.DOTALL,
)


def tokens(pattern: str) -> list[str]:
    r"""The tokens of an expression. Joined, they are the expression again.

    >>> tokens(r"/(?:[^/]\.)")
    ['/', '(?:', '[^/]', '\\.', ')']
    """
    return TOKEN.findall(pattern)
