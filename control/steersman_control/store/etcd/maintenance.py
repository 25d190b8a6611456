"""Maintenance of etcd: re-encryption with a new key, compaction, defragmentation and member status.

During a key rotation (`api/cluster/encryption`), the leader rewrites every value that was encrypted with
another key, which gives those objects new revisions. Each rewrite is a compare-and-put through the store's `commit`, so
no concurrent write is lost and a deposed leader changes nothing. Then etcd is compacted and its members are
defragmented one at a time, which removes the old ciphertext from its database files.

A key is unused only if no current value needs it, and etcd was compacted past the revision at which that was first
seen, because etcd's history contains the replaced values. With `compaction=off`, this waits for an external compaction.

Old ciphertext remains in etcd's backups, and in its WAL files and snapshots until etcd removes them (it keeps five of
each).

Errors from etcd are raised as StoreError. Every step can be repeated.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Final

from steersman_control.store.encryption import ValueCipher, is_encrypted, key_id
from steersman_control.store.etcd import mvcc_pb2
from steersman_control.store.etcd import rpc_pb2 as rpc
from steersman_control.store.etcd.client import EtcdClient, EtcdRefusedError
from steersman_control.store.etcd.layout import Layout, decode_record, decode_value, end_of
from steersman_control.store.interface import Cause, Put, StoreError, Txn, TxnResult

log = logging.getLogger("control.store.etcd")

REWRITTEN_AT_ONCE = 10  # values per commit; with more, the last writes time out on a busy etcd
PAGE: Final = 200  # values in one read: about 300 KB
ACTOR: Final = "system:encryption"


@dataclass(frozen=True, slots=True)
class EtcdServer:
    """A member of etcd; see `EtcdMember` in cluster.proto."""

    id: str
    name: str
    address: str
    leader: bool = False
    learner: bool = False
    reachable: bool = False
    version: str = ""
    db_size: int = 0
    db_in_use: int = 0
    problem: str = ""


class EtcdMaintenance:
    """Runs etcd maintenance from one control plane member.

    Args:
        compact: whether it may compact (`EtcdAddress.compact`).
        commit: the store's commit function.
        leads: whether this member leads.
    """

    def __init__(
        self,
        client: EtcdClient,
        layout: Layout,
        compact: bool,
        commit: Callable[[Sequence[Txn]], Awaitable[list[TxnResult]]],
        leads: Callable[[], bool],
    ) -> None:
        self._client = client
        self._layout = layout
        self._may_compact = compact
        self._commit = commit
        self._leads = leads
        self._unused_since: dict[str, int] = {}  # key's id -> revision at which it was first found unused

    async def key_ids(self, identities: Sequence[str]) -> set[str]:
        """Return the IDs of the given encryption keys that etcd's data or history still needs.

        This reads all values. Raises StoreError.
        """
        in_use: set[str] = set()
        newest = 0
        async for page, revision in self._pages(self._layout.store):
            in_use.update(mark for kv in page for mark in _key_ids_of(kv, self._layout))
            newest = revision
        needed = in_use.intersection(identities)
        for identity in set(identities) - in_use:
            unused_since = self._unused_since.setdefault(identity, newest)
            if not await self._compacted(unused_since):
                needed.add(identity)
        for identity in in_use:
            self._unused_since.pop(identity, None)
        return needed

    async def rewrite(self) -> None:
        """Re-encrypt all values with the current key. Only the leader writes and defragments. Raises StoreError."""
        cipher = self._layout.cipher
        if cipher is None:
            return
        written = 0
        async for page, _ in self._pages(self._layout.data):
            txns = [txn for kv in page if (txn := self._reencrypted(kv, cipher)) is not None]
            if txns and not self._leads():
                return  # only the leader rewrites values; this member checks again later
            for first in range(0, len(txns), REWRITTEN_AT_ONCE):
                # A conflict means that the value was written in the meantime, with the current key.
                await self._commit(txns[first : first + REWRITTEN_AT_ONCE])
            written += len(txns)
        if not self._may_compact:
            log.info(
                "re-encrypted %d values with key %s; etcd was not compacted, because compaction is managed externally",
                written,
                cipher.primary,
            )
            return
        head = await self._client.range(rpc.RangeRequest(key=self._layout.record))
        try:
            await self._client.compact(head.header.revision, physical=True)
        except EtcdRefusedError as error:
            if "compacted" not in str(error):
                raise
        if self._leads():
            await self.defragment()
            log.info("re-encrypted %d values with key %s and defragmented etcd", written, cipher.primary)

    async def defragment(self) -> None:
        """Defragment the etcd members one at a time, because each is unavailable meanwhile."""
        for endpoint in self._client.endpoints:
            await self._client.defragment(endpoint)

    async def servers(self) -> list[EtcdServer]:
        """Return the status of each etcd member. Raises EtcdError if none responds."""
        listed = (await self._client.member_list()).members
        states: dict[str, tuple[rpc.StatusResponse | None, str]] = {}
        for endpoint in self._client.endpoints:
            try:
                states[endpoint.address] = await self._client.status(endpoint), ""
            except StoreError as error:
                states[endpoint.address] = None, str(error)
        return sorted((_server(member, states) for member in listed), key=lambda server: (server.name, server.id))

    def _reencrypted(self, kv: mvcc_pb2.KeyValue, cipher: ValueCipher) -> Txn | None:
        """Return the write that re-encrypts a value, or None if none is needed. Raises DecryptionError, LayoutError."""
        _, value = decode_value(kv.value)
        name = self._layout.name(kv.key) or ""
        if not is_encrypted(value) or key_id(value) == cipher.primary:
            return None
        plain, splice = cipher.decrypt(name, value)
        return Txn((Put(name, plain, splice, expect=kv.mod_revision),), Cause(kv.mod_revision, ACTOR))

    async def _compacted(self, revision: int) -> bool:
        """Whether etcd has compacted the revisions before `revision`."""
        try:
            await self._client.range(rpc.RangeRequest(key=self._layout.record, revision=revision - 1, count_only=True))
        except EtcdRefusedError as error:
            if "compacted" not in str(error):
                raise
            return True
        return False

    async def _pages(self, prefix: bytes) -> AsyncIterator[tuple[Sequence[mvcc_pb2.KeyValue], int]]:
        """Yield the keys under a prefix in pages, each with etcd's revision at the time of the read."""
        key, end = prefix, end_of(prefix)
        while True:
            page = await self._client.range(rpc.RangeRequest(key=key, range_end=end, limit=PAGE))
            yield page.kvs, page.header.revision
            if not page.more:
                return
            key = page.kvs[-1].key + b"\0"


