"""Backups of two small volumes, and ways to damage and inspect them."""

from __future__ import annotations

import os
import random
import re
import subprocess
from pathlib import Path

from click.testing import CliRunner, Result

from steersman_cli.commands.admin.backup import backup as backup_command
from steersman_storage.backup.contents import catalog
from steersman_storage.backup.contents.savedcopies import History
from steersman_storage.backup.repository.restic import Restic
from steersman_storage.backup.saving import finishing
from tests.integration.backup.manifests import OBJECTS, PROGRESS, manifest_of

SIZES = {"orders": 300_000, "users": 100_000}


def rows(volume: str, version: int = 0) -> bytes:
    return random.Random(f"{volume}{version}").randbytes(SIZES[volume])


def write_volumes(restic: Restic, number: int, version: int) -> catalog.Manifest:
    manifest = manifest_of(number)
    manifest.cluster_uid = "first"
    for volume in SIZES:
        with catalog.writing(restic, manifest, f"{volume}.tar", PROGRESS, f"claim=shop/{volume}") as writer:
            writer.write(rows(volume, version))
        manifest.volumes.append(catalog.SavedVolume(volume, f"shop/{volume}", "node-1", writer.part))
    return manifest


def save(restic: Restic, number: int, version: int = 0) -> str:
    manifest = write_volumes(restic, number, version)
    catalog.finish(restic, manifest, {catalog.OBJECTS: OBJECTS}, PROGRESS)
    return manifest.id


def save_and_check(restic: Restic, number: int, version: int = 0) -> str:
    """Like `save`, with the checks of `steer backup create`."""
    stored = restic.snapshots(catalog.TAG)
    manifest = write_volumes(restic, number, version)
    finishing.finish(restic, manifest, {catalog.OBJECTS: OBJECTS}, PROGRESS, stored=stored, layer_snapshots=())
    return manifest.id


def read(restic: Restic, backup_id: str, volume: str) -> bytes:
    backup = catalog.open_backup(restic, backup_id)
    return b"".join(backup.read(backup.manifest.volume(volume).part))


def pack_of_orders(restic: Restic) -> Path:
    pack = max(Path(restic.repository).glob("data/*/*"), key=lambda path: path.stat().st_size)
    pack.chmod(0o600)
    return pack


def corrupt(pack: Path) -> None:
    with pack.open("r+b") as file:
        os.pwrite(file.fileno(), b"bit rot", 100)


def steer_backup(restic: Restic, *arguments: str) -> Result:
    return CliRunner().invoke(backup_command, [*arguments, "--repo", restic.repository, "--restic-flag=--no-cache"])


def state(restic: Restic) -> tuple[str, dict[str, str]]:
    """The status of the latest backup, and the quality of each volume's copy."""
    entry = History.read(restic).entries[-1]
    return entry.summary.status, {copy.volume: copy.quality for copy in entry.copies}


def run_suggested_command(message: str) -> None:
    subprocess.run(f"{re.search('`(restic -r [^`]*)`', message)[1]} --no-cache", shell=True, check=True)
