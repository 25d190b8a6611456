"""Records each node's key, so that the node can renew a certificate that expired while it was off.

The store keeps, at `/bootstrap/nodes/NAME`, the key and the validity period of the node's newest certificate. A node may
renew an expired certificate if its Node object exists and it holds that key.

The record may be missing or out of date: earlier releases keep none, a restored snapshot has an old one, and a full disk
does not stop a renewal. So a certificate that is newer than the record counts too, unless it had expired before the node
last reported its status.
"""

from __future__ import annotations

import datetime as dt
import hashlib
import logging
from collections.abc import Collection
from typing import Final

import msgspec
from cryptography import x509

from steersman._wallclock import is_future
from steersman.clock import parse_time
from steersman.types import Node
from steersman_control.ca.certificates import BACKDATED, public_bytes
from steersman_control.store.interface import Cause, Delete, Put, Store, StoreError, Txn

log = logging.getLogger("control.ca.nodes")

PREFIX: Final = "/bootstrap/nodes/"
CAUSE: Final = Cause(0, "node-certificates")


class KeyRecord(msgspec.Struct, frozen=True, rename="camel"):
    """A node's newest certificate.

    Attributes:
        key: the fingerprint of its public key.
        joined: `not_before` of the certificate that the node got for a join token, if that is known.
        ca: the digest of the CAs that the node received with it, if that is known.
        node_uid: the Node that renewed it, if that is known. Unlike the dates, this does not depend on a clock.
    """

    key: str
    not_before: dt.datetime
    not_after: dt.datetime
    joined: dt.datetime | None = None
    ca: str = ""
    node_uid: str = ""


def fingerprint(public_key: object) -> str:
    return hashlib.sha256(public_bytes(public_key)).hexdigest()


def refusal(record: KeyRecord | None, node: Node, certificate: x509.Certificate, key: str, now: dt.datetime) -> str:
    """Return why the holder of `key` may not renew the node's expired `certificate`, or "" if it may."""
    created = parse_time(node.metadata.creation_timestamp)
    replaced = "its certificate was replaced by a newer one"
    if record is not None and record.key == key:
        if record.node_uid and record.node_uid == node.uid:
            return ""
        not_after = record.not_after
    elif key != fingerprint(certificate.public_key()):
        return "it does not have the private key of its certificate"
    elif record is not None and (
        certificate.not_valid_before_utc <= record.not_before or is_future(certificate.not_valid_before_utc, now)
    ):
        return replaced
    else:
        not_after = certificate.not_valid_after_utc
        ready = node.condition("Ready")
        if ready is not None and ready.last_heartbeat_time and not_after < parse_time(ready.last_heartbeat_time):
            return replaced
    return "its certificate was issued to an earlier node with the same name" if not_after < created else ""


class NodeKeys:
    """Reads and writes the nodes' key records in the store."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def get(self, node: str) -> KeyRecord | None:
        """Read the record of a node's key. Raises StoreError."""
        stored = await self._store.get(PREFIX + node)
        return msgspec.json.decode(stored.value, type=KeyRecord) if stored else None

    def peek(self, node: str) -> KeyRecord | None:
        """Return a node's record from this member's local state, which may be stale."""
        stored = self._store.peek(PREFIX + node)
        return msgspec.json.decode(stored.value, type=KeyRecord) if stored else None

    def revocation_time(self, node: str, now: dt.datetime) -> dt.datetime:
        """Return a time that covers the node's newest certificate, even if a clock that was ahead has dated it."""
        record = self.peek(node)
        return max(now, record.not_before + BACKDATED) if record else now

    async def issued(
        self, node: str, certificate: x509.Certificate, *, joined: bool = False, ca: str = "", node_uid: str = ""
    ) -> None:
        """Record a newly signed certificate.

        `joined` means that it was issued for a join token. A failure is only logged.
        """
        before, start = self.peek(node), certificate.not_valid_before_utc
        record = KeyRecord(
            fingerprint(certificate.public_key()),
            start,
            certificate.not_valid_after_utc,
            start if joined else min(before.joined, start) if before and before.joined else None,
            ca,
            node_uid,
        )
        try:
            await self._store.commit([Txn((Put(PREFIX + node, msgspec.json.encode(record)),), CAUSE)])
        except StoreError as error:
            log.warning("cannot record the certificate of node %s: %s", node, error)

    async def seen(self, node: str, certificate: x509.Certificate) -> None:
        """Record the certificate that a node connects with, if it is newer than the record."""
        record = self.peek(node)
        if record is None or certificate.not_valid_before_utc > record.not_before:
            await self.issued(node, certificate)

    async def forget_deleted(self, nodes: Collection[str], now: dt.datetime) -> None:
        """Remove the expired records of nodes that are not in `nodes`. Raises StoreError."""
        deletions = tuple(
            Delete(stored.key, expect=stored.mod_revision)
            for stored in self._store.present(PREFIX).kvs
            if stored.key.removeprefix(PREFIX) not in nodes
            and msgspec.json.decode(stored.value, type=KeyRecord).not_after < now
        )
        if deletions:
            await self._store.commit([Txn((deletion,), CAUSE) for deletion in deletions])
