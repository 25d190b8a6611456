"""The node's trash on real directories, with a made-up disk size: what it erases, when, and what it reports."""

from __future__ import annotations

import asyncio
import json
import math
import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from steersman.clock import ManualClock
from steersman.types import Namespace, Pod
from steersman.v1 import node_pb2
from steersman_common.volumes import local
from steersman_common.volumes.data import deletion_claim
from steersman_common.volumes.lineage import Lineage
from steersman_common.volumes.trash import RESTORED_FROM, TrashedVolume
from steersman_node.host import mounts
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.diskimages import diskimage
from steersman_node.volumes.files import extents
from steersman_node.volumes.records import lineage, provisioned, replaced
from steersman_node.volumes.space import trashfiles
from steersman_node.volumes.space.room import FREEING_S, STALLED_S, Room
from steersman_node.volumes.trash import erasure as erasure_code
from steersman_node.volumes.trash.trash import SETTLE_S, TICK_S, Trash

MIB = 1 << 20
CLAIM = {"kind": "PersistentVolumeClaim", "namespace": "shop", "name": "db", "uid": "c"}
ERASING = {"deletionTimestamp": "now"}
ABOUT = "Volume pvc-1 of the deleted claim shop/db"


class Host:
    """A disk of 1000 MiB and 1000 inodes, with an eviction threshold of 100 and a margin of 30 for each."""

    def __init__(self, directory, monkeypatch):
        self.parent, self.notes = directory / "volumes", directory / "notes"
        self.parent.mkdir()
        self.notes.mkdir()
        self.device = self.parent.stat().st_dev
        self.free_mib = self.free_inodes = 500
        self.sizes, self.trashed, self.volumes, self.sent = {}, {}, {}, []
        self.pods = {}
        self.events, self.clock, self._tick = Mock(), ManualClock(), asyncio.Event()
        monkeypatch.setattr(os, "statvfs", self._statvfs)
        monkeypatch.setattr(mounts, "unmount", lambda _: None)
        monkeypatch.setattr(
            trashfiles, "usage", lambda trashed: (self.sizes[trashed.name] * MIB, self.sizes[trashed.name])
        )
        self.room = room = Room(lambda _: (100 * MIB, 100), self.trashed, self.clock)
        namespaces = {"shop": Namespace.from_dict({"metadata": {"uid": "shop-uid"}})}
        parts = (self.notes, room, self.sent.append, self.events, self._in_thread, self.clock, self._sleep)
        self.trash = Trash(self.trashed, self.volumes, self.pods, namespaces, *parts)

    def _statvfs(self, _path):
        freed = sum(size for name, size in self.sizes.items() if name not in self.names())
        blocks, inodes = self.free_mib + freed, self.free_inodes + freed
        return os.statvfs_result((MIB, MIB, 1000, blocks, blocks, 1000, inodes, inodes, 0, 255))

    async def _in_thread(self, function, *arguments):
        return function(*arguments)

    async def _sleep(self, seconds):
        if seconds in (TICK_S, SETTLE_S):
            await self._tick.wait()

    async def tick(self, seconds=1.0):
        """Let the trash work once, and return its reports."""
        self.sent.clear()
        self.clock.advance(seconds)
        self._tick.set()
        self._tick.clear()
        for _ in range(5):
            await asyncio.sleep(0)
        return [getattr(message, message.WhichOneof(message.DESCRIPTOR.oneofs[0].name)) for message in self.sent]

    def volume(self, name="pvc-1", annotations=None, **spec):
        usual = {
            "local": {"path": str(self.parent / name)},
            "persistentVolumeReclaimPolicy": "Delete",
            "claimRef": CLAIM,
        }
        annotations = {local.PROVISIONED_BY: local.PROVISIONER, local.LAYOUT: local.DIRECTORY} | (annotations or {})
        return PersistentVolume.from_dict(
            {"metadata": {"name": name, "annotations": annotations}, "spec": usual | spec}
        )

    def write(self, name="pvc-1", **description):
        (self.parent / name).mkdir()
        provisioned.description_of(self.parent / name).write_text(json.dumps({"uid": name} | description))

    def delete(self, name="pvc-1", size=60, namespace="shop", metadata=None, **description):
        """Put a volume with data into the trash. The names give the order of deletion."""
        self.write(name, **description)
        self.sizes[name] = size
        self.record(name, namespace, metadata)

    def record(self, name="pvc-1", namespace="shop", metadata=None):
        usual = {
            "name": name,
            "uid": name,
            "resourceVersion": "9",
            "creationTimestamp": name,
            "finalizers": [local.FINALIZER],
        }
        spec = {
            "volumeUID": name,
            "namespace": namespace,
            "namespaceUID": f"{namespace}-uid",
            "volume": self.volume(name).to_dict(),
        }
        self.trashed[name] = TrashedVolume.from_dict({"metadata": usual | (metadata or {}), "spec": spec})

    def names(self):
        return sorted(path.name for path in self.parent.glob("pvc-*"))

    def warnings(self):
        assert all(call.kwargs == {"warning": True} for call in self.events.mock_calls)
        return [" ".join(call.args) for call in self.events.node.call_args_list]