def _key_ids_of(kv: mvcc_pb2.KeyValue, layout: Layout) -> list[str]:
    """Return the IDs of the encryption keys that an etcd value needs."""
    if kv.key == layout.record:
        return [key_id(removed.value) for removed in decode_record(kv.value).removed if is_encrypted(removed.value)]
    if layout.name(kv.key) is None:
        return []
    value = decode_value(kv.value)[1]
    return [key_id(value)] if is_encrypted(value) else []


def _server(member: rpc.Member, states: dict[str, tuple[rpc.StatusResponse | None, str]]) -> EtcdServer:
    identity, name = f"{member.ID:x}", str(member.name)
    urls = [str(url).partition("://")[2] for url in member.clientURLs]
    for address, (state, problem) in states.items():
        if state is not None and state.header.member_id == member.ID:
            return EtcdServer(
                identity,
                name,
                address,
                leader=state.leader == member.ID,
                learner=member.isLearner,
                reachable=True,
                version=state.version,
                db_size=state.dbSize,
                db_in_use=state.dbSizeInUse,
                problem="; ".join(state.errors),
            )
        if state is None and address in urls:
            return EtcdServer(identity, name, address, learner=member.isLearner, problem=problem)
    unknown = "not checked: the endpoint is not listed in this member's --store"
    return EtcdServer(identity, name, urls[0] if urls else "", learner=member.isLearner, problem=unknown)
