"""The store on a real etcd: the suite that every store passes, and what only this one must do."""

import asyncio
import contextlib
import shutil
import socket
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest

from steersman.clock import SystemClock, SystemEntropy
from steersman_control.ca import files
from steersman_control.raft.interface import MembershipError, NotLeaderError
from steersman_control.store.encryption import EncryptionKey, ValueCipher
from steersman_control.store.etcd import election
from steersman_control.store.etcd import rpc_pb2 as rpc
from steersman_control.store.etcd.address import EtcdAddress
from steersman_control.store.etcd.client import EtcdClient, EtcdError, EtcdTls, EtcdUnsureError
from steersman_control.store.etcd.layout import end_of, spliced
from steersman_control.store.etcd.maintenance import EtcdServer
from steersman_control.store.etcd.store import EtcdStore
from steersman_control.store.interface import (
    Cause,
    Committed,
    CompactedError,
    Delete,
    ElsewhereError,
    NoLeaderError,
    Put,
    StoreFullError,
    Txn,
)
from tests.integration.store.conftest import EtcdServers, opened
from tests.support.patience import PATIENCE_S, until
from tests.unit.control.store.conformance import DOCUMENT, SPLICE, WEB, StoreConformance, collect, commit

LEASE_S = election.LEASE_S


async def die(store: EtcdStore) -> None:
    """End a member as kill -9 does: nothing is given back, the lease runs out."""
    for task in store._tasks:
        task.cancel()
    await asyncio.gather(*store._tasks, return_exceptions=True)
    await store._client.close()


@pytest.fixture(autouse=True)
def lasting(monkeypatch: pytest.MonkeyPatch) -> None:
    """Leases outlast every test, however slow: who leads goes on leading until it gives that up."""
    monkeypatch.setattr(election, "LEASE_S", 10 * int(PATIENCE_S))


@pytest.fixture
def passing(lasting: None, monkeypatch: pytest.MonkeyPatch) -> None:
    """Leases run out as usual."""
    monkeypatch.setattr(election, "LEASE_S", LEASE_S)


@pytest.fixture
def address(etcd: EtcdServers) -> EtcdAddress:
    return etcd.address()


@pytest.fixture
async def store(etcd: EtcdServers, address: EtcdAddress) -> AsyncIterator[EtcdStore]:
    store = await opened(etcd, address)
    await until(lambda: store.is_leader)
    yield store
    await store.stop()


@pytest.fixture
async def other(etcd: EtcdServers, address: EtcdAddress, store: EtcdStore) -> AsyncIterator[EtcdStore]:
    other = await opened(etcd, address, "m1")
    await until(lambda: other.leader)
    yield other
    await other.stop()


class TestEtcdStore(StoreConformance):
    pass


async def test_every_member_shows_the_same_and_only_the_leader_writes(store: EtcdStore, other: EtcdStore) -> None:
    watches = [one.watch("/a/", one.revision) for one in (store, other)]
    await asyncio.gather(*(store.commit([Txn((Put(f"/a/x/{n % 7}", b"%d" % n),))]) for n in range(100)))
    events = [await collect(watch, 100) for watch in watches]
    assert events[0] == events[1]
    assert await other.range("") == await store.range("")
    with pytest.raises(NoLeaderError) as refused:
        await commit(other, Put("/a/x", b""))
    assert (refused.value.leader, refused.value.uncertain) == ("m0", False)
    status = other.raft.status()
    assert (status.leader, status.role) == ("m0", "follower")
    assert [(m.name, m.role, m.address, m.reachable) for m in status.members] == [
        ("m0", "leader", "m0:7443", True),
        ("m1", "follower", "m1:7443", True),
    ]


async def test_a_barrier_on_any_member_sees_what_another_acknowledged(store: EtcdStore, other: EtcdStore) -> None:
    for number in range(50):
        result = await commit(store, Put("/a/x/1", b"%d" % number))
        assert await other.barrier() >= result.revision
        assert (await other.get("/a/x/1")).value == b"%d" % number


