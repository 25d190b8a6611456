"""A nearly full disk pauses runaway writers and the users of sparse images, and nobody else."""

from __future__ import annotations

import asyncio
import os
import subprocess
import threading
from collections.abc import AsyncIterator

import pytest

from steersman_common.volumes import local
from steersman_node.host import mounts
from steersman_node.host.commands import run
from steersman_node.pressure import claimgrowth, diskguard
from steersman_node.volumes import layouts
from steersman_node.volumes.copying import freezing
from steersman_node.volumes.diskimages import diskimage
from steersman_node.volumes.upkeep import health
from tests.integration.volumes.conftest import MIB, Disk, fill_at_once, free
from tests.integration.volumes.guardhost import INODE_THRESHOLD, THRESHOLD, GuardedNode
from tests.support.patience import until
from tests.support.releases import RELEASES, released_steer

HELD, PAUSED = "VolumeSizeExceeded", "DiskFull"
SLOW = 256 << 10, 0.03  # the size of each file, and the pause after it
NEARLY_FULL = THRESHOLD + 20 * MIB


@pytest.fixture
async def host(disk: Disk) -> AsyncIterator[GuardedNode]:
    host = GuardedNode(disk)
    await host.boot()
    yield host
    await host.close()


async def hold_runaway(host: GuardedNode, **spec: object) -> None:
    host.claim("app", "1Mi")
    host.leave_free(NEARLY_FULL)
    await host.writer("app", *SLOW, **spec)
    await until(lambda: host.state("app") == HELD and host.is_frozen("app"), "the writer is held")


async def measure(host: GuardedNode) -> None:
    """Return when the guard has seen the present state twice, and has acted."""
    for _ in range(2):
        await host.guard.synchronize()
        await host.guard.measure_afresh(host.parent.stat().st_dev)


@pytest.mark.release
@pytest.mark.parametrize("threshold", [THRESHOLD, 0], ids=["threshold", "no threshold"])
async def test_a_fast_writer_is_held_before_it_costs_a_pod_or_the_trash(host: GuardedNode, threshold: int) -> None:
    host.thresholds = threshold, 0
    rows = host.trash(50)
    host.claim("app", "16Mi")
    await host.writer("app", 4 * MIB, 0.02)  # up to 200 MiB a second
    await until(lambda: host.state("app") == HELD and host.is_frozen("app"), "the writer is held")
    assert free(host.parent) > max(threshold, 30 * MIB)
    assert rows.exists()


async def test_a_held_job_is_not_ready_and_continues_when_its_claim_is_expanded(host: GuardedNode) -> None:
    await hold_runaway(host, restartPolicy="Never")
    worker = host.node.workers["uid-app"]
    ready = next(condition for condition in worker.status()["conditions"] if condition["type"] == "Ready")
    assert (worker.status()["phase"], ready["status"]) == ("Running", "False")
    assert (host.state("app", "reader"), host.is_frozen("app", "reader")) == ("running", False)
    host.claim("app", "500Mi")
    await host.writes_on("app")
    await until(lambda: all(status["ready"] for status in worker.status()["containerStatuses"]), "it is ready")
    assert worker.local.containers["main"].restart_count == 0


@pytest.mark.release
@pytest.mark.parametrize("cure", ["room", "deleted files"])
async def test_a_hold_ends_by_itself(host: GuardedNode, cure: str) -> None:
    await hold_runaway(host)
    if cure == "room":
        host.leave_free(800 * MIB)
    else:
        for file in (host.parent / "pvc-app").iterdir():
            file.unlink()
    await host.writes_on("app")


@pytest.mark.release
async def test_a_replicated_claim_that_outgrows_its_size_is_held(host: GuardedNode) -> None:
    if reason := layouts.BtrfsImage.unsupported_reason():
        pytest.skip(reason)
    host.claim("app", "1Mi", layouts.BtrfsImage)
    await host.writer("app", *SLOW)
    host.leave_free(NEARLY_FULL)
    await until(lambda: host.state("app") == HELD and host.is_frozen("app"), "the writer is held")


