"""`cluster`, `token`, `version`: the control plane itself; commands about whole clusters are added by the lab."""

from __future__ import annotations

import json
from importlib.metadata import version as installed_version
from typing import Any

import click

from steersman.cli.admin import members, snapshots
from steersman.cli.admin.encryption import encryption, rotate_encryption
from steersman.cli.common.durations import seconds_of
from steersman.cli.common.groups import ExtensibleGroup
from steersman.cli.common.output import format_option, print_json, print_line, print_rows
from steersman.cli.common.session import Session
from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.v1 import cluster_pb2 as pb


class _Cluster(ExtensibleGroup):
    """Lists commands for whole clusters separately from those for the current cluster's control plane."""

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        whole = self.added()
        names = self.list_commands(ctx)
        parts = {
            "Whole clusters, by name": [name for name in names if name in whole],
            "The control plane of the cluster in use": [name for name in names if name not in whole],
        }
        for title, shown_here in parts.items():
            found = [(name, self.get_command(ctx, name)) for name in shown_here]
            rows = [(name, command.get_short_help_str(200)) for name, command in found if command is not None]
            if rows:
                with formatter.section(title):
                    formatter.write_dl(rows)


@click.group(cls=_Cluster, extensions="steersman.commands.cluster")
def cluster() -> None:
    """Make, list, resize and delete clusters; look after a control plane: its members, its leadership, its
    snapshots.
    """


@cluster.command()
@format_option
@click.pass_obj
def status(session: Session, output: str) -> None:
    """Show members, leader, term and revision."""
    answer = session.run(lambda client: client.cluster_status(timeout=session.timeout))
    if output == "json":
        print_json(_document(answer))
        return
    rows = [["MEMBER", "ROLE", "GRPC", "RAFT", "MATCH", "REACHABLE", "PROBLEM"]]
    for member in answer.members:
        role = pb.Member.Role.Name(member.role).lower()
        match = str(member.match_index) if member.match_index else "-"
        rows.append(
            [
                member.name,
                role,
                member.grpc_address,
                member.raft_address,
                match,
                str(member.reachable).lower(),
                member.problem or "-",
            ]
        )
    print_rows(rows)
    click.echo(
        f"\nleader {answer.leader or 'none'}, term {answer.term}, revision {answer.revision}; answered by "
        f"{answer.answering_member}"
    )


def _document(answer: pb.ClusterStatus) -> dict[str, Any]:
    return {
        "clusterID": answer.cluster_id,
        "answeringMember": answer.answering_member,
        "leader": answer.leader,
        "term": answer.term,
        "revision": answer.revision,
        "version": answer.version,
        "kubernetesVersion": answer.kubernetes_version,
        "members": [members.member_document(member) for member in answer.members],
    }


for _command in (
    members.members,
    members.add,
    members.promote,
    members.remove,
    members.transfer_leader,
    snapshots.snapshot,
    snapshots.recover,
):
    cluster.add_command(_command)


cluster.add_command(encryption)
cluster.add_command(rotate_encryption)


@click.group()
def token() -> None:
    """Tokens with which nodes join."""


@token.command("create")
@click.option("--ttl", default="24h", show_default=True, help="How long it is good for, as 30m or 24h.")
@click.option("--uses", default=0, help="How many nodes may use it; 0: any number.")
@click.option("--description", default="", help="What it is for.")
@format_option
@click.pass_obj
def create(session: Session, ttl: str, uses: int, description: str, output: str) -> None:
    """Make a token, on standard output, and show the command line that joins a node with a file that holds it."""
    ttl_seconds = int(seconds_of(ttl))

    async def work(client: AsyncClient) -> tuple[pb.JoinToken, pb.ClusterStatus]:
        made = await client.create_join_token(ttl_seconds=ttl_seconds, uses=uses, description=description)
        return made, await client.cluster_status()

    made, answer = session.run(work)
    servers = [member.grpc_address for member in answer.members if member.grpc_address]
    if output == "json":
        print_json({"token": made.token, "caHash": made.ca_hash, "expires": made.expires, "members": servers})
        return
    click.echo(made.token)
    where = " ".join(f"--server {address}" for address in servers)
    click.echo(f"steer-node run --name NAME {where} --token-file FILE --ca-hash {made.ca_hash}", err=True)


@token.command("list")
@format_option
@click.pass_obj
def list_tokens(session: Session, output: str) -> None:
    """List the tokens that are still valid."""

    async def work(client: AsyncClient) -> Any:
        return await client.transport.unary(
            "Cluster", "ListJoinTokens", pb.ListJoinTokensRequest(), timeout=session.timeout
        )

    found = session.run(work).tokens
    if output == "json":
        tokens = [
            {
                "id": entry.token.partition(".")[0],
                "expires": entry.expires,
                "usesLeft": None if entry.uses_left < 0 else entry.uses_left,
                "description": entry.description,
            }
            for entry in found
        ]
        print_json({"tokens": tokens})
        return
    rows = [["ID", "EXPIRES", "USES LEFT", "DESCRIPTION"]]
    for entry in found:
        rows.append(
            [
                entry.token.partition(".")[0],
                entry.expires,
                "unlimited" if entry.uses_left < 0 else str(entry.uses_left),
                entry.description or "<none>",
            ]
        )
    print_rows(rows)


@token.command("revoke")
@click.argument("id_", metavar="ID")
@format_option
@click.pass_obj
def revoke(session: Session, id_: str, output: str) -> None:
    """Revoke a token."""

    async def work(client: AsyncClient) -> Any:
        request = pb.RevokeJoinTokenRequest(id=id_.partition(".")[0])
        return await client.transport.unary("Cluster", "RevokeJoinToken", request, timeout=session.timeout)

    session.run(work)
    identity = id_.partition(".")[0]
    if output == "json":
        print_json({"id": identity, "revoked": True})
        return
    print_line(f"token/{identity} revoked")


@click.command()
@format_option
@click.option("--client", "client_only", is_flag=True, help="Do not ask the cluster.")
@click.pass_obj
def version(session: Session, output: str, client_only: bool) -> int:
    """Show the version of this program and of the cluster."""
    document = {"clientVersion": installed_version("steersman")}
    problem: ApiError | None = None
    if not client_only:
        try:
            answer = session.run(lambda client: client.cluster_status(timeout=5.0))
            document |= {"serverVersion": answer.version, "kubernetesVersion": answer.kubernetes_version}
        except ApiError as error:
            problem = error
    if output == "json":
        click.echo(json.dumps(document))
    else:
        for key, value in document.items():
            click.echo(f"{key}: {value}")
    if problem is not None:
        raise problem
    return 0
