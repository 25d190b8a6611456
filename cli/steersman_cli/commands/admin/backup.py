"""`backup`: create, list, verify, restore and prune backups of the whole cluster."""

from __future__ import annotations

import asyncio
import math
import re
import shlex
import sys
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import click
import msgspec

from steersman.client import AsyncClient
from steersman.clock import SystemClock
from steersman.config import ConfigError
from steersman.errors import ApiError
from steersman_cli.commands.admin.backupfiles import fetch, files
from steersman_cli.commands.admin.backuprepository import (
    backup_argument,
    open_repository,
    read_repository,
    repository_options,
)
from steersman_cli.commands.admin.backupretention import retention_of, retention_options
from steersman_cli.commands.admin.backupschedule import schedule
from steersman_cli.framework.options import dry_run_flag
from steersman_cli.framework.output import (
    DATA_FORMATS,
    format_option,
    print_data,
    print_line,
    print_outcome,
    print_rows,
    print_warnings,
)
from steersman_cli.framework.progress import TransferProgress, on_interrupt
from steersman_cli.framework.session import Session
from steersman_cli.framework.units import duration_option
from steersman_common.backups.results import ACCEPT_LIVE_ADVICE
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.gate.pruning import DELETED_PERIOD_S
from steersman_common.text.shell import shell_command
from steersman_storage.backup.contents import catalog, listing, livecopies
from steersman_storage.backup.contents.holders import Storage
from steersman_storage.backup.contents.savedcopies import History
from steersman_storage.backup.pruning import clusters, pruning
from steersman_storage.backup.repository import room
from steersman_storage.backup.repository.restic import Restic
from steersman_storage.backup.restoring import closedcopies
from steersman_storage.backup.restoring import restore as restoring
from steersman_storage.backup.restoring.restoreplan import RestoreOptions
from steersman_storage.backup.saving.create import Creator
from steersman_storage.backup.saving.volumesaving import Mode
from steersman_storage.backup.verifying import ledger, verification
from steersman_storage.volumes.transfer import format_size

CLAIMS_TIMEOUT_S: Final = 15.0  # how long `prune` waits for the cluster
DNS_LABEL: Final = r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?"
CLAIM_NAME: Final = rf"({DNS_LABEL}/)?[a-z0-9]([-.a-z0-9]{{0,251}}[a-z0-9])?"


def _guarded(session: Session, restic: Restic) -> Restic:
    """Apply the floors that the cluster's nodes report, if there is a cluster that responds."""

    async def guard(client: AsyncClient) -> Restic:
        async with asyncio.timeout(CLAIMS_TIMEOUT_S):
            return await room.guarded(client, restic, uploads=False)

    try:
        return session.run(guard)
    except (ConfigError, ApiError, OSError):
        return restic


def _fail_with(problems: list[catalog.Omission], verb: str, advice: str | None = None) -> None:
    for problem in problems:
        print_line(f"error: {problem.what} {verb}: {problem.reason}", err=True)
    if advice:
        print_line(f"{advice}.", err=True)
    if problems:
        sys.exit(1)


def _check_new_name(into: str, *, of_claim: bool) -> None:
    """Refuse an invalid --into once, before each restored object is refused for it."""
    if not re.fullmatch(CLAIM_NAME if of_claim else DNS_LABEL, into):
        rule = "a claim's name has" if of_claim else "a namespace's name has at most 63"
        raise click.BadParameter(
            f'"{into}" is not a valid name: {rule} lower-case letters, digits and "-", and starts and ends with a letter '
            "or digit",
            param_hint="--into",
        )


def _configured_cluster(
    session: Session, progress: TransferProgress
) -> tuple[clusters.Cluster | None, dict[str, Storage] | None]:
    """Return the cluster if there is one that responds, and its storage under its UID. That is None if it is unknown."""
    cluster = None

    async def read(client: AsyncClient) -> dict[str, Storage]:
        nonlocal cluster
        async with asyncio.timeout(CLAIMS_TIMEOUT_S):
            uid = (await client.get("namespaces", "kube-system"))["metadata"]["uid"]
            cluster = clusters.Cluster(session.registry_config().name, uid)
            return {uid: await Storage.of_cluster(client)}

    try:
        storage = session.run(read)
    except ConfigError:
        return None, {}
    except (ApiError, OSError):
        progress.warn("the cluster's claims, volumes or trash cannot be read, so the last copy of all data is kept")
        return cluster, None
    return cluster, storage


