from steersman.clock import SeededEntropy
from steersman_control.store.encryption import EncryptionKey, ValueCipher
from steersman_control.store.etcd import rpc_pb2 as rpc
from steersman_control.store.etcd.layout import Header, Layout, TxnRecord, decode_record, encode_value
from steersman_control.store.etcd.mirror import revisions
from steersman_control.store.etcd.txn import Fenced, Stale, plan
from steersman_control.store.interface import Cause, Check, Committed, Conflicted, Delete, Put, Txn

LAYOUT = Layout("/steersman")
KEY = "/core/pods/default/web"


def answered(planned, revision: int = 9) -> rpc.TxnResponse:
    return rpc.TxnResponse(header=rpc.ResponseHeader(revision=revision), succeeded=True)


def refused(planned, **found: int) -> rpc.TxnResponse:
    """What etcd says when its keys have these revisions."""
    reads = []
    for op in planned.request.failure:
        key = op.request_range.key
        name = LAYOUT.name(key)
        at = {LAYOUT.leader: found["leader"], LAYOUT.record: found["record"]}.get(key, found.get("key", 0))
        value = encode_value(b"v", Header(-1, 0, 0, "")) if name else b"x"
        kvs = [{"key": key, "mod_revision": at, "create_revision": 1, "value": value}] if at else []
        reads.append(rpc.ResponseOp(response_range=rpc.RangeResponse(kvs=kvs)))
    return rpc.TxnResponse(header=rpc.ResponseHeader(revision=99), responses=reads)


def test_every_transaction_compares_the_fence_and_begins_with_its_record() -> None:
    txn = Txn((Put(KEY, b'{"":1}', 2, 4), Check("/a", 0)), Cause(3, "me"))
    planned = plan(txn, LAYOUT, 42, "n-1", 1000, {})
    compares = [(c.key, c.target, c.mod_revision) for c in planned.request.compare]
    mod = rpc.Compare.MOD
    assert compares == [(LAYOUT.leader, mod, 42), (LAYOUT.key(KEY), mod, 4), (LAYOUT.key("/a"), mod, 0)]
    first, second = (op.request_put for op in planned.request.success)
    assert decode_record(first.value) == TxnRecord("n-1", 1000, 3, "me")
    assert (first.key, second.key) == (LAYOUT.record, LAYOUT.key(KEY))
    assert planned.outcome(answered(planned)) == Committed(9, (b'{"9":1}',))


def test_refusals_are_told_apart() -> None:
    planned = plan(Txn((Put(KEY, b"1", -1, 4),)), LAYOUT, 42, "n", 0, {})
    assert planned.outcome(refused(planned, leader=43, record=8, key=4)) == Fenced(b"x")
    assert planned.outcome(refused(planned, leader=0, record=8, key=4)) == Fenced(b"")
    conflict = planned.outcome(refused(planned, leader=42, record=8, key=5))
    assert isinstance(conflict, Conflicted)
    assert (conflict.key, conflict.current.mod_revision, conflict.revision) == (KEY, 5, 8)
    assert planned.outcome(refused(planned, leader=42, record=8)) == Conflicted(KEY, None, 8)


def test_a_removal_that_expects_nothing_assumes_and_changes_nothing_when_there_is_nothing() -> None:
    gone = plan(Txn((Delete(KEY),)), LAYOUT, 42, "n", 0, {KEY: 0})
    assert [op.WhichOneof("request") for op in gone.request.success] == ["request_range"], "no record, so no revision"
    assert gone.outcome(refused(gone, leader=42, record=8, key=5)) == Stale({KEY: 5})
    there = plan(Txn((Delete(KEY, None, b"last", 4),)), LAYOUT, 42, "n", 0, {KEY: 5})
    assert [op.WhichOneof("request") for op in there.request.success] == ["request_put", "request_delete_range"]
    (removed,) = decode_record(there.request.success[0].request_put.value).removed
    assert (removed.key, removed.value, removed.splice) == (KEY, b"last", 4)


def test_secrets_are_encrypted_on_their_way_and_answered_in_the_clear() -> None:
    layout = Layout("/s", ValueCipher([EncryptionKey(b"k" * 32)], SeededEntropy(1)))
    planned = plan(Txn((Put("/core/secrets/a/b", b'{"":"hush"}', 2),)), layout, 1, "n", 0, {})
    assert b"hush" not in planned.request.SerializeToString()
    assert planned.outcome(answered(planned)) == Committed(9, (b'{"9":"hush"}',))
    put = planned.request.success[1].request_put
    event = {"kv": {"key": put.key, "mod_revision": 9, "value": put.value}}
    (found,) = revisions(rpc.WatchResponse(events=[event]).events, layout)
    assert found.changes[0].value == b'{"":"hush"}'
