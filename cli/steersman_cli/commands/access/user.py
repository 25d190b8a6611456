"""`user`: add, list and revoke users. The cluster issues and revokes certificates, and this module writes the bindings."""

from __future__ import annotations

import hashlib
import os
import re
import stat
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import click

from steersman import config as configuration
from steersman import kubeconfig
from steersman.client import AsyncClient
from steersman.clock import SystemClock, rfc3339
from steersman.document import Document
from steersman.errors import ApiError
from steersman.v1 import cluster_pb2 as pb
from steersman_cli.commands.access.confinement import confine
from steersman_cli.framework.groups import LazyGroup
from steersman_cli.framework.output import (
    DATA_FORMATS,
    format_option,
    print_data,
    print_outcome,
    print_rows,
    print_warnings,
    yaml_option,
)
from steersman_cli.framework.session import Session, label_of
from steersman_cli.framework.units import duration_option
from steersman_common.notfound import ignoring
from steersman_common.pods.confinement import USER_BINDING_LABELS

RBAC: Final = "rbac.authorization.k8s.io"
PEM_FILE: Final = click.Path(path_type=Path, exists=True, dir_okay=False)


@click.group(cls=LazyGroup)
def user() -> None:
    """Add, list and revoke users.

    \b
    Examples:
      steer user add alice --namespace shop --role edit
      steer user revoke alice
    """


@user.command("add")
@click.argument("name")
@click.option("--role", "roles", multiple=True, help="ClusterRole or Role to grant in --namespace. Can be repeated.")
@click.option("--cluster-wide", is_flag=True, help="Grant the roles in the whole cluster instead of one namespace.")
@click.option("--group", "groups", multiple=True, help="Group to put in the certificate. Can be repeated.")
@duration_option("--ttl", text="How long the certificate is valid, such as 8h.  [default: one year]")
@click.option("--no-certificate", is_flag=True, help="Issue no certificate, for a user who signs in with OIDC.")
@click.option(
    "--file",
    "path",
    type=click.Path(path_type=Path, dir_okay=False),
    help="Write the kubeconfig to this new file instead of standard output.",
)
@click.option(
    "--server", default="", metavar="URL", help="URL of the API server, if the user needs another than yours."
)
@yaml_option
@click.pass_obj
def add(
    session: Session,
    name: str,
    *,
    roles: tuple[str, ...],
    cluster_wide: bool,
    groups: tuple[str, ...],
    ttl: float | None,
    no_certificate: bool,
    path: Path | None,
    server: str,
    output: str,
) -> None:
    """Issue a certificate, grant roles, and print a kubeconfig for kubectl and steer.

    The kubeconfig contains the user's private key. The cluster keeps no copy. A user who has a valid certificate
    gets a further role without a new key, unless you ask for a kubeconfig, as with --file or `> FILE`. Otherwise,
    adding a user again issues another certificate. Earlier certificates and roles stay.

    If a role can create pods, and no Pod Security level applies to --namespace, the namespace gets the level baseline.

    \b
    Examples:
      steer user add alice --namespace shop --role edit --file alice.kubeconfig
      steer user add bob --role view --cluster-wide --ttl 8h
      steer user add carol@example.org --namespace shop --role view --no-certificate
    """
    if roles and cluster_wide == session.explicit_namespace:
        raise click.UsageError("--role needs either --namespace or --cluster-wide")
    if cluster_wide and not roles:
        raise click.UsageError("--cluster-wide needs --role")
    wants_certificate = bool(groups or path or server or ttl is not None)
    if no_certificate and wants_certificate:
        raise click.UsageError("--no-certificate cannot be combined with --group, --ttl, --file or --server")
    if ttl is not None and not 1 <= ttl < 2**32:
        raise click.UsageError("--ttl must be between one second and one year")
    if server and not server.startswith("https://"):
        raise click.UsageError(f"--server {server!r} must be a URL such as https://HOST:6443")
    if path is not None and path.exists():
        raise click.ClickException(f"{path} already exists: choose another file")
    namespace = session.namespace  # empty unless --namespace was passed
    request = pb.AddUserRequest(name=name, groups=groups, ttl_seconds=int(ttl or 0), without_certificate=no_certificate)

    async def work(client: AsyncClient) -> tuple[pb.AddUserResponse, list[Document], bool]:
        granted = [await _role(client, role, namespace) for role in roles]
        bindings = [_binding(name, role["kind"], role["metadata"]["name"], namespace) for role in granted]
        is_new_role = False
        if bindings:
            results = await client.apply(bindings, dry_run=True, check=True)  # fail before anything is issued
            is_new_role = any(result.outcome == "CREATED" for result in results)
        if namespace:
            await confine(client, namespace, granted)
        expects_kubeconfig = wants_certificate or _prints_to_empty_file()
        keeps_key = is_new_role and not expects_kubeconfig and await _has_certificate(client, name)
        request.without_certificate = no_certificate or keeps_key
        issued = await client.transport.unary("Cluster", "AddUser", request, idempotent=request.without_certificate)
        if bindings:
            await client.apply(bindings, check=True)
        return issued, [*bindings, *_granted(await _bindings_if_allowed(client), name, groups)], keeps_key

    issued, bindings, keeps_key = session.run(work)
    all_roles = list(dict.fromkeys(map(_role_of, bindings)))
    if request.without_certificate and output == "json":
        print_data(output, {"name": name, "roles": all_roles})
    elif not request.without_certificate:
        cluster = configuration.load(session.config, session.cluster)
        content = kubeconfig.for_user(
            cluster.name, name, issued, server or kubeconfig.server_of(cluster), namespace or "default"
        )
        if path is not None:
            kubeconfig.write(path, content)
        if path is None:
            print_data(output, content)
        elif output == "json":
            print_data(output, {"name": name, "roles": all_roles, "expires": issued.expires, "file": str(path)})
    until = f" until {issued.expires}" if issued.expires else ""
    click.echo(f"user/{name} added{until}, with roles: {', '.join(all_roles) or 'none'}", err=True)
    if keeps_key and not no_certificate:
        click.echo("The user's kubeconfig stays valid. To get a new one, repeat this command.", err=True)