def _warn_of_gaps(manifest: catalog.Manifest) -> None:
    print_warnings(f"{entry.what} is not in the backup: {entry.reason}" for entry in manifest.skipped)


def _live_copies(manifest: catalog.Manifest) -> int:
    return sum(bool(volume.live_reason) for volume in manifest.volumes)


def _manifest_data(manifest: catalog.Manifest) -> dict[str, Any]:
    return {**msgspec.to_builtins(manifest), "status": manifest.status, "consistent": not _live_copies(manifest)}


@click.group()
def backup() -> None:
    """Back up and restore the cluster's state, keys, images and volumes.

    Backups are encrypted and stored by restic, which must be installed on this machine.

    Without --repo and RESTIC_REPOSITORY, list, files, fetch, verify and restore (except with --overwrite) use the
    repository of the cluster's backup schedule. You still give the password and the storage's credentials.

    \b
    Examples:
      steer backup create --repo /mnt/backups --password-file ~/backup-password
    """


backup.add_command(fetch)
backup.add_command(files)
backup.add_command(schedule)


@backup.command()
@duration_option(
    "--max-freeze",
    default="5m",
    text="Longest time that a volume's writes may wait while it is copied; 0 for no limit.",
)
@click.option("--full", is_flag=True, help="Read all files, also those that have not changed since the last backup.")
@repository_options
@click.pass_obj
@on_interrupt(
    "An unfinished backup is not listed and cannot be restored. Earlier backups are unchanged, and no volume stays "
    "frozen. Run the command again to make a backup."
)
def create(session: Session, /, max_freeze: float, full: bool, output: str, **repository: Any) -> None:
    """Back up the whole cluster. The repository is created if it does not exist.

    Nodes send only the files that have changed, and those that were last read more than 30 days ago. A node
    without the disk space for a copy of them sends them in steps.

    Exit code 1: the backup failed, lacks a volume or image, or has a live copy that its claim does not accept.

    \b
    Examples:
      steer backup create --repo /mnt/backups --password-file ~/backup-password
      steer backup create --repo s3:https://s3.example.com/backups
    """
    if session.explicit_namespace:
        raise click.UsageError("a backup always covers the whole cluster: leave out --namespace")
    cluster = session.registry_config()
    mode = Mode.FULL if full else Mode.INCREMENTAL
    with open_repository(**repository) as (restic, progress), ClusterRegistry.of(cluster) as registry:
        manifest, added = session.run(
            lambda client: Creator(
                client, registry, restic, cluster.name, progress, math.ceil(max_freeze), mode=mode
            ).run()
        )
    _warn_of_gaps(manifest)
    contents = f"volumes: {len(manifest.volumes)}, images: {len(manifest.image_names)}, new data: {format_size(added)}"
    if live := _live_copies(manifest):
        contents += f", live copies: {live}"
    text = f"backup/{manifest.id} {'is partial' if manifest.is_partial else 'created'} ({contents})"
    print_outcome(output, {**_manifest_data(manifest), "addedBytes": added}, text)
    has_torn_copy = any(volume.may_be_torn for volume in manifest.volumes)
    _fail_with(livecopies.defects(manifest), "failed", ACCEPT_LIVE_ADVICE if has_torn_copy else None)