async def test_other_users_of_the_etcd_disturb_nothing(etcd: EtcdServers, store: EtcdStore) -> None:
    neighbour = await opened(etcd, etcd.address())
    await until(lambda: neighbour.is_leader)
    start = store.revision
    watch = store.watch("", start)
    revisions = []
    for number in range(10):
        await commit(neighbour, Put("/a/theirs", b""))
        revisions.append((await commit(store, Put("/a/ours", b"%d" % number))).revision)
    assert [event.revision for event in await collect(watch, 10)] == revisions
    assert revisions[-1] - start >= 20
    assert [kv.key for kv in (await store.range("")).kvs] == ["/a/ours"]
    assert (await store.get("/a/ours", revisions[3] + 1)).value == b"3", "a revision of theirs shows our state"
    await neighbour.stop()


async def test_a_member_that_starts_has_the_history_the_others_have(
    etcd: EtcdServers, address: EtcdAddress, store: EtcdStore
) -> None:
    first = await commit(store, Put(WEB, DOCUMENT, SPLICE), cause=Cause(5, "user:ann"))
    await commit(store, Put("/core/pods/default/other", b"x"))
    await commit(store, Delete(WEB, first.revision, DOCUMENT, SPLICE), cause=Cause(6, "user:bob"))
    late = await opened(etcd, address, "m2")
    assert (late.revision, late.compacted) == (store.revision, store.compacted)
    assert late.history.of(WEB) == store.history.of(WEB)
    assert [past.cause.actor for past in late.history.of(WEB)] == ["user:bob", "user:ann"]
    events = await collect(late.watch("", first.revision - 1), 3)
    assert events == await collect(store.watch("", first.revision - 1), 3)
    assert events[-1].value == DOCUMENT.replace(b'""', b'"%d"' % events[-1].revision)
    await late.stop()


async def test_what_etcd_compacted_is_refused_and_the_rest_is_unchanged(
    etcd: EtcdServers, address: EtcdAddress, store: EtcdStore
) -> None:
    made = [(await commit(store, Put(WEB, b"%d" % number))).revision for number in range(5)]
    await commit(store, Put("/a/x", b""))
    await store.compact(made[2])
    late = await opened(etcd, address, "m2")
    assert late.compacted == made[2]
    assert (await late.get(WEB, made[3])).value == b"3"
    with pytest.raises(CompactedError) as refused:
        await late.get(WEB, made[2])
    assert refused.value.oldest == made[2] + 1
    with pytest.raises(CompactedError):
        await anext(late.watch("", made[1]))
    assert [event.value for event in await collect(late.watch(WEB, made[2]), 2)] == [b"3", b"4"]
    await late.stop()
    newest = store.revision
    await store.compact(newest)
    late = await opened(etcd, address, "m2")
    assert await late.range("", revision=newest) == await store.range(""), "the newest revision is never forgotten"
    assert late.watch("", newest) is not None
    await late.stop()


async def test_the_leader_has_etcd_forget_what_is_beyond_the_budget(store: EtcdStore) -> None:
    made = [(await commit(store, Put(WEB, b"%d" % number))).revision for number in range(5)]
    assert await store.compact(made[1]) == made[1]
    assert await store.compact(made[1]) == made[1], "again is no failure"


async def test_a_deposed_leader_writes_nothing_whatever_it_believes(store: EtcdStore, other: EtcdStore) -> None:
    await commit(store, Put(WEB, b"1"))
    voting = store._tasks[1]
    voting.cancel()  # it hears nothing of elections any more
    await asyncio.gather(voting, return_exceptions=True)
    fence = other._election._key[0]
    await other._client.revoke(store._election._lease)
    await until(lambda: other.is_leader)
    store._election.fence = fence  # and believes that it leads
    store._election._alive_until = SystemClock().monotonic() + 60
    store._election._publish(election.LeaderState("m0", 1, is_self=True))
    assert store.is_leader
    with pytest.raises(NoLeaderError) as refused:
        await commit(store, Put(WEB, b"2"))
    assert not refused.value.uncertain
    assert not store.is_leader
    assert (await other.get(WEB)).value == b"1"
    assert isinstance(await commit(other, Put(WEB, b"3")), Committed)


