"""Continue tokens: where a list continues, and the revision that all of its pages show.

A token is opaque to clients, but needs no secret: it grants nothing that a fresh list would not, so it is only checked for
being well-formed. It holds the key after which the next page begins, relative to the listed prefix, and how many objects
follow. Its revision may be LATEST: the one of the page that it leads to. Such a token is returned in the error for one
whose revision was compacted, for clients that would rather see the rest at another revision than start over.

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
    """`revision` of the whole list, the last key that was delivered, without the prefix, the number `left` (0: not
    known), and when the list was `begun`, in Unix seconds.
    """

    version: int
    revision: int
    after: str
    left: int
    begun: int


LATEST: Final = -1
TOKEN_LIFETIME_S: Final = 300  # Kubernetes forgets within 5 to 10 minutes
_VERSION = 3
_decoder = msgspec.json.Decoder(Token)


def encode(revision: int, after: str, left: int = 0, begun: int = 0) -> str:
    """Write a token."""
    token = msgspec.json.encode(Token(_VERSION, revision, after, left, begun))
    return base64.urlsafe_b64encode(token).decode().rstrip("=")


def decode(text: str) -> Token:
    """Read a token.

    Raises:
        ApiError: 400, it is not one of ours.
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
