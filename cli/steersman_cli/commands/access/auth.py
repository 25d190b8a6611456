"""`auth`: show the current user and check permissions.

    steer auth can-i list pods               yes, or no and exit code 1
    steer auth can-i get pods/log web -n shop
    steer auth can-i get /metrics            a non-resource URL
    steer auth can-i --list                  every action that the user's roles allow

The server answers a SelfSubjectAccessReview with the same rules that would authorize the request itself.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from typing import Any

import click

from steersman.client import AsyncClient
from steersman_cli.formats.documents import managed_fields_option, output_option, print_documents
from steersman_cli.framework.groups import LazyGroup
from steersman_cli.framework.output import headers_option, print_line, print_rows
from steersman_cli.framework.session import Session

GROUP_VERSION = "authorization.k8s.io/v1"


@click.group(cls=LazyGroup)
def auth() -> None:
    """Inspect authorization.

    \b
    Examples:
      steer auth whoami
      steer auth can-i create deployments
    """


@auth.command("can-i")
@click.argument("verb", required=False)
@click.argument("resource", metavar="TYPE[/SUBRESOURCE] | PATH", required=False)
@click.argument("name", required=False)
@click.option("--subresource", default="", help="Subresource to check, such as log or scale.")
@click.option("-A", "--all-namespaces", is_flag=True, help="Check the action in all namespaces.")
@click.option(
    "-q", "--quiet", is_flag=True, help="Print nothing. The exit code is 0 if the action is allowed, and 1 otherwise."
)
@click.option("--list", "listing", is_flag=True, help="List all allowed actions in the namespace.")
@headers_option
@click.pass_obj
def can_i(
    session: Session,
    verb: str | None,
    resource: str | None,
    name: str | None,
    subresource: str,
    all_namespaces: bool,
    quiet: bool,
    listing: bool,
    no_headers: bool,
) -> None:
    """Check whether an action is allowed.

    The action is a VERB on a resource TYPE, on one object of that type, or on a non-resource URL PATH.

    \b
    Examples:
      steer auth can-i create pods --all-namespaces
      steer auth can-i get pods/log web-1
      steer auth can-i list secrets --as system:serviceaccount:shop:robot
      steer auth can-i --list -n shop
    """
    if listing:
        if verb or all_namespaces:
            raise click.UsageError("--list cannot be combined with a verb or --all-namespaces")
        rows = _rows(session.run(lambda client: _rules(session, client)))
        print_rows(rows[1:] if no_headers else rows)
        return
    if not verb or not resource:
        raise click.UsageError("specify a VERB and a resource TYPE or URL PATH, such as `get pods`, or use --list")

    async def ask(client: AsyncClient) -> Mapping[str, Any]:
        namespace = "" if all_namespaces else session.namespace
        spec = await _review_spec(session, client, verb, resource, name or "", subresource, namespace)
        review = {"apiVersion": GROUP_VERSION, "kind": "SelfSubjectAccessReview", "spec": spec}
        status: Mapping[str, Any] = (await client.create(review, timeout=session.timeout)).get("status", {})
        return status

    status = session.run(ask)
    allowed = bool(status.get("allowed"))
    if not quiet:
        reason = status.get("reason") or status.get("evaluationError")
        print_line("yes" if allowed else f"no - {reason}" if reason else "no")
    if not allowed:
        sys.exit(1)


@auth.command()
@output_option()
@managed_fields_option
@click.pass_obj
def whoami(session: Session, output: str | None, show_managed_fields: bool) -> None:
    """Show the user name and groups that the server authenticates you as.

    \b
    Examples:
      steer auth whoami
      steer auth whoami -o json
    """
    review = {"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}
    answer = session.run(lambda client: client.create(review, timeout=session.timeout))
    if output:
        print_documents([answer], output, single=True, managed=show_managed_fields)
        return
    info: Mapping[str, Any] = answer.get("status", {}).get("userInfo", {})
    rows: list[list[str]] = [["ATTRIBUTE", "VALUE"], ["Username", str(info.get("username", ""))]]
    if info.get("uid"):
        rows.append(["UID", str(info["uid"])])
    rows.append(["Groups", _bracketed(info.get("groups") or ())])
    rows += [[f"Extra: {key}", _bracketed(values)] for key, values in sorted((info.get("extra") or {}).items())]
    print_rows(rows)


async def _review_spec(
    session: Session,
    client: AsyncClient,
    verb: str,
    resource: str,
    name: str,
    subresource: str,
    namespace: str,
) -> dict[str, Any]:
    if resource.startswith("/"):
        return {"nonResourceAttributes": {"path": resource, "verb": verb}}
    plural, slash, rest = resource.partition("/")
    try:
        info = await session.kind(client, plural)
    except click.ClickException as error:
        if plural != "*":
            click.echo("Warning: " + error.message.replace('"', "'") + "\n", err=True)
        group, namespaced = plural.partition(".")[2], True
        plural = plural.partition(".")[0]
    else:
        group, namespaced = info.api_version.rpartition("/")[0], info.namespaced
        if not namespaced and namespace:
            click.echo(f"Warning: resource '{info.plural}' is not namespace scoped\n", err=True)
        plural = info.plural
        if slash and not subresource and rest not in info.subresources:
            # `pods/log` is a subresource, `pods/web` an object.
            slash, name = "", name or rest
    attributes = {
        "verb": verb,
        "group": group,
        "resource": plural,
        "subresource": subresource or (rest if slash else ""),
        "name": name,
        "namespace": namespace if namespaced else "",
    }
    return {"resourceAttributes": {key: value for key, value in attributes.items() if value}}


async def _rules(session: Session, client: AsyncClient) -> Mapping[str, Any]:
    spec = {"namespace": session.namespace}
    review = {"apiVersion": GROUP_VERSION, "kind": "SelfSubjectRulesReview", "spec": spec}
    answer: Mapping[str, Any] = (await client.create(review, timeout=session.timeout)).get("status", {})
    if answer.get("incomplete"):
        print_line(f"Warning: the list may be incomplete: {answer.get('evaluationError', '')}", err=True)
    return answer


def _rows(status: Mapping[str, Any]) -> list[list[str]]:
    """One row for each resource or URL, with its allowed verbs."""
    verbs: dict[tuple[str, str, str], dict[str, None]] = {}
    for rule in status.get("resourceRules") or ():
        for group in rule.get("apiGroups") or ("",):
            for resource in rule.get("resources") or ():
                plural, slash, subresource = resource.partition("/")
                qualified = f"{plural}.{group}{slash}{subresource}" if group else resource
                key = qualified, "[]", _bracketed(rule.get("resourceNames") or ())
                verbs.setdefault(key, {}).update(dict.fromkeys(rule.get("verbs") or ()))
    for rule in status.get("nonResourceRules") or ():
        for path in rule.get("nonResourceURLs") or ():
            verbs.setdefault(("", f"[{path}]", "[]"), {}).update(dict.fromkeys(rule.get("verbs") or ()))
    header = ["Resources", "Non-Resource URLs", "Resource Names", "Verbs"]
    return [
        header,
        *([*key, _bracketed(tuple(allowed))] for key, allowed in sorted(verbs.items(), key=_resources_first)),
    ]


def _resources_first(item: tuple[tuple[str, str, str], Any]) -> tuple[bool, tuple[str, str, str]]:
    return not item[0][0], item[0]


def _bracketed(values: Sequence[str]) -> str:
    return "[" + " ".join(values) + "]"
