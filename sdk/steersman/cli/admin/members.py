"""`cluster members|add|promote|remove|transfer-leader`: the members of the control plane."""

from __future__ import annotations

import asyncio
from typing import Any, Final

import click

from steersman.cli.common.durations import DURATION
from steersman.cli.common.output import format_option, print_json, print_line, print_rows
from steersman.cli.common.session import Session
from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.v1 import cluster_pb2 as pb

POLL_S: Final = 0.5  # how often a member that is catching up is checked


@click.command()
@format_option
@click.pass_obj
def members(session: Session, output: str) -> None:
    """List the members as the leader knows them."""
    answer = session.run(lambda client: client.members(timeout=session.timeout))
    if output == "json":
        print_json(_document(answer))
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
    click.echo(f"\n{margin(answer)}")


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
    """How many entries of the log a member has still to get."""
    return int(max(0, answer.last_index - member.match_index))


def margin(answer: pb.MembersResponse) -> str:
    """What the cluster can lose, in one sentence."""
    spare = answer.well - answer.majority
    who = "voters of etcd" if answer.etcd else "voters"
    voters = f"{answer.well} of {answer.voters} {who} are well, {answer.majority} are needed"
    if spare < 0:
        return f"{voters}: nothing can be written"
    return f"{voters}: {spare} more may be lost" if spare else f"{voters}: none may be lost"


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
    """A member for programs."""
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
    """Add a member that listens for the others on HOST:PORT; it gets the log and does not vote yet."""
    answer = session.run(lambda client: client.add_member(name, address, timeout=session.timeout))
    if output == "json":
        print_json(_document(answer))
        return
    print_line(f"member/{name} added")
    servers = ",".join(member.grpc_address for member in answer.members if member.grpc_address)
    click.echo(
        f"Start it with `steer-control run --name {name} --raft-listen {address} --join {servers} …` on an empty data folder\n"
        f"(its certificate: `steer-control pki member --name {name} …`), then `steer cluster promote {name}`.",
        err=True,
    )


@click.command()
@click.argument("name")
@click.option("--wait/--no-wait", default=True, help="Wait until it has caught up.")
@click.option("--timeout", type=DURATION, default="10m", show_default=True, help="How long to wait.")
@format_option
@click.pass_obj
def promote(session: Session, name: str, wait: bool, timeout: float, output: str) -> None:
    """Make an added member a voter, once it has caught up."""

    async def work(client: AsyncClient) -> pb.MembersResponse:
        printed = ""
        async with asyncio.timeout(timeout):
            while True:
                try:
                    return await client.promote_member(name, timeout=session.timeout)
                except ApiError as error:
                    if not wait or error.reason != "BadRequest":
                        raise
                    if error.message != printed:
                        printed = error.message
                        click.echo(printed, err=True)
                await asyncio.sleep(POLL_S)

    answer = session.run(work)
    if output == "json":
        print_json(_document(answer))
        return
    print_line(f"member/{name} votes")
    click.echo(margin(answer), err=True)


@click.command()
@click.argument("name")
@format_option
@click.pass_obj
def remove(session: Session, name: str, output: str) -> None:
    """Take a member out for good; a leader hands over first."""
    answer = session.run(lambda client: client.remove_member(name, timeout=session.timeout))
    if output == "json":
        print_json(_document(answer))
        return
    print_line(f"member/{name} removed")
    click.echo(f"{margin(answer)}; stop {name}, and empty its data folder before it is added again", err=True)


@click.command("transfer-leader")
@click.argument("name")
@format_option
@click.pass_obj
def transfer_leader(session: Session, name: str, output: str) -> None:
    """Make another member the leader."""
    answer = session.run(lambda client: client.transfer_leader(name, timeout=session.timeout))
    if output == "json":
        print_json({"leader": answer.leader, "term": answer.term})
        return
    print_line(f"member/{answer.leader} leads")
