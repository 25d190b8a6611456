"""Protection against cross-site requests from browsers.

A browser that holds a client certificate presents it no matter which page makes the request. So the certificate is ignored
in requests from pages of another origin, except when the user follows a link.

Browsers report a request's origin in Fetch Metadata headers, which pages cannot forge. Other clients do not send these
headers. Chromium's WebSockets carry only an Origin header. Tokens need no such protection, because a browser never
sends them automatically.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

TRUSTED_FETCH_SITES: Final = ("same-origin", "none")  # "none": typed in, or a bookmark


def is_cross_site(method: str, headers: Mapping[str, str]) -> bool:
    """Whether a request was sent by a page from another origin."""
    site = headers.get("Sec-Fetch-Site")
    if site is None:
        return _has_foreign_origin(headers)
    return site not in TRUSTED_FETCH_SITES and (method != "GET" or headers.get("Sec-Fetch-Mode") != "navigate")


def _has_foreign_origin(headers: Mapping[str, str]) -> bool:
    origin = headers.get("Origin")
    if origin is None or not headers.get("User-Agent", "").startswith("Mozilla/"):
        return False  # WebSocket libraries send arbitrary origins, and a page cannot change a WebSocket's User-Agent
    return origin != f"https://{headers.get('Host')}"
