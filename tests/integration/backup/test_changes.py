"""An incremental backup sends only what has changed, and misses no change."""

from __future__ import annotations

import datetime as dt
import mmap
import os
import shutil
import stat
import struct
import time
from pathlib import Path

import pytest

from steersman_common.volumes import local, stamps
from steersman_common.volumes.room import Space
from steersman_node.host import mounts
from steersman_node.host.commands import run
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.diskimages import diskimage, loopdevices
from steersman_node.volumes.files import ownership
from steersman_node.volumes.records import provisioned
from steersman_node.volumes.transfer import changes
from steersman_storage.backup.repository.restic import Restic
from tests.integration.backup.layered import Volume, describe
from tests.integration.volumes.transfers import TransferHost

PHOTO_BYTES = 2_000_000
FILL = rf"""
head -c {PHOTO_BYTES} /dev/urandom >photo
mkdir -p a/deep b empty; echo first >a/file; echo other >b/file; touch -r a/file b/file; echo rows >a/deep/file
echo linked >a/link; ln a/link b/link; ln -s /etc/passwd a/deep/absolute; mkfifo fifo; chown -R 70:71 a; chmod 2750 a
for name in "$(printf 'not-utf8-\377')" "$(printf '%0200d')" "$(printf '%098d')" --help größe '*' 'a b' \
  $'new\nline' 'back\n' a-b; do echo x >./"$name"; done
truncate -s 10M sparse; echo end >>sparse; head -c 8192 /dev/zero >mapped; echo same >rewritten; echo x >attributes
"""
CHANGES = r"""
touch -r rewritten time; echo SAME | dd of=rewritten conv=notrunc status=none; touch -r time rewritten; rm time
mv b c; mkdir b; mv c/file b/moved
rm fifo; mkdir fifo; rmdir empty; echo file >empty; chmod 600 attributes; rm größe
"""
UNUSUAL = rf"""
mkdir shared; cd shared; head -c {PHOTO_BYTES} /dev/urandom >program; chmod 4755 program; touch -d 1960-01-01 old
ln -s program link; ln -P link same-link; mknod device c 1 3
for name in holes "$(printf 'holes\377\n')" "$(printf 'holes%0200d')"; do truncate -s 10M "$name"; echo x >>"$name"; done
cd ..; name=z$(printf '%0250d'); for _ in {{1..13}}; do mkdir $name; cd $name; done; echo deep >file; ln file link
"""
LINKED_SPECIAL_FILES = r"""
mkdir a; head -c 700000 /dev/urandom >a/file; truncate -s 5M a/sparse; mknod device c 1 3; ln device a/device
mkfifo fifo alone; ln fifo "a/$(printf 'x\377\n%0200d')"; ln fifo "$(printf 'z\377')"; ln fifo größe; chown 70:71 fifo
"""
NET_RAW = struct.pack("<5I", 0x02000001, 1 << 13, 0, 0, 0)
ACL_ENTRIES = ((1, 7, -1), (2, 5, 70), (4, 5, -1), (16, 5, -1), (32, 0, -1))  # u::rwx,u:70:rx,g::rx,m::rx,o::-
ACL = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in ACL_ENTRIES)
both_layouts = pytest.mark.parametrize("watched", [False, True], ids=["image", "directory"])


async def saved_volume(host: TransferHost, restic: Restic, *, watched: bool = True) -> Volume:
    volume = Volume(host, restic, watched=watched)
    volume.shell(FILL)
    volume.settle()
    await volume.back_up_and_record()
    assert volume.sent > PHOTO_BYTES
    return volume


