"""`create serviceaccount`, `token`, `role`, `clusterrole` and their bindings."""

from __future__ import annotations

from typing import Final

import click

from steersman.client import AsyncClient, encode
from steersman.document import Document
from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_cli.commands.objects.generators import AsyncBuilder, generator, meta
from steersman_cli.commands.objects.writes import send_write
from steersman_cli.formats.documents import managed_fields_option, output_option, print_documents
from steersman_cli.framework.options import list_option, option_group, parse_pairs
from steersman_cli.framework.session import Session
from steersman_cli.framework.units import duration_option

GROUP: Final = "rbac.authorization.k8s.io"
VERBS: Final = frozenset(
    [
        "get",
        "delete",
        "list",
        "create",
        "update",
        "patch",
        "watch",
        "proxy",
        "deletecollection",
        "use",
        "bind",
        "escalate",
        "impersonate",
        "*",
    ]
)
# Verbs that exist only in authorization checks, and the resources that they apply to.
SPECIAL_VERBS: Final = {
    "use": {("policy", "podsecuritypolicies"), ("extensions", "podsecuritypolicies")},
    "bind": {(GROUP, "roles"), (GROUP, "clusterroles")},
    "escalate": {(GROUP, "roles"), (GROUP, "clusterroles")},
    "impersonate": {("", "users"), ("", "serviceaccounts"), ("", "groups"), ("authentication.k8s.io", "userextras")},
}
PATH_VERBS: Final = ("get", "put", "post", "head", "options", "delete", "patch", "*")
BOUND_OBJECT_KINDS: Final = {"Node": "v1", "Pod": "v1", "Secret": "v1"}

_verbs_option = list_option("--verb", "verbs", text="Verbs that the rule allows, such as get,list,create.")
_resources_option = list_option(
    "--resource", "resources", text="Resources that the rule applies to, such as pods, deployments/scale or jobs.batch."
)
_names_option = click.option(
    "--resource-name", "names", multiple=True, help="Limit the rule to objects with this name. Can be repeated."
)


def _unique(values: tuple[str, ...]) -> list[str]:
    return ["*"] if "*" in values else list(dict.fromkeys(values))


async def _rules(
    session: Session, client: AsyncClient, verbs: list[str], resources: tuple[str, ...], names: tuple[str, ...]
) -> list[Document]:
    """Build one rule for each API group. Resources may be given by any name that discovery knows."""
    groups: dict[str, list[str]] = {}
    for resource in resources:
        if resource == "*":
            groups = {"": ["*"]}
            break
        kind, slash, subresource = resource.partition("/")
        plural, _, group = kind.partition(".")
        try:
            info = await session.kind(client, kind)
            plural, group = info.plural, info.api_version.rpartition("/")[0]
        except click.ClickException:
            if not any(
                (group, plural) in applicable for applicable in SPECIAL_VERBS.values()
            ):  # users and groups are not kinds
                raise
        for verb in verbs:
            if verb in SPECIAL_VERBS and (group, plural) not in SPECIAL_VERBS[verb]:
                raise click.ClickException(f"can not perform '{verb}' on '{plural}' in group '{group}'")
        plurals = groups.setdefault(group, [])
        if (name := plural + slash + subresource) not in plurals:
            plurals.append(name)
    name_filter = {"resourceNames": list(names)} if names else {}
    return [
        {"apiGroups": [group], "resources": plurals, "verbs": verbs, **name_filter}
        for group, plurals in sorted(groups.items())
    ]


def _checked_verbs(verbs: tuple[str, ...]) -> list[str]:
    for verb in verbs:
        if verb not in VERBS:
            click.echo(f"Warning: '{verb}' is not a standard resource verb", err=True)
    return _unique(verbs)