@pytest.fixture
async def host(tmp_path, monkeypatch):
    one = Host(tmp_path, monkeypatch)
    task = asyncio.create_task(one.trash.run())
    yield one
    assert task.cancel()
    await asyncio.gather(task, return_exceptions=True)


def erasure(name="pvc-1", *, erased):
    return node_pb2.TrashErasure(name=name, revision=9, erased=erased)


async def test_an_erasure_is_reported_until_its_record_is_gone(host):
    host.delete(metadata=ERASING)
    assert await host.tick() == await host.tick() == [erasure(erased=True)]
    assert (list(host.parent.iterdir()), host.warnings()) == ([], [])
    assert host.trash.paths() == {str(host.parent / "pvc-1")}
    host.trashed.clear()
    assert await host.tick() == []


@pytest.mark.parametrize("user", ["a restore", "a volume"])
async def test_data_that_is_wanted_again_is_not_erased(host, user):
    host.delete(metadata=ERASING | ({"finalizers": []} if user == "a restore" else {}))
    host.volumes["other"] = host.volume("other", local=None, nfs={})
    if user == "a volume":
        host.volumes["pvc-2"] = host.volume("pvc-2", local={"path": f"{host.parent}/pvc-1/"})
    assert (await host.tick(), host.names()) == ([], ["pvc-1"])


@pytest.mark.parametrize("user", ["local", "hostPath", "pod"])
@pytest.mark.parametrize("part", ["pvc-1", "pvc-1/", "other/../pvc-1/pgdata"])
async def test_data_that_a_user_has_taken_over_outlasts_a_full_disk_and_its_expiry(host, user, part):
    source = {"path": f"{host.parent}/{part}"}
    if user == "pod":
        host.pods["shop/db"] = Pod.from_dict({"spec": {"volumes": [{"name": "data", "hostPath": source}]}})
    else:
        host.volumes["own"] = PersistentVolume.from_dict({"metadata": {"name": "own"}, "spec": {user: source}})
    host.delete(size=200)
    host.free_mib = 0
    assert (await host.tick(), host.names()) == ([], ["pvc-1"])
    host.record(metadata=ERASING)
    assert (await host.tick(), host.names()) == ([erasure(erased=True)], ["pvc-1"])
    assert "nothing was erased" in host.warnings()[0]


async def test_a_pod_that_mounts_the_whole_host_does_not_keep_the_trash(host):
    host.pods["monitoring/exporter"] = Pod.from_dict({"spec": {"volumes": [{"name": "r", "hostPath": {"path": "/"}}]}})
    host.delete(metadata=ERASING)
    assert (await host.tick(), host.names()) == ([erasure(erased=True)], [])


@pytest.mark.parametrize("namespace", ["shop", "earlier"])
async def test_a_newer_volumes_data_stays_and_only_the_same_namespace_hears_of_it(host, namespace):
    host.delete(namespace=namespace, metadata=ERASING, uid="newer")
    assert (await host.tick(), host.names()) == ([erasure(erased=True)], ["pvc-1"])
    message = f"{ABOUT} left the trash, but nothing was erased: a newer PersistentVolume or a pod has used its data"
    assert host.warnings() == [f"TrashNotErased {message}"]
    assert [call.args for call in host.events.about.call_args_list] == [(CLAIM, "TrashNotErased", message)] * (
        namespace == "shop"
    )


