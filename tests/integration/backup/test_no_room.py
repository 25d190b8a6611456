"""Without room for a copy, a backup stops the writes and reads the volume itself, or else says that its copy is live."""

from __future__ import annotations

import asyncio
import io
import os
import sys
import tarfile
from collections.abc import Callable, Collection, Iterator
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from steersman.types import Pod
from steersman_common.volumes.listing import Volume
from steersman_common.volumes.room import Space
from steersman_lab import cgroups
from steersman_node.volumes.transfer import export, streams, volumecopy
from steersman_storage.backup.contents import catalog, layers
from steersman_storage.backup.contents.selection import Group
from steersman_storage.backup.repository.restic import Restic
from steersman_storage.backup.saving import incremental, volumesaving
from tests.integration.backup.layered import Call
from tests.integration.volumes.transfers import Frame, Start, TransferHost, pod
from tests.support.patience import wait_until

FILE_BYTES = 3 << 20
# Each transaction writes its number to the start and then to the end of every file.
DATABASE = f"""
import itertools, os, sys, time
files = [os.open(path, os.O_WRONLY) for path in sys.argv[1:]]
print(flush=True)
for number in itertools.count(1):
    for file in files:
        for offset in (0, {FILE_BYTES - 8}):
            os.pwrite(file, number.to_bytes(8, "big"), offset)
    time.sleep(0.001)
"""


class Pods(list[Pod]):
    revision = 1


class Application:
    """A pod with two volumes, on a node without room for their copies.

    Attributes:
        paused: for each volume that the node has begun to read, whether the pod was paused then.
        on_read: called at that time.
    """

    def __init__(self, host: TransferHost, restic: Restic) -> None:
        self.host = host
        self.restic = restic
        self.documents = [host.document(number, watched=True) for number in (1, 2)]
        self.names = [document["metadata"]["name"] for document in self.documents]
        self.files = [host.mount(document) / "db" for document in self.documents]
        self.group = ""
        self.paused: list[bool] = []
        self.on_read: Callable[[], None] = lambda: None
        self.manifest = catalog.Manifest("20270101T000000Z-abcd", "prod", "2027-01-01T00:00:00Z", "0")

    async def back_up(self, *, max_freeze_s: int = 300, accepting: Collection[str] = ()) -> list[str]:
        """Return the live reason of each volume."""
        volumes = []
        spec = {"nodeName": "node-1", "containers": [{"name": "db", "volumeMounts": []}], "volumes": []}
        for name, document in zip(self.names, self.documents, strict=True):
            claim = document["spec"]["claimRef"]["name"]
            volumes.append(Volume(name, "Bound", "node-1", "", f"shop/{claim}", document=document))
            spec["volumes"].append({"name": claim, "persistentVolumeClaim": {"claimName": claim}})
            spec["containers"][0]["volumeMounts"].append({"name": claim, "mountPath": f"/{claim}"})
        user = Pod.from_dict({"metadata": {"name": "db", "namespace": "shop", "uid": "u"}, "spec": spec})
        calls = []

        def duplex(*_: object) -> Call:
            calls.append(Call(self.host, lambda _frame: None))
            return calls[-1]

        async def watch(*_: object, **__: object) -> object:
            yield await asyncio.Future()

        client = Mock(transport=Mock(duplex=duplex), list=AsyncMock(return_value=Pods([user])), watch=watch)
        writer = incremental.VolumeWriter(self.restic, [], self.manifest, Mock())
        mode = volumesaving.Mode.FULL
        saver = volumesaving.VolumeSaver(client, self.manifest, Mock(), writer, Mock(), "id", mode, max_freeze_s, 60)
        await saver.save([Group("node-1", volumes, [user])], accepting.__contains__)
        await asyncio.gather(*(call.serving for call in calls), return_exceptions=True)
        assert not self.manifest.failed
        assert not cgroups.is_frozen(self.group)
        assert len(self.restic.snapshots(catalog.TAG)) == len(volumes), "each volume is stored once"
        return [self.manifest.volume(name).live_reason for name in self.names]

    def saved_numbers(self, name: str) -> list[int]:
        part = self.manifest.volume(name).part
        stored = self.restic.run("dump", part.snapshot, f"/{name}.tar")
        if part.index_size:  # a live copy is a plain archive
            (layer,) = layers.decode(stored)
            snapshot = next(each for each in self.restic.snapshots(layers.TAG) if layers.id_of(each) == layer.id)
            stored = self.restic.run("dump", snapshot["id"], f"/{layers.file_of(layer.id)}")
        with tarfile.open(fileobj=io.BytesIO(stored)) as archive:
            content = archive.extractfile("./db").read()
        assert len(content) == FILE_BYTES
        return [int.from_bytes(content[:8]), int.from_bytes(content[-8:])]


