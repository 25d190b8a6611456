"""`set`: change one setting of stored objects, mostly of a workload's containers."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable
from dataclasses import replace
from fnmatch import fnmatchcase
from typing import Any, Final

import click

from steersman import quantity
from steersman.client import AsyncClient
from steersman.document import Document
from steersman_cli.commands.objects.changing import ObjectChange, change_selected, resource_version_option
from steersman_cli.commands.objects.generators.access import subjects, subjects_options
from steersman_cli.commands.objects.selection import local_option, selection_options, split_changes
from steersman_cli.commands.objects.writes import WriteOptions, write_options
from steersman_cli.framework.groups import LazyGroup
from steersman_cli.framework.options import list_option, parse_pairs
from steersman_cli.framework.output import print_line
from steersman_cli.framework.session import Session
from steersman_storage.updates import Update

_INVALID_VARIABLE_CHARACTER: Final = re.compile(r"[^A-Za-z0-9_]")
containers_option = click.option(
    "-c",
    "--containers",
    "pattern",
    default="*",
    show_default=True,
    help="Names of the containers to change. Wildcards are allowed.",
)


def pod_spec(document: Document) -> Document:
    """Return the spec of a pod, or of a workload's pod template. Raises click.ClickException for other kinds."""
    spec: Document = document.get("spec") or {}
    if document["kind"] == "Pod":
        return spec
    if document["kind"] == "CronJob":
        spec = spec["jobTemplate"]["spec"]
    if "template" not in spec or "spec" not in spec["template"]:
        raise click.ClickException(
            f"{document['kind'].lower()}s/{document['metadata']['name']} the object is not a pod or does not have a pod template"
        )
    template_spec: Document = spec["template"]["spec"]
    return template_spec


def containers(document: Document, pattern: str = "*") -> list[Document]:
    """Return the containers whose names match a glob pattern. Init containers come last."""
    spec = pod_spec(document)
    candidates = [*spec["containers"], *spec.get("initContainers", ())]
    return [container for container in candidates if fnmatchcase(container["name"], pattern)]


def _run(
    session: Session,
    what: tuple[str, ...],
    options: dict[str, Any],
    write_flags: WriteOptions,
    change: ObjectChange,
    outcome: str,
) -> int:
    """Apply `change` to every selected object, and report the objects that differ."""

    def report(update: Update) -> None:
        # A pipeline with --local must pass on the unchanged manifests too.
        if update.patch or (options["local"] and write_flags.output):
            write_flags.print_result(update.after, outcome)

    failure = f"failed to patch {outcome.removesuffix(' updated')}"
    return change_selected(session, what, options, write_flags, change, report, failure=failure)


@click.group(name="set", cls=LazyGroup, modules={"quota": "objects.quota"})
def set_() -> None:
    """Set specific fields of objects, such as images or environment variables.

    \b
    Examples:
      steer set image deploy/web web=web:v2
      steer set env deploy/web LOG=debug
    """


@set_.command()
@click.argument("words", nargs=-1, required=True, metavar="TYPE NAME CONTAINER=IMAGE…")
@selection_options
@local_option
@write_options("steer-set")
@click.pass_obj
def image(session: Session, /, words: tuple[str, ...], write_flags: WriteOptions, **options: Any) -> int:
    """Update the images of a pod template.

    The container name * selects all containers.

    \b
    Examples:
      steer set image deploy/web web=web:v2
    """
    what, changes = split_changes(words)
    if not changes:
        raise click.ClickException("at least one image update is required")

    async def change(_client: AsyncClient | None, document: Document) -> None:
        for name, new_image in (word.split("=", 1) for word in changes):
            matching = containers(document, name if name == "*" else re.sub(r"([*?[])", r"[\1]", name))
            if not matching:
                raise click.ClickException(f'unable to find container named "{name}"')
            for container in matching:
                container["image"] = new_image

    return _run(session, what, options, write_flags, change, "image updated")


@set_.command()
@click.argument("words", nargs=-1, metavar="TYPE NAME")
@selection_options
@local_option
@containers_option
@click.option(
    "--limits", default="", metavar="RESOURCE=QUANTITY,…", help="Resource limits, such as cpu=200m,memory=512Mi."
)
@click.option(
    "--requests", default="", metavar="RESOURCE=QUANTITY,…", help="Resource requests, such as cpu=100m,memory=256Mi."
)
@write_options("steer-set")
@click.pass_obj
def resources(
    session: Session,
    /,
    words: tuple[str, ...],
    write_flags: WriteOptions,
    pattern: str,
    limits: str,
    requests: str,
    **options: Any,
) -> int:
    """Update the resource requests and limits of a pod template.

    \b
    Examples:
      steer set resources deploy/web --limits cpu=200m,memory=512Mi
    """
    if not limits and not requests:
        raise click.ClickException(
            "you must specify an update to requests or limits (in the form of --requests/--limits)"
        )
    amounts = {
        field: {resource: quantity.canonical(amount) for resource, amount in parse_pairs(text).items()}
        for field, text in (("limits", limits), ("requests", requests))
    }

    async def change(_client: AsyncClient | None, document: Document) -> None:
        matching = containers(document, pattern)
        if not matching:
            raise click.ClickException(f"unable to find container named {pattern}")
        for container in matching:
            for field, values in amounts.items():
                if values:
                    container.setdefault("resources", {}).setdefault(field, {}).update(values)

    return _run(session, words, options, write_flags, change, "resource requirements updated")


