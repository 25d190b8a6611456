"""Layers stay while a backup needs them, and no backup builds on a live or damaged one."""

from __future__ import annotations

import datetime as dt
import random
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from steersman_node.volumes.transfer import volumecopy
from steersman_storage.backup.contents import catalog, layers
from steersman_storage.backup.pruning import erasure
from steersman_storage.backup.repository.restic import BackupError, LockedError, Restic
from steersman_storage.backup.salvaging import damagerecords
from steersman_storage.backup.saving import finishing
from steersman_storage.backup.verifying import repositorycheck, verification
from tests.integration.backup.layered import Volume, change, describe
from tests.integration.volumes.transfers import Frame, TransferHost
from tests.support import depth

PHOTO_BYTES = 500_000
SEEDS = depth.seeds(1)
STEPS = 14


class KilledError(Exception):
    pass


@pytest.fixture
async def volume(host: TransferHost, restic: Restic) -> Volume:
    """A volume with two backups, which share the layer of a photo."""
    volume = Volume(host, restic, watched=True)
    for script in (f"head -c {PHOTO_BYTES} /dev/urandom >photo; echo 1 >log", "echo 2 >>log"):
        volume.shell(script)
        volume.settle()
        await volume.back_up_and_record()
    assert volume.sent < PHOTO_BYTES
    return volume


def statuses(volume: Volume) -> list[str]:
    return [backup.status for backup in catalog.inventory(volume.restic)[1]]


async def test_pruning_frees_exactly_the_layers_that_no_backup_needs(volume: Volume) -> None:
    base, _second = volume.stored_layers()
    volume.shell("echo 3 >>log")
    last = await volume.back_up_and_record()
    own = list(volume.stored_layers())[-1]
    assert len(volume.prune(1)) == 2
    assert list(volume.stored_layers()) == [base, own]
    await volume.assert_restores(last)
    assert catalog.inventory(volume.restic)[1][0].size > PHOTO_BYTES, "the list counts the reused files"


async def test_a_schedule_keeps_the_layers_that_a_manual_backup_needs(host: TransferHost, restic: Restic) -> None:
    scheduled = replace(restic, scope="schedule=1")
    volume = Volume(host, scheduled, watched=True)
    volume.shell(f"head -c {PHOTO_BYTES} /dev/urandom >photo")
    volume.settle()
    await volume.back_up()
    volume.restic = restic
    manual = await volume.back_up_and_record()
    volume.restic = scheduled
    volume.shell("rm photo")
    await volume.back_up()
    assert len(volume.prune(1)) == 1
    volume.restic = restic
    await volume.assert_restores(manual)


@pytest.mark.release
async def test_a_layer_without_an_index_stays_while_its_backup_may_be_running(volume: Volume) -> None:
    running = f"{volume.now.strftime(catalog.ID_TIME)}-wxyz-123456"
    with volume.restic.upload("layer.tar", "prod", (layers.TAG, f"{layers.ID_TAG}={running}")) as upload:
        upload.stream.write(b"rows")
    volume.prune(2)
    assert running in volume.stored_layers()
    volume.now += dt.timedelta(days=3)
    volume.prune(2)
    assert running not in volume.stored_layers()
    assert statuses(volume) == ["Complete"] * 2


@pytest.mark.release
async def test_a_backup_fails_if_its_layers_are_pruned_while_it_runs(volume: Volume) -> None:
    base = next(iter(volume.stored_layers().values()))
    with pytest.raises(BackupError, match="was pruned while it was being made"):
        await volume.back_up(on_frame=lambda frame: frame.volumes_ready.layered and volume.restic.run("forget", base))