@pytest.fixture
def application(
    host: TransferHost, restic: Restic, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Application]:
    application = Application(host, restic)
    for file in application.files:
        file.write_bytes(os.urandom(FILE_BYTES))
    send_volume = streams._send_volume

    def note_and_send(*arguments: object) -> None:
        application.paused.append(cgroups.is_frozen(application.group))
        application.on_read()
        send_volume(*arguments)

    monkeypatch.setattr(streams, "_send_volume", note_and_send)
    monkeypatch.setattr(host.room, "spare", lambda _directory: Space(0, 0))
    monkeypatch.setattr(volumecopy, "_supports_reflinks", lambda _path: False)
    monkeypatch.setattr(host.streams, "_cgroups_of", lambda _volume: [application.group])
    with pod(tmp_path, sys.executable, "-c", DATABASE, *application.files) as application.group:
        yield application


async def test_the_volumes_themselves_are_read_while_their_pod_is_paused(application: Application) -> None:
    assert await application.back_up() == ["", ""]
    numbers = [number for name in application.names for number in application.saved_numbers(name)]
    assert numbers == sorted(numbers, reverse=True)
    assert numbers[0] - numbers[-1] <= 1


async def test_writes_do_not_wait_for_a_read_that_would_exceed_the_limit(
    application: Application, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(export, "READ_BYTES_PER_S", 1000)
    reasons = await application.back_up()
    assert all("for over 300 s" in reason for reason in reasons)
    assert application.paused == [False, False]


@pytest.mark.parametrize("position", [1, 2], ids=["first volume", "second volume"])
@pytest.mark.release
async def test_when_the_limit_strikes_the_rest_is_read_again_and_all_are_live(
    application: Application, position: int
) -> None:
    def stall() -> None:
        if len(application.paused) == position:
            wait_until(lambda: not cgroups.is_frozen(application.group))

    application.on_read = stall
    reasons = await application.back_up(max_freeze_s=2)
    assert all("longer than the 2 s" in reason for reason in reasons)
    assert all(map(application.saved_numbers, application.names))


@pytest.mark.release
async def test_a_writer_that_was_not_paused_makes_the_copies_live(application: Application) -> None:
    application.on_read = application.files[0].with_name("from-the-host").touch
    assert all("outside its pods" in reason for reason in await application.back_up())


async def test_writes_do_not_wait_for_claims_that_accept_live_copies(application: Application) -> None:
    assert all(await application.back_up(accepting=application.names))
    assert application.paused == [False, False]
    assert all(volume.live_accepted for volume in application.manifest.volumes)


@pytest.mark.release
async def test_beside_a_claim_that_accepts_live_copies_only_the_other_is_read_in_the_pause(
    application: Application,
) -> None:
    uploads, database = application.names
    uploads_reason, database_reason = await application.back_up(accepting=[uploads])
    assert (bool(uploads_reason), database_reason) == (True, "")
    first, last = application.saved_numbers(database)
    assert first - last in (0, 1)
    assert application.paused[-2:] == [True, False]


async def test_a_released_client_gets_a_live_copy(application: Application) -> None:
    """It would run its post hooks in the paused pod, and would not read the volume again after the limit."""
    frames: list[Frame] = await application.host.call(Start.EXPORT, application.documents[0])
    assert frames[0].volumes_ready.live_reason
    assert application.paused == [False]
