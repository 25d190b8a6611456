"""Two nodes' disks with a replicated volume and its failover copy, and rounds between them without a network."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from steersman_common.volumes import failover, local
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts
from steersman_node.volumes.diskimages import btrfs, diskimage
from steersman_node.volumes.failover import copies, snapshots, streams
from steersman_node.volumes.failover.protocol import Offer, Question
from steersman_node.volumes.records import inventory, provisioned, replaced
from steersman_node.volumes.records.lineage import Stage
from steersman_node.volumes.upkeep import preparation
from tests.integration.volumes.transfers import room_without_trash

NAME = "pvc-00000001-0000-0000-0000-000000000000"
TIME = "2027-01-01T00:00:00Z"
needs_btrfs = pytest.mark.skipif(not shutil.which("mkfs.btrfs"), reason="btrfs-progs is not installed")


class Killed(BaseException):
    """No code may handle this."""


class Side:
    """One node. Its volumes are in a directory of its own, so it sees the same volume under another path."""

    def __init__(self, directory: Path, name: str, *, is_reserved: bool = False) -> None:
        self.is_reserved = is_reserved
        self.name, self.notes, self.path = name, directory / name / "notes", directory / name / "volumes" / NAME

    def volume(
        self, uid: str = "first", size: str = "16Mi", annotations: dict[str, str] | None = None
    ) -> PersistentVolume:
        own = {local.PROVISIONED_BY: local.PROVISIONER, failover.REPLICATED: "true"}
        if self.is_reserved:
            own[local.SIZE] = local.RESERVED
        metadata = {"name": NAME, "uid": uid, "annotations": own | (annotations or {})}
        spec = {
            "local": {"path": str(self.path)},
            "capacity": {"storage": size},
            "claimRef": {"namespace": "a", "name": "b"},
        }
        return PersistentVolume.from_dict({"metadata": metadata, "spec": spec})

    def mount(self, uid: str = "first", size: str = "16Mi") -> Path:
        path = preparation.prepare(self.volume(uid, size), self.notes, lambda _: 0)
        inventory.describe(self.volume(uid, size), self.notes)
        return path

    @property
    def image(self) -> Path:
        return self.path.with_suffix(".img")

    @property
    def copy_image(self) -> Path:
        return self.path.with_name(f".{NAME}.failover.img")

    def copied_rows(self) -> bytes | None:
        """Return the file `rows` of the snapshot that the record names."""
        if (record := copies.read(self.path)) is None:
            return None
        with layouts.BtrfsImage(self.copy_image.with_suffix("")).all_subvolumes() as top:
            return (top / str(record.copy.number) / "rows").read_bytes()

    def orphans(self) -> list[bytes]:
        """Return the file `rows` of each volume that has a new name."""
        found = []
        for entry in inventory.volumes_on_disk(self.notes, [str(self.path.parent)]):
            if (
                (path := Path(entry["path"])) != self.path
                and path.parent == self.path.parent
                and not entry.get("empty")
            ):
                layouts.at(path).mount()
                found.append((path / "rows").read_bytes())
        return sorted(found)

    def promote(self, uid: str, epoch: str, moved_from: str = "") -> None:
        annotations = {failover.PROMOTE: epoch, **({local.MOVED_FROM: moved_from} if moved_from else {})}
        copies.promote(self.volume(uid, annotations=annotations), self.notes)


def next_stream(source: Side, keeper: Side, *, wants_all: bool = False) -> tuple[Offer, bytes]:
    """Return the next snapshot and its stream, which is empty if the copy is current."""
    record = copies.read(keeper.path)
    question = Question(NAME, "")
    if record:
        question = Question(NAME, "", record.copy.epoch, record.copy.number, wants_all=wants_all)
    found = snapshots.next_round(source.volume(), question, lambda: Stage.NONE)
    if not found.is_new:
        return found.offer, b""
    with layouts.BtrfsImage(provisioned.path_of(source.volume())).all_subvolumes() as top:
        parent = ["-p", top / found.parent] if found.parent else []
        return found.offer, subprocess.check_output(["btrfs", "-q", "send", *parent, top / str(found.offer.number)])


def run_round(source: Side, keeper: Side, size: str = "16Mi") -> int:
    """Returns the number of bytes sent."""
    copies.make_room(keeper.volume(size=size), keeper.notes, room_without_trash())
    offer, stream = next_stream(source, keeper)
    if stream:
        copies.receive(keeper.volume(size=size), offer, TIME, [stream], room_without_trash())
    return len(stream)


@contextmanager
def killed_at(step: int, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[bool]]:
    """Stop a block before its `step`th change to a disk. The result is empty if it had fewer."""
    remaining, was_killed = iter(range(step)), []

    def dying(function: Callable) -> Callable:
        def call(*arguments: object, **options: object) -> object:
            if was_killed or next(remaining, None) is None:
                was_killed.append(True)
                raise Killed
            return function(*arguments, **options)

        return call

    steps = [
        (btrfs, "run"),
        (btrfs, "sync"),
        (streams, "_run_receive"),
        (Path, "rename"),
        (Path, "unlink"),
        (diskimage, "reserve"),
    ]
    with monkeypatch.context() as patches, suppress(Killed):
        for owner, name in (*steps, *((module, "write_atomically") for module in (btrfs, copies, replaced))):
            patches.setattr(owner, name, dying(getattr(owner, name)))
        yield was_killed
