"""`cluster snapshot save|verify|restore` and `cluster recover`: back up, verify and restore the cluster's state.

Snapshots are saved over the network. Restoring and recovering change the data directories of stopped members, which
is possible only on their hosts. The commands here check what they can remotely, and print what to run where.
`recover --apply` is carried out by the installer.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from importlib.metadata import entry_points
from pathlib import Path
from typing import Any

import click

from steersman import config as configuration
from steersman import snapshots
from steersman.client import AsyncClient
from steersman.clock import SystemEntropy
from steersman.errors import ApiError
from steersman.transport import GrpcTransport, credentials
from steersman.v1 import cluster_pb2 as pb
from steersman_cli.framework.confirmation import yes_option
from steersman_cli.framework.output import DATA_FORMATS, format_option, print_data, print_line, print_rows
from steersman_cli.framework.session import Session
from steersman_cli.framework.units import duration_option
from steersman_common.backups.snapshotfloor import within_floor
from steersman_common.text.shell import shell_command
from steersman_storage.backup.repository.room import floor_for

STATUS_TIMEOUT_S = 3.0  # per member, because a lost member never answers


@click.group()
def snapshot() -> None:
    """Save, verify and restore snapshots of the cluster's state.

    \b
    Examples:
      steer cluster snapshot save backup.snap
      steer cluster snapshot verify backup.snap
    """


@snapshot.command()
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False))
@format_option
@click.pass_obj
def save(session: Session, file: Path, output: str) -> None:
    """Save a snapshot of the cluster's state to a new file.

    The snapshot contains every write that has been acknowledged. It does not contain the data in volumes.

    \b
    Examples:
      steer cluster snapshot save backup.snap
    """
    from rich.console import Console  # noqa: PLC0415 - the light installation lacks it
    from rich.progress import BarColumn, DownloadColumn, Progress, TextColumn, TransferSpeedColumn  # noqa: PLC0415

    async def work(client: AsyncClient) -> pb.SnapshotHeader:
        floor = await floor_for(client, file.parent)
        columns = (TextColumn("{task.description}"), BarColumn(), DownloadColumn(), TransferSpeedColumn())
        with Progress(*columns, console=Console(stderr=True), transient=True) as progress:
            task = progress.add_task("saving", total=None)
            parts = within_floor(client.snapshot_parts(), file, floor)
            return await snapshots.save(parts, file, lambda done: progress.update(task, completed=done))

    try:
        header = session.run(work)
    except snapshots.SnapshotFileError as error:
        raise click.ClickException(str(error)) from None
    if output in DATA_FORMATS:
        print_data(
            output,
            {
                "file": str(file),
                "revision": header.revision,
                "keys": header.keys,
                "bytes": file.stat().st_size,
                "clusterID": header.cluster_id,
                "member": header.member,
                "taken": header.taken,
            },
        )
        return
    print_line(f"snapshot/{file} saved")
    click.echo(
        f"revision {header.revision}, {header.keys} keys, {file.stat().st_size} bytes, from member "
        f"{header.member} of cluster {header.cluster_id}. Check it with "
        f"`{shell_command('steer cluster snapshot verify {}', file)}`",
        err=True,
    )


@snapshot.command()
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False, exists=True))
@format_option
def verify(file: Path, output: str) -> None:
    """Verify the checksums and counts of a snapshot file.

    \b
    Examples:
      steer cluster snapshot verify backup.snap
    """
    report = _verified(file)
    header = report.header
    document: dict[str, Any] = {
        "file": str(file),
        "format": header.format,
        "revision": header.revision,
        "historySince": header.compacted + 1,
        "keys": report.keys,
        "encrypted": report.sealed,
        "records": report.records,
        "chunks": report.chunks,
        "bytes": report.bytes,
        "sha256": report.sha256,
        "clusterID": header.cluster_id,
        "member": header.member,
        "raftIndex": header.raft_index,
        "raftTerm": header.raft_term,
        "taken": header.taken,
        "version": header.version,
    }
    if output in DATA_FORMATS:
        print_data(output, document)
        return
    print_rows([[name, str(value)] for name, value in document.items()])
    click.echo(f"\n{file} is valid")


def _verified(file: Path) -> snapshots.Report:
    try:
        return snapshots.verify(file)
    except snapshots.SnapshotFileError as error:
        raise click.ClickException(str(error)) from None


@snapshot.command()
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False, exists=True))
@click.option(
    "--initial-cluster", required=True, metavar="NAME=HOST:PORT,…", help="Raft addresses of the new cluster's members."
)
@click.option("--data-dir", required=True, help="Data directory on each member's host. It must have no Raft log.")
@format_option
def restore(file: Path, initial_cluster: str, data_dir: str, output: str) -> None:
    """Verify a snapshot and print the commands that restore it on each member's host.

    \b
    Examples:
      steer cluster snapshot restore backup.snap --initial-cluster control-1=10.0.0.1:7444 --data-dir /var/lib/steersman
    """
    report = _verified(file)
    names = [part.partition("=")[0].strip() for part in initial_cluster.split(",") if part.strip()]
    if not names or any("=" not in part for part in initial_cluster.split(",")):
        raise click.UsageError("--initial-cluster must have the form NAME=HOST:PORT,…")
    token = SystemEntropy().token(12)
    commands = {
        name: f"steer-control snapshot restore {file.name} --data-dir {data_dir} --name {name} "
        f"--initial-cluster {initial_cluster} --cluster-token {token}"
        for name in names
    }
    if output in DATA_FORMATS:
        header = report.header
        print_data(
            output,
            {"file": str(file), "revision": header.revision, "keys": report.keys, "encrypted": report.sealed}
            | {"run": commands},
        )
        return
    click.echo(
        f"# {file} is valid: revision {report.header.revision}, {report.keys} keys. Stop every member, copy "
        "the file to each host, and run there:"
    )
    for command in commands.values():
        click.echo(command)
    click.echo(f"# then start all members with --data-dir {data_dir} --initial-cluster {initial_cluster}")
    if report.sealed:
        click.echo(
            f"# {report.sealed} values are encrypted: each --pki-dir needs the encryption-keys.json that was in "
            "use when the snapshot was taken"
        )


@click.command()
@click.option("--apply", is_flag=True, help="Recover from the member on this machine. Needs root.")
@yes_option("Do not ask whether the lost members are switched off.")
@duration_option("--timeout", default="5m", text="How long --apply waits for the member.")
@format_option
@click.pass_obj
def recover(session: Session, apply: bool, yes: bool, timeout: float, output: str) -> None:
    """Recover from a loss of quorum.

    Without --apply, this asks every member for its state, and changes nothing.

    With --apply, the member on this machine becomes the cluster's only member. That is refused while the cluster has
    quorum, or if another survivor has a more recent log. On the other old control hosts, the same command then joins
    the recovered cluster. The old logs are kept, and containers keep running.

    \b
    Examples:
      steer cluster recover
      steer cluster recover --apply
    """
    if apply:
        for point in entry_points(group="steersman.installer", name="recover"):
            point.load()(yes=yes, timeout_s=timeout, output=output)
            return
        raise click.ClickException("this needs the full installation: run this command on a surviving control host")
    if yes or click.get_current_context().get_parameter_source("timeout") is not click.core.ParameterSource.DEFAULT:
        raise click.UsageError("--yes and --timeout need --apply")
    cluster = configuration.load(session.config, session.cluster)
    answers = asyncio.run(_status_of_each_member(cluster))
    if output in DATA_FORMATS:
        print_data(output, _recovery_document(answers))
        return
    rows = [["MEMBER", "ADDRESS", "TERM", "LAST ENTRY", "REVISION", "LEADER"]]
    rows += [
        [a.answering_member, address, str(a.term), str(_last_log_index(a)), str(a.revision), a.leader or "none"]
        for address, a in answers.items()
        if isinstance(a, pb.ClusterStatus)
    ]
    rows += [["?", address, "-", "-", "-", a.message] for address, a in answers.items() if isinstance(a, ApiError)]
    print_rows(rows)
    statuses = [a for a in answers.values() if isinstance(a, pb.ClusterStatus)]
    click.echo("")
    if len({a.cluster_id for a in statuses} - {""}) > 1:
        newest = max(statuses, key=lambda a: a.revision)
        outdated = ", ".join(a.answering_member for a in statuses if a.cluster_id != newest.cluster_id)
        raise click.ClickException(
            f"these members belong to different clusters. To continue with that of {newest.answering_member}, run `"
            f"steer cluster recover --apply` on {outdated}"
        )
    if leader := next((a.leader for a in statuses if a.leader), ""):
        click.echo(f"{leader} is the leader: no recovery is needed")
        return
    if not statuses:
        click.echo(
            "No member responds. If their disks are intact, start them. If a majority is permanently lost, "
            "follow these steps."
        )
        name, address = "NAME", "HOST:PORT"
    else:
        best = most_recent(statuses)
        name = best.answering_member
        address = next((m.raft_address for m in best.members if m.name == name), "HOST:PORT")
        voters = [m for m in best.members if m.role != pb.Member.LEARNER]
        click.echo(
            f"No leader: {len(statuses)} of {len(voters)} voters respond, and quorum is {len(voters) // 2 + 1}. "
            "If you can, repair and start the other members: that loses no data. If they are permanently lost, "
            f"follow these steps. Of the members that respond, {name} appears to have the most recent log."
        )
    click.echo(
        f"\nSwitch the lost members off. Then run this on {f'the host of {name}' if statuses else 'a surviving control host'}, "
        "and afterwards on the other survivors:\n"
        "     steer cluster recover --apply\n"
        "\nFor members that were started by hand:\n"
        "1. Stop every remaining member, and make sure that the lost members stay off.\n"
        "2. Compare the data directories of the remaining members (copy them to one host, or check each in place):\n"
        "     steer-control recover --data-dir DIR [--data-dir DIR2 …]\n"
        "   This changes nothing. It picks the most recent log, and reports what may be lost.\n"
        "3. On that member's host, turn it into a single-member cluster with a new cluster ID:\n"
        f"     steer-control recover --data-dir DIR --name {name} --raft-address {address} --apply\n"
        f"4. Start {name} with its previous flags. Then add the other members again, each with an empty data directory:\n"
        "     steer cluster add OTHER HOST:PORT, start it with --join, steer cluster promote OTHER"
    )


def _recovery_document(answers: Mapping[str, pb.ClusterStatus | ApiError]) -> dict[str, Any]:
    """The result for `-o json`. `mostAdvanced` is empty if there is a leader or no member responds."""
    statuses = [a for a in answers.values() if isinstance(a, pb.ClusterStatus)]
    leader = next((a.leader for a in statuses if a.leader), "")
    best = most_recent(statuses) if statuses and not leader else None
    return {
        "leader": leader,
        "mostAdvanced": best.answering_member if best else "",
        "answers": [
            {
                "address": address,
                "member": a.answering_member,
                "term": a.term,
                "lastEntry": _last_log_index(a),
                "revision": a.revision,
                "leader": a.leader,
                "problem": "",
            }
            if isinstance(a, pb.ClusterStatus)
            else {"address": address, "problem": a.message}
            for address, a in answers.items()
        ],
    }


async def _status_of_each_member(cluster: configuration.ClusterConfig) -> dict[str, pb.ClusterStatus | ApiError]:
    tls = credentials(cluster.ca, cluster.certificate, cluster.key)

    async def ask(address: str) -> pb.ClusterStatus | ApiError:
        async with AsyncClient(GrpcTransport([address], tls, login=cluster.login)) as client:
            try:
                return await client.cluster_status(timeout=STATUS_TIMEOUT_S)
            except ApiError as error:
                return error

    return dict(zip(cluster.members, await asyncio.gather(*map(ask, cluster.members)), strict=True))


def most_recent(answers: Sequence[pb.ClusterStatus]) -> pb.ClusterStatus:
    """The first of the members whose log would win an election."""
    return max(answers, key=lambda a: (a.last_log_term, _last_log_index(a)))


def _last_log_index(answer: pb.ClusterStatus) -> int:
    """The last entry on the answering member's disk."""
    return next((int(m.match_index) for m in answer.members if m.name == answer.answering_member), 0)