def _prints_to_empty_file() -> bool:
    """Return whether the output is redirected with `>`. The shell may just have emptied the user's kubeconfig."""
    try:
        status = os.fstat(sys.stdout.fileno())
    except OSError:
        return False
    return stat.S_ISREG(status.st_mode) and status.st_size == 0


async def _has_certificate(client: AsyncClient, name: str) -> bool:
    """Return whether a user is known to have a valid certificate."""
    now = rfc3339(SystemClock().now())
    with ignoring("Forbidden"):
        for record in (await client.transport.unary("Cluster", "ListUsers", pb.ListUsersRequest())).users:
            if record.name == name:
                return bool(_summary(record, (), now)["status"] == "Active")
    return False


@user.command("list")
@format_option
@click.pass_obj
def list_users(session: Session, output: str) -> None:
    """List the users with their roles, and when their certificates expire.

    Users who only appear in role bindings have the status External: they sign in with a token, or with a certificate
    that `steer user add` did not issue.

    \b
    Examples:
      steer user list
    """

    async def work(client: AsyncClient) -> tuple[Sequence[pb.User], list[Document]]:
        return (await client.transport.unary("Cluster", "ListUsers", pb.ListUsersRequest())).users, await _bindings(
            client
        )

    recorded, bindings = session.run(work)
    bound = {
        subject["name"]
        for binding in bindings
        for subject in binding.get("subjects") or ()
        if subject["kind"] == "User" and not subject["name"].startswith("system:")
    }
    records = {name: pb.User(name=name) for name in bound} | {record.name: record for record in recorded}
    now = rfc3339(SystemClock().now())
    users = [_summary(records[name], bindings, now) for name in sorted(records)]
    if output in DATA_FORMATS:
        print_data(output, {"users": users})
        return
    rows = [["NAME", "STATUS", "EXPIRES", "GROUPS", "ROLES"]]
    for entry in users:
        cells = (entry["expires"], ",".join(entry["groups"]), ",".join(entry["roles"]))
        rows.append([entry["name"], entry["status"], *(cell or "<none>" for cell in cells)])
    print_rows(rows)


@user.command("revoke")
@click.argument("name")
@click.option("--certificate", "only", type=PEM_FILE, help="Revoke only the certificate in this PEM file.")
@click.option("--keep", type=PEM_FILE, help="Revoke all existing certificates except the one in this PEM file.")
@format_option
@click.pass_obj
def revoke(session: Session, name: str, only: Path | None, keep: Path | None, output: str) -> None:
    """Revoke a user's access on every member, and end the user's open watches and sessions.

    Every certificate and token with this name is refused until you add the user again. The bindings that
    `steer user add` created are deleted. With --certificate or --keep, tokens and bindings are not affected.

    \b
    Examples:
      steer user revoke alice
      steer user revoke admin --keep pki/admin.crt
    """
    if only and keep:
        raise click.UsageError("specify only one of --certificate and --keep")
    request = pb.RevokeUserRequest(name=name)
    if only:
        request.only_pem = _certificate_in(only)
    if keep:
        request.keep_pem = _certificate_in(keep)

    async def work(client: AsyncClient) -> tuple[list[str], list[str]]:
        known = (await client.transport.unary("Cluster", "RevokeUser", request)).known
        if only or keep:
            return [], []
        bindings = _granted(await _bindings_if_allowed(client), name, ())
        deleted, warnings = [], []
        for binding in bindings:
            if await _delete_if_managed(client, binding):
                deleted.append(_label(binding))
            else:
                warnings.append(f"{_label(binding)} still names {name}, and applies if the user is added again")
        if not known and not bindings:
            warnings.append(f"{name} was never added, and no role binding names this user: check the spelling")
        return deleted, warnings

    deleted, warnings = session.run(work)
    print_warnings(warnings)
    scope = "certificate" if only else "otherCertificates" if keep else "user"
    text = f"user/{name}{' certificate' if only else ' other certificates' if keep else ''} revoked"
    document = {"name": name, "revoked": scope, "deletedBindings": deleted}
    print_outcome(output, document, text, *(f"{label} deleted" for label in deleted))


