"""Records and keys are kept for as long as a credential depends on them."""

import datetime as dt

import msgspec

from steersman.clock import SystemClock
from steersman_control.ca import files, node_keys, users
from steersman_control.ca.certificates import USER_LIFE
from steersman_control.store.interface import Put, Txn
from steersman_control.store.local import LocalStore

NOW, SECOND = dt.datetime(2026, 1, 1, tzinfo=dt.UTC), dt.timedelta(seconds=1)


async def test_a_key_is_forgotten_when_its_node_is_deleted_and_its_certificate_has_expired():
    store = LocalStore()
    expiries = {"exists": NOW - SECOND, "valid": NOW, "expired": NOW - SECOND}
    for node, expiry in expiries.items():
        record = node_keys.KeyRecord("key", NOW - USER_LIFE, expiry)
        await store.commit([Txn((Put(node_keys.PREFIX + node, msgspec.json.encode(record)),))])
    keys = node_keys.NodeKeys(store)
    await keys.forget_deleted({"exists"}, NOW)
    assert [node for node in expiries if keys.peek(node)] == ["exists", "valid"]


async def test_only_a_nodes_revocation_is_forgotten_after_the_longest_life_of_a_certificate():
    store = LocalStore()
    records = users.UserRecords(store)
    await store.commit([Txn((users.node_revocation("old", NOW - SECOND), users.node_revocation("recent", NOW)))])
    await records.change("alice", lambda record: record.all_revoked(NOW - SECOND), "test")
    await records.forget_old_nodes(NOW + USER_LIFE)
    assert [kv.key.removeprefix(users.PREFIX) for kv in store.present(users.PREFIX).kvs] == [
        "alice",
        "system:node:recent",
    ]


def test_rotating_the_token_key_keeps_the_old_key_on_every_member(tmp_path):
    ca, member = tmp_path / "ca", tmp_path / "member"
    files.create_ca(ca, SystemClock())
    files.create_member(member, ca, "member", ["127.0.0.1"], SystemClock())
    before = files.change_account_keys(ca, [])
    after = files.change_account_keys(ca, [member], rotate=True)
    assert set() < set(before) < set(after)
    assert files.change_account_keys(member, []) == after