@both_layouts
async def test_only_changes_are_sent_and_each_backup_restores_with_and_without_steersman(
    host: TransferHost, restic: Restic, watched: bool
) -> None:
    volume = await saved_volume(host, restic, watched=watched)
    volume.shell(CHANGES)
    os.setxattr(volume.path / "sparse", "user.checksum", b"\0\xff")
    volume.settle()
    await volume.back_up_and_record()
    assert volume.sent < PHOTO_BYTES / 20
    volume.shell("mv a swap; mv c a; mv swap c; echo more >>a/link")
    last = await volume.back_up_and_record()
    assert volume.sent < PHOTO_BYTES / 20
    for backup_id in volume.expected:
        await volume.assert_restores(backup_id)
    assert describe(volume.restored_by_hand(last)) == volume.expected[last]


@pytest.mark.release
async def test_reused_files_keep_their_own_attributes_and_holes(host: TransferHost, restic: Restic) -> None:
    """A restore unpacks them before their directories, whose default ACL and setgid bit they must not inherit."""
    volume = Volume(host, restic, watched=True)
    volume.shell(UNUSUAL)
    os.setxattr(volume.path / "shared/program", "security.capability", NET_RAW)
    os.setxattr(volume.path / "shared/program", "system.posix_acl_access", ACL)
    os.setxattr(volume.path / "shared/link", "trusted.note", b"x", follow_symlinks=False)
    volume.settle()
    await volume.back_up()
    volume.shell("chown 70:71 . shared; chmod 2750 . shared; echo new >shared/new")
    for directory in (volume.path, volume.path / "shared"):
        os.setxattr(directory, "system.posix_acl_default", ACL)
    last = await volume.back_up_and_record()
    assert volume.sent < PHOTO_BYTES / 2
    for restored in (await volume.restored(last), volume.restored_by_hand(last)):
        assert describe(restored) == volume.expected[last]
        assert [path.stat().st_blocks < 100 for path in restored.rglob("holes*")] == [True] * 3


async def test_hard_links_between_fifos_and_devices_are_kept(host: TransferHost, restic: Restic) -> None:
    volume = Volume(host, restic, watched=True)
    volume.shell(LINKED_SPECIAL_FILES)
    volume.settle()
    for _ in ("all files", "only changes"):
        last = await volume.back_up_and_record()
        await volume.assert_restores(last)
    assert describe(volume.restored_by_hand(last)) == volume.expected[last]


@pytest.mark.release
async def test_a_new_pod_with_the_same_fs_group_changes_no_file(host: TransferHost, restic: Restic) -> None:
    volume = await saved_volume(host, restic)
    for _ in range(2):
        ownership.give_to_group(volume.path, 72, always=True)
        volume.settle()
        await volume.back_up()
    assert volume.sent < PHOTO_BYTES / 20


@both_layouts
async def test_a_second_write_to_a_mapped_page_is_seen(host: TransferHost, restic: Restic, watched: bool) -> None:
    volume = Volume(host, restic, watched=watched)
    volume.shell("head -c 8192 /dev/zero >mapped")
    with (volume.path / "mapped").open("r+b") as file, mmap.mmap(file.fileno(), 0) as page:
        page[0] = 1
        volume.settle()
        await volume.back_up()
        page[0] = 2
        volume.settle()
        await volume.assert_restores(await volume.back_up_and_record())


def later(found: changes.Scan) -> changes.Scan:
    return found._replace(moment=found.moment._replace(time=found.moment.time + 60))


def test_two_writes_within_one_tick_of_the_clock_are_seen(tmp_path: Path) -> None:
    """Both scans see the same times, as they do if the second write comes in the tick of the first."""
    (tmp_path / "file").write_text("first")
    found = changes.scan(tmp_path)
    known = {file.stamp for file in changes.layer_of(found, ()).files}
    assert b"./file" in changes.layer_of(later(found), known).names


@pytest.mark.parametrize("field", [2, 3, 5, 6, 7], ids=["inode", "size", "mtime", "ctime", "name"])
def test_each_part_of_a_stamp_shows_a_change(field: int) -> None:
    fields = b"f 1 7:12 100 8 1000.5 2000.5 ./file".split()

    def scan() -> changes.Scan:
        return changes.Scan([changes.entry_of(b" ".join(fields))], changes.now())

    known = {file.stamp for file in changes.layer_of(scan(), ()).files}
    assert not changes.layer_of(scan(), known).names
    fields[field] += b"1"
    assert changes.layer_of(scan(), known).names


