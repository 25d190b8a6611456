"""Copies of a directory are from one moment, whatever its pods do meanwhile."""

from __future__ import annotations

import mmap
import os
import random
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from steersman_common.volumes import failover
from steersman_common.volumes.local import COPY_OF
from steersman_lab import cgroups
from steersman_node.host import mounts
from steersman_node.host.commands import run
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts
from steersman_node.volumes.copying import filecopy, freezing
from steersman_node.volumes.diskimages import loopdevices
from steersman_node.volumes.files import quota
from steersman_node.volumes.layouts.directory import NO_LIMIT_BYTES
from steersman_node.volumes.records import provisioned
from steersman_node.volumes.space.room import Allowance
from steersman_node.volumes.transfer import changes, export, inodecopy, mirror
from steersman_node.volumes.transfer.mirror import Mirror
from steersman_node.volumes.upkeep import clones, preparation
from tests.integration.backup.layered import RECENT_S, describe
from tests.integration.volumes import writer
from tests.integration.volumes.conftest import remove_disks
from tests.integration.volumes.transfers import TransferHost, pod
from tests.support import depth
from tests.support.patience import wait_until

SEEDS = depth.seeds(3)
LISTING = r"find . -printf '%p %y %m %U %n %T@ %l\n' -type f -execdir cksum {} \; | sort"


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[TransferHost]:
    monkeypatch.setattr(changes, "RECENT_S", RECENT_S)
    writer.make_outside(tmp_path / "outside")
    yield TransferHost(tmp_path)
    remove_disks(tmp_path)


def directories_on(kind: str, host: TransferHost, tmp_path: Path) -> tuple[Path, Path]:
    """Return an empty original and an empty target."""
    host.parent.mkdir()
    if kind == "tmpfs":
        mounts.mount_tmpfs(host.parent)
    elif kind != "the test's disk":
        if not shutil.which(f"mkfs.{kind}"):
            pytest.skip(f"mkfs.{kind} is not installed")
        run("truncate", "--size=400M", str(tmp_path / "disk.img"))
        run(f"mkfs.{kind}", "-q", str(tmp_path / "disk.img"))
        mounts.mount(str(loopdevices.attach(tmp_path / "disk.img")), host.parent, kind)
    for name in ("original", "target"):
        (host.parent / name).mkdir()
    return host.parent / "original", host.parent / "target"


@pytest.fixture
def directories(host: TransferHost, tmp_path: Path) -> tuple[Path, Path]:
    return directories_on("the test's disk", host, tmp_path)


def settle() -> None:
    end = time.time() + RECENT_S
    wait_until(lambda: time.time() > end, "the clock")


def complete(copy: Mirror) -> None:
    copy.take()
    copy.finish()
    assert not copy.is_torn


@pytest.mark.no_retry
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("kind", ["the test's disk", "tmpfs", "xfs", "btrfs"])
@pytest.mark.release
def test_generated_changes_during_live_passes(host: TransferHost, tmp_path: Path, kind: str, seed: int) -> None:
    """The writer acts between any two files of a pass, so it replaces files and parents that have been listed."""
    original, target = directories_on(kind, host, tmp_path)
    rng, program = random.Random(seed), writer.Writer(original, tmp_path / "outside", seed)
    program.fill()
    rate = 0.0

    def let_it_write() -> None:
        while rng.random() < rate:
            program.change()

    copy = Mirror(original, target, let_it_write)
    for _ in range(rng.randint(1, 4)):
        if rng.random() < 0.8:
            settle()
        rate = rng.choice((0, 0.2, 0.6))
        copy.advance()
        for _ in range(rng.choice((0, 10))):
            program.change()
        copied = [path for path in target.glob("*/*") if path.is_file() and not path.is_symlink()]
        assert not any(writer.SECRET in path.read_bytes() for path in copied)
    rate = 0
    copy.take()
    expected = describe(original)
    rate = 0.2
    copy.finish()
    assert not copy.is_torn
    assert describe(target) == expected