@set_.command()
@click.argument("words", nargs=-1, required=True, metavar="TYPE NAME SERVICEACCOUNT")
@selection_options
@local_option
@write_options("steer-set")
@click.pass_obj
def serviceaccount(session: Session, /, words: tuple[str, ...], write_flags: WriteOptions, **options: Any) -> int:
    """Update the service account of a pod template.

    \b
    Examples:
      steer set serviceaccount deploy/web robot
    """
    *what, account = words
    if not what and not options["files"]:
        raise click.UsageError("serviceaccount is required: use TYPE NAME SERVICEACCOUNT")

    async def change(_client: AsyncClient | None, document: Document) -> None:
        pod_spec(document).update(serviceAccountName=account, serviceAccount=account)

    return _run(session, tuple(what), options, write_flags, change, "serviceaccount updated")


@set_.command()
@click.argument("words", nargs=-1, required=True, metavar="service NAME KEY=VALUE,…")
@resource_version_option
@selection_options
@local_option
@write_options("steer-set")
@click.pass_obj
def selector(session: Session, /, words: tuple[str, ...], write_flags: WriteOptions, **options: Any) -> int:
    """Set the selector of a Service.

    \b
    Examples:
      steer set selector service web app=web,tier=front
    """
    what, changes = split_changes(words)
    if len(changes) != 1:
        raise click.UsageError("exactly one selector is required, such as app=web,tier=front")
    labels = parse_pairs(changes[0])

    async def change(_client: AsyncClient | None, document: Document) -> None:
        if document["kind"] != "Service":
            raise click.ClickException("setting a selector is only supported for Services")
        document.setdefault("spec", {})["selector"] = labels

    return _run(session, what, options, write_flags, change, "selector updated")


@set_.command()
@click.argument("words", nargs=-1, metavar="TYPE NAME")
@selection_options
@local_option
@subjects_options
@write_options("steer-set")
@click.pass_obj
def subject(
    session: Session,
    /,
    words: tuple[str, ...],
    write_flags: WriteOptions,
    users: tuple[str, ...],
    groups: tuple[str, ...],
    accounts: tuple[str, ...],
    **options: Any,
) -> int:
    """Add users, groups or service accounts to a RoleBinding or ClusterRoleBinding.

    \b
    Examples:
      steer set subject rolebinding readers --user ann
    """
    added = subjects(users, groups, accounts)
    if not added:
        raise click.ClickException("you must specify at least one value of user, group or serviceaccount")

    async def change(_client: AsyncClient | None, document: Document) -> None:
        if document["kind"] not in ("RoleBinding", "ClusterRoleBinding"):
            raise click.ClickException("setting subjects is only supported for RoleBinding/ClusterRoleBinding")
        existing = document.setdefault("subjects", [])
        existing += [entry for entry in added if entry not in existing]

    return _run(session, words, options, write_flags, change, "subjects updated")