@generator("role")
@_verbs_option
@_resources_option
@_names_option
def role(name: str, verbs: tuple[str, ...], resources: tuple[str, ...], names: tuple[str, ...]) -> AsyncBuilder:
    """Create a Role with a single rule.

    \b
    Examples:
      steer create role reader --verb get,list --resource pods
    """
    if not verbs:
        raise click.ClickException("at least one verb must be specified")
    if not resources:
        raise click.ClickException("at least one resource must be specified")
    rule_verbs = _checked_verbs(verbs)

    async def ask(session: Session, client: AsyncClient) -> Document:
        rules = await _rules(session, client, rule_verbs, resources, names)
        return {"apiVersion": f"{GROUP}/v1", "kind": "Role", "metadata": meta(name), "rules": rules}

    return ask


@generator("clusterrole", namespaced=False)
@_verbs_option
@_resources_option
@_names_option
@list_option("--non-resource-url", "paths", text="Non-resource URL that the rule applies to, such as /logs/*.")
@click.option(
    "--aggregation-rule",
    "aggregated",
    default="",
    metavar="KEY=VALUE,…",
    help="Aggregate the rules of all ClusterRoles that have these labels.",
)
def clusterrole(
    name: str,
    verbs: tuple[str, ...],
    resources: tuple[str, ...],
    names: tuple[str, ...],
    paths: tuple[str, ...],
    aggregated: str,
) -> Document | AsyncBuilder:
    """Create a ClusterRole.

    \b
    Examples:
      steer create clusterrole reader --verb get,list --resource nodes
    """
    document: Document = {"apiVersion": f"{GROUP}/v1", "kind": "ClusterRole", "metadata": meta(name)}
    if aggregated:
        if verbs or resources or names or paths:
            raise click.ClickException(
                "aggregation rule must be specified without nonResourceURLs, verbs, resources or resourceNames"
            )
        selector = {"matchLabels": parse_pairs(aggregated)}
        return {**document, "aggregationRule": {"clusterRoleSelectors": [selector]}, "rules": None}
    if not verbs:
        raise click.ClickException("at least one verb must be specified")
    if not resources and not paths:
        raise click.ClickException("one of resource or nonResourceURL must be specified")
    for path in paths:
        if not path.startswith("/") and path != "*":
            raise click.ClickException("nonResourceURL should start with /")
        for verb in verbs:
            if verb not in PATH_VERBS:
                raise click.ClickException(f"invalid verb: '{verb}' for nonResourceURL")
    rule_verbs = _checked_verbs(verbs) if resources else _unique(verbs)
    url_rules = [{"nonResourceURLs": list(paths), "verbs": rule_verbs}] if paths else []

    async def ask(session: Session, client: AsyncClient) -> Document:
        return {**document, "rules": await _rules(session, client, rule_verbs, resources, names) + url_rules}

    return ask


subjects_options = option_group(
    click.option("--user", "users", multiple=True, help="User to bind to the role. Can be repeated."),
    click.option("--group", "groups", multiple=True, help="Group to bind to the role. Can be repeated."),
    click.option(
        "--serviceaccount",
        "accounts",
        multiple=True,
        help="Service account to bind to the role, as NAMESPACE:NAME. Can be repeated.",
    ),
)


def subjects(users: tuple[str, ...], groups: tuple[str, ...], accounts: tuple[str, ...]) -> list[Document]:
    """The subjects of a binding. Raises click.ClickException."""
    entries: list[Document] = [{"apiGroup": GROUP, "kind": "User", "name": name} for name in users]
    entries += [{"apiGroup": GROUP, "kind": "Group", "name": name} for name in groups]
    for account in accounts:
        namespace, colon, name = account.partition(":")
        if not colon or not namespace or not name or ":" in name:
            raise click.ClickException("serviceaccount must be <namespace>:<name>")
        entries.append({"kind": "ServiceAccount", "name": name, "namespace": namespace})
    return entries


def _binding(
    kind: str, name: str, role_kind: str, role_name: str, subject_names: dict[str, tuple[str, ...]]
) -> Document:
    entries = subjects(**subject_names)
    return {
        "apiVersion": f"{GROUP}/v1",
        "kind": kind,
        "metadata": meta(name),
        "roleRef": {"apiGroup": GROUP, "kind": role_kind, "name": role_name},
        **({"subjects": entries} if entries else {}),
    }


