"""A volume whose copy does not fit on its node is backed up in steps, and stays consistent and incremental."""

from __future__ import annotations

import random
from pathlib import Path
from unittest.mock import Mock

import pytest

from steersman_common.kubelet.sources import ConfigError
from steersman_node.volumes.transfer import changes, streams
from steersman_storage.backup.contents import layers
from steersman_storage.backup.repository.restic import Restic
from steersman_storage.backup.saving import incremental
from tests.integration.backup.layered import Volume, change, describe
from tests.integration.volumes.transfers import Frame, TransferHost
from tests.support import depth

PHOTO_BYTES = 100_000
PHOTOS = 12
SPARE_BYTES = 500_000
SEEDS = depth.seeds(2)
FILL = f"""
mkdir -p a z; for n in $(seq {PHOTOS}); do head -c {PHOTO_BYTES} /dev/urandom >a/$n; done
ln a/1 z/same; ln -s a/2 link; chown -R 70:71 a; chmod 2750 a
"""


def library(host: TransferHost, restic: Restic, monkeypatch: pytest.MonkeyPatch, *, watched: bool = True) -> Volume:
    volume = Volume(host, restic, watched=watched)
    volume.uses_steps = True
    volume.shell(FILL)
    volume.settle()
    spare = host.room.spare(host.parent)._replace(size=SPARE_BYTES)
    monkeypatch.setattr(host.room, "spare", lambda _: spare)
    return volume


def warnings(volume: Volume) -> str:
    return " ".join(call.args[0] for call in volume.progress.warn.call_args_list)


def index(volume: Volume, backup_id: str) -> list[layers.Layer]:
    return layers.decode(volume.index(backup_id))


@pytest.mark.parametrize("watched", [True, False], ids=["directory", "image"])
@pytest.mark.sample(1)
async def test_a_library_stays_incremental_after_a_reboot(
    host: TransferHost, restic: Restic, watched: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    volume = library(host, restic, monkeypatch, watched=watched)
    monkeypatch.setattr(changes, "BOOT_ID", tmp_path / "boot_id")
    for boot in ("first", "second"):
        changes.BOOT_ID.write_text(boot)
        backup_id = await volume.back_up_and_record()
        assert not volume.plain_reason
        assert PHOTOS * PHOTO_BYTES < volume.sent < 1.2 * PHOTOS * PHOTO_BYTES
        assert max(layer.size for layer in index(volume, backup_id)) < SPARE_BYTES
    last = await volume.back_up_and_record()
    assert volume.sent < PHOTO_BYTES
    await volume.assert_restores(last)
    assert describe(volume.restored_by_hand(backup_id)) == volume.expected[backup_id]


@pytest.mark.no_retry
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.release
async def test_the_copy_is_that_of_the_last_step_whatever_changes_between_steps(
    host: TransferHost, restic: Restic, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    volume = library(host, restic, monkeypatch, watched=seed % 2 == 0)
    rng = random.Random(seed)
    send_volume = streams._send_volume
    states = []

    def change_and_send(*arguments: object) -> None:
        states.append(describe(volume.path))
        for _ in range(2):
            change(volume.path, rng)
        send_volume(*arguments)

    monkeypatch.setattr(streams, "_send_volume", change_and_send)
    backup_id = await volume.back_up()
    assert len(states) > 1
    if volume.plain_reason:  # a live copy, which is read after the last changes
        assert describe(await volume.restored(backup_id)) == describe(volume.path)
    else:
        assert describe(await volume.restored(backup_id)) == states[-1]
        assert describe(volume.restored_by_hand(backup_id)) == states[-1]


@pytest.mark.parametrize(
    ("obstacle", "warning"),
    [("a large file", "too large or too new"), ("too many steps", "the limit is 1"), ("an older agent", "")],
)
@pytest.mark.release
async def test_without_steps_the_volume_is_sent_once_as_a_live_copy(
    host: TransferHost, restic: Restic, obstacle: str, warning: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    volume = library(host, restic, monkeypatch)
    if obstacle == "a large file":
        volume.shell(f"head -c {SPARE_BYTES} /dev/urandom >film")
        volume.settle()
    elif obstacle == "too many steps":
        monkeypatch.setattr(incremental, "MAX_STEPS", 1)
    else:
        monkeypatch.setattr(streams.VolumeStreams, "_export_steps", Mock(side_effect=ConfigError("unknown mode")))
    await volume.assert_restores(await volume.back_up_and_record())
    assert "a copy needs" in volume.plain_reason
    assert not volume.stored_layers()
    assert warning in warnings(volume) if warning else not warnings(volume)


@pytest.mark.release
async def test_steps_end_when_the_files_keep_changing(
    host: TransferHost, restic: Restic, monkeypatch: pytest.MonkeyPatch
) -> None:
    volume = library(host, restic, monkeypatch)
    send_volume = streams._send_volume

    def touch_and_send(*arguments: object) -> None:
        volume.shell("touch a/*")
        send_volume(*arguments)

    monkeypatch.setattr(streams, "_send_volume", touch_and_send)
    await volume.back_up()
    assert len(volume.stored_layers()) == 1
    assert "too many files have changed" in warnings(volume)


@pytest.mark.release
async def test_steps_displace_the_smallest_layers_at_the_limit(
    host: TransferHost, restic: Restic, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(layers, "MAX_LAYERS", 8)
    volume = library(host, restic, monkeypatch)
    for number in range(4):
        volume.shell(f"echo rows >log-{number}")
        volume.settle()
        await volume.back_up()
    volume.shell(f"for n in $(seq 6); do head -c {PHOTO_BYTES} /dev/urandom >z/$n; done")
    volume.settle()
    last = await volume.back_up_and_record()
    assert not volume.plain_reason
    assert len(index(volume, last)) == 8
    await volume.assert_restores(last)


@pytest.mark.release
async def test_a_backup_that_is_killed_in_a_step_leaves_no_copy_on_the_node(
    host: TransferHost, restic: Restic, monkeypatch: pytest.MonkeyPatch
) -> None:
    volume = library(host, restic, monkeypatch)
    before = set(host.parent.iterdir())

    def kill(_frame: Frame) -> None:
        if volume.sent > SPARE_BYTES:
            raise InterruptedError

    with pytest.raises(InterruptedError):
        await volume.back_up(on_frame=kill)
    assert set(host.parent.iterdir()) == before
    await volume.assert_restores(await volume.back_up_and_record())


@pytest.mark.release
async def test_a_prune_frees_the_steps_of_deleted_files(
    host: TransferHost, restic: Restic, monkeypatch: pytest.MonkeyPatch
) -> None:
    volume = library(host, restic, monkeypatch)
    first = await volume.back_up()
    volume.shell("rm -r a z")
    await volume.back_up()
    assert volume.prune(1) == [first]
    assert sum(pack.stat().st_size for pack in Path(restic.repository).glob("data/*/*")) < PHOTO_BYTES