async def followed(etcd: EtcdServers, address: EtcdAddress, end: Callable[[EtcdStore], Awaitable[None]]) -> None:
    """Let a leader end in some way: the other member leads, in a later term, and writes."""
    stores = [await opened(etcd, address, name) for name in ("m0", "m1")]
    first = await until(lambda: next((store for store in stores if store.is_leader), None))
    (second,) = (store for store in stores if store is not first)
    term = first.raft.status().term
    await end(first)
    await until(lambda: second.is_leader)
    assert second.raft.status().term > term
    assert isinstance(await commit(second, Put(WEB, b"")), Committed)
    await second.stop()


async def test_leadership_is_handed_over_at_a_stop_without_waiting_for_the_lease(
    etcd: EtcdServers, address: EtcdAddress
) -> None:
    await followed(etcd, address, EtcdStore.stop)


@pytest.mark.release
@pytest.mark.usefixtures("passing")
async def test_leadership_is_taken_over_when_the_lease_of_a_dead_leader_is_over(
    etcd: EtcdServers, address: EtcdAddress
) -> None:
    await followed(etcd, address, die)


async def test_leadership_can_be_given_to_a_member_that_runs(store: EtcdStore, other: EtcdStore) -> None:
    with pytest.raises(MembershipError, match="m7 is not running"):
        await store.raft.transfer_leadership("m7")
    await store.raft.transfer_leadership("m1")
    await until(lambda: other.is_leader)
    assert not store.is_leader
    with pytest.raises(NotLeaderError):
        await store.raft.transfer_leadership("m1")
    assert isinstance(await commit(other, Put(WEB, b"")), Committed)
    await until(lambda: store.leader == "m1")


@pytest.mark.parametrize("applied", [True, False])
async def test_a_write_whose_answer_was_lost_is_settled_and_done_once(store: EtcdStore, applied: bool) -> None:
    real, calls = store._client.txn, 0

    async def broken(request, timeout=1.0):
        nonlocal calls
        if not any(op.request_put.key == store._layout.record for op in request.success):
            return await real(request)
        calls += 1
        if calls == 1:
            if applied:
                await real(request, timeout)
            raise EtcdUnsureError("the connection broke")
        return await real(request, timeout)

    store._client.txn = broken
    term = store.raft.status().term
    result = await commit(store, Put(WEB, DOCUMENT, SPLICE, expect=0))
    assert isinstance(result, Committed)
    assert (await store.get(WEB)).mod_revision == result.revision
    assert result.values == ((await store.get(WEB)).value,)
    assert calls == (1 if applied else 2)
    assert len(store.history.of(WEB)) == 1
    assert store.raft.status().term == term, "it went on leading"


async def test_a_write_on_its_way_can_not_arrive_after_it_was_settled(store: EtcdStore) -> None:
    """A request that lingers in the network while its sender gives it up: etcd refuses it when it arrives."""
    real, lingering = store._client.txn, []

    async def lost(request, timeout=1.0):
        if not lingering and any(op.request_put.key == store._layout.record for op in request.success):
            lingering.append(request)
            raise EtcdUnsureError("no answer")
        return await real(request)

    store._client.txn = lost
    await commit(store, Put(WEB, b"again"))
    late = await real(lingering[0])
    assert not late.succeeded
    assert len(store.history.of(WEB)) == 1


async def test_secrets_are_ciphertext_in_etcd(etcd: EtcdServers, address: EtcdAddress) -> None:
    keys = [EncryptionKey(b"k" * 32)]
    store = await opened(etcd, address, cipher=ValueCipher(keys, SystemEntropy()))
    await until(lambda: store.is_leader)
    secret = "/core/secrets/default/s"
    made = await commit(store, Put(secret, DOCUMENT.replace(b"web", b"hunter2"), SPLICE))
    gone = await commit(store, Delete("/core/secrets/default/none"), Put(WEB, b"plain"))
    assert (await store.get(secret)).value == made.values[0]
    late = await opened(etcd, address, "m1", cipher=ValueCipher(keys, SystemEntropy()))
    assert (await late.get(secret)).value == made.values[0]
    removed = await commit(store, Delete(secret, made.revision, DOCUMENT.replace(b"web", b"hunter2"), SPLICE))
    events = await collect(late.watch(secret, gone.revision), 1)
    assert b"hunter2" in events[0].value
    layout = store._layout
    for revision in (made.revision, removed.revision):
        request = rpc.RangeRequest(key=layout.store, range_end=end_of(layout.store), revision=revision)
        found = await store._client.range(request)
        assert len(found.kvs) >= 2
        assert not [kv for kv in found.kvs if b"hunter2" in kv.value]
    await late.stop()
    await store.stop()


