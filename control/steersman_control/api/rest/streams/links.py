"""Rewrites links in HTML pages that are served through the proxy subresource.

A page does not know the proxy's path, so its absolute links (`/style.css`) would lead to the API server's own paths.
They get the proxy's path as a prefix, as Kubernetes does; relative ones work as they are.
"""

from __future__ import annotations

import re
import zlib
from typing import Final

PAGE_MAX: Final = 4 << 20  # bytes of a page that is rewritten; longer pages are passed on unchanged
_GZIP: Final = 16 + zlib.MAX_WBITS

# Comments, scripts and styles are skipped: what looks like a tag in them is not one.
_TAG: Final = re.compile(
    rb"<!--(?:(?!-->).)*+|<(?P<raw>script|style)\b(?:(?!</(?P=raw)).)*+|<[a-z][^>]*>?", re.DOTALL | re.IGNORECASE
)
_LINK: Final = re.compile(
    rb"""(\s(?:action|background|cite|classid|codebase|data|formaction|href|icon|longdesc|manifest|poster|profile|src
    |usemap)\s*=\s*["']?)(?=/(?!/))""",
    re.IGNORECASE | re.VERBOSE,
)


def with_prefix(page: bytes, prefix: str) -> bytes:
    """Add `prefix` to the links in a page that are absolute paths.

    >>> with_prefix(b'<a href="/x">/y</a> <a href="z"> <img src=//cdn/i>', "/proxy")
    b'<a href="/proxy/x">/y</a> <a href="z"> <img src=//cdn/i>'
    """
    encoded_prefix = prefix.encode()

    def rewrite_tag(match: re.Match[bytes]) -> bytes:
        text = match.group()
        if text.startswith(b"<!--"):
            return text
        end = text.find(b">") + 1  # only the opening tag, not a script's body
        return _LINK.sub(lambda link: link.group() + encoded_prefix, text[:end]) + text[end:]

    return _TAG.sub(rewrite_tag, page)


def with_prefix_encoded(page: bytes, encoding: str, prefix: str) -> bytes:
    """Apply `with_prefix` to a page with a Content-Encoding. A page that cannot be decoded is left unchanged."""
    if encoding in ("", "identity"):
        return with_prefix(page, prefix)
    if encoding != "gzip":
        return page
    reader = zlib.decompressobj(_GZIP)
    try:
        text = reader.decompress(page, PAGE_MAX)
    except zlib.error:
        return page
    if not reader.eof:
        return page
    writer = zlib.compressobj(1, wbits=_GZIP)
    return writer.compress(with_prefix(text, prefix)) + writer.flush()
