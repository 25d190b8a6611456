"""Pure functions that translate store transactions to etcd transactions, and etcd's responses back.

Every transaction compares the leader's key first, so that a member that lost leadership writes nothing, however late
its request arrives. It then compares each operation's expected revision with the key's mod_revision (0: the key does
not exist). Its first operation writes the transaction record (`layout`). When a comparison fails, etcd reads the keys
in the same step, so the conflict that is reported is the one that happened.

An unconditional deletion of a missing key must write no record and create no revision. etcd cannot express that in one
step, so the transaction expects the state that the mirror shows (an *assumption*). If the assumption is wrong, the
caller plans again with the revisions from etcd's response.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from steersman_control.store.etcd import mvcc_pb2
from steersman_control.store.etcd import rpc_pb2 as rpc
from steersman_control.store.etcd.layout import (
    Header,
    Layout,
    RemovedKey,
    TxnRecord,
    decode_value,
    encode_record,
    encode_value,
    spliced,
)
from steersman_control.store.interface import Check, Committed, Conflicted, Delete, KeyValue, Put, Txn

LEADER, RECORD = 0, 1  # positions of these reads in the response to a failed transaction


@dataclass(frozen=True, slots=True)
class Fenced:
    """Nothing was written, because another member leads or this member has a newer fence."""

    leader: bytes  # the value of the leader's key; empty: nobody leads


@dataclass(frozen=True, slots=True)
class Stale:
    """Nothing was written, because the plan assumed outdated revisions. Plan again with these revisions."""

    revisions: Mapping[str, int]


Outcome = Committed | Conflicted | Fenced | Stale


@dataclass(frozen=True, slots=True)
class _Expected:
    key: str
    revision: int
    assumed: bool


@dataclass(frozen=True, slots=True)
class Plan:
    """An etcd request, with the information needed to interpret its response."""

    request: rpc.TxnRequest
    layout: Layout
    fence: int
    writes: bool
    puts: tuple[Put, ...]
    expected: tuple[_Expected, ...]

    def committed(self, revision: int) -> Committed:
        """The result, once it is known that the transaction was applied at `revision`."""
        return Committed(revision, tuple(spliced(op.value, op.splice, revision) for op in self.puts))

    def outcome(self, response: rpc.TxnResponse) -> Outcome:
        """Interpret etcd's response. Raises LayoutError."""
        if response.succeeded:
            if self.writes:
                return self.committed(response.header.revision)
            return Committed(_revision(response.responses[0]), ())
        reads = response.responses
        leader = reads[LEADER].response_range.kvs
        if not leader or leader[0].mod_revision != self.fence:
            return Fenced(leader[0].value if leader else b"")
        answered = list(zip(self.expected, reads[RECORD + 1 :], strict=True))
        for expected, read in answered:
            if not expected.assumed and _revision(read) != expected.revision:
                kvs = read.response_range.kvs
                current = key_value(self.layout, expected.key, kvs[0])[0] if kvs else None
                return Conflicted(expected.key, current, _revision(reads[RECORD]))
        return Stale({expected.key: _revision(read) for expected, read in answered if expected.assumed})


def plan(txn: Txn, layout: Layout, fence: int, nonce: str, time: int, present: Mapping[str, int]) -> Plan:
    """Translate a transaction.

    Args:
        txn: a transaction that has passed `validate`.
        layout: maps store keys to etcd keys.
        fence: the mod_revision of the leader's key while this member leads.
        nonce: unique to this transaction.
        time: milliseconds since the epoch.
        present: revisions of the keys that are removed without an expectation; 0: there is nothing to remove.
    """
    cause = txn.cause
    header = Header(-1, time, cause.revision, cause.actor)
    compares = [_mod_is(layout.leader, fence)]
    reads = [_read(layout.leader), _read(layout.record)]
    writes: list[rpc.RequestOp] = []
    expected: list[_Expected] = []
    removed: list[RemovedKey] = []
    puts: list[Put] = []
    for op, plain in zip(layout.encrypted(txn).ops, txn.ops, strict=True):
        etcd_key = layout.key(op.key)
        expectation = op.expect
        assumed = isinstance(op, Delete) and expectation is None
        if assumed:
            expectation = present[op.key]
        if expectation is not None:
            expected.append(_Expected(op.key, expectation, assumed))
            compares.append(_mod_is(etcd_key, expectation))
            reads.append(_read(etcd_key))
        if isinstance(op, Put):
            head = header if op.splice < 0 else Header(op.splice, time, cause.revision, cause.actor)
            put = rpc.PutRequest(key=etcd_key, value=encode_value(op.value, head))
            writes.append(rpc.RequestOp(request_put=put))
            assert isinstance(plain, Put)
            puts.append(plain)
        elif isinstance(op, Delete) and expectation:
            writes.append(rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=etcd_key)))
            if op.value is not None:
                removed.append(RemovedKey(op.key, op.value, op.splice))
        else:
            assert isinstance(op, Check | Delete)
    if writes:
        record = encode_record(TxnRecord(nonce, time, cause.revision, cause.actor, tuple(removed)))
        success = [rpc.RequestOp(request_put=rpc.PutRequest(key=layout.record, value=record)), *writes]
    else:
        success = [_read(layout.record)]
    request = rpc.TxnRequest(compare=compares, success=success, failure=reads)
    return Plan(request, layout, fence, bool(writes), tuple(puts), tuple(expected))


def key_value(layout: Layout, key: str, kv: mvcc_pb2.KeyValue) -> tuple[KeyValue, Header]:
    """Decode and decrypt a key's value from etcd. Raises LayoutError."""
    header, value = decode_value(kv.value)
    value, splice = layout.decrypted(key, value, header.splice)
    return KeyValue(key, spliced(value, splice, kv.mod_revision), kv.create_revision, kv.mod_revision), header


def _mod_is(key: bytes, revision: int) -> rpc.Compare:
    return rpc.Compare(result=rpc.Compare.EQUAL, target=rpc.Compare.MOD, key=key, mod_revision=revision)


def _read(key: bytes) -> rpc.RequestOp:
    return rpc.RequestOp(request_range=rpc.RangeRequest(key=key))


def _revision(read: rpc.ResponseOp) -> int:
    kvs = read.response_range.kvs
    return kvs[0].mod_revision if kvs else 0


__all__: Final = ["Fenced", "Outcome", "Plan", "Stale", "key_value", "plan"]
