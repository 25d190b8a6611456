"""Protection against cross-site requests from browsers.

A browser that holds a client certificate presents it no matter which page makes the request. So the certificate is ignored
in requests from pages of another origin, except when the user follows a link. Browsers say where a request comes from
(Fetch Metadata), and no page can make them say something else; other clients say nothing. Tokens need no such rule: a page
has to know one.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

TRUSTED_FETCH_SITES: Final = ("same-origin", "none")  # "none": typed in, or a bookmark


def is_of_another_site(method: str, headers: Mapping[str, str]) -> bool:
    """Whether a request was sent by a page from another origin."""
    site = headers.get("Sec-Fetch-Site")
    if site is None or site in TRUSTED_FETCH_SITES:
        return False
    return method != "GET" or headers.get("Sec-Fetch-Mode") != "navigate"