@backup.command("list")
@repository_options
@click.pass_obj
def list_(session: Session, /, output: str, **repository: Any) -> None:
    """List the backups in a repository, oldest first. With --repo, this needs no cluster.

    A backup is Partial if it lacks something, or if a claim that does not accept live copies was copied while pods could
    write to it.

    OLDEST-CHECK is when the least recently verified part of a backup's data was read back. Backups share data, and a
    schedule reads it in turns, so that time can be before the backup was made.

    \b
    Examples:
      steer backup list --repo /mnt/backups
    """
    with read_repository(session, **repository) as (restic, _):
        entries = History.read(restic).entries
        verified = ledger.verified_times(restic)
    backups = [(entry, verified.get(entry.summary.id)) for entry in entries]
    if output in DATA_FORMATS:
        print_data(output, {"backups": [listing.as_data(entry, time) for entry, time in backups]})
    elif entries:
        print_rows([listing.HEADER, *(listing.as_row(entry, time) for entry, time in backups)])
    else:
        click.echo("No backups found.", err=True)


@backup.command()
@backup_argument
@repository_options
@click.pass_obj
def verify(session: Session, /, backup_id: str, output: str, **repository: Any) -> None:
    """Read a whole backup and check its checksums. With --repo, this needs no cluster. BACKUP defaults to the latest.

    The result is recorded in the repository: `list` shows when a backup was verified, and lists a damaged one as Damaged
    until it passes again. That includes the other backups that need the same damaged layer.

    Exit code 1: the backup is damaged or partial, the repository is damaged, or something could not be read.

    \b
    Examples:
      steer backup verify
    """
    with read_repository(session, **repository) as (restic, progress):
        started = SystemClock().now()
        result = verification.verify(restic, backup_id, progress)
        if not result.damaged and not result.unread:
            ledger.record_verified(restic, result.backup_id, started)
    manifest = result.manifest
    data: dict[str, Any] = {"id": result.backup_id}
    text = f"backup/{result.backup_id} {_verdict(result)}"
    if manifest is not None:
        _warn_of_gaps(manifest)
        data = _manifest_data(manifest)
        if live := _live_copies(manifest):
            text += f" (live copies: {live})"
    if result.damaged:
        data["status"] = catalog.DAMAGED
    data["damaged"] = msgspec.to_builtins([*result.repository, *result.damaged])
    data["unread"] = msgspec.to_builtins(result.unread)
    print_outcome(output, data, text)
    print_warnings(filter(None, [verification.repair_advice(result)]))
    _fail_with(result.problems, "failed the check")
    _fail_with(livecopies.defects(manifest) if manifest else [], "failed when the backup was made")


def _verdict(result: verification.Verification) -> str:
    if result.damaged or result.manifest is None:
        return "is damaged"
    if result.unread:
        return "could not be read"
    if result.repository:
        return "is readable, but the repository failed its check"
    return "is partial" if result.manifest.is_partial else "verified"