@pytest.mark.release
async def test_writes_ride_over_the_loss_of_any_etcd_member(three_etcds: EtcdServers) -> None:
    etcd = three_etcds
    store = await opened(etcd, etcd.address())
    await until(lambda: store.is_leader)
    written = 0

    async def write(count: int) -> None:
        nonlocal written
        goal = written + count
        while written < goal:
            try:
                result = await commit(store, Put(f"/a/x/{written}", b"v", expect=0))
            except NoLeaderError as error:
                assert not error.uncertain, "what was said not to be written is written again below, expecting nothing"
                await until(lambda: store.is_leader)
                continue
            assert isinstance(result, Committed)
            written += 1

    await write(5)
    for name in list(etcd.names):
        async with asyncio.timeout(PATIENCE_S):
            etcd.kill(name)
            await until(lambda: store.is_leader)
            await write(5)
            etcd.start(name)
            await store.barrier()
            await write(5)
            await asyncio.gather(*(healthy(etcd, one) for one in etcd.names))
    assert (await store.range("/a/x/")).count == written
    await store.stop()


@pytest.mark.release
async def test_a_silent_etcd_member_is_left_for_another(three_etcds: EtcdServers) -> None:
    etcd = three_etcds
    store = await opened(etcd, etcd.address())
    await until(lambda: store.is_leader)
    await commit(store, Put(WEB, b"1"))
    address = store._client.endpoint.address
    silent = next(name for name, port in etcd.client_ports.items() if address.endswith(f":{port}"))
    etcd.pause(silent, paused=True)
    try:
        async with asyncio.timeout(PATIENCE_S):
            while True:
                try:
                    await commit(store, Put(WEB, b"2"))
                    break
                except NoLeaderError as error:
                    assert not error.uncertain
                    await until(lambda: store.is_leader)
            await store.barrier()
    finally:
        etcd.pause(silent, paused=False)
    assert (await store.get(WEB)).value == b"2"
    await store.stop()