async def test_data_whose_last_user_is_unknown_is_not_erased(host):
    host.delete(metadata=ERASING)
    provisioned.description_of(host.parent / "pvc-1").write_text("{")
    await host.tick()
    assert host.names() == ["pvc-1"]
    assert host.warnings()[0].endswith("the file that names the last user of its data is damaged")


ADOPTED = {local.ADOPTED: "pvc-1"}


@pytest.mark.parametrize(
    ("last_user", "annotations", "claim", "left"),
    [
        ("own", {}, "db", []),
        ("newer", {}, "db", ["pvc-1"]),
        ("earlier", {RESTORED_FROM: "first earlier"}, "db", []),
        ("newer", ADOPTED, "db", ["pvc-1"]),
        ("orphan", ADOPTED, deletion_claim("pvc-1"), []),
    ],
)
async def test_deletion_without_the_trash_spares_the_data_of_a_later_user(host, last_user, annotations, claim, left):
    host.write(uid=last_user)
    document = host.volume(annotations=annotations, claimRef={"name": claim}).to_dict()
    document["metadata"]["uid"] = "own"
    erasure_code.delete_volume(PersistentVolume.from_dict(document), host.notes, [])
    assert host.names() == left


async def test_data_that_is_missing_is_not_said_to_be_erased(host):
    host.record(metadata=ERASING)
    await host.tick()
    assert host.warnings()[0].endswith(
        f"there is no data at {host.parent}/pvc-1, perhaps because its disk was replaced"
    )


async def test_a_failure_is_reported_once_and_retried_after_a_pause(host, monkeypatch):
    host.delete(metadata=ERASING)
    erase = Mock(side_effect=[OSError("busy"), OSError("busy"), ""])
    monkeypatch.setattr(erasure_code, "erase_trashed", erase)
    reports = [await host.tick(seconds) for seconds in (1, provisioned.RETRY_S - 1, 1, provisioned.RETRY_S)]
    assert reports == [[], [], [], [erasure(erased=True)]]
    assert host.warnings() == [f"TrashFailed {ABOUT} in the trash cannot be cleaned up, will retry: busy"]


@pytest.mark.parametrize("resource", ["free_mib", "free_inodes"])
@pytest.mark.parametrize(("free", "left"), [(99, "123"), (30, "123"), (29, "23"), (0, "23")])
async def test_trash_is_erased_only_when_writes_are_about_to_fail(host, resource, free, left):
    for name in ("pvc-3", "pvc-1", "pvc-2"):
        host.delete(name, size=101)
    setattr(host, resource, free)
    await host.tick()
    assert "".join(name[-1] for name in host.names()) == left


@pytest.mark.parametrize(("images_mib", "left"), [(10, ["pvc-1"]), (9, [])])
async def test_unused_images_are_removed_before_trash(host, images_mib, left):
    async def remove_images(_device):
        host.free_mib += images_mib
        return True

    host.trash._remove_images = remove_images
    host.delete(size=101)
    host.free_mib = 20
    await host.tick()
    assert host.names() == left


async def test_an_early_erasure_is_requested_first_and_recorded_with_its_size(host):
    host.delete(size=101)
    host.free_mib = 29
    assert await host.tick() == [erasure(erased=False)] * 2
    assert host.warnings() == [
        f"TrashErasedEarly {ABOUT} was erased from the trash to free disk space: 101.0 MiB and 102 inodes"
    ]


@pytest.mark.parametrize(
    ("answer", "left"), [(ERASING, []), ({"finalizers": []}, ["pvc-1"]), ({"labels": {"a": "b"}}, ["pvc-1"])]
)
async def test_the_control_planes_answer_decides_an_early_erasure(host, answer, left):
    host.delete(size=101)
    host.free_mib = 29
    host.trash._send = lambda _: host.record(metadata=answer)
    await host.tick()
    assert (host.names(), len(host.warnings())) == (left, 0 if left else 1)


