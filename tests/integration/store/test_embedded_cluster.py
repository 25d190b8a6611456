"""The embedded store over real Raft: three members with real logs on disk and real connections, in one process."""

import asyncio
import contextlib
import socket
import subprocess
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from steersman.clock import SystemClock, SystemEntropy
from steersman_control.raft.node import RaftConfig, RaftNode
from steersman_control.store.embedded import EmbeddedStore
from steersman_control.store.interface import Committed, Delete, NoLeaderError, Put, StoreError, StoreFullError, Txn
from tests.integration.store.conftest import NAMES, certificates
from tests.support.patience import PATIENCE_S, until
from tests.unit.control.store.conformance import StoreConformance, collect, commit


class ReplicatedStores:
    """Three members that can be stopped and started again."""

    def __init__(self, folder) -> None:
        sockets = [socket.create_server(("127.0.0.1", 0)) for _ in NAMES]
        self.members = {name: f"127.0.0.1:{held.getsockname()[1]}" for name, held in zip(NAMES, sockets, strict=True)}
        for held in sockets:
            held.close()
        self.folder = folder
        self.tls = certificates(folder)
        self.stores: dict[str, EmbeddedStore] = {}

    async def start(self, name: str, **more) -> EmbeddedStore:
        folder = self.folder / name
        folder.mkdir(exist_ok=True)
        config = RaftConfig(
            name=name,
            data_dir=folder,
            listen=self.members[name],
            members=self.members,
            tls=self.tls[name],
            **{"segment_bytes": 1 << 20, **more},
        )
        clock = SystemClock()
        store = EmbeddedStore(lambda machine: RaftNode(config, machine, clock, SystemEntropy()), clock)
        await store.start()
        self.stores[name] = store
        return store

    async def stop(self, name: str) -> None:
        await self.stores.pop(name).stop()

    async def leader(self) -> EmbeddedStore:
        return await until(lambda: next((store for store in self.stores.values() if store.is_leader), None))


@pytest.fixture
async def cluster(tmp_path) -> AsyncIterator[ReplicatedStores]:
    cluster = ReplicatedStores(tmp_path)
    await asyncio.gather(*(cluster.start(name) for name in NAMES))
    yield cluster
    for name in list(cluster.stores):
        with contextlib.suppress(StoreError):
            await cluster.stop(name)


class TestEmbeddedCluster(StoreConformance):
    @pytest.fixture
    async def store(self, cluster: ReplicatedStores) -> EmbeddedStore:
        return await cluster.leader()


async def barrier(store: EmbeddedStore) -> int:
    """What a barrier answers: on a busy machine leaders change, and there may be none for a while."""
    async with asyncio.timeout(PATIENCE_S):
        while True:
            with contextlib.suppress(NoLeaderError):
                return await store.barrier()


async def test_a_barrier_on_any_member_sees_what_another_acknowledged(cluster: ReplicatedStores) -> None:
    leader = await cluster.leader()
    for number in range(20):
        result = await commit(leader, Put("/a/x/1", b"%d" % number))
        for store in cluster.stores.values():
            assert await barrier(store) >= result.revision
            assert (await store.get("/a/x/1")).value == b"%d" % number


async def test_watches_on_every_member_tell_the_same(cluster: ReplicatedStores) -> None:
    leader = await cluster.leader()
    watches = [store.watch("/a/", 0) for store in cluster.stores.values()]
    await asyncio.gather(*(leader.commit([Txn((Put(f"/a/x/{n % 7}", b"%d" % n),))]) for n in range(100)))
    events = [await collect(watch, 100) for watch in watches]
    assert events[0] == events[1] == events[2]


async def test_acknowledged_writes_survive_the_leaders_end_and_a_restart_of_all(cluster: ReplicatedStores) -> None:
    acknowledged: dict[str, int] = {}

    async def write(count: int, mark: str) -> None:
        for number in range(count):
            key = f"/a/{mark}/{number}"
            while key not in acknowledged:
                store = await cluster.leader()
                try:
                    result = await commit(store, Put(key, b"v"))
                except NoLeaderError:
                    continue
                assert isinstance(result, Committed)
                acknowledged[key] = result.revision

    await write(20, "before")
    first = (await cluster.leader()).leader
    await asyncio.gather(cluster.stop(first), write(20, "during"))
    await cluster.start(first)
    for name in list(cluster.stores):
        await cluster.stop(name)
    await asyncio.gather(*(cluster.start(name) for name in NAMES))
    await write(1, "after")
    for store in cluster.stores.values():
        await barrier(store)
        found = {kv.key: kv.mod_revision for kv in (await store.range("/a/")).kvs}
        assert found == acknowledged