@set_.command()
@click.argument("words", nargs=-1, metavar="TYPE NAME KEY=VALUE… [KEY-…] [-]")
@selection_options
@local_option
@containers_option
@click.option(
    "-e", "--env", "more", multiple=True, metavar="KEY=VALUE", help="Environment variable to set. Can be repeated."
)
@click.option(
    "--from",
    "source",
    default="",
    metavar="configmap/NAME|secret/NAME",
    help="Set a variable from each key of this ConfigMap or Secret.",
)
@list_option("--keys", text="With --from, import only these keys.")
@click.option("--prefix", default="", help="With --from, add this prefix to the variable names.")
@click.option(
    "--overwrite/--no-overwrite", default=True, help="Allow existing variables to be overwritten.  [default: overwrite]"
)
@click.option("--list", "listing", is_flag=True, help="Print the environment variables, and change nothing.")
@click.option("--resolve", is_flag=True, help="With --list, show the values that come from ConfigMaps and Secrets.")
@write_options("steer-set")
@click.pass_obj
def env(
    session: Session,
    /,
    words: tuple[str, ...],
    write_flags: WriteOptions,
    pattern: str,
    more: tuple[str, ...],
    source: str,
    keys: tuple[str, ...],
    prefix: str,
    overwrite: bool,
    listing: bool,
    resolve: bool,
    **options: Any,
) -> int:
    """Update the environment variables of a pod template.

    \b
    Examples:
      # Set LOG and remove OLD
      steer set env deploy/web LOG=debug OLD-
      steer set env deploy/web --from configmap/settings
    """
    what, changes = split_changes(words)
    entries = [*changes, *more]
    if "-" in entries:
        entries = [word for word in entries if word != "-"] + [
            line for line in sys.stdin.read().split("\n") if "=" in line
        ]
    for word in entries:
        if "=" not in word and not word.endswith("-"):
            raise click.ClickException(
                f"unknown environment variable: {word}: use KEY=VALUE to set it, or KEY- to remove it"
            )
    removed = {word[:-1] for word in entries if "=" not in word}
    variables = [dict(zip(("name", "value"), word.split("=", 1), strict=True)) for word in entries if "=" in word]

    if options["local"] and (source or resolve):
        raise click.ClickException("--from and --resolve read from the cluster, and cannot be combined with --local")

    async def change(client: AsyncClient | None, document: Document) -> None:
        namespace = document["metadata"].get("namespace", session.namespace)
        added = [
            *variables,
            *(await _variables_from(session, client, namespace, source, keys, prefix) if client and source else ()),
        ]
        matching = containers(document, pattern)
        if not matching:
            name = f"{document['kind']}/{document['metadata']['name']}"
            click.echo(f'Warning: {name} does not have any containers matching "{pattern}"', err=True)
        for container in matching:
            existing = {variable["name"]: variable for variable in container.get("env", ())}
            for variable in added:
                old = existing.get(variable["name"], variable)
                if not overwrite and old != variable:
                    raise click.ClickException(
                        f"{document['kind'].lower()}s/{document['metadata']['name']} '{variable['name']}' already has a value "
                        f"({old.get('value', '')}), and --overwrite is false"
                    )
                existing[variable["name"]] = variable
            if remaining := [variable for name, variable in existing.items() if name not in removed]:
                container["env"] = remaining
            else:
                container.pop("env", None)
            if listing:
                click.echo(f"# {document['kind']} {document['metadata']['name']}, container {container['name']}")
                for variable in remaining:
                    print_line(await _variable_line(session, client if resolve else None, namespace, variable))

    if listing:
        return change_selected(session, what, options, replace(write_flags, dry_run="client"), change, lambda _: None)
    return _run(session, what, options, write_flags, change, "env updated")


async def _data(session: Session, client: AsyncClient, namespace: str, kind: str, name: str) -> dict[str, str]:
    """Read the data of a ConfigMap or Secret as text."""
    document = await client.get(kind, name, namespace, timeout=session.timeout)
    data = document.get("data") or {}
    if document["kind"] != "Secret":
        return dict(data)
    import base64  # noqa: PLC0415 - seldom needed

    return {key: base64.b64decode(value).decode(errors="replace") for key, value in data.items()}


async def _variables_from(
    session: Session, client: AsyncClient, namespace: str, source: str, keys: Iterable[str], prefix: str
) -> list[Document]:
    """Build a `valueFrom` variable for each key of a ConfigMap or Secret."""
    plural, slash, name = source.partition("/")
    info = await session.kind(client, plural)
    if not slash or info.kind not in ("ConfigMap", "Secret"):
        raise click.ClickException(
            f"unsupported resource specified in --from: {source}: use configmap/NAME or secret/NAME"
        )
    selected_keys = set(keys)
    variables = []
    for key in sorted(await _data(session, client, namespace, info.plural, name)):
        if selected_keys and key not in selected_keys:
            continue
        variable = _INVALID_VARIABLE_CHARACTER.sub("_", key).upper()
        if variable != key:
            click.echo(f"Warning: key {key} transferred to {variable}", err=True)
        reference = "configMapKeyRef" if info.kind == "ConfigMap" else "secretKeyRef"
        variables.append({"name": prefix + variable, "valueFrom": {reference: {"key": key, "name": name}}})
    return variables


async def _variable_line(session: Session, client: AsyncClient | None, namespace: str, variable: Document) -> str:
    """A variable as a line: KEY=VALUE, or a comment that names its source. A `client` resolves references."""
    name, origin = variable["name"], variable.get("valueFrom") or {}
    for field, kind in (("configMapKeyRef", "configmap"), ("secretKeyRef", "secret")):
        if reference := origin.get(field):
            if client:
                data = await _data(session, client, namespace, kind, reference["name"])
                return f"{name}={data.get(reference['key'], '')}"
            return f"# {name} from {kind} {reference['name']}, key {reference['key']}"
    if "fieldRef" in origin:
        return f"# {name} from field path {origin['fieldRef']['fieldPath']}"
    if "resourceFieldRef" in origin:
        return f"# {name} from resource field {origin['resourceFieldRef']['resource']}"
    return f"{name}={variable.get('value', '')}"
