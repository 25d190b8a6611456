"""What leaves the memory of a store is encrypted, and can be read only with the key."""

import pytest

from steersman.clock import SeededEntropy
from steersman_control.store import commands
from steersman_control.store.encryption import DecryptionError, EncryptionKey, ValueCipher, is_encrypted, prefixes_of
from steersman_control.store.interface import Delete, Put, Txn
from steersman_control.store.mvcc import Budget, Mvcc
from tests.unit.control.store.logs import SharedLog, opened

OLD, NEW = EncryptionKey(b"o" * 32), EncryptionKey(b"n" * 32)
KEY = "/core/secrets/default/db"
SECRET = b'{"metadata":{"resourceVersion":""},"data":{"password":"aHVudGVyMg=="}}'
SPLICE = SECRET.index(b'""') + 1


def cipher(*keys: EncryptionKey, seed: int = 0, **more) -> ValueCipher:
    return ValueCipher(keys, SeededEntropy(seed), **more)


def put(key: str = KEY, value: bytes = SECRET) -> Txn:
    return Txn((Put(key, value, splice=SPLICE),))


def test_another_process_with_the_key_decrypts_a_value_and_no_byte_of_it_shows() -> None:
    envelope = cipher(OLD).encrypt(KEY, SECRET, SPLICE)
    assert b"password" not in envelope
    assert cipher(NEW, OLD, seed=1).decrypt(KEY, envelope) == (SECRET, SPLICE)
    assert cipher(OLD).encrypt(KEY, b"") != b""


def test_a_value_moved_to_another_key_or_changed_anywhere_does_not_open() -> None:
    box = cipher(OLD)
    envelope = box.encrypt(KEY, SECRET)
    with pytest.raises(DecryptionError, match="copied from another object"):
        box.decrypt("/core/secrets/default/other", envelope)
    for at in range(len(envelope)):
        damaged = bytearray(envelope)
        damaged[at] ^= 1
        if is_encrypted(bytes(damaged)):
            with pytest.raises(DecryptionError):
                box.decrypt(KEY, bytes(damaged))


def test_no_two_values_share_a_nonce_under_one_derived_key() -> None:
    box, other = cipher(OLD), cipher(OLD, seed=1)
    heads = {box.encrypt(KEY, SECRET)[:44] for _ in range(1000)} | {
        other.encrypt(KEY, SECRET)[:44] for _ in range(1000)
    }
    assert len(heads) == 2000


def test_a_missing_key_is_named_with_the_remedy() -> None:
    envelope = cipher(OLD).encrypt(KEY, SECRET)
    with pytest.raises(
        DecryptionError, match=rf"{KEY} is encrypted with key {OLD.id}.*has {NEW.id}.*encryption-keys.json"
    ):
        cipher(NEW).decrypt(KEY, envelope)
    with pytest.raises(DecryptionError, match=OLD.id):
        cipher().decrypt(KEY, envelope)


def test_only_the_named_resources_are_encrypted() -> None:
    assert prefixes_of(("secrets", "jointokens", "widgets.example.com")) == (
        "/core/secrets/",
        "/cluster/secrets/",
        "/bootstrap/tokens/",
        "/example.com/widgets/",
    )
    box = cipher(OLD, resources=("secrets",))
    assert box.encrypt_txn(put("/core/configmaps/default/a")) == put("/core/configmaps/default/a")
    assert is_encrypted(box.encrypt_txn(put()).ops[0].value)
    assert cipher(OLD, resources=()).encrypt_txn(put()) == put()
    assert cipher().encrypt_txn(put()) == put()


async def test_the_log_holds_ciphertext_and_the_store_plaintext_with_its_revision() -> None:
    log = SharedLog()
    store = await opened(log, "m0", cipher=cipher(OLD))
    watch = store.watch("/core/secrets/", 0)
    (result,) = await store.commit([put()])
    expected = SECRET.replace(b'""', b'"1"')
    assert result.values == (expected,)
    assert (await store.get(KEY)).value == expected
    assert (await anext(watch)).events[0].value == expected
    await store.commit([Txn((Delete(KEY, value=SECRET, splice=SPLICE),))])
    assert (await anext(watch)).events[0].value == SECRET.replace(b'""', b'"2"')
    assert all(b"password" not in entry.data for entry in log.entries)
    assert is_encrypted(commands.decode(log.entries[1].data).txns[0].ops[0].value)
    await store.stop()


async def test_without_encryption_the_log_shows_the_secret() -> None:
    log = SharedLog()
    store = await opened(log, "m0")
    await store.commit([put()])
    assert b"password" in log.entries[1].data
    await store.stop()


async def test_a_member_without_the_key_refuses_that_value_only_and_reads_it_when_the_key_comes() -> None:
    log = SharedLog()
    leader = await opened(log, "m0", cipher=cipher(NEW))
    lagging = await opened(log, "m1", cipher=cipher(OLD, seed=1))
    watch = lagging.watch("/core/secrets/", 0)
    await leader.commit([put(), put("/core/pods/default/a")])
    assert lagging.revision == leader.revision
    with pytest.raises(DecryptionError, match=NEW.id):
        await lagging.get(KEY)
    with pytest.raises(DecryptionError, match=NEW.id):
        await lagging.range("/core/")
    with pytest.raises(DecryptionError, match=NEW.id):
        await anext(watch)
    assert await lagging.get("/core/pods/default/a") is not None
    lagging.rekey([NEW, OLD])
    assert await lagging.range("") == await leader.range("")
    assert (await anext(lagging.watch("/core/secrets/", 0))).events[0].value == SECRET.replace(b'""', b'"1"')
    await leader.stop()
    await lagging.stop()


def test_a_snapshot_holds_ciphertext_history_included_and_restores_to_the_same() -> None:
    state = Mvcc()
    for number in range(3):
        state.apply(put(value=SECRET.replace(b"hu", b"h%d" % number)), number)
    state.apply(put("/core/configmaps/default/a"), 4)
    box = cipher(OLD)
    chunks = list(state.snapshot(box.encrypt_stored))
    assert b"".join(chunks).count(b"password") == 1
    restored = Mvcc()
    restored.restore(chunks, cipher(NEW, OLD, seed=1).decrypt_stored)
    assert [v.kv for changed in restored.changes(0) for v in changed] == [
        v.kv for changed in state.changes(0) for v in changed
    ]
    blind = Mvcc()
    blind.restore(chunks, cipher(NEW).decrypt_stored)
    again = Mvcc()
    again.restore(list(blind.snapshot(cipher(NEW).encrypt_stored)), cipher(NEW, OLD).decrypt_stored)
    assert again.range("") == state.range("")


async def test_sizes_are_as_if_the_key_had_always_been_there_and_forgotten_values_wait_for_nothing(monkeypatch) -> None:
    monkeypatch.setattr("steersman_control.store.embedded.PRUNE_THRESHOLD", 4)
    log = SharedLog()
    leader = await opened(log, "m0", cipher=cipher(NEW), budget=Budget(changes=5))
    lagging = await opened(log, "m1", cipher=cipher(OLD, seed=1), budget=Budget(changes=5))
    for _ in range(20):
        await leader.commit([put(), put()])
    machine = lagging._machine
    assert len(machine.undecrypted) <= 20
    lagging.rekey([NEW, OLD])
    assert machine.undecrypted == []
    ours, theirs = lagging._applied.state, leader._applied.state
    assert (ours.live_bytes, ours.history_bytes) == (theirs.live_bytes, theirs.history_bytes)
    assert {version.read() for version in ours.versions()} == {version.read() for version in theirs.versions()}
    await leader.stop()
    await lagging.stop()
