import hashlib
import os
import threading
from contextlib import nullcontext
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from steersman.clock import ManualClock, SystemClock, SystemEntropy
from steersman_common.volumes.room import Floor, Space
from steersman_control.images import contents as module
from steersman_control.images.contents import Contents, DigestError, RegistryFullError
from steersman_control.images.peers import Peers


def digest_of(data):
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def contents(folder, limit=1 << 20):
    return Contents(folder, limit, SystemClock(), SystemEntropy())


async def put(into, data, digest=""):
    upload = await into.start_upload()
    await upload.add(data)
    return await upload.finish(digest)


async def test_contents_are_there_for_the_next_member_too(tmp_path):
    digest = await put(contents(tmp_path), b"layer")
    again = contents(tmp_path)
    assert await again.size(digest) == 5
    assert b"".join([piece async for piece in again.read(digest, 2)]) == b"yer"


async def test_what_is_other_than_promised_leaves_nothing(tmp_path):
    into = contents(tmp_path)
    with pytest.raises(DigestError):
        await put(into, b"sent", digest_of(b"promised"))
    assert await into.used() == 0
    assert not [*(tmp_path / "arriving").iterdir()]


async def test_an_upload_uses_the_disk_only_in_the_registrys_threads(tmp_path, monkeypatch):
    threads = set()

    def watched(function):
        def call(*args, **kwargs):
            threads.add(threading.current_thread().name.partition("_")[0])
            return function(*args, **kwargs)

        return call

    for owner, name in ((Path, "open"), (Path, "unlink"), (module.shutil, "disk_usage")):
        monkeypatch.setattr(owner, name, watched(getattr(owner, name)))
    upload = await contents(tmp_path).start_upload()
    await upload.abort()
    assert threads == {"images"}


async def test_a_full_registry_refuses_before_and_while_contents_come(tmp_path):
    into = contents(tmp_path, limit=10)
    await put(into, b"12345678")
    with pytest.raises(RegistryFullError, match="steer image remove"):
        await into.start_upload(5)
    upload = await into.start_upload()
    with pytest.raises(RegistryFullError):
        await upload.add(b"12345")
    await upload.abort()


async def test_the_disk_keeps_room_for_the_log(tmp_path, monkeypatch):
    monkeypatch.setattr(module, "RESERVE", 1 << 60)
    with pytest.raises(RegistryFullError, match="reserved for the Raft log"):
        await contents(tmp_path).start_upload(1)


async def test_an_upload_stops_at_the_floor_of_a_node_on_the_same_disk(tmp_path):
    floor = AsyncMock(return_value=None)
    upload = await Contents(tmp_path, 1 << 30, SystemClock(), SystemEntropy(), floor).start_upload()
    await upload.add(bytes(module.CHECK_BYTES))
    floor.return_value = Floor("node-1", Space(1 << 60, 0))
    with pytest.raises(RegistryFullError, match="for the pods and the trash of node-1"):
        await upload.add(b"x")
    await upload.abort()


async def test_only_old_contents_without_a_name_are_swept(tmp_path):
    into = contents(tmp_path)
    kept, old, young = [await put(into, data) for data in (b"kept", b"old", b"young")]
    for digest in (kept, old):
        os.utime(tmp_path / "sha256" / digest.removeprefix("sha256:"), (0, 0))
    assert await into.sweep({kept}) == 3
    assert [await into.size(digest) for digest in (kept, old, young)] == [4, None, 5]


async def test_an_abandoned_upload_is_discarded_and_a_slow_one_is_kept(tmp_path):
    clock = ManualClock()
    store = Contents(tmp_path, 100, clock, SystemEntropy())
    abandoned, slow = await store.start_upload(), await store.start_upload()
    await abandoned.add(b"x" * 90)
    for _ in range(2):
        await slow.add(b"y")
        clock.advance(3000)
        await store.discard_abandoned()
    assert await store.used() == 2
    assert list((tmp_path / "arriving").iterdir()) == [slow.path]
    assert await slow.finish() == digest_of(b"yy")
    with pytest.raises(module.ContentError, match="start it again"):
        await abandoned.add(b"x")


async def test_a_member_with_a_corrupt_copy_is_skipped(tmp_path):
    async def pieces(member):
        yield {"a": b"rotten", "b": b"layer"}[member]

    into, peers = contents(tmp_path), Peers("c", Mock(), Mock())
    peers.request = lambda member, *_: nullcontext(
        Mock(status=200, content_length=0, content=Mock(iter_chunked=lambda _: pieces(member)))
    )
    assert await peers.fetch(digest_of(b"layer"), into, ["a", "b"])
    assert await into.used() == len(b"layer")
