"""Encryption at rest: Secrets are encrypted in the log, in snapshots and between members.

Mechanism. A `ValueCipher` turns a value into an *envelope* before its transaction is proposed, and back when the
committed entry is applied. A snapshot's records are encrypted in the same way. The state machine in memory holds
plaintext, so reads, watches, indexes and history have no decryption cost. Raft writes and sends only the envelopes. An
envelope is

    MAGIC  key id (8)  salt (24)  counter (8)  ciphertext of (splice, value), with a tag of 16 bytes

`splice` is the offset at which the revision is inserted into the value (see `interface.Put`).

The cipher is AES-256-GCM. Its associated data is the store key and the envelope's header, so an envelope that was moved
to another key or has a modified header does not decrypt. Documents begin with `{`, so plaintext never looks like an
envelope.

Nonces. Each process derives its own key from a salt of 124 random bits (HKDF-SHA256, RFC 5869), and counts nonces from
0. No nonce is reused, however often snapshots re-encrypt everything. Random nonces would be limited to 2^32 messages.

Failure. A missing key affects only the values that need it. The transaction is applied with the envelope as the value,
and reading it raises `DecryptionError`, which names the key and the remedy. The values are decrypted when the key
arrives (`rekey`). Reading a damaged or moved envelope also raises `DecryptionError`.

Why at the log's edge. Encrypting in the API server, as Kubernetes does, would make every read decrypt, and a new key
would rewrite every object and notify every watcher. Encrypting whole files would make all data pay for a few Secrets,
would not cover the traffic between members, and a lost key would lose the cluster. The price is that a member's core
dump is as sensitive as the key file.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable, Sequence
from hashlib import sha256
from pathlib import Path
from typing import Final

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from steersman.clock import Entropy
from steersman_common import strictpath
from steersman_control.store.interface import Check, Event, KeyValue, StoreError, Txn

MAGIC: Final = b"\x00st1"
KEY_BYTES: Final = 32
ID_LENGTH: Final = 8  # hexadecimal digits of a key's id: for telling a handful of keys apart, not for security
SALT_LENGTH: Final = 24  # characters from an alphabet of 36: 124 bits
COUNTER_BYTES: Final = 8
HEAD: Final = len(MAGIC) + ID_LENGTH + SALT_LENGTH + COUNTER_BYTES
SPLICE_BYTES: Final = 4
# Size of the cache of derived keys, with one key per process that ever encrypted. A full cache is cleared.
DERIVED_LIMIT: Final = 1_000
SCAN_BYTES: Final = 1 << 20
DEFAULT_RESOURCES: Final = ("secrets", "jointokens")
JOIN_TOKENS: Final = "jointokens"
# The members' internal secrets, which are not API objects. They are encrypted whenever Secrets are.
CLUSTER_SECRETS: Final = "/cluster/secrets/"


class DecryptionError(StoreError):
    """A value cannot be decrypted here; the message says which key it needs and what to do."""


class EncryptionKey(msgspec.Struct, frozen=True):
    """An encryption key. Its ID is derived from the secret, so a key file cannot mismatch the two."""

    secret: bytes

    @property
    def id(self) -> str:
        """The first digits of a hash of the key, which reveals nothing about it."""
        return sha256(b"steersman encryption key id\0" + self.secret).hexdigest()[:ID_LENGTH]


def prefixes_of(resources: Iterable[str]) -> tuple[str, ...]:
    """Return the store prefixes of resources such as `secrets`, `widgets.example.com` or `jointokens`."""
    prefixes = []
    for resource in resources:
        plural, _, group = resource.partition(".")
        prefixes.append("/bootstrap/tokens/" if resource == JOIN_TOKENS else f"/{group or 'core'}/{plural}/")
        if resource == "secrets":
            prefixes.append(CLUSTER_SECRETS)
    return tuple(prefixes)


class ValueCipher:
    """Encrypts values with the first key, and decrypts values that were encrypted with any of the keys.

    Args:
        keys: if empty, nothing is encrypted or decrypted.
        resources: the resources to encrypt (see `prefixes_of`). Existing envelopes are decrypted regardless.
    """

    def __init__(
        self, keys: Sequence[EncryptionKey], entropy: Entropy, resources: Iterable[str] = DEFAULT_RESOURCES
    ) -> None:
        self._prefixes = prefixes_of(resources)
        self._salt = entropy.token(SALT_LENGTH).encode("ascii")
        self._counter = itertools.count()  # `next` is atomic, which matters because another thread encrypts snapshots
        self._keys: dict[str, EncryptionKey] = {}
        self._derived: dict[tuple[str, bytes], AESGCM] = {}
        self._head = b""
        self.primary = ""
        self.rekey(keys)

    def rekey(self, keys: Sequence[EncryptionKey]) -> bool:
        """Replace the keys, and return whether they changed."""
        fresh = {key.id: key for key in keys}
        if list(fresh) == list(self._keys):
            return False
        self._keys = fresh
        self._derived = {known: aead for known, aead in self._derived.items() if known[0] in fresh}
        self.primary = next(iter(fresh), "")
        self._head = MAGIC + self.primary.encode("ascii") + self._salt
        return True

    def covers(self, key: str) -> bool:
        """Whether values at `key` are encrypted."""
        return bool(self.primary) and key.startswith(self._prefixes)

    def encrypt(self, key: str, value: bytes, splice: int = -1) -> bytes:
        """Return the envelope of a value. `splice` is the offset at which the revision will be inserted, or -1."""
        counter = next(self._counter).to_bytes(COUNTER_BYTES, "big")
        head = self._head + counter
        plain = splice.to_bytes(SPLICE_BYTES, "big", signed=True) + value
        aead = self._aead(head[len(MAGIC) : len(MAGIC) + ID_LENGTH].decode("ascii"), self._salt)
        return head + aead.encrypt(bytes(4) + counter, plain, head + key.encode())

    def decrypt(self, key: str, envelope: bytes) -> tuple[bytes, int]:
        """Return an envelope's value and splice offset. Raises DecryptionError."""
        head, encrypted = envelope[:HEAD], envelope[HEAD:]
        identity = key_id(envelope)
        if identity not in self._keys:
            raise DecryptionError(
                f"{key} is encrypted with key {identity}, which this member does not have (it has "
                f"{', '.join(self._keys) or 'none'}): copy encryption-keys.json from a member that has the key into "
                "this member's --pki-dir"
            )
        salt, counter = head[len(MAGIC) + ID_LENGTH : -COUNTER_BYTES], head[-COUNTER_BYTES:]
        try:
            plain = self._aead(identity, salt).decrypt(bytes(4) + counter, encrypted, head + key.encode())
        except InvalidTag:
            raise DecryptionError(
                f"{key} cannot be decrypted with key {identity}: the stored value is damaged, or was copied from "
                "another object. Write the object again"
            ) from None
        return plain[SPLICE_BYTES:], int.from_bytes(plain[:SPLICE_BYTES], "big", signed=True)

    def encrypt_txn(self, txn: Txn) -> Txn:
        """Encrypt a transaction's values for the log."""
        prefixes = self._prefixes
        for op in txn.ops:  # plain loops: nearly every transaction passes here untouched, and it costs 0.3 µs
            if op.key.startswith(prefixes):
                break
        else:
            return txn
        ops = []
        for op in txn.ops:
            if not isinstance(op, Check) and op.value is not None and self.covers(op.key):
                op = msgspec.structs.replace(op, value=self.encrypt(op.key, op.value, op.splice), splice=-1)
            ops.append(op)
        return Txn(tuple(ops), txn.cause)

    def decrypt_txn(self, txn: Txn) -> Txn:
        """Decrypt a transaction's values. Values that cannot be decrypted stay encrypted."""
        ops = []
        for op in txn.ops:
            if not isinstance(op, Check) and op.value is not None and is_encrypted(op.value):
                try:
                    value, splice = self.decrypt(op.key, op.value)
                except DecryptionError:
                    pass
                else:
                    op = msgspec.structs.replace(op, value=value, splice=splice)
            ops.append(op)
        return Txn(tuple(ops), txn.cause)

    def encrypt_stored(self, key: str, value: bytes) -> bytes:
        """Encrypt a value for a snapshot, if its key is covered."""
        return self.encrypt(key, value) if value and self.covers(key) and not is_encrypted(value) else value

    def decrypt_stored(self, key: str, value: bytes, revision: int) -> bytes:
        """Decrypt a snapshot's value that was written at `revision`. Return it unchanged if that fails."""
        try:
            return self.read(key, value, revision)
        except DecryptionError:
            return value

    def read(self, key: str, value: bytes, revision: int) -> bytes:
        """The plaintext of a stored value. Raises DecryptionError."""
        if not is_encrypted(value):
            return value
        plain, splice = self.decrypt(key, value)
        return plain if splice < 0 else b"%b%d%b" % (plain[:splice], revision, plain[splice:])

    def _aead(self, identity: str, salt: bytes) -> AESGCM:
        """Return the cached AES-GCM cipher that is derived from the key with this ID and from `salt`."""
        aead = self._derived.get((identity, salt))
        if aead is None:
            if len(self._derived) >= DERIVED_LIMIT:
                self._derived.clear()
            derive = HKDF(hashes.SHA256(), KEY_BYTES, salt, b"steersman values")
            aead = self._derived[identity, salt] = AESGCM(derive.derive(self._keys[identity].secret))
        return aead


