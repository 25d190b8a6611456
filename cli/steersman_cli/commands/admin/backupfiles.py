"""`backup files` and `backup fetch`: single files of a backup, without a cluster."""

from __future__ import annotations

import sys
from contextlib import closing
from functools import partial
from pathlib import Path, PurePosixPath
from typing import Any

import click
import msgspec

from steersman_cli.commands.admin.backuprepository import backup_argument, read_repository, repository_options
from steersman_cli.framework.output import DATA_FORMATS, print_data, print_line, print_outcome
from steersman_cli.framework.progress import TransferProgress, on_interrupt
from steersman_cli.framework.session import Session
from steersman_storage.backup.contents import catalog
from steersman_storage.backup.contents.catalog import Backup, DamagedError, SavedVolume
from steersman_storage.backup.fetching import localfiles, savedfiles
from steersman_storage.backup.fetching.savedfiles import SavedFile, SavedFiles
from steersman_storage.backup.repository.restic import BackupError, Restic
from steersman_storage.backup.salvaging import damagerecords, salvage
from steersman_storage.backup.salvaging.salvage import Loss, Salvage, printable_path

_claim_option = click.option("--claim", required=True, metavar="[NAMESPACE/]NAME", help="Claim that had the files.")


def _open_volume(
    session: Session, restic: Restic, progress: TransferProgress, backup_id: str, claim: str
) -> tuple[Backup, SavedVolume]:
    backup = catalog.open_backup(restic, backup_id)
    saved = savedfiles.find_volume(backup, claim, session.namespace if session.explicit_namespace else "")
    progress.begin(f"backup {backup.manifest.id} of cluster {backup.manifest.cluster}, made at {backup.manifest.time}")
    if saved.live_reason:
        progress.warn(f"this is a live copy, so a file may have changed while it was read: {saved.live_reason}")
    return backup, saved


def _not_found(backup: Backup, saved: SavedVolume, path: str) -> BackupError:
    return BackupError(
        f"backup {backup.manifest.id} has no {path} in {saved.claim or saved.name}. Paths start at the volume's top "
        "directory, not at its mount path: `steer backup files` without --path lists them"
    )


def _line(file: SavedFile) -> str:
    if file.type == "symlink":
        return f"{file.path} -> {file.target}"
    return f"{file.path}/" if file.type == "directory" else file.path


@click.command()
@backup_argument
@_claim_option
@click.option("--path", default=".", metavar="PATH", help="List only this file or directory of the volume.")
@repository_options
@click.pass_obj
def files(session: Session, /, backup_id: str, claim: str, path: str, output: str, **repository: Any) -> None:
    """List a claim's files in a backup. With --repo, this needs no cluster. BACKUP defaults to the latest.

    Exit code 1: the backup lacks the claim or the path, or damage makes the list incomplete.

    \b
    Examples:
      steer backup files --claim shop/uploads
      steer backup files 20270104-020000-k3x9 --claim shop/uploads --path invoices/2026
    """
    found: list[SavedFile] = []
    problem = ""
    with read_repository(session, **repository) as (restic, progress):
        top = savedfiles.normalized(path)
        backup, saved = _open_volume(session, restic, progress, backup_id, claim)
        try:
            source = SavedFiles(backup.streams(saved.part), partial(backup.download, saved.part), progress)
            found.extend(source.listing(top))  # this keeps the entries from before an error
        except DamagedError as error:
            damagerecords.record(restic, [error])
            problem = f"the list is incomplete, because {error}. `steer backup fetch --salvage` gets the intact files"
        if not found and not problem:
            raise _not_found(backup, saved, top)
    shown = [
        SavedFile(printable_path(file.path), file.type, printable_path(file.target))
        for file in sorted(found, key=lambda file: file.path.split("/"))
        if file.path != "."
    ]
    if output in DATA_FORMATS:
        print_data(output, {"backup": backup.manifest.id, "claim": saved.claim, "files": msgspec.to_builtins(shown)})
    else:
        for file in shown:
            print_line(_line(file).replace("\n", r"\n"))
    if problem:
        raise click.ClickException(problem)