@generator("rolebinding", failure="failed to create rolebinding")
@click.option("--role", "role_", default="", help="Role that the binding grants.")
@click.option(
    "--clusterrole", "clusterrole_", default="", help="ClusterRole that the binding grants in this namespace."
)
@subjects_options
def rolebinding(name: str, role_: str, clusterrole_: str, **subject_names: tuple[str, ...]) -> Document:
    """Create a RoleBinding for a Role or ClusterRole.

    \b
    Examples:
      steer create rolebinding readers --role reader --user ann
    """
    if bool(role_) == bool(clusterrole_):
        raise click.ClickException("exactly one of clusterrole or role must be specified")
    return _binding("RoleBinding", name, "Role" if role_ else "ClusterRole", role_ or clusterrole_, subject_names)


@generator("clusterrolebinding", failure="failed to create clusterrolebinding", namespaced=False)
@click.option("--clusterrole", "role_", required=True, help="ClusterRole that the binding grants.")
@subjects_options
def clusterrolebinding(name: str, role_: str, **subject_names: tuple[str, ...]) -> Document:
    """Create a ClusterRoleBinding for a ClusterRole.

    \b
    Examples:
      steer create clusterrolebinding admins --clusterrole admin --group staff
    """
    return _binding("ClusterRoleBinding", name, "ClusterRole", role_, subject_names)


@generator("serviceaccount", failure="failed to create serviceaccount")
def serviceaccount(name: str) -> Document:
    """Create a ServiceAccount.

    \b
    Examples:
      steer create serviceaccount robot
    """
    return {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": meta(name)}


@click.command()
@click.argument("names", nargs=-1, metavar="SERVICEACCOUNT")
@list_option("--audience", "audiences", text="Audience of the token.  [default: the API server]")
@duration_option(
    "--duration", default=0.0, text="Requested lifetime of the token, such as 10m. 0 uses the server's default."
)
@click.option(
    "--bound-object-kind",
    "kind",
    default="",
    metavar="|".join(BOUND_OBJECT_KINDS),
    help="Kind of the object to bind the token to. The token expires when that object is deleted.",
)
@click.option("--bound-object-name", "bound", default="", help="Name of the object to bind the token to.")
@click.option("--bound-object-uid", "uid", default="", help="UID of the object to bind the token to.")
@output_option()
@managed_fields_option
@click.pass_obj
def token(
    session: Session,
    show_managed_fields: bool,
    names: tuple[str, ...],
    audiences: tuple[str, ...],
    duration: float,
    kind: str,
    bound: str,
    uid: str,
    output: str | None,
) -> None:
    """Request a service account token.

    \b
    Examples:
      steer create token robot --duration 1h
    """
    if len(names) != 1:
        raise click.UsageError(f"exactly one NAME is required, got {len(names)}")
    if kind and kind not in BOUND_OBJECT_KINDS:
        raise click.ClickException(f"supported --bound-object-kind values are {', '.join(BOUND_OBJECT_KINDS)}")
    if bool(kind) != bool(bound):
        missing, provided = ("name", "kind") if kind else ("kind", "name")
        raise click.ClickException(f"--bound-object-{missing} is required if --bound-object-{provided} is provided")
    spec: Document = {"audiences": list(audiences)}
    if duration:
        spec["expirationSeconds"] = int(duration)
    if kind:
        spec["boundObjectRef"] = {"apiVersion": BOUND_OBJECT_KINDS[kind], "kind": kind, "name": bound} | (
            {"uid": uid} if uid else {}
        )
    body = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec}

    async def ask(client: AsyncClient) -> Document:
        request = pb.CreateRequest(
            object=pb.Object(json=encode(body)),
            type=pb.Type(api_version="v1", kind="ServiceAccount"),
            namespace=session.namespace,
            name=names[0],
            subresource="token",
        )
        try:
            return await send_write(session, client, "Create", request)
        except ApiError as error:
            raise click.ClickException(f"failed to create token: {error.message}") from error

    answer = session.run(ask)
    if output:
        print_documents([answer], output, single=True, managed=show_managed_fields)
    else:
        click.echo(answer["status"]["token"])
