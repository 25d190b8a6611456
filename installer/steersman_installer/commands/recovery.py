"""`steer cluster reconnect`, `steer cluster restore` and `steer cluster recover --apply`.

The installer is imported only when a command runs, because `steer cluster --help` loads this module on any system.
"""

# ruff: noqa: PLC0415

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import click

from steersman_cli.commands.admin.backuprepository import open_repository, repository_options
from steersman_cli.framework.confirmation import confirm, yes_option
from steersman_cli.framework.output import format_option
from steersman_cli.framework.progress import on_interrupt
from steersman_common.network.ipfamilies import canonical
from steersman_installer.commands import cluster as cli
from steersman_installer.options import CLUSTER_OPTIONS, HOST_OPTIONS, host_options, timeout_option
from steersman_storage.backup.contents.catalog import LATEST


@contextmanager
def _recovery_errors() -> Iterator[None]:
    from steersman.snapshots import SnapshotFileError
    from steersman_control.ca.certificates import CertificateError
    from steersman_control.store.interface import StoreError
    from steersman_control.store.recovery import RecoveryError

    try:
        yield
    except (CertificateError, OSError, RecoveryError, SnapshotFileError, StoreError) as error:
        raise click.ClickException(f"{error}. Fix that, and repeat this command") from None


@contextmanager
def _users_backup_settings() -> Iterator[str]:
    """Give restic the user's variables that sudo has removed, and yield their default repository."""
    from steersman_cli.machine import invoker

    os.environ.update(invoker.current().select(*invoker.BACKUP_VARIABLES, *invoker.PROXY_VARIABLES))
    yield os.environ.get("RESTIC_REPOSITORY", "")


@on_interrupt(cli.REPEAT)
def recover(*, yes: bool, timeout_s: float, output: str) -> None:
    """Carry out `steer cluster recover --apply`."""
    with cli.this_host(timeout_s) as host, _recovery_errors():
        from steersman_installer import quorum

        result = quorum.recover(host, lambda question: confirm(question, yes=yes), timeout_s)
    lines = [f"The cluster is recovered. Its members: {', '.join(result['members'])}."]
    lines += [f"An old log is kept in {path}." for path in result["keptLogs"]]
    if former := ", ".join(result["formerMembers"]):
        lines += [
            f"\nNo longer members: {former}. For each of them:",
            "  If the host still has its data, run `steer cluster recover --apply` there.",
            "  If it is gone, run `steer delete node NAME`. `steer token create --control` lets a new host join.",
        ]
    cli.print_result(host, result, output, "\n".join(lines))


@click.command()
@click.argument("control_hosts", metavar="[CONTROL_ADDRESS]...", nargs=-1)
@click.option("--address", default="", help="Move this host to another of its IP addresses.")
@timeout_option
@format_option
@on_interrupt(cli.REPEAT)
def reconnect(control_hosts: tuple[str, ...], address: str, timeout: float, output: str) -> None:
    """Reconnect this machine to its cluster after IP addresses have changed.

    Hosts follow new addresses automatically while at least one control host keeps its address. Otherwise, run this
    with the current addresses of all control hosts: first on one of them, and then on every other node. It also
    updates your configuration of steer and kubectl on a control host. Containers keep running, and no data is changed.
    It needs root, but no token.

    --address moves this host to another of its addresses, even if other hosts cannot reach that one yet.

    \b
    Examples:
      steer cluster reconnect 10.0.0.61
      steer cluster reconnect --address 10.0.0.62
    """
    if address and not canonical(address):
        raise click.UsageError(f"--address {address!r} is not an IP address")
    if invalid := [text for text in control_hosts if not canonical(text)]:
        raise click.UsageError(f"{invalid[0]!r} is not an IP address: give each control host's address without a port")
    with cli.this_host(timeout) as host, _recovery_errors():
        from steersman_installer import reconnect as steps

        result = steps.reconnect(host, list(map(canonical, control_hosts)), address, timeout)
    cli.print_result(host, result, output, f"{result['name']} is connected to its cluster, at {result['address']}.")


@click.command()
@click.argument("backup_id", metavar="[BACKUP]", default=LATEST)
@repository_options
@click.option(
    "--delete-missing-nodes",
    is_flag=True,
    help="Delete the nodes that do not respond, and restore their volumes on the others. Those machines must be off.",
)
@yes_option("Do not ask whether the old members are switched off.")
@host_options(*CLUSTER_OPTIONS, *HOST_OPTIONS)
@on_interrupt(cli.REPEAT)
def restore(
    backup_id: str,
    repo: str,
    password_file: Path | None,
    restic_flags: tuple[str, ...],
    delete_missing_nodes: bool,
    yes: bool,
    output: str,
    **given: Any,
) -> None:
    """Restore a whole cluster from a backup, with this machine as its first control host.

    This installs the control plane with the saved state, keys and options, and restores the images and the volumes.
    BACKUP defaults to the latest. It is refused if an old member responds, or if this machine has a cluster's data.
    Volumes that still have their data are left unchanged. It needs root, systemd and restic.

    Exit code 1: something was not restored, such as the volumes of nodes that have not joined yet. Repeat the command
    to continue.

    \b
    Examples:
      steer cluster restore --repo /mnt/backups --password-file ~/backup-password
      # All other machines are lost, too
      steer cluster restore --repo /mnt/backups --password-file ~/backup-password --delete-missing-nodes
    """
    with (
        cli.this_host(given["timeout"]) as host,
        _recovery_errors(),
        _users_backup_settings() as default_repo,
        open_repository(repo or default_repo, password_file, restic_flags) as (restic, progress),
    ):
        from steersman_installer import restore as steps

        def confirm_paused(question: str) -> None:
            with progress.paused():
                confirm(question, yes=yes)

        host.progress = progress.begin
        options = cli.setup_options(given)
        result = steps.restore(
            host, options, restic, backup_id, progress, confirm_paused, delete_missing_nodes=delete_missing_nodes
        )
    lines = [f"{what} {state}" for state in ("restored", "unchanged") for what in result[state]]
    lines += [cli.join_instructions(result), ""]
    if missing := ", ".join(result["missingNodes"]):
        lines.append(f"Nodes that have not connected: {missing}. Run the join command on those that have survived.")
    lines.append(
        "If the cluster had a backup schedule, it is suspended: set it again with `steer backup schedule set`."
    )
    cli.print_result(host, result, output, "\n".join(lines))
    for held in result["held"]:
        click.echo(f"error: no pod starts on {held['what']}: {held['reason']}", err=True)
    if result["failed"]:
        failures = "".join(f"\n  {failure['what']}: {failure['reason']}" for failure in result["failed"])
        advice = "Join the missing nodes under their old names, or add --delete-missing-nodes. " if missing else ""
        raise click.ClickException(
            f"the control plane runs, but the restore is incomplete:{failures}\n{advice}{cli.REPEAT}"
        )
    if result["held"]:
        raise click.ClickException("the cluster is restored, but the claims above are held")
