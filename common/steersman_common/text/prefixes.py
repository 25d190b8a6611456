"""The common start of texts. Python 3.15 deprecates `os.path.commonprefix`, and has nothing in its place."""

from __future__ import annotations

from collections.abc import Collection
from typing import TypeVar

Text = TypeVar("Text", str, bytes)


def common_prefix(texts: Collection[Text]) -> Text:
    """Return the longest start that one or more texts share.

    >>> common_prefix(["web-1", "web-20", "web-2"]), common_prefix([b"a", b"ab"]), common_prefix(["a", "b"])
    ('web-', b'a', '')
    """
    first, last = min(texts), max(texts)
    differences = (index for index, (one, other) in enumerate(zip(first, last, strict=False)) if one != other)
    return first[: next(differences, len(first))]
