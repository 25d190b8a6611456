"""The keys for encryption at rest.

They are in `encryption-keys.json`, beside the certificates and never in the data directory:

    {"keys": [{"id": "5f0c…", "key": "BASE64 of 32 bytes"}, …]}

The first key encrypts, all of them decrypt. Every member needs the same file. A rotation puts a new key first and keeps
the old ones until `steer cluster rotate-encryption` says that no member needs them. Members read the file again when it
changes.
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Sequence
from typing import Final

import msgspec
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from steersman_control.ca.certificates import CertificateError
from steersman_control.store.encryption import KEY_BYTES, EncryptionKey

FILE: Final = "encryption-keys.json"


class _Entry(msgspec.Struct, frozen=True):
    id: str
    key: str


class _File(msgspec.Struct, frozen=True):
    keys: list[_Entry]


def new_key() -> EncryptionKey:
    """A random key."""
    return EncryptionKey(AESGCM.generate_key(8 * KEY_BYTES))


def encode(keys: Sequence[EncryptionKey]) -> bytes:
    """Return the content of the key file."""
    entries = [_Entry(key.id, base64.b64encode(key.secret).decode()) for key in keys]
    return msgspec.json.format(msgspec.json.encode(_File(entries)), indent=2) + b"\n"


def decode(content: bytes, name: str) -> list[EncryptionKey]:
    """Parse a key file. Raises CertificateError, with the file's `name` in the message."""
    try:
        entries = msgspec.json.decode(content, type=_File).keys
        keys = [EncryptionKey(base64.b64decode(entry.key, validate=True)) for entry in entries]
    except (msgspec.MsgspecError, binascii.Error) as error:
        raise CertificateError(f"{name} is not a valid encryption key file: {error}") from None
    for entry, key in zip(entries, keys, strict=True):
        if len(key.secret) != KEY_BYTES or key.id != entry.id:
            raise CertificateError(f"{name}: the key with id {entry.id} is damaged: copy the file from another member")
    if not keys:
        raise CertificateError(f"{name} contains no keys: copy the file from another member")
    return keys


def rotated(keys: Sequence[EncryptionKey]) -> list[EncryptionKey]:
    """Return the keys with a new active key in front."""
    return [new_key(), *keys]


def without(keys: Sequence[EncryptionKey], identity: str) -> list[EncryptionKey]:
    """Return all keys except `identity`. Raises CertificateError if that key is unknown or is the active key."""
    if identity not in (key.id for key in keys):
        raise CertificateError(f"encryption key {identity} not found: the keys are {', '.join(key.id for key in keys)}")
    if keys[0].id == identity:
        raise CertificateError(
            f"{identity} is the active encryption key: rotate first, and run `steer cluster rotate-encryption`, "
            "which says when the old key can be dropped"
        )
    return [key for key in keys if key.id != identity]
