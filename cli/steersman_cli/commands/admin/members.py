"""`cluster members|add|promote|remove|transfer-leader`: the members of the control plane."""

from __future__ import annotations

import asyncio
from typing import Any, Final

import click

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.v1 import cluster_pb2 as pb
from steersman_cli.framework.output import (
    DATA_FORMATS,
    format_option,
    print_data,
    print_line,
    print_outcome,
    print_rows,
)
from steersman_cli.framework.session import Session
from steersman_cli.framework.units import duration_option
from steersman_common.text.shell import shell_command

POLL_S: Final = 0.5  # how often a member that is catching up is checked


@click.command()
@format_option
@click.pass_obj
def members(session: Session, output: str) -> None:
    """List the control plane's members, with their health and replication lag.

    \b
    Examples:
      steer cluster members
    """
    answer = session.run(lambda client: client.members(timeout=session.timeout))
    if output in DATA_FORMATS:
        print_data(output, _document(answer))
        return
    rows = [["NAME", "ROLE", "RAFT", "GRPC", "BEHIND", "REACHABLE", "PROBLEM"]]
    for member in answer.members:
        role = pb.Member.Role.Name(member.role).lower()
        reachable = str(member.reachable).lower()
        behind = str(lag(answer, member)) if member.match_index else "-"
        rows.append(
            [member.name, role, member.raft_address, member.grpc_address, behind, reachable, member.problem or "-"]
        )
    print_rows(rows)
    if answer.etcd:
        click.echo("")
        print_rows(_etcd_rows(answer))
    click.echo(f"\n{fault_tolerance(answer)}")


def _etcd_rows(answer: pb.MembersResponse) -> list[list[str]]:
    rows = [["ETCD", "ROLE", "ADDRESS", "VERSION", "FILE", "IN USE", "REACHABLE", "PROBLEM"]]
    for server in answer.etcd:
        role = "leader" if server.leader else "learner" if server.learner else "follower"
        sizes = [f"{size / (1 << 20):.1f}Mi" for size in (server.db_size, server.db_in_use)]
        reachable = str(server.reachable).lower()
        rows.append(
            [
                server.name or server.id,
                role,
                server.address,
                server.version or "-",
                *sizes,
                reachable,
                server.problem or "-",
            ]
        )
    return rows


def lag(answer: pb.MembersResponse, member: pb.Member) -> int:
    """The number of log entries that a member is behind the leader."""
    return int(max(0, answer.last_index - member.match_index))


def fault_tolerance(answer: pb.MembersResponse) -> str:
    """One sentence that says how many more voters can fail."""
    spare = answer.well - answer.majority
    noun = "etcd voters" if answer.etcd else "voters"
    voters = f"{answer.well} of {answer.voters} {noun} are healthy, quorum is {answer.majority}"
    if spare < 0:
        return f"{voters}: quorum is lost, so writes fail"
    return f"{voters}: {spare} more can fail" if spare else f"{voters}: no further failure is tolerated"


def _document(answer: pb.MembersResponse) -> dict[str, Any]:
    return {
        "clusterID": answer.cluster_id,
        "leader": answer.leader,
        "term": answer.term,
        "lastIndex": answer.last_index,
        "commitIndex": answer.commit_index,
        "voters": answer.voters,
        "majority": answer.majority,
        "well": answer.well,
        "members": [member_document(member) for member in answer.members],
        "etcd": [
            {
                "id": server.id,
                "name": server.name,
                "address": server.address,
                "role": "leader" if server.leader else "learner" if server.learner else "follower",
                "version": server.version,
                "fileBytes": server.db_size,
                "bytesInUse": server.db_in_use,
                "reachable": server.reachable,
                "problem": server.problem,
            }
            for server in answer.etcd
        ],
    }


def member_document(member: pb.Member) -> dict[str, Any]:
    """A member for `-o json`."""
    return {
        "name": member.name,
        "role": pb.Member.Role.Name(member.role).lower(),
        "grpcAddress": member.grpc_address,
        "raftAddress": member.raft_address,
        "matchIndex": member.match_index,
        "reachable": member.reachable,
        "problem": member.problem,
    }


@click.command()
@click.argument("name")
@click.argument("address", metavar="HOST:PORT")
@format_option
@click.pass_obj
def add(session: Session, name: str, address: str, output: str) -> None:
    """Add a member as a learner.

    HOST:PORT is the new member's Raft address. A learner receives the log but does not vote until it is promoted.

    \b
    Examples:
      steer cluster add control-4 10.0.0.4:7444
    """
    answer = session.run(lambda client: client.add_member(name, address, timeout=session.timeout))
    if output in DATA_FORMATS:
        print_data(output, _document(answer))
        return
    print_line(f"member/{name} added")
    servers = ",".join(member.grpc_address for member in answer.members if member.grpc_address)
    click.echo(
        f"Start the member on an empty data directory: `steer-control run --name {name} --raft-listen {address} "
        f"--join {servers} …`\nIts certificate comes from `steer-control pki member --name {name} …`. "
        f"Then run `{shell_command('steer cluster promote {}', name)}`.",
        err=True,
    )


@click.command()
@click.argument("name")
@click.option("--wait/--no-wait", default=True, help="Wait until the learner has caught up with the leader.")
@duration_option("--timeout", default="10m", text="How long to wait for the learner to catch up.")
@format_option
@click.pass_obj
def promote(session: Session, name: str, wait: bool, timeout: float, output: str) -> None:
    """Promote a learner to a voting member.

    \b
    Examples:
      steer cluster promote control-4
    """

    async def work(client: AsyncClient) -> pb.MembersResponse:
        printed = ""
        async with asyncio.timeout(timeout):
            while True:
                try:
                    return await client.promote_member(name, timeout=session.timeout)
                except ApiError as error:
                    # After a change of leader the outcome is unknown, and promoting a voter again does nothing.
                    lost_leader = error.reason == "Timeout" or (printed and error.reason == "ServiceUnavailable")
                    if not wait or not (lost_leader or error.reason == "BadRequest"):
                        raise
                    if error.message != printed:
                        printed = error.message
                        click.echo(printed, err=True)
                await asyncio.sleep(POLL_S)

    try:
        answer = session.run(work)
    except TimeoutError:
        raise click.ClickException(
            f"{name} was not promoted within {timeout:g} s: see `steer cluster members`"
        ) from None
    if output in DATA_FORMATS:
        print_data(output, _document(answer))
        return
    print_line(f"member/{name} promoted")
    click.echo(fault_tolerance(answer), err=True)


@click.command()
@click.argument("name")
@format_option
@click.pass_obj
def remove(session: Session, name: str, output: str) -> None:
    """Remove a member from the control plane.

    If the member is the leader, leadership is transferred first.

    \b
    Examples:
      steer cluster remove control-2
    """
    answer = session.run(lambda client: client.remove_member(name, timeout=session.timeout))
    if output in DATA_FORMATS:
        print_data(output, _document(answer))
        return
    print_line(f"member/{name} removed")
    click.echo(
        f"{fault_tolerance(answer)}. Stop {name}, and empty its data directory before you add it again", err=True
    )


@click.command("transfer-leader")
@click.argument("name")
@format_option
@click.pass_obj
def transfer_leader(session: Session, name: str, output: str) -> None:
    """Transfer leadership to another member.

    \b
    Examples:
      steer cluster transfer-leader control-2
    """
    answer = session.run(lambda client: client.transfer_leader(name, timeout=session.timeout))
    print_outcome(output, {"leader": answer.leader, "term": answer.term}, f"member/{answer.leader} is now the leader")