def is_encrypted(value: bytes | None) -> bool:
    """Whether a value is an envelope."""
    return value is not None and value.startswith(MAGIC)


def has_encrypted(txn: Txn) -> bool:
    """Whether a transaction writes an envelope."""
    for op in txn.ops:  # noqa: SIM110 - every transaction passes here, on every member: a generator costs more
        if not isinstance(op, Check) and is_encrypted(op.value):
            return True
    return False


def key_id(envelope: bytes) -> str:
    """The id of the key that an envelope needs."""
    return envelope[len(MAGIC) : len(MAGIC) + ID_LENGTH].decode("ascii", "replace")


def key_ids_on_disk(folder: Path, identities: Sequence[str], skipped: str = "") -> set[str]:
    """Return the IDs of the given keys that files in a data directory still need. Ignore the subdirectory `skipped`.

    It reads every file, so call it in a thread. Raises OSError.
    """
    markers = {MAGIC + identity.encode("ascii"): identity for identity in identities}
    overlap = len(MAGIC) + ID_LENGTH - 1
    used_ids: set[str] = set()
    for path in strictpath.walk(folder):
        try:
            if not strictpath.is_file(path) or path.parent.name == skipped:
                continue
            with path.open("rb") as file:
                tail = b""
                while block := file.read(SCAN_BYTES):
                    block = tail + block
                    used_ids.update(identity for marker, identity in markers.items() if marker in block)
                    tail = block[-overlap:]
        except FileNotFoundError:
            continue  # compacted meanwhile
    return used_ids


def require_decrypted(kvs: Iterable[KeyValue | None], decrypt: Callable[[str, bytes], object]) -> None:
    """Call `decrypt` (`ValueCipher.decrypt`) on values that are still encrypted, to raise its DecryptionError."""
    for kv in kvs:
        if kv is not None and is_encrypted(kv.value):
            decrypt(kv.key, kv.value)


def require_decrypted_events(events: Iterable[Event], decrypt: Callable[[str, bytes], object]) -> None:
    """As `require_decrypted`, for a watch's events."""
    for event in events:
        if event.value is not None and is_encrypted(event.value):
            decrypt(event.key, event.value)
        require_decrypted((event.previous,), decrypt)
