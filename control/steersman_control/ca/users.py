"""The certificates that were issued to each user, and which credentials are revoked.

The store keeps one record for each name, at `/bootstrap/users/NAME`. Certificates can also be issued without the cluster
(`steer-control pki user`), so a revocation cannot list them all. A record therefore revokes by name and time of issue, and
lists the exceptions. Certificates are identified by their public key, so a revocation also covers renewed copies.

Nodes have records too, under `system:node:NAME`. Deleting a Node writes one in the same transaction.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Callable
from typing import Final

import msgspec
from msgspec.structs import replace

from steersman_common.wellknown import NODE_USER_PREFIX
from steersman_control.ca.certificates import BACKDATED, USER_LIFE
from steersman_control.ca.identity import Caller, ClientCertificate
from steersman_control.store.interface import Cause, Committed, Delete, OverloadedError, Put, Store, Txn

PREFIX: Final = "/bootstrap/users/"
MAX_CONFLICT_RETRIES: Final = 16


class IssuedCertificate(msgspec.Struct, frozen=True, rename="camel"):
    """A certificate that is known to be valid. `key` is the fingerprint of its public key."""

    key: str
    groups: tuple[str, ...]
    not_after: dt.datetime


class UserRecord(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The credentials of one name.

    Attributes:
        certificates: the certificates that are valid regardless of `revoked_at`.
        blocked: every credential with this name is refused, including tokens and certificates issued later.
        revoked_at: certificates that were issued up to this time are refused.
        revoked_keys: certificates with these keys are refused.
    """

    certificates: tuple[IssuedCertificate, ...] = ()
    blocked: bool = False
    revoked_at: dt.datetime | None = None
    revoked_keys: tuple[str, ...] = ()

    def revokes(self, certificate: ClientCertificate | None) -> bool:
        """Whether a certificate with this name is refused. None stands for a token."""
        if self.blocked or certificate is None:
            return self.blocked
        if certificate.key in self.revoked_keys:
            return True
        if any(issued.key == certificate.key for issued in self.certificates):
            return False
        return self.revoked_at is not None and certificate.not_before + BACKDATED <= self.revoked_at

    def unblocked(self, now: dt.datetime) -> UserRecord:
        """Return the record with its block lifted. Certificates issued until `now` stay revoked."""
        return replace(self, blocked=False, revoked_at=max(now, self.revoked_at or now)) if self.blocked else self

    def with_certificate(self, holder: Caller) -> UserRecord:
        """Return a copy of the record that lists the certificate of `holder` as valid."""
        assert holder.certificate is not None
        added = IssuedCertificate(holder.certificate.key, holder.named_groups, holder.certificate.not_after)
        return replace(self, certificates=(*(other for other in self.certificates if other.key != added.key), added))

    def without_key(self, key: str) -> UserRecord:
        """The record with one key revoked."""
        valid = tuple(issued for issued in self.certificates if issued.key != key)
        return replace(self, certificates=valid, revoked_keys=tuple(dict.fromkeys((*self.revoked_keys, key))))

    def all_revoked(self, now: dt.datetime) -> UserRecord:
        """The record with every credential revoked."""
        keys = (*self.revoked_keys, *(issued.key for issued in self.certificates))
        return UserRecord(blocked=True, revoked_at=now, revoked_keys=keys)

    def keeping_only(self, holder: Caller, now: dt.datetime) -> UserRecord:
        """The record with every existing certificate revoked, except that of `holder`."""
        assert holder.certificate is not None
        kept = holder.certificate.key
        keys = tuple(key for key in self.all_revoked(now).revoked_keys if key != kept)
        return UserRecord(revoked_at=now, revoked_keys=keys).with_certificate(holder)


_decoder = msgspec.json.Decoder(UserRecord)


def node_revocation(node: str, now: dt.datetime) -> Put:
    """The write that revokes every certificate that a node has now."""
    return Put(PREFIX + NODE_USER_PREFIX + node, msgspec.json.encode(UserRecord(revoked_at=now)))


class UserRecords:
    """Reads and writes the user records in the store."""

    def __init__(self, store: Store) -> None:
        self._store = store

    def peek(self, name: str) -> UserRecord | None:
        """Return a record from this member's local state, which may be stale."""
        stored = self._store.peek(PREFIX + name)
        return _decoder.decode(stored.value) if stored else None

    def is_revoked(self, caller: Caller) -> bool:
        """Whether the caller's credential is revoked, as far as this member knows."""
        record = self.peek(caller.user)
        return record is not None and record.revokes(caller.certificate)

    def users(self) -> dict[str, UserRecord]:
        """Return the users' records by name. Nodes' records are excluded."""
        return {
            stored.key.removeprefix(PREFIX): _decoder.decode(stored.value)
            for stored in self._store.present(PREFIX).kvs
            if not stored.key.startswith(PREFIX + NODE_USER_PREFIX)
        }

    async def change(self, name: str, changed: Callable[[UserRecord], UserRecord], actor: str) -> None:
        """Replace a record with `changed(record)`. Call this on the leader. Raises StoreError."""
        for _ in range(MAX_CONFLICT_RETRIES):
            stored = await self._store.get(PREFIX + name)
            record = changed(_decoder.decode(stored.value) if stored else UserRecord())
            put = Put(PREFIX + name, msgspec.json.encode(record), expect=stored.mod_revision if stored else 0)
            (result,) = await self._store.commit([Txn((put,), Cause(0, actor))])
            if isinstance(result, Committed):
                return
        raise OverloadedError(f"too many requests are changing user {name} at the same time: try again")

    async def forget_old_nodes(self, now: dt.datetime) -> None:
        """Remove the nodes' records whose revoked certificates have all expired. Raises StoreError."""
        deletions = [
            Txn((Delete(stored.key, expect=stored.mod_revision),), Cause(0, "node-certificates"))
            for stored in self._store.present(PREFIX + NODE_USER_PREFIX).kvs
            # A node's certificate from a CertificateSigningRequest can last as long as a user's.
            if (_decoder.decode(stored.value).revoked_at or now) + USER_LIFE < now
        ]
        if deletions:
            await self._store.commit(deletions)