def _certificate_in(path: Path) -> bytes:
    """The first certificate of a file, so that a private key beside it is not sent."""
    block = re.search(rb"-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----", path.read_bytes())
    if block is None:
        raise click.ClickException(f"{path} contains no PEM certificate")
    return block[0]


def _summary(record: pb.User, bindings: Sequence[Document], now: str) -> Document:
    valid = [certificate for certificate in record.certificates if certificate.expires > now]
    groups = sorted({group for certificate in valid for group in certificate.groups})
    status = "Revoked" if record.revoked else "Active" if valid else "Expired" if record.certificates else "External"
    return {
        "name": record.name,
        "status": status,
        "expires": max((certificate.expires for certificate in record.certificates), default=None),
        "revoked": record.revoked or None,
        "groups": groups,
        "roles": sorted(set(map(_role_of, _granted(bindings, record.name, groups)))),
        "certificates": [{"key": c.key, "groups": list(c.groups), "expires": c.expires} for c in record.certificates],
    }


# --- role bindings ---


async def _role(client: AsyncClient, role: str, namespace: str) -> Document:
    """Return the ClusterRole or Role with a name.

    A missing role is an error, because a binding to it would silently grant nothing.
    """
    for kind in ("ClusterRole", "Role") if namespace else ("ClusterRole",):
        with ignoring("NotFound"):
            return await client.get(f"{RBAC}/v1/{kind}", role, namespace if kind == "Role" else "")
    raise click.ClickException(
        f'role "{role}" not found: use view, edit, admin, or another of `steer get clusterroles`'
    )


def _binding(name: str, role_kind: str, role: str, namespace: str) -> Document:
    safe_name = re.sub(r"[^\w.@-]", "-", name, flags=re.ASCII)[:100]
    if safe_name != name:  # different users must not share a binding
        safe_name += "-" + hashlib.sha256(name.encode()).hexdigest()[:8]
    metadata = {"name": f"user:{safe_name}:{role}", "labels": USER_BINDING_LABELS}
    return {
        "apiVersion": f"{RBAC}/v1",
        "kind": "RoleBinding" if namespace else "ClusterRoleBinding",
        "metadata": metadata | ({"namespace": namespace} if namespace else {}),
        "roleRef": {"apiGroup": RBAC, "kind": role_kind, "name": role},
        "subjects": [{"apiGroup": RBAC, "kind": "User", "name": name}],
    }


async def _bindings(client: AsyncClient) -> list[Document]:
    kinds = ("ClusterRoleBinding", "RoleBinding")
    return [{**binding, "kind": kind} for kind in kinds for binding in await client.list(f"{RBAC}/v1/{kind}")]


async def _bindings_if_allowed(client: AsyncClient) -> list[Document]:
    try:
        return await _bindings(client)
    except ApiError as error:
        print_warnings([f"cannot look up the user's role bindings: {error.message}"])
        return []


def _granted(bindings: Sequence[Document], name: str, groups: Sequence[str]) -> list[Document]:
    """The bindings that name a user or one of the groups."""
    subjects = {("User", name), *(("Group", group) for group in groups)}
    return [
        binding
        for binding in bindings
        if any((subject["kind"], subject["name"]) in subjects for subject in binding.get("subjects") or ())
    ]


async def _delete_if_managed(client: AsyncClient, binding: Document) -> bool:
    """Delete a binding that `add` created, unless it has been given more subjects."""
    metadata = binding["metadata"]
    if not USER_BINDING_LABELS.items() <= (metadata.get("labels") or {}).items() or len(binding["subjects"]) > 1:
        return False
    kind = f"{RBAC}/v1/{binding['kind']}"
    await client.delete(kind, metadata["name"], metadata.get("namespace", ""), uid=metadata["uid"])
    return True


def _role_of(binding: Document) -> str:
    """Format a binding's role as `shop/edit`, or as `*/view` if the binding is cluster-wide."""
    return f"{binding['metadata'].get('namespace') or '*'}/{binding['roleRef']['name']}"


def _label(binding: Document) -> str:
    metadata = binding["metadata"]
    label = label_of(f"{RBAC}/v1", binding["kind"], metadata["name"])
    return f"{label} in namespace {metadata['namespace']}" if metadata.get("namespace") else label