@pytest.mark.release
async def test_a_backup_fails_if_a_prune_takes_it_for_abandoned_just_before_its_manifest(
    volume: Volume, monkeypatch: pytest.MonkeyPatch
) -> None:
    finish = catalog.finish

    def prune_and_finish(*arguments: object, **options: object) -> catalog.Part:
        volume.now += dt.timedelta(days=3)
        assert len(volume.prune(2)) == 1
        return finish(*arguments, **options)

    monkeypatch.setattr(catalog, "finish", prune_and_finish)
    with pytest.raises(BackupError, match="was pruned while it was being made"):
        await volume.back_up()


@pytest.mark.release
async def test_a_prune_spares_an_abandoned_backup_that_finishes_meanwhile(
    volume: Volume, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as patches:
        patches.setattr(finishing, "finish", paused := Mock())
        slow = await volume.back_up_and_record()
    erase = erasure.erase

    def finish_and_erase(*arguments: object) -> list[str]:
        finishing.finish(*paused.call_args.args, **paused.call_args.kwargs)
        return erase(*arguments)

    monkeypatch.setattr(erasure, "erase", finish_and_erase)
    volume.now += dt.timedelta(days=3)
    assert volume.prune(2) == []
    await volume.assert_restores(slow)


@pytest.mark.release
async def test_a_prune_that_has_waited_for_a_backup_keeps_the_layers_that_it_has_reused(
    volume: Volume, monkeypatch: pytest.MonkeyPatch
) -> None:
    base, _second = volume.stored_layers()
    base_snapshot = volume.stored_layers()[base]
    volume.shell("rm photo")
    await volume.back_up()
    output, indexes = Restic._output, []

    def locked_by_a_backup(restic: Restic, arguments: Sequence[str], *more: object, **options: object) -> bytes:
        if base_snapshot in arguments and not indexes:
            tags = (catalog.TAG, f"backup={volume.now.strftime(catalog.ID_TIME)}-wxyz", f"{layers.NEEDED_TAG}={base}")
            with restic.upload("index.tar", "prod", tags) as upload:
                upload.stream.write(b"index")
            indexes.append(upload.snapshot)
            raise LockedError("a backup is running")
        return output(restic, arguments, *more, **options)

    monkeypatch.setattr(Restic, "_output", locked_by_a_backup)
    assert len(volume.prune(1)) == 2
    assert indexes
    assert base in volume.stored_layers()


@pytest.mark.release
async def test_the_script_follows_no_link_that_a_node_has_passed_off_as_a_file(
    volume: Volume, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (outside := tmp_path / "outside").mkdir()
    finish = volumecopy.FileCopy.finish

    def pack_a_link(copy: volumecopy.FileCopy) -> Path:
        finish(copy)
        (forged := tmp_path / "forged").mkdir()
        (forged / "trap").symlink_to(outside)
        return forged

    volume.shell("touch trap")
    volume.settle()
    with monkeypatch.context() as patches:
        patches.setattr(volumecopy.FileCopy, "finish", pack_a_link)
        await volume.back_up()

    def pack_a_file_below_it(copy: volumecopy.FileCopy) -> Path:
        finish(copy)
        (tmp_path / "below/trap").mkdir(parents=True)
        (tmp_path / "below/trap/file").touch()
        copy.layer = copy.layer._replace(names=[b"./trap/file"])
        return tmp_path / "below"

    monkeypatch.setattr(volumecopy.FileCopy, "finish", pack_a_file_below_it)
    last = await volume.back_up()
    with pytest.raises(subprocess.CalledProcessError):
        volume.restored_by_hand(last)
    assert not list(outside.iterdir())


@pytest.mark.release
async def test_an_index_that_cannot_be_read_makes_the_backup_read_everything(
    volume: Volume, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(layers, "decode", Mock(side_effect=ValueError("it is incomplete")))
    await volume.back_up()
    assert volume.sent > PHOTO_BYTES


async def test_a_deleted_layer_damages_its_backups_and_is_read_again(volume: Volume) -> None:
    volume.restic.run("forget", next(iter(volume.stored_layers().values())))
    assert statuses(volume) == ["Damaged"] * 2
    with pytest.raises(catalog.DamagedError, match=r"its layer .* was deleted"):
        volume.read("latest")
    await volume.assert_restores(await volume.back_up_and_record())


@pytest.mark.release
async def test_no_backup_builds_on_a_layer_of_a_damaged_copy(volume: Volume) -> None:
    damagerecords.record(volume.restic, [catalog.DamagedError(next(iter(volume.expected)), f"{volume.name}.tar", "")])
    await volume.back_up()
    assert volume.sent > PHOTO_BYTES


@pytest.mark.release
async def test_lost_data_of_a_layer_is_found_and_the_next_backup_repairs_it(volume: Volume) -> None:
    max(Path(volume.restic.repository).glob("data/*/*"), key=lambda path: path.stat().st_size).unlink()
    volume.restic.run(*volume.restic.index_repair_command())
    assert all(backup_id in repositorycheck.check(volume.restic) for backup_id in volume.expected)
    assert statuses(volume) == ["Damaged"] * 2
    last = await volume.back_up_and_record()
    await volume.assert_restores(last)
    assert not verification.verify(volume.restic, last, Mock()).damaged


@pytest.mark.release
async def test_no_backup_builds_on_a_live_copy(volume: Volume) -> None:
    volume.shell(f"head -c {PHOTO_BYTES} /dev/urandom >new")
    volume.settle()
    await volume.back_up(live_reason="a hook failed")
    await volume.back_up()
    assert PHOTO_BYTES < volume.sent < 2 * PHOTO_BYTES


def killing_after(frames: int):
    remaining = iter(range(frames))

    def on_frame(_frame: Frame) -> None:
        if next(remaining, None) is None:
            raise KilledError

    return on_frame


@pytest.mark.no_retry
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.release
async def test_generated_histories_restore_byte_for_byte(
    host: TransferHost, restic: Restic, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Files change between backups, some of which are killed. Any backup is deleted, and prunes are killed too."""
    rng = random.Random(seed)
    monkeypatch.setattr(layers, "MAX_LAYERS", rng.choice((3, 64)))
    volume = Volume(host, restic, watched=seed % 2 == 1)
    for number in range(STEPS):
        for _ in range(rng.choice((0, 2, 8)) if number else 40):
            change(volume.path, rng)
        if rng.random() < 0.8:
            volume.settle()
        volume.now += dt.timedelta(days=rng.choice((0, 0, 0, 3, 20)))
        step = rng.random()
        if step < 0.6 or len(volume.expected) < 2:
            await volume.back_up_and_record()
        elif step < 0.7:
            with pytest.raises(KilledError):
                await volume.back_up(on_frame=killing_after(rng.randrange(5)))
        elif step < 0.8:
            doomed = rng.choice(list(volume.expected))
            restic.run("forget", *catalog.archives_of(restic.snapshots(catalog.TAG), doomed).values())
            del volume.expected[doomed]
        else:
            prune(volume, rng, monkeypatch)
    assert statuses(volume) == ["Complete"] * len(volume.expected)
    for backup_id in volume.expected:
        await volume.assert_restores(backup_id)
    assert describe(volume.restored_by_hand(backup_id)) == volume.expected[backup_id]


def prune(volume: Volume, rng: random.Random, monkeypatch: pytest.MonkeyPatch) -> None:
    run, kill, keep = Restic.run_once, killing_after(rng.randrange(6)), rng.randint(1, 4)

    def run_until_killed(restic: Restic, *arguments: str) -> bytes:
        if arguments[0] in ("forget", "prune"):
            kill(Frame())
        return run(restic, *arguments)

    with monkeypatch.context() as patches, suppress(KilledError):
        patches.setattr(Restic, "run_once", run_until_killed)
        volume.prune(keep)
    listed = {backup.id for backup in catalog.inventory(volume.restic)[1]}
    assert listed >= set(list(volume.expected)[-keep:])
    volume.expected = {backup_id: files for backup_id, files in volume.expected.items() if backup_id in listed}