def _fetch_whole(
    backup: Backup, saved: SavedVolume, top: str, staging: localfiles.Staging, progress: TransferProgress
) -> None:
    try:
        SavedFiles(backup.streams(saved.part), partial(backup.download, saved.part), progress).fetch(top, staging)
    except DamagedError as error:
        damagerecords.record(backup.restic, [error])
        raise BackupError(f"{error}. Nothing was written. {salvage.ADVICE}") from None


def _fetch_salvaged(
    backup: Backup, saved: SavedVolume, top: str, staging: localfiles.Staging, progress: TransferProgress
) -> list[Loss]:
    with closing(Salvage(backup, saved.part, progress)) as remains:
        SavedFiles(remains.streams(), remains.chunks, progress).fetch(top, staging)
    damagerecords.record(backup.restic, remains.damage)
    named = [loss for loss in remains.losses if loss.path and savedfiles.is_within(loss.path, top)]
    if staging.has_file(top) or any(loss.path == top for loss in named):
        return named
    return [*named, *(loss for loss in remains.losses if not loss.path)]


@click.command()
@backup_argument
@_claim_option
@click.option("--path", required=True, metavar="PATH", help='File or directory in the volume; "." for all files.')
@click.option(
    "--to",
    "target",
    type=click.Path(path_type=Path, file_okay=False),
    default=".",
    metavar="DIR",
    help="Local directory to write into.  [default: the current directory]",
)
@click.option("--overwrite", is_flag=True, help="Replace local files that have the same names.")
@click.option("--salvage", "salvages", is_flag=True, help="If the backup is damaged, write the files that are intact.")
@repository_options
@click.pass_obj
@on_interrupt("No file was left half written. Run the command again.")
def fetch(
    session: Session,
    /,
    backup_id: str,
    claim: str,
    path: str,
    target: Path,
    overwrite: bool,
    salvages: bool,
    output: str,
    **repository: Any,
) -> None:
    """Write a file or a directory of a backup to the local disk. BACKUP defaults to the latest.

    With --repo, this needs no cluster. The files belong to you, and keep their permissions and times. Devices,
    FIFOs and symbolic links that lead outside DIR are named, but not written.

    Exit code 1: something was not written.

    \b
    Examples:
      steer backup fetch --claim shop/uploads --path invoices/2026/17.pdf
      steer backup fetch 20270104-020000-k3x9 --claim shop/uploads --path invoices --to restored
    """
    lost: list[Loss] = []
    with read_repository(session, **repository) as (restic, progress):
        top = savedfiles.normalized(path)
        place = target / PurePosixPath(top).name
        if not overwrite and not place.is_dir():
            localfiles.check_absent(place)  # before the download
        backup, saved = _open_volume(session, restic, progress, backup_id, claim)
        with localfiles.staging(top, target) as staging:
            if salvages:
                lost = _fetch_salvaged(backup, saved, top, staging, progress)
            else:
                _fetch_whole(backup, saved, top, staging, progress)
            if not (staging.count or staging.skipped or lost):
                raise _not_found(backup, saved, top)
            staging.finish(overwrite=overwrite)
    missing = [loss.printable() for loss in (*lost, *staging.skipped)]
    data = {
        "backup": backup.manifest.id,
        "claim": saved.claim,
        "path": printable_path(str(place)),
        "entries": staging.count,
        "missing": msgspec.to_builtins(missing),
    }
    verdict = "written" if staging.count else "not written"
    print_outcome(output, data, f"{data['path']} {verdict} (entries: {staging.count}, missing: {len(missing)})")
    for loss in missing:
        print_line(f"error: {loss}", err=True)
    if missing:
        sys.exit(1)