async def test_a_member_that_was_away_gets_a_snapshot_with_history(tmp_path) -> None:
    cluster = ReplicatedStores(tmp_path)
    small = {"snapshot_entries": 50, "trailing_entries": 5, "trailing_bytes": 1000}
    try:
        await asyncio.gather(*(cluster.start(name, **small) for name in NAMES))
        leader = await cluster.leader()
        away = next(name for name in NAMES if name != leader.leader)
        await commit(leader, Put("/a/x/0", b"first"))
        await cluster.stop(away)
        for number in range(120):
            await commit(leader, Put(f"/a/x/{number % 10}", b"%d" % number))
        await until(lambda: leader.status().first_index > 40)
        back = await cluster.start(away, **small)
        watch = back.watch("/a/", 0)
        await until(lambda: back.revision == leader.revision)
        assert await back.range("") == await leader.range("")
        assert await back.range("", revision=60) == await leader.range("", revision=60)
        assert [event.revision for event in await collect(watch, 121)] == list(range(1, 122))
    finally:
        for name in list(cluster.stores):
            await cluster.stop(name)


@pytest.fixture
def small_folder(tmp_path) -> Iterator[Path]:
    """A folder for each member, each a file system of 12 MiB."""
    for name in NAMES:
        (tmp_path / name).mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=12m", "small", str(tmp_path / name)], check=True)
    yield tmp_path
    for name in NAMES:
        subprocess.run(["umount", str(tmp_path / name)], check=True)


@pytest.fixture
async def small_disks(small_folder: Path) -> AsyncIterator[ReplicatedStores]:
    cluster = ReplicatedStores(small_folder)
    await asyncio.gather(*(cluster.start(name) for name in NAMES))
    yield cluster
    for name in list(cluster.stores):
        with contextlib.suppress(StoreError):
            await cluster.stop(name)


def fill(folder) -> None:
    """Leave no byte."""
    with (folder / "filler").open("ab", buffering=0) as filler:
        chunk = bytes(1 << 20)
        while chunk:
            try:
                filler.write(chunk)
            except OSError:
                chunk = chunk[: len(chunk) // 2]


@pytest.mark.release
async def test_on_full_disks_everything_can_be_removed_and_writes_go_on_when_there_is_room(
    small_disks: ReplicatedStores,
) -> None:
    cluster = small_disks

    async def commit_somewhere(op: Put | Delete) -> None:
        async with asyncio.timeout(PATIENCE_S):
            while True:
                with contextlib.suppress(NoLeaderError):
                    await (await cluster.leader()).commit([Txn((op,))])
                    return
                await asyncio.sleep(0.01)

    leader = await cluster.leader()
    for name in NAMES:
        fill(cluster.folder / name)
    written = 0
    refusal = ""
    while not refusal:
        try:
            await commit_somewhere(Put(f"/a/x/{written:05}", bytes(16_000)))
            written += 1
        except StoreFullError as error:
            refusal = str(error)
    assert "too few members have free disk space" in refusal
    assert written > 25  # until the segments that were reserved are full
    problems = [member.problem for member in (await cluster.leader()).status().members]
    assert sum("disk full" in problem and "MiB more" in problem for problem in problems) >= 2
    for number in range(written // 2):
        await commit_somewhere(Delete(f"/a/x/{number:05}"))
    for name in NAMES:
        await cluster.stop(name)
    await asyncio.gather(*(cluster.start(name) for name in NAMES))  # needs no room
    for number in range(written // 2, written):
        await commit_somewhere(Delete(f"/a/x/{number:05}"))
    leader = await cluster.leader()
    await barrier(leader)
    assert (await leader.range("/a/")).count == 0
    for name in NAMES:
        (cluster.folder / name / "filler").unlink()
    await until(
        lambda: not any(store.status().problem or store.raft.deletions_only_reason for store in cluster.stores.values())
    )
    for number in range(120):
        await commit_somewhere(Put(f"/a/x/{number:05}", bytes(16_000)))