@pytest.mark.release
async def test_a_watch_that_falls_silent_without_an_error_is_noticed_though_nobody_reads(
    store: EtcdStore, other: EtcdStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    opened = asyncio.Event()

    @contextlib.asynccontextmanager
    async def silent(*_: object):
        opened.set()
        yield asyncio.Event().wait

    with monkeypatch.context() as patched:
        patched.setattr(other._client, "watch", silent)
        other._follower.restart_watch()
        await opened.wait()
    watching = other.watch(WEB, other.revision)
    await commit(store, Put(WEB, b"1"))
    assert [event.value for event in await collect(watching, 1)] == [b"1"]


async def test_a_watch_that_begins_as_its_etcd_is_given_up_does_not_wait_for_ever(etcd: EtcdServers) -> None:
    """gRPC never wakes whoever waits to send on a call that another task cancels: a member followed a dead leader for good."""
    with socket.create_server(("127.0.0.1", 0)) as mute:  # accepts, and says nothing
        address = EtcdAddress((f"127.0.0.1:{mute.getsockname()[1]}", *etcd.address().endpoints), "/p")
        client = EtcdClient(address, etcd.tls)
        endpoint = client.endpoint

        async def follow() -> None:
            async with client.watch(b"a", b"b", 1):
                pass

        following = asyncio.create_task(follow())
        while not endpoint.watches:
            await asyncio.sleep(0)
        client.mark_failed(endpoint)
        async with asyncio.timeout(PATIENCE_S):
            with pytest.raises(EtcdUnsureError):
                await following
        async with client.watch(b"a", b"b", 1) as response:
            assert (await response()).created
        await client.close()


@pytest.mark.release
@pytest.mark.usefixtures("passing")
async def test_a_member_whose_etcd_stands_still_learns_elsewhere_that_it_may_lead(three_etcds: EtcdServers) -> None:
    etcd = three_etcds
    address = etcd.address()
    first = await opened(etcd, address)
    await until(lambda: first.is_leader)
    turned = EtcdAddress((*address.endpoints[1:], address.endpoints[0]), address.prefix)
    second = await opened(etcd, turned, "m1")
    await until(lambda: second.leader == "m0")
    await die(first)
    etcd.pause(etcd.names[1], paused=True)  # where the second member watches; connections to it stay open
    try:
        await until(lambda: second.is_leader)
        await commit(second, Put(WEB, b"1"))
    finally:
        etcd.pause(etcd.names[1], paused=False)
    await second.stop()


@pytest.mark.usefixtures("passing")
@pytest.mark.release
async def test_without_a_majority_of_etcd_nothing_is_acknowledged(three_etcds: EtcdServers) -> None:
    etcd = three_etcds
    store = await opened(etcd, etcd.address())
    await until(lambda: store.is_leader)
    await commit(store, Put(WEB, b"1"))
    for name in etcd.names[1:]:
        etcd.kill(name)
    with pytest.raises(NoLeaderError):
        await commit(store, Put(WEB, b"2"))
    with pytest.raises(NoLeaderError):
        await store.barrier()
    await until(lambda: not store.is_leader)
    assert store.raft.status().problem
    for name in etcd.names[1:]:
        etcd.start(name)
    await until(lambda: store.is_leader)
    await store.barrier()
    assert (await store.get(WEB)).value in (b"1", b"2")
    await commit(store, Put(WEB, b"3"))
    await until(lambda: not store.raft.status().problem)
    await store.stop()


@pytest.mark.release
async def test_after_a_rotation_nothing_in_etcd_needs_the_old_key_and_no_value_changed(
    three_etcds: EtcdServers,
) -> None:
    etcd = three_etcds
    address, old, new = etcd.address(), EncryptionKey(b"o" * 32), EncryptionKey(b"n" * 32)
    leader = await opened(etcd, address, cipher=ValueCipher((old,), SystemEntropy()))
    await until(lambda: leader.is_leader)
    second = await opened(etcd, address, "m1", cipher=ValueCipher((old,), SystemEntropy()))
    await until(lambda: second.leader)
    keys = [f"/core/secrets/default/s{number}" for number in range(250)]
    for first in range(0, len(keys), 10):  # all at once, a busy etcd would let the last ones wait past their time
        await leader.commit([Txn((Put(key, DOCUMENT, splice=SPLICE),)) for key in keys[first : first + 10]])
    await commit(leader, Put("/core/configmaps/default/c", b"plain"))
    await commit(leader, Put("/core/secrets/default/gone", b"{}"))
    await commit(leader, Delete("/core/secrets/default/gone", value=b"{}"))
    ids = [new.id, old.id]
    for store in (leader, second):
        store.rekey((new, old))
        assert await store.raft.key_ids([old.id]) == {old.id}
    changed = await leader.get(keys[0])
    await commit(leader, Put(keys[0], DOCUMENT, splice=SPLICE, expect=changed.mod_revision))  # with the new key already
    await second.raft.purge()
    assert await second.raft.key_ids(ids) == {old.id, new.id}, "who does not lead writes nothing"
    await leader.raft.purge()
    async with asyncio.timeout(PATIENCE_S):
        for store in (leader, second):
            while await store.raft.key_ids(ids) != {new.id}:
                await store.raft.purge()
    for name in etcd.names:
        assert old.id.encode() not in (etcd.folder / name / "member/snap/db").read_bytes(), (
            "its pages hold nothing of it"
        )
    for store in (leader, second):
        await store.barrier()
        store.rekey((new,))
        found = (await store.range("/core/secrets/")).kvs
        assert [kv.key for kv in found] == sorted(keys)
        assert all(kv.value == spliced(DOCUMENT, SPLICE, kv.mod_revision) for kv in found)
        assert (await store.get("/core/configmaps/default/c")).value == b"plain"
        await store.stop()


async def test_etcds_own_members_are_shown_as_they_are(three_etcds: EtcdServers) -> None:
    etcd = three_etcds
    store = await opened(etcd, etcd.address())
    await until(lambda: store.is_leader)

    async def shown(reachable: int) -> list[EtcdServer]:
        """What is shown once so many are reachable: each has a moment to answer."""
        async with asyncio.timeout(PATIENCE_S):
            while True:
                servers = await store.raft.servers()
                if sum(server.reachable for server in servers) == reachable:
                    return list(servers)
                await asyncio.sleep(0.05)

    servers = await shown(3)
    assert sorted(server.name for server in servers) == etcd.names
    assert all(server.version and server.db_size >= server.db_in_use > 0 for server in servers)
    assert sum(server.leader for server in servers) == 1
    lost = next(server.name for server in servers if not server.leader)
    etcd.kill(lost)
    (gone,) = (server for server in await shown(2) if not server.reachable)
    assert gone.name == lost
    assert gone.problem
    await store.stop()


async def test_a_snapshot_is_refused_with_the_command_that_takes_it(
    etcd: EtcdServers, store: EtcdStore, tmp_path
) -> None:
    with pytest.raises(ElsewhereError, match="etcdctl snapshot restore") as refused:
        store.raft.snapshot()
    command = str(refused.value).split("`")[1]
    assert command.startswith("ETCDCTL_API=3 etcdctl --endpoints https://127.0.0.1:")
    etcdctl = shutil.which("etcdctl")
    if etcdctl:
        file = tmp_path / "etcd.db"
        done = await asyncio.create_subprocess_shell(command.replace("FILE", str(file)), stderr=asyncio.subprocess.PIPE)
        _, stderr = await done.communicate()
        assert done.returncode == 0, stderr
        assert file.stat().st_size > 0


async def test_a_full_etcd_is_reported_as_such(tmp_path) -> None:
    etcd = EtcdServers(tmp_path, 1, "--quota-backend-bytes", str(2 << 20))
    etcd.start("e0")
    try:
        store = await opened(etcd, etcd.address())
        await until(lambda: store.is_leader)

        async def fill() -> None:
            for number in range(400):  # etcd looks at its size when it syncs
                await commit(store, Put(f"/a/x/{number}", b"v" * 100_000))

        with pytest.raises(StoreFullError, match="defragment etcd"):
            await fill()
        with pytest.raises(ValueError, match="too large"):
            await commit(store, Put("/a/x/big", b"v" * 2_000_000))
        assert await store.barrier() == store.revision, "reads go on"
        await store.stop()
    finally:
        etcd.stop()


async def healthy(etcd: EtcdServers, name: str) -> None:
    """Wait until an etcd member answers linearizable reads."""
    single = EtcdAddress((f"127.0.0.1:{etcd.client_ports[name]}",), "/health")
    from steersman_control.store.etcd.client import EtcdClient

    client = EtcdClient(single, etcd.tls)
    try:
        async with asyncio.timeout(PATIENCE_S):
            while True:
                try:
                    await client.range(rpc.RangeRequest(key=b"x"))
                    return
                except EtcdUnsureError:
                    await asyncio.sleep(0.05)
    finally:
        await client.close()


async def test_renewed_certificate_files_are_used_without_a_restart(etcd: EtcdServers, tmp_path: Path) -> None:
    for name in etcd.client_ports:
        await healthy(etcd, name)
    files.create_ca(tmp_path / "other", SystemClock())
    files.create_user(tmp_path, tmp_path / "other", "client", [], SystemClock())
    tls = EtcdTls(ca=etcd.tls.ca, certificate=tmp_path / "client.crt", key=tmp_path / "client.key")
    client = EtcdClient(etcd.address(), tls)
    try:
        tls.certificate.write_bytes(etcd.tls.certificate.read_bytes())
        tls.key.write_bytes(etcd.tls.key.read_bytes())
        with pytest.raises(EtcdError):
            await client.status(client.endpoint)
        await client.status(client.endpoint)
    finally:
        await client.close()