@backup.command()
@backup_argument
@click.option("--claim", default="", metavar="[NAMESPACE/]NAME", help="Restore the data of one claim.")
@click.option("--all", "everything", is_flag=True, help="Restore all images and volume data that the cluster lacks.")
@click.option(
    "--control-plane",
    type=click.Path(path_type=Path, file_okay=False),
    metavar="DIR",
    help="Write the state and the keys to DIR, to start a control plane from. With --repo, this needs no cluster.",
)
@click.option("--into", default="", metavar="NAME", help="Restore the claim or namespace under another name.")
@click.option(
    "--to", "target", default="", metavar="NODE", help="Node for the data.  [default: each volume's own node]"
)
@click.option(
    "--overwrite", is_flag=True, help="Replace the volumes' data, which goes to the trash. Their pods must be stopped."
)
@click.option("--keep-changes", is_flag=True, help="Accept volumes whose files have changed since the backup.")
@click.option(
    "--salvage", is_flag=True, help="From a damaged backup, restore the files that are intact, and name the others."
)
@repository_options
@click.pass_obj
@on_interrupt(
    "The restore is incomplete. Each volume was restored completely or not at all. Run the command again to continue."
)
def restore(
    session: Session,
    /,
    backup_id: str,
    claim: str,
    everything: bool,
    control_plane: Path | None,
    into: str,
    target: str,
    overwrite: bool,
    keep_changes: bool,
    salvage: bool,
    output: str,
    **repository: Any,
) -> None:
    """Restore a claim, a namespace or the whole cluster. BACKUP defaults to the latest.

    --namespace NAME (or -n) restores that namespace: its objects, its claims with their data, and the images that it
    uses. Together with --claim, it only names the claim's namespace.

    Objects that exist are never changed, and existing data is replaced only with --overwrite. Without BACKUP, what the
    latest backup lacks comes from older backups. So does a claim that has a live copy there, and a consistent copy in an
    older one, unless its volume is shared or it accepts live copies. Warnings name the copies.

    No pod starts on a claim that gets a live copy until you release the claim, unless it accepts live copies.

    The copy of a namespace that --into makes cannot connect to anything outside itself until `steer backup open`. It gets
    its own hosts and addresses, and its Jobs and CronJobs are suspended. A namespace with other workloads is refused.

    With --salvage, no pod starts on a claim that lacks files until you accept the loss. A new claim that --claim and
    --into make can be used at once. --salvage never replaces a claim's data.

    Exit code 1: something could not be restored, a file is lost, or a claim is held or has other files than the backup.

    \b
    Examples:
      steer backup restore --claim shop/data-db-0
      steer backup restore --namespace shop --into shop-copy
      steer backup restore --claim shop/uploads --into rescued --salvage
      # The whole cluster in a lab or with Ansible. On other machines, use `steer cluster restore`.
      steer backup restore --control-plane restored
      steer backup restore --all
    """
    if [bool(claim or session.explicit_namespace), everything, control_plane is not None].count(True) != 1:
        raise click.UsageError("say what to restore with one of --claim, --namespace, --all and --control-plane")
    if into and (everything or control_plane):
        raise click.UsageError("--into needs --claim or --namespace")
    if into:
        _check_new_name(into, of_claim=bool(claim))
    if overwrite and keep_changes:
        raise click.UsageError("--overwrite and --keep-changes cannot be used together")
    if overwrite and salvage:
        raise click.UsageError("--salvage never replaces data: leave out --overwrite, and name a new claim with --into")
    if control_plane and (target or overwrite or salvage):
        raise click.UsageError("--to, --overwrite and --salvage do not apply to --control-plane")
    opening = open_repository(**repository) if overwrite else read_repository(session, **repository)
    with opening as (restic, progress):
        opened = catalog.open_backup(restic, backup_id)
        manifest = opened.manifest
        progress.begin(f"backup {manifest.id} of cluster {manifest.cluster}, made at {manifest.time}")
        if not claim:
            for entry in livecopies.defects(manifest):
                progress.warn(f"the backup is partial: {entry.what} failed: {entry.reason}")

        async def into_cluster(client: AsyncClient) -> restoring.Outcome:
            with ClusterRegistry.of(session.registry_config()) as registry:
                options = RestoreOptions(target or None, overwrite, keep_changes, salvage)
                restorer = restoring.Restorer(client, registry, opened, progress, options)
                if claim:
                    namespace, _, name = claim.rpartition("/")
                    return await restorer.claim(namespace or session.namespace, name, into)
                return await (restorer.everything() if everything else restorer.namespace(session.namespace, into))

        outcome = restoring.control_plane(opened, control_plane) if control_plane else session.run(into_cluster)
    if output in DATA_FORMATS:
        print_data(output, msgspec.to_builtins(outcome))
    else:
        for line in (
            *(f"{item} restored" for item in outcome.restored),
            *(f"{item} unchanged" for item in outcome.unchanged),
        ):
            print_line(line)
        if control_plane:
            needs_older = manifest.failed or _live_copies(manifest)
            click.echo(
                "Next steps:\n"
                "1. Start a control plane from these files. For machines, see docs/operating/recover-control-plane.md.\n"
                "   For a lab, add the old lab's --name, --control and --nodes to this command:\n"
                f"     steer lab up --restore {shlex.quote(str(control_plane))}\n"
                "2. Delete the nodes that will not come back: steer delete node NAME\n"
                f"3. Restore the images and volumes: "
                f"{shell_command('steer backup restore {} --all', backup_id if needs_older else manifest.id)}\n"
                f"4. Delete {control_plane}, because it holds the cluster's private keys.",
                err=True,
            )
    if outcome.closed:
        print_line(closedcopies.closed_message(outcome.closed), err=True)
    for lost in outcome.lost:
        for loss in lost.files:
            print_line(f"error: {lost.what}: {loss}", err=True)
        print_line(f"error: {lost.what} lacks the files above. {lost.advice}".rstrip(), err=True)
    for held in outcome.held:
        print_line(f"error: no pod starts on {held.what}: {held.reason}", err=True)
    _fail_with(outcome.failed, "could not be restored")
    if outcome.lost or outcome.held:
        sys.exit(1)


