"""The `package` commands that read releases."""

from __future__ import annotations

import re
from typing import Any

import click

from steersman_cli.commands.apps.package.connection import connect
from steersman_cli.commands.apps.package.passthrough import HelmCommand
from steersman_cli.commands.apps.package.releases import print_release
from steersman_cli.framework.output import json_option, print_data, print_rows
from steersman_cli.framework.session import Session
from steersman_cli.framework.yamltext import yaml_text
from steersman_cli.packages.helm import Release


@click.command("list", cls=HelmCommand)
@click.option("-A", "--all-namespaces", is_flag=True, help="List releases in all namespaces.")
@click.option("-f", "--filter", "pattern", metavar="REGEX", help="List only the releases whose names match.")
@click.option("-q", "--short", is_flag=True, help="Print only the names.")
@json_option
@click.pass_obj
def list_packages(session: Session, all_namespaces: bool, pattern: str | None, short: bool, output: str) -> None:
    """List releases, including failed ones.

    \b
    Examples:
      steer package list --all-namespaces
    """
    releases = connect(session).releases(
        {"all_namespaces": all_namespaces, "filter": pattern}, detailed=output == "json"
    )
    if output == "json":
        print_data(output, {"packages": releases})
    elif short:
        print_rows([[release["name"]] for release in releases])
    else:
        _print_releases(releases, "name", "namespace")


@click.command(cls=HelmCommand)
@click.argument("name")
@json_option
@click.pass_obj
def history(session: Session, name: str, output: str) -> None:
    """List the revisions of a release.

    \b
    Examples:
      steer package history hello
    """
    releases = connect(session).history(name, detailed=output == "json")
    if not releases:
        raise click.ClickException("release: not found")
    if output == "json":
        print_data(output, {"revisions": releases})
        return
    _print_releases(releases)


def _print_releases(releases: list[Release], *first: str) -> None:
    columns = (*first, "revision", "status", "chart", "app_version", "updated")
    rows = [[column.replace("_", " ").upper() for column in columns]]
    for release in releases:
        release["updated"] = re.sub(r"\.\d+", "", release["updated"])  # whole seconds
        rows.append([str(release.get(column) or "-") for column in columns])
    print_rows(rows)


@click.command(cls=HelmCommand)
@click.argument("name")
@click.option("--revision", type=int, help="Revision to show.  [default: the latest]")
@json_option
@click.pass_obj
def status(session: Session, name: str, revision: int | None, output: str) -> None:
    """Show the status and notes of a release.

    \b
    Examples:
      steer package status hello
    """
    release = connect(session).status(name, revision)
    print_release(release, release["status"], output)


@click.command("get", cls=HelmCommand)
@click.argument("what", type=click.Choice(["values", "manifest", "notes", "hooks", "metadata", "all"]))
@click.argument("name")
@click.option("--revision", type=int, help="Revision to read.  [default: the latest]")
@click.option("-a", "--all", "computed", is_flag=True, help="Include the chart's default values.")
@json_option
@click.pass_obj
def get_(session: Session, what: str, name: str, revision: int | None, computed: bool, output: str) -> None:
    """Print the values, manifest, notes, hooks or metadata of a release.

    \b
    Examples:
      steer package get values hello --all
      steer package get manifest hello --revision 2
    """
    helm = connect(session)
    part: Any
    if what in ("manifest", "notes"):
        part = helm.status(name, revision).get(what, "")
    elif what == "hooks":
        part = helm.get("all", name, revision).get("hooks") or []
        if output == "text":
            part = "".join(f"---\n# Source: {hook['path']}\n{hook['manifest']}\n" for hook in part)
    else:
        part = helm.get(what, name, revision, computed=computed)
    if output == "json":
        print_data(output, part)
    else:
        click.echo(part if isinstance(part, str) else yaml_text(part), nl=what in ("manifest", "notes"))


COMMANDS = (list_packages, history, status, get_)