async def test_data_of_an_unknown_volume_is_not_erased_without_an_answer(host):
    host.delete(size=101, uid="")
    host.free_mib = 29
    await host.tick()
    assert host.names() == ["pvc-1"]
    assert host.warnings()[0].endswith("will retry: the control plane has not confirmed its erasure")


@pytest.mark.parametrize(("free", "left"), [(16, ["pvc-1"]), (15, [])])
async def test_the_trash_waits_for_a_stalled_pull_only_until_the_last_reserve(host, free, left):
    host.delete()
    with host.room.holding(host.room.pull_allowance(host.parent)):
        host.free_mib = free
        await host.tick()
    assert host.names() == left


async def test_a_reservation_erases_no_trash(host):
    host.delete()
    host.volumes["new"] = host.volume("new", {local.SIZE: local.RESERVED})
    with diskimage.image_at(provisioned.path_of(host.volumes["new"])).open("wb") as image:
        image.truncate(501 * MIB)
    await host.tick()
    assert host.names() == ["pvc-1"]


async def test_all_trash_that_can_be_erased_counts_as_free_space(host):
    host.delete("pvc-1", size=300)
    host.delete("pvc-2", namespace="bank")
    host.delete("pvc-3", uid="pod")
    assert host.trash.freeable(host.device, False) == math.inf  # not measured yet
    host.free_mib = 99
    await host.tick()
    assert host.trash.freeable(host.device, False) == 360 * MIB
    assert host.trash.freeable(host.device, True) == 360
    assert host.trash.freeable(host.device + 1, False) == 0
    host.clock.advance(STALLED_S)
    assert host.trash.freeable(host.device, False) == 0


@pytest.mark.parametrize("resource", ["free_mib", "free_inodes"])
async def test_the_usage_of_a_disk_is_known_as_long_as_it_has_trash(host, resource):
    host.delete()
    setattr(host, resource, 125)
    await host.tick()
    assert host.trash.disk_usage() == {str(host.parent): 0.875}
    host.trashed.clear()
    assert host.trash.disk_usage() == {}


async def test_evictions_wait_while_the_file_system_frees_erased_blocks(host):
    host.delete()
    await host.tick()
    host.record(metadata=ERASING)
    await host.tick()
    assert host.trash.freeable(host.device, False) == math.inf
    host.clock.advance(FREEING_S)
    assert host.trash.freeable(host.device, False) == 0


async def test_replaced_data_is_reported_at_growing_intervals_until_it_is_known(host):
    host.write(lineage={"versions": ["a"]}, claim="shop/db")
    await host.tick()
    place = replaced.new_place(host.volume(), host.notes)
    (host.parent / "pvc-1").rename(place)
    uid = place.name.removeprefix("pvc-")
    assert provisioned.read_description(place) == {
        "uid": uid,
        "volumeMode": "Filesystem",
        "claim": "shop/db",
        "lineage": {"versions": ["a"]},
    }
    assert await host.tick() == []
    host.trash.collect_replaced()
    report = node_pb2.ReplacedData(volume="pvc-1", uid=uid, data_id="pvc-1", claim_uid="c")
    assert [await host.tick(seconds) for seconds in (90, 29, 1)] == [[report], [], [report]]
    host.volumes[place.name] = host.volume(place.name)
    assert (await host.tick(999), list(host.notes.glob(".replaced-*"))) == ([], [])


async def test_a_note_without_data_or_that_is_damaged_is_dropped(host):
    replaced.new_place(host.volume(), host.notes)
    for name in "ab":
        (host.notes / f".replaced-{name}").write_text("{")
    assert (replaced.unreported(host.notes, ()), list(host.notes.iterdir())) == ([], [])


def recorded(host):
    return lineage.lineage_in(provisioned.read_description(host.parent / "pvc-1"))


@pytest.mark.parametrize(
    ("versions", "annotations", "expected"),
    [(["a"], {}, Lineage(("a",), changed=True)), ([], {}, Lineage()), (["a"], {local.LOSS_ACCEPTED: "x"}, Lineage())],
)
async def test_a_pod_that_may_write_changes_the_lineage(host, versions, annotations, expected):
    host.write(lineage={"versions": versions})
    lineage.before_write(host.volume(annotations=annotations))
    assert recorded(host) == expected