@pytest.mark.release
@pytest.mark.parametrize("layout", [layouts.Directory, layouts.BtrfsImage])
async def test_only_an_expansion_within_the_disk_ends_a_hold_and_it_needs_no_report(
    host: GuardedNode, layout: type[layouts.Layout]
) -> None:
    def expand(size: str) -> None:
        host.claim("app", size)
        host.volumes["pvc-app"].metadata.annotations.update({local.LAYOUT: layout.kind, local.ACTUAL_CAPACITY: "1Mi"})

    if layout is layouts.BtrfsImage and (reason := layout.unsupported_reason()):
        pytest.skip(reason)
    host.claim("app", "1Mi", layout)
    await host.writer("app", *SLOW)
    host.leave_free(NEARLY_FULL)
    await until(lambda: host.state("app") == HELD and host.is_frozen("app"), "the writer is held")
    expand("2Gi")
    await measure(host)
    assert host.is_frozen("app")
    assert "its size is 1Mi" in host.node.host.held_volumes["pvc-app"].message
    expand("500Mi")
    await host.writes_on("app")


@pytest.mark.release
async def test_a_new_container_waits_for_the_end_of_the_hold(host: GuardedNode) -> None:
    await hold_runaway(host)
    worker = await host.pod("second", "app")
    await until(lambda: host.state("second") == HELD, "it waits")
    assert not worker.local.containers["main"].container_id
    host.claim("app", "500Mi")
    await until(lambda: host.state("second") == "running", "it starts")


@pytest.mark.release
async def test_a_hold_outlasts_the_agent(host: GuardedNode) -> None:
    await hold_runaway(host)
    await until(lambda: b"pod" in (host.notes / freezing.HELD_NOTE).read_bytes(), "the hold is noted")
    written = host.written("app")
    await host.restart()
    await measure(host)
    assert (host.state("app"), host.written("app")) == (HELD, written)
    host.claim("app", "500Mi")
    await host.writes_on("app")


@pytest.mark.release
@pytest.mark.needs("history")
async def test_an_agent_without_holds_resumes_a_held_container(host: GuardedNode) -> None:
    python = released_steer(RELEASES["0.9.0"]).with_name("python")
    await hold_runaway(host)
    await until(lambda: b"pod" in (host.notes / freezing.HELD_NOTE).read_bytes(), "the hold is noted")
    await host.node.kill()
    start = "import pathlib, sys; from node.volumes import freezing; freezing.thaw(pathlib.Path(sys.argv[1]))"
    run(str(python), "-I", "-c", start, str(host.notes))
    await host.writes_on("app")


@pytest.mark.release
async def test_a_new_agent_resumes_a_container_whose_hold_it_does_not_know(host: GuardedNode) -> None:
    await hold_runaway(host)
    host.claim("app", "500Mi")
    await host.node.kill()
    for note in host.notes.glob(".*h[eo]ld*"):
        note.unlink()
    await host.restart()
    await host.writes_on("app")
    await until(lambda: host.state("app") == "running", "its status follows")


@pytest.mark.release
@pytest.mark.parametrize(("size", "mode"), [("900Mi", ""), ("1Mi", local.WATCHED)], ids=["within size", "no limit"])
async def test_a_growing_claim_that_keeps_its_limit_is_not_held(host: GuardedNode, size: str, mode: str) -> None:
    host.claim("app", size, mode=mode)
    host.leave_free(THRESHOLD)
    await host.writer("app", *SLOW)
    await until(lambda: host.written("app") > 40, "it writes 10 MiB")
    await measure(host)
    assert not host.node.messages("Paused")


