"""How the store's keys and values are laid out in etcd.

    PREFIX/store/data + KEY     an object: header, then the value
    PREFIX/store/txn            the record of the newest transaction: written by every transaction, as its first operation
    PREFIX/control/leader       who leads, with the lease of that member (`election`)
    PREFIX/control/members/NAME a running member, with its lease

Revisions are etcd's own. A value's revision is not known when the value is sent, so it is inserted when the value is
read, at the header's `splice` offset. The header also records who wrote the value, why and when, for `history` after a
restart.

    header: format (1 byte), length of the rest (2 bytes, big endian), MessagePack [splice, time, cause.revision, actor]

The transaction record serves three purposes:

- Its mod_revision is this store's newest revision, whereas etcd's own revision also counts unrelated keys. One
  linearizable read of the record is therefore a barrier.
- It carries the last states of deleted objects, which etcd's deletions cannot carry.
- Its nonce tells a member whose connection broke whether the transaction was applied.

Secrets are encrypted before they are sent (`encryption`), so etcd and its backups contain only ciphertext. Their splice
offset is inside the envelope.

etcd's progress notifications could also serve as a barrier, but before etcd 3.4.25 and 3.5.8 they can overtake events.
"""

from __future__ import annotations

import msgspec

from steersman_control.store.encryption import DecryptionError, ValueCipher, is_encrypted
from steersman_control.store.interface import Cause, StoreError, Txn

FORMAT = 1  # increment this when the meaning of the bytes changes, and keep older formats readable
_PREAMBLE = 3  # bytes for the format and the header's length


class LayoutError(StoreError):
    """A value in etcd cannot be decoded, because another version or another program wrote it."""


class Header(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The metadata that is stored before a value.

    `time` is in milliseconds since the epoch. `observed` is the revision that the writer, `actor`, had seen.
    """

    splice: int
    time: int
    observed: int
    actor: str

    @property
    def cause(self) -> Cause:
        """Why the value was written."""
        return Cause(self.observed, self.actor)


class RemovedKey(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The last state of a removed object, as `Delete` gave it."""

    key: str
    value: bytes
    splice: int


class TxnRecord(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One transaction: who proposed it, when and why, and what it removed."""

    nonce: str
    time: int
    observed: int
    actor: str
    removed: tuple[RemovedKey, ...] = ()
    format: int = FORMAT

    @property
    def cause(self) -> Cause:
        """Why it was proposed."""
        return Cause(self.observed, self.actor)


_encoder = msgspec.msgpack.Encoder()
_header = msgspec.msgpack.Decoder(Header)
_record = msgspec.msgpack.Decoder(TxnRecord)


class Layout:
    """Maps store keys to etcd keys under one prefix, and encrypts and decrypts values.

    Attributes:
        undecrypted: whether any value could not be decrypted.
    """

    def __init__(self, prefix: str, cipher: ValueCipher | None = None) -> None:
        self.cipher = cipher
        self.undecrypted = False
        self.store = f"{prefix}/store/".encode()  # the prefix that the mirror watches
        self.record = self.store + b"txn"
        self.data = self.store + b"data"
        self.control = f"{prefix}/control/".encode()
        self.leader = self.control + b"leader"
        self.members = self.control + b"members/"

    def key(self, key: str) -> bytes:
        """Return the etcd key for a store key."""
        return self.data + key.encode()

    def name(self, key: bytes) -> str | None:
        """Return the store key for an etcd key, or None if it is not a data key."""
        return key[len(self.data) :].decode() if key.startswith(self.data) else None

    def member(self, name: str) -> bytes:
        """Return the etcd key that shows that a member is running."""
        return self.members + name.encode()

    def encrypted(self, txn: Txn) -> Txn:
        """Encrypt a transaction's values."""
        return txn if self.cipher is None else self.cipher.encrypt_txn(txn)

    def decrypted(self, key: str, value: bytes, splice: int) -> tuple[bytes, int]:
        """Decrypt a value and its splice offset. A value that cannot be decrypted is returned unchanged."""
        if self.cipher is not None and is_encrypted(value):
            try:
                return self.cipher.decrypt(key, value)
            except DecryptionError:
                self.undecrypted = True
        return value, splice


def end_of(prefix: bytes) -> bytes:
    """Return etcd's `range_end` for a prefix. The prefix must not end in the byte 0xFF."""
    return prefix[:-1] + bytes((prefix[-1] + 1,))


def encode_value(value: bytes, header: Header) -> bytes:
    head = _encoder.encode(header)
    return b"%c%b%b%b" % (FORMAT, len(head).to_bytes(2, "big"), head, value)


def decode_value(data: bytes) -> tuple[Header, bytes]:
    """Split a stored value into its header and its content. Raises LayoutError."""
    if data[:1] != bytes((FORMAT,)):
        raise LayoutError(
            f"etcd contains a value in the unsupported format {data[:1].hex() or 'none'}: upgrade this member, or "
            "choose another prefix"
        )
    end = _PREAMBLE + int.from_bytes(data[1:_PREAMBLE], "big")
    try:
        return _header.decode(data[_PREAMBLE:end]), data[end:]
    except msgspec.DecodeError as error:
        raise LayoutError(f"a value in etcd has a damaged header: {error}") from error


def encode_record(record: TxnRecord) -> bytes:
    return _encoder.encode(record)


def decode_record(data: bytes) -> TxnRecord:
    """Decode a transaction record. Raises LayoutError."""
    try:
        record = _record.decode(data)
    except msgspec.DecodeError as error:
        raise LayoutError(f"cannot decode a transaction record in etcd: {error}") from error
    if record.format != FORMAT:
        raise LayoutError(f"etcd contains a transaction in the unsupported format {record.format}: upgrade this member")
    return record


def spliced(value: bytes, splice: int, revision: int) -> bytes:
    """The value with its revision inserted."""
    return value if splice < 0 else b"%b%d%b" % (value[:splice], revision, value[splice:])