@pytest.mark.parametrize("in_use", [False, True])
async def test_a_copy_and_its_original_share_a_new_version(host, in_use):
    assert lineage.before_copy(host.volume(), in_use=in_use) == Lineage()  # nothing can record it
    host.write(lineage={"versions": ["a"]})
    copy = lineage.before_copy(host.volume(), in_use=in_use)
    assert (copy.versions[0], len(copy.versions), copy.changed) == ("a", 2, False)
    assert recorded(host) == Lineage(copy.versions, changed=in_use)


async def test_notes_and_lineages_are_synced_before_data_is_replaced(host, monkeypatch):
    host.write(lineage={"versions": ["a"]})
    for module in (replaced, lineage):
        monkeypatch.setattr(module, "write_atomically", Mock())
    replaced.new_place(host.volume(), host.notes)
    for module in (replaced, lineage):
        assert module.write_atomically.call_args.kwargs == {"durable": True}


async def test_a_copy_gets_no_lineage_that_its_original_cannot_record(host, monkeypatch):
    host.write(lineage={"versions": ["a"]})
    monkeypatch.setattr(lineage, "write_atomically", Mock(side_effect=OSError("full")))
    assert lineage.before_copy(host.volume(), in_use=False) == Lineage()


async def test_a_disk_that_cannot_be_measured_is_reported_and_nothing_is_erased(host, monkeypatch):
    host.delete()
    monkeypatch.setattr(Trash, "_victims", Mock(side_effect=OSError("bad")))
    await host.tick()
    assert "pvc-1" in host.names()
    assert f"{ABOUT} in the trash cannot be cleaned up, will retry: bad" in str(host.events.mock_calls)


def test_an_image_frees_its_blocks_but_not_its_holes(tmp_path):
    image = diskimage.image_at(tmp_path / "pvc-1")
    image.write_bytes(b"x" * MIB)
    os.truncate(image, 9 * MIB)
    assert trashfiles.usage(Mock(path=str(tmp_path / "pvc-1"))) == (image.stat().st_blocks * 512, 0)


async def test_data_that_a_pod_has_taken_over_is_passed_over_on_a_full_disk(host):
    host.delete("pvc-1", size=101, uid="pod")
    host.delete("pvc-2", size=101)
    host.free_mib = 0
    assert {report.name for report in await host.tick()} == {"pvc-2"}
    await host.tick(FREEING_S)
    assert host.names() == ["pvc-1"]
    assert not any("pvc-1" in warning for warning in host.warnings())


async def test_a_volume_that_needs_the_control_plane_does_not_shield_the_others(host):
    host.delete("pvc-1", size=101, uid="")
    host.delete("pvc-2", size=101)
    host.free_mib = 20
    for _ in range(4):
        await host.tick()
    assert host.names() == ["pvc-1"]


@pytest.mark.parametrize("copies", [1, 2])
async def test_trash_whose_blocks_a_btrfs_snapshot_holds_is_kept(host, monkeypatch, copies):
    """Each volume has `copies` clones of one file. A snapshot marks all blocks as shared, and keeps them allocated."""
    names = ["pvc-1", "pvc-2", "pvc-3"]

    def shared_extents(file, _device):
        address = names.index(Path(file).parent.name) * 60 * MIB
        return [extents.Extent(0, address, 60 * MIB, extents.SHARED)]

    for name in names:
        host.delete(name, size=0)  # what its erasure adds to the free space
        for copy in range(copies):
            (host.parent / name / f"rows-{copy}").write_bytes(b"x" * 4096)
    monkeypatch.setattr(extents, "can_share", lambda _: True)
    monkeypatch.setattr(extents, "shared_extents", shared_extents)
    monkeypatch.setattr(extents, "shared_below", lambda *_: [])  # the snapshot is another subvolume
    monkeypatch.setattr(extents, "in_snapshots", lambda _, shared: list(shared))
    host.free_mib = 20
    for _ in range(2 * len(names)):  # an erasure takes two ticks
        await host.tick()
    assert host.names() == names
