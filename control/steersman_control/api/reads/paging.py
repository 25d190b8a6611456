"""Continue tokens: where a list continues, and the revision that all of its pages show.

A token is opaque to clients, but needs no secret: it grants nothing that a fresh list would not, so it is only checked
for being well-formed. It holds the key after which the next page begins, relative to the listed prefix, and how many
objects follow. A token with the revision LATEST continues at the newest revision. The error for an expired token
contains such a token, for clients that prefer an inconsistent list to starting over.

A list can be continued for TOKEN_LIFETIME_S, though the store remembers longer (`--history-age`). A client that pages more slowly
gets the same error that Kubernetes gives for a compacted revision.
"""

from __future__ import annotations

import base64
import binascii
from typing import Final

import msgspec

from steersman.errors import bad_request


class Token(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A decoded continue token.

    Attributes:
        revision: the revision of all pages.
        after: the last delivered key, without the listed prefix.
        left: the number of remaining objects, or 0 if unknown.
        begun: when the list started, in Unix seconds.
    """

    version: int
    revision: int
    after: str
    left: int
    begun: int


LATEST: Final = -1
TOKEN_LIFETIME_S: Final = 300  # Kubernetes compacts a revision after 5 to 10 minutes
_VERSION = 3
_decoder = msgspec.json.Decoder(Token)


def encode(revision: int, after: str, left: int = 0, begun: int = 0) -> str:
    """Write a token."""
    token = msgspec.json.encode(Token(_VERSION, revision, after, left, begun))
    return base64.urlsafe_b64encode(token).decode().rstrip("=")


def decode(text: str) -> Token:
    """Read a token.

    Raises:
        ApiError: 400 if it is malformed or has another version.
    """
    try:
        token = _decoder.decode(base64.urlsafe_b64decode(text + "=" * (-len(text) % 4)))
    except (ValueError, binascii.Error, msgspec.MsgspecError):
        raise bad_request("continue key is not valid: it was not issued by this server; start the list again") from None
    if token.version != _VERSION or not (token.revision > 0 or token.revision == LATEST):
        raise bad_request(
            "continue key is not valid: it was issued by another version of the server; start the list again"
        )
    return token
