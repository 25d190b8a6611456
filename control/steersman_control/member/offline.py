"""`steer-control snapshot restore` and `steer-control recover`, which work on the data directories of stopped members."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import NoReturn

import click

from steersman import snapshots
from steersman.clock import SystemEntropy
from steersman_control.config.member import ConfigError, check_address, check_name, parse_cluster
from steersman_control.store import recovery
from steersman_control.store.interface import StoreError
from steersman_control.store.recovery import RecoveryError


def fail(error: Exception | str, code: int = 1) -> NoReturn:
    """Print an error of `steer-control`, and exit."""
    click.echo(f"steer-control: {error}", err=True)
    sys.exit(code)


@click.group()
def snapshot() -> None:
    """Restore a cluster from a snapshot file.

    \b
    Examples:
      steer-control snapshot restore backup.snap --data-dir data --name control-1 \\
        --initial-cluster control-1=10.0.0.11:7444
    """


@snapshot.command("restore")
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False, exists=True))
@click.option(
    "--data-dir",
    required=True,
    type=click.Path(path_type=Path),
    help="Data directory to restore into. It must not contain a Raft log.",
)
@click.option("--name", required=True, help="Name of this member. It must match its entry in --initial-cluster.")
@click.option(
    "--initial-cluster",
    required=True,
    metavar="NAME=HOST:PORT,…",
    help="Names and Raft addresses of all members of the new cluster.",
)
@click.option(
    "--cluster-token",
    default="",
    help="Token that identifies the new cluster. Use the same value on all members and a new value for each "
    "restore. `steer cluster snapshot restore` generates a token.",
)
def restore(file: Path, data_dir: Path, name: str, initial_cluster: str, cluster_token: str) -> None:
    """Create a new cluster from the snapshot in FILE.

    Run this command for each member of the new cluster, with the same file, while the member is stopped.

    \b
    Examples:
      # Restore a cluster with one member
      steer-control snapshot restore backup.snap --data-dir data --name control-1 \\
        --initial-cluster control-1=10.0.0.11:7444
    """
    try:
        members = parse_cluster(initial_cluster)
        for member, address in members.items():
            check_name("--initial-cluster", member)
            check_address(f"--initial-cluster {member}", address)
        if name not in members:
            raise ConfigError(
                f"--initial-cluster lists {', '.join(members) or 'no members'}, but not this member (--name {name})"
            )
        if len(members) > 1 and not cluster_token:
            raise ConfigError(
                "--cluster-token is required with more than one member, and must be the same on all of them: `steer "
                "cluster snapshot restore` generates a token"
            )
        report = snapshots.verify(file)
        token = cluster_token or SystemEntropy().token(12)
        cluster_id = recovery.new_cluster_id(token, members.items(), report.sha256)
        data_dir.mkdir(parents=True, exist_ok=True, mode=0o700)
        recovery.restore(data_dir, members, cluster_id, report.header.cluster_id, snapshots.read(file)[1])
    except (ConfigError, snapshots.SnapshotFileError, RecoveryError, StoreError, OSError) as error:
        fail(error)
    click.echo(
        f"member/{name} of the new cluster {cluster_id} restored from revision {report.header.revision} of cluster "
        f"{report.header.cluster_id}: {report.keys} keys"
    )


@click.command()
@click.option(
    "--data-dir",
    "data_dirs",
    required=True,
    multiple=True,
    type=click.Path(path_type=Path, file_okay=False, exists=True),
    help="Data directory of a surviving member. Repeatable, to compare the logs of several members.",
)
@click.option("--name", default="", help="Name of the new cluster's only member. Required with --apply.")
@click.option(
    "--raft-address", default="", metavar="HOST:PORT", help="Raft address of that member. Required with --apply."
)
@click.option("--apply", is_flag=True, help="Perform the recovery. Without this flag, nothing is changed.")
def recover(data_dirs: tuple[Path, ...], name: str, raft_address: str, apply: bool) -> None:
    """Recover a cluster that has permanently lost quorum.

    Use this command only if the lost members will never return. It reports which writes can be recovered. With --apply,
    it creates a new cluster with one member from the most advanced log, and keeps a copy of the old log. It does not
    ask the other members. On an installed control host, use `steer cluster recover --apply`, which does.

    \b
    Examples:
      # Compare the logs of two surviving members
      steer-control recover --data-dir data-1 --data-dir data-2
      # Recover from one of them
      steer-control recover --data-dir data-1 --name control-1 --raft-address 10.0.0.11:7444 --apply
    """
    try:
        if apply:
            for data_dir in data_dirs:
                recovery.finish_replacement(data_dir)
        survivors = [recovery.inspect(data_dir) for data_dir in {path.resolve(): path for path in data_dirs}.values()]
        chosen = recovery.most_advanced(survivors)
        for survivor in survivors:
            mark = "→" if survivor is chosen else " "
            click.echo(
                f"{mark} {survivor.data_dir}: cluster {survivor.membership.cluster_id}, term {survivor.term}, last entry "
                f"{survivor.last_index} of term "
                f"{survivor.last_term}, known committed {survivor.commit}, revision {survivor.revision}, {survivor.keys} keys"
            )
        for line in recovery.assess(chosen, len(survivors)):
            click.echo(line)
        if not apply:
            click.echo(
                "Nothing was changed. To recover, run this command again with only the --data-dir marked →, and with "
                "--name, --raft-address and --apply."
            )
            return
        check_name("--name", name)
        check_address("--raft-address", raft_address)
        cluster_id = SystemEntropy().token(16)
        old_log = recovery.recover(chosen, name, raft_address, cluster_id)
    except (ConfigError, RecoveryError, StoreError, OSError) as error:
        fail(error)
    click.echo(
        f"member/{name} is now the only member of the new cluster {cluster_id}, in {chosen.data_dir}. The old log was "
        f"moved to {old_log}. Start the member, then add the other members with `steer cluster add`, each with an empty "
        "data directory."
    )
