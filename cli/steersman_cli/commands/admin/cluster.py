"""`cluster`, `token` and `version`: manage the control plane. The lab adds the commands that create and delete
clusters.
"""

from __future__ import annotations

import json
from typing import Any

import click

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.v1 import cluster_pb2 as pb
from steersman.version import VERSION
from steersman_cli.commands.admin import members, snapshots
from steersman_cli.commands.admin.ca import ca
from steersman_cli.commands.admin.components import components
from steersman_cli.commands.admin.encryption import encryption, rotate_encryption
from steersman_cli.commands.admin.ipv6 import enable_ipv6
from steersman_cli.commands.admin.podranges import pod_range
from steersman_cli.framework.groups import ExtensibleGroup
from steersman_cli.framework.output import DATA_FORMATS, format_option, print_data, print_outcome, print_rows
from steersman_cli.framework.session import Session
from steersman_cli.framework.units import WHOLE_SECONDS
from steersman_cli.machine.jointokens import JoinToken

# The commands of the first and last sections come from the installer and the lab, and are listed only where those are installed.
SECTIONS = {
    "Commands that install servers": ("init", "join", "upgrade", "uninstall"),
    "Control plane commands": ("status", "members", "add", "promote", "remove", "transfer-leader"),
    "Network commands": (
        "components",
        "pod-range",
        "enable-ipv6",
    ),
    "Backup and recovery commands": ("snapshot", "reconnect", "recover", "restore"),
    "Encryption commands": ("encryption", "rotate-encryption", "ca"),
    "Commands for labs and Vagrant clusters (see also `steer lab`)": (
        "create",
        "list",
        "describe",
        "resize",
        "stop",
        "start",
        "delete",
    ),
}


@click.group(
    cls=ExtensibleGroup,
    sections=SECTIONS,
    commands=[
        members.members,
        members.add,
        members.promote,
        members.remove,
        members.transfer_leader,
        components,
        pod_range,
        enable_ipv6,
        snapshots.snapshot,
        snapshots.recover,
        encryption,
        rotate_encryption,
        ca,
    ],
    extensions="steersman.commands.cluster",
    server_commands=(
        "init",
        "join",
        "upgrade",
        "uninstall",
        "reconnect",
        "restore",
        "create",
        "list",
        "describe",
        "resize",
        "stop",
        "start",
        "delete",
    ),
)
def cluster() -> None:
    """Install a cluster on servers, and manage its members and snapshots.

    To install a server, run `steer cluster init`. To try Steersman on this machine, run `steer lab up`.
    The commands in the last section manage only labs and Vagrant machines.

    \b
    Examples:
      steer cluster init
      steer cluster status
      steer cluster snapshot save backup.snap
    """


@cluster.command()
@format_option
@click.pass_obj
def status(session: Session, output: str) -> None:
    """Show the control plane's members, leader, Raft term and revision.

    \b
    Examples:
      steer cluster status
    """
    answer = session.run(lambda client: client.cluster_status(timeout=session.timeout))
    if output in DATA_FORMATS:
        print_data(output, _document(answer))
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


@click.group()
def token() -> None:
    """Manage the tokens that nodes use to join the cluster.

    \b
    Examples:
      steer token create --ttl 1h
      steer token list
    """


@token.command("create")
@click.option(
    "--ttl",
    type=WHOLE_SECONDS,
    default="24h",
    show_default=True,
    help="How long the token is valid, such as 30m or 24h.",
)
@click.option("--uses", default=0, help="Maximum number of nodes that can join with the token. 0 means unlimited.")
@click.option("--description", default="", help="Description of the token's purpose.")
@click.option(
    "--control", is_flag=True, help="Also admit control hosts. Whoever has such a token controls the cluster."
)
@format_option
@click.pass_obj
def create(session: Session, ttl: int, uses: int, description: str, control: bool, output: str) -> None:
    """Create a join token.

    The token is printed on standard output, and the command that joins a host on standard error.

    \b
    Examples:
      steer token create --ttl 1h --uses 1 --description node-4
      steer token create --control --ttl 1h
    """

    async def work(client: AsyncClient) -> tuple[pb.JoinToken, pb.ClusterStatus]:
        issued = await client.create_join_token(ttl_seconds=ttl, uses=uses, description=description, control=control)
        return issued, await client.cluster_status()

    issued, answer = session.run(work)
    servers = [member.grpc_address for member in answer.members if member.grpc_address]
    join_token = JoinToken(issued.ca_hash, issued.token)
    if output in DATA_FORMATS:
        print_data(
            output,
            {
                "token": issued.token,
                "caHash": issued.ca_hash,
                "expires": issued.expires,
                "members": servers,
                "joinToken": str(join_token),
            },
        )
        return
    click.echo(issued.token)
    click.echo(
        f"On the new host, run:\n  {join_token.command(servers[0] if servers else 'SERVER', control=control)}", err=True
    )
    if not control:
        server_flags = " ".join(f"--server {address}" for address in servers)
        run = (
            f"steer-node run --name NAME --address ADDRESS {server_flags} --token-file FILE --ca-hash {issued.ca_hash}"
        )
        click.echo(f"To start an agent without systemd, run:\n  {run}", err=True)


@token.command("list")
@format_option
@click.pass_obj
def list_tokens(session: Session, output: str) -> None:
    """List the valid join tokens.

    \b
    Examples:
      steer token list
    """
    entries = session.call("Cluster", "ListJoinTokens", pb.ListJoinTokensRequest()).tokens
    if output in DATA_FORMATS:
        tokens = [
            {
                "id": entry.token.partition(".")[0],
                "expires": entry.expires,
                "usesLeft": None if entry.uses_left < 0 else entry.uses_left,
                "description": entry.description,
                "control": entry.control,
            }
            for entry in entries
        ]
        print_data(output, {"tokens": tokens})
        return
    rows = [["ID", "EXPIRES", "USES LEFT", "DESCRIPTION", "ADMITS"]]
    for entry in entries:
        rows.append(
            [
                entry.token.partition(".")[0],
                entry.expires,
                "unlimited" if entry.uses_left < 0 else str(entry.uses_left),
                entry.description or "<none>",
                "nodes,members" if entry.control else "nodes",
            ]
        )
    print_rows(rows)


@token.command("revoke")
@click.argument("id_", metavar="ID")
@format_option
@click.pass_obj
def revoke(session: Session, id_: str, output: str) -> None:
    """Revoke a join token.

    \b
    Examples:
      steer token revoke abc123
    """
    identity = id_.partition(".")[0]
    session.call("Cluster", "RevokeJoinToken", pb.RevokeJoinTokenRequest(id=identity))
    print_outcome(output, {"id": identity, "revoked": True}, f"token/{identity} revoked")


@click.command()
@format_option
@click.option(
    "--client", "client_only", is_flag=True, help="Show only the client version, without contacting the cluster."
)
@click.pass_obj
def version(session: Session, output: str, client_only: bool) -> int:
    """Print the client and server versions.

    \b
    Examples:
      steer version
      steer version --client
    """
    document = {"clientVersion": VERSION}
    problem: ApiError | None = None
    if not client_only:
        try:
            answer = session.run(lambda client: client.cluster_status(timeout=5.0))
            document |= {"serverVersion": answer.version, "kubernetesVersion": answer.kubernetes_version}
        except ApiError as error:
            problem = error
    if output == "json":
        click.echo(json.dumps(document))
    elif output == "yaml":
        print_data(output, document)
    else:
        for key, value in document.items():
            click.echo(f"{key}: {value}")
    if problem is not None:
        raise problem
    return 0