async def test_a_claim_that_no_longer_grows_is_not_held_when_another_program_fills_the_disk(host: GuardedNode) -> None:
    (host.claim("app", "1Mi") / "old").write_bytes(bytes(20 * MIB))
    await host.writer("app", 0, 3600)
    for size in (NEARLY_FULL, THRESHOLD // 2):
        host.leave_free(size)
        await measure(host)
    assert not host.node.host.held_volumes


@pytest.mark.release
async def test_a_writer_of_empty_files_is_held_before_the_inodes_run_out(host: GuardedNode) -> None:
    host.claim("app", "1Mi")
    await host.writer("app", 0, 0.0005)
    await until(lambda: host.state("app") == HELD and host.is_frozen("app"), "the writer is held")
    assert os.statvfs(host.parent).f_favail > INODE_THRESHOLD
    assert "running out of inodes" in host.node.messages("Paused")[0]


async def test_no_files_are_counted_while_the_disk_has_room(host: GuardedNode, monkeypatch: pytest.MonkeyPatch) -> None:
    counted = []
    monkeypatch.setattr(claimgrowth, "tree_size", lambda path: counted.append(path) or (0, 0))
    path = host.claim("app", "1Mi")
    for _ in range(3):
        await host.guard.synchronize()
    assert not counted
    host.leave_free(NEARLY_FULL)
    assert await until(lambda: counted) == [path]


@pytest.mark.release
async def test_the_trash_waits_for_a_count_but_not_forever(host: GuardedNode, monkeypatch: pytest.MonkeyPatch) -> None:
    hanging = threading.Event()
    monkeypatch.setattr(claimgrowth, "tree_size", lambda _path: hanging.wait() and (0, 0))
    monkeypatch.setattr(diskguard, "AFRESH_WAIT_S", 1.0)
    steps = []
    original = host.guard.measure_afresh
    rows = host.trash(50)
    host.claim("app", "1Mi")

    async def measure_afresh(_guard: object, device: int) -> bool:
        steps.append((await original(device), rows.exists()))
        return True

    await host.guard.synchronize()
    monkeypatch.setattr(diskguard.DiskGuard, "measure_afresh", measure_afresh)
    await host.restart()
    host.leave_free(20 * MIB)
    try:
        await until(lambda: not rows.exists(), "the trash is erased")
    finally:
        hanging.set()
    assert steps == [(True, True)]


async def test_a_directory_on_a_full_disk_is_reported_but_not_held(host: GuardedNode) -> None:
    volume = host.volumes[host.claim("app", "1Gi").name]
    assert not health.observe(volume, host.notes).problem
    fill_at_once(host.parent / "other")
    await measure(host)
    assert health.observe(volume, host.notes).problem == local.DISK_FULL
    assert not host.node.host.held_volumes


def assert_no_file_is_lost(host: GuardedNode, file_size: int) -> None:
    """Read the files from the image itself, after a flush on the completely full disk."""
    path = host.parent / "pvc-app"
    subprocess.run(f"cat /dev/zero >{host.parent}/rest", shell=True, check=False, capture_output=True)
    mounts.sync_file_system(path)
    assert not layouts.Ext4Image(path).has_failed()
    assert host.written("app") > 10
    for number in range(1, host.written("app") + 1):
        with (path / str(number)).open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            assert file.read() == bytes([number % 255 + 1]) * file_size, number
    (host.parent / "rest").unlink()


@pytest.mark.release
@pytest.mark.parametrize("filler", ["itself, slowly", "itself, fast", "another program"])
async def test_a_sparse_image_loses_no_file_to_a_disk_that_fills(host: GuardedNode, filler: str) -> None:
    image = layouts.Ext4Image(host.claim("app", "4Gi", layouts.Ext4Image))
    host.leave_free({"itself, slowly": 40, "itself, fast": 400, "another program": 150}[filler] * MIB)
    file_size, pause_s = (4 * MIB, 0.02) if filler == "itself, fast" else SLOW
    await host.writer("app", file_size, pause_s)
    while filler == "another program" and free(host.parent) > 5 * MIB:
        await asyncio.to_thread(host.leave_free, free(host.parent) - 3 * MIB)
        await asyncio.sleep(0.1)
    await until(lambda: host.state("app") == PAUSED and host.is_frozen("app") and not image.unwritten(), "a flush")
    await host.node.kill()  # or it would resume the writer when the test frees the last space
    assert_no_file_is_lost(host, file_size)
    host.leave_free(900 * MIB)
    await host.restart()
    await host.writes_on("app")


async def test_a_reserved_image_is_never_paused(host: GuardedNode) -> None:
    diskimage.reserve(layouts.Ext4Image(host.claim("app", "200Mi", layouts.Ext4Image, local.RESERVED)).image)
    await host.writer("app", *SLOW)
    host.leave_free(MIB)
    await measure(host)
    assert not host.node.host.held_volumes
    await host.writes_on("app")


async def test_preallocated_space_in_an_image_counts_only_as_far_as_it_may_be_written(
    host: GuardedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    image = layouts.Ext4Image(host.claim("app", "4Gi", layouts.Ext4Image))
    monkeypatch.setattr(layouts.ext4, "_cached_writes", lambda: 5 * MIB)
    with (image.path / "table").open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, 2048 * MIB)
    assert image.unwritten() == 5 * MIB


@pytest.mark.release
async def test_the_trash_is_erased_to_keep_a_sparse_image_running(host: GuardedNode) -> None:
    rows = host.trash(300)
    host.claim("app", "4Gi", layouts.Ext4Image)
    host.leave_free(50 * MIB)
    await host.writer("app", *SLOW)
    await until(lambda: host.written("app") > 240, "it has written more than was free")
    assert not rows.exists()
