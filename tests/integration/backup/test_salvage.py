"""Salvage from a real repository, into a real agent's volume.

The judge generates volumes, histories of backups and damage. It reads the layers with `tarfile` before the damage, so it
knows which files lie outside the destroyed pieces. Salvage must return exactly those, or say why not.
"""

from __future__ import annotations

import io
import os
import random
import shutil
import subprocess
import tarfile
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from steersman_node.volumes.transfer import changes
from steersman_storage.backup.contents import catalog, layers
from steersman_storage.backup.contents.catalog import DamagedError, Stream
from steersman_storage.backup.repository.restic import BackupError, Restic
from steersman_storage.backup.salvaging import pieces
from steersman_storage.backup.salvaging.salvage import Loss, Salvage
from steersman_storage.backup.verifying import rotation, verification
from tests.integration.backup.layered import Volume, describe
from tests.integration.backup.twovolumes import steer_backup
from tests.integration.volumes.transfers import TransferHost
from tests.support import depth
from tests.support.restic import create_repository
from tests.support.resticdamage import DELETE, FLIP, KINDS, Piece, Repository, damage, is_hit

SEEDS = depth.seeds(6)
PHOTOS = 60
PHOTO_BYTES = 250_000


@pytest.fixture(autouse=True)
def scratch(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (directory := tmp_path / "scratch").mkdir()
    monkeypatch.setenv("TMPDIR", str(directory))
    monkeypatch.setattr("tempfile.tempdir", str(directory))
    return directory


async def with_photos(host: TransferHost, restic: Restic, count: int = 24) -> Volume:
    """A volume with two backups, which share the layer of its photos."""
    volume = Volume(host, restic, watched=True, size="1Gi")
    rng = random.Random(0)
    for number in range(count):
        (volume.path / f"photo{number:04}").write_bytes(rng.randbytes(PHOTO_BYTES))
    for _ in range(2):
        volume.shell("echo line >>log")
        volume.settle()
        await volume.back_up_and_record()
    return volume


def streams_of(volume: Volume, backup_id: str = "latest") -> list[Stream]:
    backup = catalog.open_backup(volume.restic, backup_id)
    return backup.streams(backup.manifest.volumes[0].part)


def pieces_of(volume: Volume, stream: Stream) -> list[Piece]:
    return Repository(volume.restic.repository).pieces(stream.snapshot)


def salvage_of(volume: Volume, backup_id: str) -> Salvage:
    backup = catalog.open_backup(volume.restic, backup_id)
    return Salvage(backup, backup.manifest.volumes[0].part, Mock())


async def salvaged(volume: Volume, backup_id: str = "") -> tuple[set[str], list[Loss]]:
    """Return the paths that a salvage gives back, and its losses. Each path must be as it was, or be named."""
    backup_id = backup_id or list(volume.expected)[-1]
    with closing(salvage_of(volume, backup_id)) as salvage:
        salvage.examine()
        archive = b"".join(salvage.read())
    number = 2 + len(list(volume.host.parent.glob("pvc-*")))
    target = volume.host.document(number, watched=True, capacity=volume.document["spec"]["capacity"])
    assert await volume.host.restore(target, archive) == ""
    restored, expected = describe(Path(target["spec"]["local"]["path"])), volume.expected[backup_id]
    named = {loss.path for loss in salvage.losses}
    for path, facts in restored.items():
        if not (path in named and facts[0].startswith("d")):
            assert facts == expected.get(path), path
    assert "" in named or set(expected) - set(restored) <= named
    return set(restored) - named, salvage.losses


def add_files(root: Path, rng: random.Random, count: int) -> None:
    for _ in range(count):
        directory = root / rng.choice(("", "a", "a/b", "m" * 110, "z"))
        directory.mkdir(parents=True, exist_ok=True)
        path = directory / f"{rng.choice(('f', 'é', 'x y'))}{rng.randrange(10**6)}"
        files = sorted(each for each in root.rglob("*") if each.is_file() and not each.is_symlink())
        kind = rng.randrange(12) if files else 0
        if kind < 7:
            with path.open("wb") as file:
                file.seek(rng.choice((0, 0, 0, 1 << 20)))
                file.write(rng.randbytes(rng.choice((0, 100, 70_000, 400_000, 900_000))))
                file.write(bytes(rng.choice((0, 0, 0, 200_000))))
        elif kind == 7:
            path.hardlink_to(rng.choice(files))
        elif kind == 8:
            path.symlink_to("missing")
        elif kind == 9:
            rng.choice(files).unlink()
        elif kind == 10:
            (old := rng.choice(files)).write_bytes(rng.randbytes(min(old.stat().st_size, 900_000)))
        else:
            names = sorted(f"./{each.relative_to(root)}" for each in rng.sample(files, min(len(files), 5)))
            tar_format = rng.choice(("gnu", "posix"))
            path.write_bytes(subprocess.check_output(["tar", "-cS", f"--format={tar_format}", *names], cwd=root))


def outside_damage(content: bytes, stream: Stream, destroyed: list[Piece]) -> set[str]:
    """Return the paths that a copy takes from a layer, and that no destroyed piece touches."""
    with tarfile.open(fileobj=io.BytesIO(content)) as archive:
        members = archive.getmembers()
        ends = [*(member.offset for member in members[1:]), archive.offset]
    intact = set()
    for member, end in zip(members, ends, strict=True):
        member.name = member.pax_headers.get("GNU.sparse.name", member.name)
        is_touched = any(piece.start < end and member.offset < piece.end for piece in destroyed)
        is_taken = stream.is_whole or os.fsencode(member.name) in stream.names
        if is_taken and not is_touched and (not member.islnk() or member.linkname in intact):
            intact.add(member.name)
    return {name.removeprefix("./") for name in intact}


@pytest.mark.no_retry
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.sample(1)
async def test_generated_damage_costs_only_the_files_that_it_touches(
    host: TransferHost, restic: Restic, seed: int, scratch: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    rng = random.Random(seed)
    kind = KINDS[seed % len(KINDS)]
    if seed % 12 >= 6:
        monkeypatch.setattr(pieces, "FEW_PIECES", 0)  # as for a large layer
    if seed % 4 == 3:
        monkeypatch.setattr(changes, "FILE_SYSTEMS", ())  # so the backups have format 1
    volume = Volume(host, replace(restic, flags=(*restic.flags, "--pack-size=4")), watched=True, size="1Gi")
    for number in range(rng.randint(1, 3)):
        add_files(volume.path, rng, 12 if number else 50)
        volume.settle()
        add_files(volume.path, rng, rng.choice((0, 2)))
        await volume.back_up_and_record()
    backup_id = rng.choice(list(volume.expected)[-2:])
    repository, streams = Repository(restic.repository), streams_of(volume, backup_id)
    blobs = repository.blobs()
    stored = [repository.pieces(stream.snapshot, blobs) for stream in streams]
    victims = rng.sample([piece for each in stored for piece in each], rng.choice((1, 1, 2)))
    survivors = set()
    for stream, own in zip(streams, stored, strict=True):
        destroyed = [piece for piece in own if any(is_hit(piece, victim, kind) for victim in victims)]
        survivors |= outside_damage(repository.run("dump", stream.snapshot, f"/{stream.file}"), stream, destroyed)
    for victim in victims:
        damage(victim, kind)
    if survivors:
        restored, losses = await salvaged(volume, backup_id)
        has_doubts = any("tar file in the volume" in loss.reason for loss in losses)
        assert restored <= survivors if has_doubts else restored == survivors
    else:
        with pytest.raises(DamagedError, match="no file can be salvaged"):
            await salvaged(volume, backup_id)
    assert not list(scratch.iterdir())


@pytest.mark.release
async def test_one_bad_bit_costs_little_more_than_with_plain_restic(
    host: TransferHost, restic: Restic, tmp_path: Path
) -> None:
    """restic loses one file. We lose those in one piece, which has at most 8 MiB."""
    volume = await with_photos(host, restic, PHOTOS)
    stored = pieces_of(volume, streams_of(volume)[0])
    damage(victim := stored[len(stored) // 2])
    restored, losses = await salvaged(volume)

    create_repository(tmp_path / "plain", "secret")
    plain = Repository(tmp_path / "plain")
    plain.run("backup", str(volume.path))
    blob = max(plain.blobs().values(), key=lambda blob: (blob["type"] == "data", blob["length"]))
    damage(Piece(blob["id"], 0, 0, blob["pack"], blob["offset"], blob["length"]))
    with pytest.raises(subprocess.CalledProcessError):
        plain.run("restore", "latest", f"--target={tmp_path / 'out'}")
    expected = list(volume.expected.values())[-1]
    by_restic = describe(tmp_path / "out" / volume.path.relative_to("/"))
    plain_losses = sum(by_restic.get(path, (*facts[:4], None))[4] != facts[4] for path, facts in expected.items())
    print(f"of {PHOTOS} files, salvage lost {len(losses)}, and restic {plain_losses}")
    assert len(restored) + len(losses) == len(expected)
    assert plain_losses <= len(losses) <= plain_losses + (victim.end - victim.start) // PHOTO_BYTES + 1


@pytest.mark.release
async def test_damage_in_a_deleted_file_loses_nothing(host: TransferHost, restic: Restic) -> None:
    volume = Volume(host, restic, watched=True)
    for script in ("head -c 6000000 /dev/urandom >a; head -c 9000000 /dev/urandom >video; echo 1 >z", "rm video"):
        volume.shell(script)
        volume.settle()
        await volume.back_up_and_record()
    stored = pieces_of(volume, streams_of(volume)[0])
    damage(next(piece for piece in stored if piece.start > 6_100_000))
    assert await salvaged(volume) == ({".", "a", "z"}, [])


@pytest.mark.release
async def test_a_rebuilt_index_leaves_the_other_pack_files_to_salvage(host: TransferHost, restic: Restic) -> None:
    volume = await with_photos(host, replace(restic, flags=(*restic.flags, "--pack-size=4")), 60)
    stored = pieces_of(volume, streams_of(volume)[0])
    damage(stored[len(stored) // 2], DELETE)
    before = await salvaged(volume)
    restic.run(*restic.index_repair_command())
    assert (await salvaged(volume))[0] == before[0] > {".", "log"}


@pytest.mark.release
async def test_a_deleted_layer_costs_only_its_files(host: TransferHost, restic: Restic) -> None:
    volume = await with_photos(host, restic, 2)
    restic.run("forget", streams_of(volume)[0].snapshot)
    restored, losses = await salvaged(volume)
    assert (restored, [loss.path for loss in losses]) == ({".", "log"}, ["photo0000", "photo0001"])


@pytest.mark.release
async def test_a_lost_list_of_pieces_costs_only_its_layer(host: TransferHost, restic: Restic) -> None:
    volume = await with_photos(host, restic, 2)
    tree = next(each["tree"] for each in restic.snapshots(layers.TAG) if each["id"] == streams_of(volume)[0].snapshot)
    blob = Repository(restic.repository).blobs()[tree]
    damage(Piece(tree, 0, 0, blob["pack"], blob["offset"], blob["length"]))
    assert (await salvaged(volume))[0] == {".", "log"}


@pytest.mark.release
@pytest.mark.parametrize("victim", [0, 1, -1], ids=["first step", "second step", "last step"])
async def test_damage_in_a_step_costs_only_the_files_that_it_touches(
    host: TransferHost, restic: Restic, victim: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    volume = Volume(host, restic, watched=True, size="1Gi")
    volume.uses_steps = True
    add_files(volume.path, random.Random(victim), 80)
    volume.settle()
    spare = host.room.spare(host.parent)._replace(size=6_000_000)
    with monkeypatch.context() as patches:
        patches.setattr(host.room, "spare", lambda _: spare)
        await volume.back_up_and_record()
    repository, streams = Repository(restic.repository), streams_of(volume)
    assert len(streams) > 2
    piece = pieces_of(volume, streams[victim])[0]
    survivors = set()
    for stream in streams:
        destroyed = [piece] if stream == streams[victim] else []
        survivors |= outside_damage(repository.run("dump", stream.snapshot, f"/{stream.file}"), stream, destroyed)
    damage(piece)
    restored, losses = await salvaged(volume)
    has_doubts = any("tar file in the volume" in loss.reason for loss in losses)
    assert restored <= survivors if has_doubts else restored == survivors


@pytest.mark.release
async def test_without_its_index_a_copy_takes_nothing_from_older_layers(host: TransferHost, restic: Restic) -> None:
    volume = await with_photos(host, restic, 2)
    index = catalog.open_backup(restic, "latest").snapshots[f"{volume.name}.tar"]
    damage(Repository(restic.repository).pieces(index)[0])
    restored, (loss,) = await salvaged(volume)
    assert restored == {".", "log"}
    assert "the index is damaged" in loss.reason


@pytest.mark.release
async def test_a_network_failure_is_no_loss(
    host: TransferHost, restic: Restic, tmp_path: Path, scratch: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    volume = await with_photos(host, restic)
    first, *_, last = pieces_of(volume, streams_of(volume)[0])
    damage(first)
    (tmp_path / "restic").write_text(
        f'#!/bin/sh\ncase "$*" in *" restore "*|*{last.id}*) echo "connection reset by peer" >&2; exit 1;; esac\n'
        f'exec {shutil.which("restic")} "$@"\n'
    )
    (tmp_path / "restic").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    with pytest.raises(BackupError, match="connection reset"):
        await salvaged(volume)
    assert not list(scratch.iterdir())


@pytest.mark.release
async def test_the_temporary_copy_is_private_and_needs_room(
    host: TransferHost, restic: Restic, scratch: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    volume = await with_photos(host, restic, 2)
    damage(pieces_of(volume, streams_of(volume)[0])[0])
    with closing(salvage_of(volume, "latest")) as salvage:
        salvage.examine()
        assert [path.stat().st_mode & 0o777 for path in scratch.iterdir()] == [0o700]
    monkeypatch.setattr(pieces, "SPARE_BYTES", shutil.disk_usage(scratch).total)
    with pytest.raises(BackupError, match=f"temporary space, and {scratch} has .* set TMPDIR"):
        await salvaged(volume)


def statuses(restic: Restic) -> list[str]:
    return [line.split()[3] for line in steer_backup(restic, "list").stdout.splitlines()[1:]]


async def with_unrelated_third_backup(host: TransferHost, restic: Restic) -> tuple[Volume, Piece]:
    volume = await with_photos(host, restic, 2)
    victim = pieces_of(volume, streams_of(volume)[0])[0]
    volume.shell("rm photo*; echo line >>log")
    await volume.back_up_and_record()
    return volume, victim


async def test_damage_in_a_layer_shows_in_every_backup_that_needs_it(host: TransferHost, restic: Restic) -> None:
    volume, victim = await with_unrelated_third_backup(host, restic)
    first, second, _ = volume.expected
    assert steer_backup(restic, "verify", first).exit_code == 0
    damage(victim)
    assert "--salvage" in steer_backup(restic, "verify", second).stderr
    assert statuses(restic) == ["Damaged", "Damaged", "Complete"]
    assert steer_backup(restic, "list").stdout.splitlines()[1].split()[-1] == "<none>"


@pytest.mark.release
@pytest.mark.parametrize("kind", KINDS)
async def test_a_schedule_marks_the_old_backups_whose_pack_file_is_damaged(
    host: TransferHost, restic: Restic, kind: str
) -> None:
    volume, victim = await with_unrelated_third_backup(host, restic)
    damage(victim, kind)
    assert rotation.verify(restic, list(volume.expected)[-1], volume.now, volume.now, Mock()).repository
    assert statuses(restic) == ["Damaged", "Damaged", "Complete"]


@pytest.mark.release
async def test_pruning_keeps_a_damaged_backup_until_a_whole_one_replaces_it(host: TransferHost, restic: Restic) -> None:
    volume = await with_photos(host, restic)
    damage(pieces_of(volume, streams_of(volume)[0])[-1], FLIP)
    assert verification.verify(restic, "latest", Mock()).damaged
    before = await salvaged(volume)
    assert volume.prune(1) == []
    assert await salvaged(volume) == before
    damaged = list(volume.expected)
    volume.shell("rm photo*")
    await volume.back_up()
    assert volume.prune(1) == damaged