def test_a_write_to_a_page_that_was_dirty_before_the_live_pass_is_copied(directories: tuple[Path, Path]) -> None:
    original, target = directories
    (original / "mapped").write_bytes(bytes(mmap.PAGESIZE))
    copy = Mirror(original, target, lambda: None)
    with (original / "mapped").open("r+b") as file, mmap.mmap(file.fileno(), 0) as page:
        page[0] = 1
        settle()
        copy.advance()
        page[0] = 2
        complete(copy)
    assert (target / "mapped").read_bytes()[0] == 2


def test_the_last_pass_reads_only_changed_files_and_writes_only_their_changes(
    directories: tuple[Path, Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    original, target = directories
    (original / "albums").mkdir()
    for name in ("albums/photo", "database"):
        (original / name).write_bytes(os.urandom(8 * inodecopy.CHUNK_BYTES))
    settle()
    copy = Mirror(original, target, lambda: None)
    mirror.catch_up(copy.advance)
    (original / "albums").rename(original / "renamed")
    with (original / "database").open("r+b") as file:
        file.write(b"row")
    read, written = [], []
    update_contents, write = inodecopy.update_contents, inodecopy._write

    def note_read(source: int, *arguments: object) -> None:
        read.append(Path(inodecopy.path_of(source)).readlink().name)
        update_contents(source, *arguments)

    def note_write(file: int, chunk: bytes, offset: int) -> None:
        written.append(len(chunk))
        write(file, chunk, offset)

    monkeypatch.setattr(inodecopy, "update_contents", note_read)
    monkeypatch.setattr(inodecopy, "_write", note_write)
    complete(copy)
    assert read == ["database"]
    assert sum(written) <= inodecopy.CHUNK_BYTES
    assert describe(target) == describe(original)


@pytest.mark.release
def test_an_acl_that_is_removed_after_a_live_pass_on_xfs(host: TransferHost, tmp_path: Path) -> None:
    original, target = directories_on("xfs", host, tmp_path)
    os.setxattr(original, "system.posix_acl_access", writer.ACL)
    copy = Mirror(original, target, lambda: None)
    copy.advance()
    os.removexattr(original, "system.posix_acl_access")
    complete(copy)
    assert describe(target) == describe(original)


def test_holes_stay_holes_also_where_a_live_pass_has_copied_data(directories: tuple[Path, Path]) -> None:
    original, target = directories
    (original / "file").write_bytes(os.urandom(4 << 20))
    copy = Mirror(original, target, lambda: None)
    copy.advance()
    os.truncate(original / "file", 10)
    os.truncate(original / "file", 1 << 30)
    complete(copy)
    assert (target / "file").stat().st_blocks < 100


def test_paths_beyond_the_kernels_limit_are_copied_live(directories: tuple[Path, Path]) -> None:
    original, target = directories
    script = "name=$(printf %0250d); for n in {1..20}; do mkdir $name; cd $name; echo $n >file; done; ln file link"
    subprocess.run(["bash", "-ec", script], cwd=original, check=True)
    settle()
    copy = Mirror(original, target, lambda: None, known=())
    assert copy.advance() > copy.advance() == 0
    complete(copy)
    listings = [run("env", "PATH=/usr/bin:/bin", "sh", "-c", f"cd {place}; {LISTING}") for place in directories]
    assert listings[0] == listings[1]


@pytest.mark.parametrize(
    ("costs", "passes"), [([900, 0, 0], 2), ([900, 300, 100, 95, 10], 4), ([900, 900, 10], 2), ([1, 1], 1)]
)
def test_live_passes_are_repeated_while_they_shrink(costs: list[int], passes: int) -> None:
    remaining = [cost << 20 for cost in costs]
    mirror.catch_up(lambda: remaining.pop(0))
    assert len(costs) - len(remaining) == passes


@pytest.mark.no_retry
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("layout", ["directory", "ext4", "replicated"])
@pytest.mark.parametrize("purpose", ["clone", "backup"])
@pytest.mark.release
def test_the_copy_of_a_running_pod_is_from_the_moment_of_its_pause(
    host: TransferHost, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, purpose: str, layout: str, seed: int
) -> None:
    documents = [host.document(number, watched=True, capacity={"storage": "256Mi"}) for number in (1, 2)]
    original = Path(documents[0]["spec"]["local"]["path"])
    host.parent.mkdir()
    if layout == "ext4":
        layouts.Ext4Image(original).create(256 << 20)
    elif layout == "replicated":
        if reason := layouts.BtrfsImage.unsupported_reason():
            pytest.skip(reason)
        documents[0]["metadata"]["annotations"][failover.REPLICATED] = "true"
    documents[1]["metadata"]["annotations"][COPY_OF] = str(original)
    source, clone = map(PersistentVolume.from_dict, documents)
    host.mount(documents[0])
    moments, frozen = [], freezing.frozen

    @contextmanager
    def frozen_and_described(*arguments: object, **options: object) -> Iterator[object]:
        with frozen(*arguments, **options) as check:
            yield check
            assert freezing.PAUSES.is_paused(group), "its probes wait, also if only its file system is frozen"
            moments.append(describe(original))

    def assert_one_moment(copy: Path) -> None:
        first, last = writer.counters_in(copy)
        assert first - last in (0, 1)
        assert [describe(copy)] == moments

    monkeypatch.setattr(freezing, "frozen", frozen_and_described)
    with pod(tmp_path, sys.executable, writer.__file__, original, tmp_path / "outside", seed) as group:
        wait_until(lambda: writer.counters_in(original)[1] > 100)
        if purpose == "clone":
            clones.create(clone, host.notes, host.room, [source], lambda _volume: [group])
            assert_one_moment(preparation.prepare(clone, host.notes))
        else:
            with export.captured([source], lambda _volume: [group], host.notes, 0, host.room) as sources:
                assert not sources.live_reason
                assert_one_moment(sources.paths[0])


def test_the_clone_of_a_block_volume_pauses_its_pods(
    host: TransferHost, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    documents = [host.document(number, volumeMode="Block") for number in (1, 2)]
    documents[1]["metadata"]["annotations"][COPY_OF] = documents[0]["spec"]["local"]["path"]
    source, clone = map(PersistentVolume.from_dict, documents)
    device = host.mount(documents[0])
    was_paused, copy_image = [], filecopy.copy_image
    with pod(tmp_path, "sh", "-c", f"exec 3<>{device}; printf unsynced >&3; echo; exec sleep 600") as group:

        def note_pause(*arguments: object, **options: object) -> None:
            was_paused.append(cgroups.is_frozen(group))
            copy_image(*arguments, **options)

        monkeypatch.setattr(filecopy, "copy_image", note_pause)
        clones.create(clone, host.notes, host.room, [source], lambda _volume: [group])
        assert (was_paused, cgroups.is_frozen(group)) == ([True], False)
    assert host.mount(documents[1]).read_bytes().startswith(b"unsynced")


@pytest.mark.parametrize("kind", ["the test's disk", "tmpfs"])
def test_a_clone_is_discarded_if_a_program_that_was_not_paused_writes(
    host: TransferHost, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    original, _ = directories_on(kind, host, tmp_path)
    (original / "log").touch()
    document = host.document(2)
    document["metadata"]["annotations"][COPY_OF] = str(original)
    clone = PersistentVolume.from_dict(document)

    def write(*_: object) -> None:
        with (original / "log").open("a") as file:
            file.write("row")

    with monkeypatch.context() as patches:
        patches.setattr(Allowance, "check", write)
        with pytest.raises(clones.TornError):
            clones.create(clone, host.notes, host.room)
    assert not provisioned.has_data(clone, host.notes)
    clones.create(clone, host.notes, host.room)
    assert describe(provisioned.path_of(clone)) == describe(original)


def test_a_clone_gets_its_quota_only_after_its_files_because_its_source_may_have_outgrown_its_size(
    host: TransferHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The quota is a stand-in, because many kernels have none."""
    original = host.mount(host.document(1, watched=True))
    (original / "rows").write_bytes(b"x" * (17 << 20))
    limits = []
    monkeypatch.setattr(quota, "available", lambda _directory: True)
    monkeypatch.setattr(quota, "project_of", lambda _directory: 1)
    monkeypatch.setattr(quota, "limit", lambda directory, size: limits.append((size, (directory / "rows").exists())))
    document = host.document(2)
    document["metadata"]["annotations"][COPY_OF] = str(original)
    clones.create(PersistentVolume.from_dict(document), host.notes, host.room)
    assert limits == [(NO_LIMIT_BYTES, False), (16 << 20, True)]
