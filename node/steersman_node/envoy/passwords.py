"""Verifies `htpasswd` hashes: Apache MD5 (the default), SHA-1, and those of the system's libcrypt, including bcrypt."""

from __future__ import annotations

import ctypes
import hashlib
import hmac
from base64 import b64encode
from functools import cache
from typing import Any, Final

APACHE: Final = "$apr1$"
SHA: Final = "{SHA}"
ROUNDS: Final = 1000
ALPHABET: Final = "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"


def matches(password: str, stored: str) -> bool:
    """Whether a password matches the stored hash."""
    if stored.startswith(APACHE):
        computed = apache_md5(password.encode(), stored.split("$")[2].encode())
    elif stored.startswith(SHA):
        computed = SHA + b64encode(hashlib.sha1(password.encode()).digest()).decode()  # noqa: S324 - htpasswd's format
    else:
        computed = (_libcrypt().crypt(password.encode(), stored.encode()) or b"").decode()
    return hmac.compare_digest(computed, stored)


def apache_md5(password: bytes, salt: bytes) -> str:
    """The variant of crypt's MD5 that htpasswd writes.

    >>> apache_md5(b"secret", b"saltsalt")
    '$apr1$saltsalt$LrttParrLPdxvgutaSXWJ0'
    """
    mixed = _md5(password + salt + password)
    initial = password + APACHE.encode() + salt + (mixed * (len(password) // 16 + 1))[: len(password)]
    length = len(password)
    while length:
        initial += b"\0" if length & 1 else password[:1]
        length >>= 1
    digest = _md5(initial)
    for number in range(ROUNDS):
        odd = number & 1
        parts = (
            password if odd else digest,
            salt if number % 3 else b"",
            password if number % 7 else b"",
            digest if odd else password,
        )
        digest = _md5(b"".join(parts))
    order = ((0, 6, 12), (1, 7, 13), (2, 8, 14), (3, 9, 15), (4, 10, 5))
    groups = [(digest[a] << 16 | digest[b] << 8 | digest[c], 4) for a, b, c in order]
    text = "".join(_text(value, count) for value, count in (*groups, (digest[11], 2)))
    return f"{APACHE}{salt.decode()}${text}"


def _md5(data: bytes) -> bytes:
    return hashlib.md5(data).digest()  # noqa: S324 - htpasswd's format


def _text(value: int, count: int) -> str:
    return "".join(ALPHABET[value >> (6 * place) & 63] for place in range(count))


@cache
def _libcrypt() -> Any:
    library = ctypes.CDLL("libcrypt.so.1")
    library.crypt.restype = ctypes.c_char_p
    return library