def test_only_regular_files_get_stamps_and_sockets_are_left_out(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    (tmp_path / "link").symlink_to("file")
    os.mknod(tmp_path / "socket", stat.S_IFSOCK)
    found = changes.scan(tmp_path)
    layer = changes.layer_of(later(found), ())
    assert layer.names == [b".", b"./file", b"./link"]
    assert [file.name for file in layer.files] == [b"./file"]


def test_files_that_could_not_be_listed_are_not_taken_for_deleted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(changes, "FIND", ("find", "unreadable", *changes.FIND[1:]))
    assert changes.scan(tmp_path, may_change=True).entries
    with pytest.raises(changes.NotComparableError, match="could not be listed"):
        changes.scan(tmp_path)


@pytest.mark.parametrize("event", ["the clock goes back", "the host boots", "nothing"])
def test_equal_times_prove_nothing_after(event: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (volume := tmp_path / "volume").mkdir()
    (volume / "file").write_text("first")
    real_time, ahead_s = time.clock_gettime, 3600
    monkeypatch.setattr(
        time, "clock_gettime", lambda clock: real_time(clock) + ahead_s * (clock == time.CLOCK_REALTIME)
    )
    known = {file.stamp for file in changes.layer_of(changes.scan(volume), ()).files}
    if event == "the clock goes back":
        ahead_s -= 60
    elif event == "the host boots":
        (tmp_path / "boot_id").write_text("another")
        monkeypatch.setattr(changes, "BOOT_ID", tmp_path / "boot_id")
    assert (b"./file" in changes.layer_of(changes.scan(volume), known).names) == (event != "nothing")


@pytest.mark.release
async def test_a_volume_that_was_restored_or_moved_is_read_again(host: TransferHost, restic: Restic) -> None:
    volume = await saved_volume(host, restic)
    (first,) = volume.expected
    volume.shell(CHANGES)
    volume.settle()
    await volume.back_up()
    older = await volume.restored(first)
    shutil.rmtree(volume.path)
    older.rename(volume.path)
    volume.settle()
    assert describe(await volume.restored(await volume.back_up())) == volume.expected[first]


async def test_a_hard_link_that_leaves_with_its_directory_is_sent_again(host: TransferHost, restic: Restic) -> None:
    volume = await saved_volume(host, restic)
    (volume.path / "a").rename(host.notes.parent / "outside")  # this changes no ctime of a file
    await volume.assert_restores(await volume.back_up_and_record())


@pytest.mark.release
async def test_every_file_is_read_again_after_30_days(host: TransferHost, restic: Restic) -> None:
    volume = await saved_volume(host, restic)
    for days, is_read in ((29, False), (1, True), (1, False), (-10, True)):
        volume.now += dt.timedelta(days=days)
        await volume.back_up()
        assert (volume.sent > PHOTO_BYTES) == is_read, days


@both_layouts
@pytest.mark.release
async def test_the_room_for_a_copy_is_that_of_the_changes(
    host: TransferHost, restic: Restic, watched: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    volume = await saved_volume(host, restic, watched=watched)
    volume.shell(CHANGES)
    spare = host.room.spare(host.parent)._replace(size=PHOTO_BYTES // 10)
    monkeypatch.setattr(host.room, "spare", lambda _: spare)
    await volume.assert_restores(await volume.back_up_and_record())
    assert not volume.plain_reason
    volume.shell("touch photo")
    await volume.assert_restores(await volume.back_up_and_record())
    assert "a copy needs" in volume.plain_reason


@pytest.mark.parametrize("script", ["echo more >>rewritten", "mv $(ls -d fifo*) fifo$RANDOM"])
@pytest.mark.sample(1)
async def test_a_writer_that_was_not_paused_makes_the_copy_live(
    host: TransferHost, restic: Restic, script: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    volume = await saved_volume(host, restic)
    list_files = changes.list_files

    def list_while_it_writes(directory: Path) -> changes.Listing:
        began = changes.now()
        volume.settle()
        volume.shell(script)
        return list_files(directory)._replace(moment=began)

    monkeypatch.setattr(changes, "list_files", list_while_it_writes)
    assert describe(await volume.restored(await volume.back_up())) == describe(volume.path)
    assert "outside its pods" in volume.plain_reason


@pytest.mark.parametrize("obstacle", ["mounted inside", "tmpfs", "more than 5 files", "a path of more than"])
@pytest.mark.release
async def test_a_volume_that_cannot_be_compared_is_sent_whole(
    host: TransferHost, restic: Restic, obstacle: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    volume = await saved_volume(host, restic)
    if obstacle == "mounted inside":
        mounts.mount_tmpfs(volume.path / "empty")
    elif obstacle == "tmpfs":
        mounts.mount_tmpfs(volume.path)
        volume.shell(FILL)
    elif obstacle == "more than 5 files":
        monkeypatch.setattr(stamps, "MAX_FILES", 5)
    else:
        volume.shell("name=$(printf '%0250d'); for _ in {1..17}; do mkdir $name; cd $name; done")
    restored = await volume.restored(await volume.back_up())
    assert obstacle in volume.plain_reason
    assert (restored / "photo").read_bytes() == (volume.path / "photo").read_bytes()


@pytest.mark.parametrize(
    ("kind", "size"), [("xfs", local.RESERVED), ("xfs", ""), ("xfs", local.WATCHED), ("btrfs", local.WATCHED)]
)
@pytest.mark.release
async def test_on_a_disk_with_reflinks(
    host: TransferHost, restic: Restic, tmp_path: Path, kind: str, size: str
) -> None:
    if not shutil.which(f"mkfs.{kind}"):
        pytest.skip(f"mkfs.{kind} is not installed")
    run("truncate", "--size=400M", str(tmp_path / "disk.img"))
    run(f"mkfs.{kind}", "-q", str(tmp_path / "disk.img"))
    host.parent.mkdir()
    mounts.mount(str(loopdevices.attach(tmp_path / "disk.img")), host.parent, kind)
    volume = Volume(host, restic, watched=size == local.WATCHED)
    if size == local.RESERVED:
        volume.document["metadata"]["annotations"][local.SIZE] = size
    volume.shell(FILL)
    image, shared = diskimage.image_at(provisioned.path_of(PersistentVolume.from_dict(volume.document))), []
    with (volume.path / "mapped").open("r+b") as file, mmap.mmap(file.fileno(), 0) as page:
        page[0] = 1
        volume.settle()
        await volume.back_up()
        page[0] = 2
        volume.shell(CHANGES)
        expected = describe(volume.path)
        last = await volume.back_up(
            on_frame=lambda frame: frame.stdout and image.exists() and shared.extend(diskimage.shared_extents(image))
        )
    assert volume.sent < PHOTO_BYTES / 20
    assert not (shared and size == local.RESERVED), "a reserved volume keeps its blocks to itself"
    assert describe(await volume.restored(last)) == expected


@both_layouts
@pytest.mark.release
async def test_a_volume_that_is_read_without_a_copy_stays_incremental(
    host: TransferHost, restic: Restic, watched: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    volume = Volume(host, restic, watched=watched)
    volume.may_stop_writes = True
    volume.shell(FILL)
    monkeypatch.setattr(host.room, "spare", lambda _: Space(0, 0))
    with (volume.path / "mapped").open("r+b") as file, mmap.mmap(file.fileno(), 0) as page:
        for value in (1, 2):
            page[0] = value
            volume.settle()
            await volume.assert_restores(await volume.back_up_and_record())
    assert not volume.plain_reason
    assert volume.sent < PHOTO_BYTES / 20