@backup.command("open")
@click.argument("copy", metavar="NAMESPACE")
@format_option
@click.pass_obj
def open_(session: Session, /, copy: str, output: str) -> None:
    """Let the copy of a namespace connect to the outside, as its original may.

    `steer backup restore --into` makes a copy without egress. This command removes that restriction, and gives the
    restored NetworkPolicies their egress rules back. The pods have the original's credentials, and may repeat its work.

    \b
    Examples:
      steer backup open shop-copy
    """
    was_closed = session.run(lambda client: closedcopies.open_copy(client, copy))
    text = f"namespace/{copy} {'opened' if was_closed else 'is not a closed copy'}"
    print_outcome(output, {"namespace": copy, "opened": was_closed}, text)


@backup.command()
@retention_options
@duration_option(
    "--keep-deleted",
    default=f"{DELETED_PERIOD_S // 3600}h",
    text="How much longer to keep an old backup that has the last copy of deleted or replaced data.",
)
@click.option(
    clusters.FLAG,
    "named_clusters",
    multiple=True,
    metavar="NAME[/UID]",
    help="Prune this cluster's backups instead of those of the configured cluster; repeatable.",
)
@dry_run_flag("Only print the backups that would be deleted.")
@repository_options
@click.pass_obj
@on_interrupt("Every backup that is still listed can be restored. Run the command again to continue.")
def prune(
    session: Session,
    /,
    keep: int | None,
    keep_daily: int | None,
    keep_weekly: int | None,
    keep_monthly: int | None,
    keep_deleted: float,
    named_clusters: tuple[str, ...],
    dry_run: bool,
    output: str,
    **repository: Any,
) -> None:
    """Delete old backups and free their space. This needs no cluster.

    Only the configured cluster's backups are deleted: those with its name and its UID. If no cluster responds, the
    repository must have the backups of only one, or you must give --of-cluster.

    A backup stays if --keep, --keep-daily, --keep-weekly or --keep-monthly keeps it. As in restic, only days, weeks and
    months that have a backup count, in the time zone in which it was made.

    The newest copy and the newest consistent copy of a claim's data are kept while a volume or the trash has that data,
    even on a dead node. After that, they are kept for --keep-deleted. So is a copy from which no later intact copy
    descends.

    Exit code 1: pruning failed, or the repository has only backups of other clusters.

    \b
    Examples:
      steer backup prune --keep 14
      steer backup prune --keep-daily 7 --keep-weekly 4 --keep-monthly 12 --dry-run
    """
    retention = retention_of(keep, keep_daily, keep_weekly, keep_monthly)
    notes: list[str] = []
    with open_repository(**repository) as (unguarded, progress):
        restic = replace(_guarded(session, unguarded), inform=notes.append)
        progress.begin(f"pruning {restic.display_name}")
        own, current = _configured_cluster(session, progress)
        deleted = pruning.prune(
            restic,
            retention,
            SystemClock().now(),
            dry_run=dry_run,
            current=current,
            deleted_period_s=keep_deleted,
            wanted=clusters.Wanted(own, named_clusters),
        )
    for note in notes:
        print_line(note, err=True)
    if output in DATA_FORMATS:
        print_data(output, {"deleted": deleted, "dryRun": dry_run})
        return
    for backup_id in deleted:
        print_line(f"backup/{backup_id} deleted{' (dry run)' if dry_run else ''}")
    if not deleted:
        click.echo("No backups to delete.", err=True)
