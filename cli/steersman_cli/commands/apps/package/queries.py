"""The `package` commands that read releases."""

from __future__ import annotations

from typing import Any

import click

from steersman_cli.commands.apps.package.connection import opened_config
from steersman_cli.commands.apps.package.releases import print_release
from steersman_cli.formats.documents import yaml_text
from steersman_cli.framework.output import format_option, print_json, print_rows
from steersman_cli.framework.session import Session
from steersman_cli.packages._manifests import Manifest


@click.command("list")
@click.option("-A", "--all-namespaces", is_flag=True, help="List releases in all namespaces.")
@click.option("-f", "--filter", "pattern", metavar="REGEX", help="List only the releases whose names match.")
@click.option("-q", "--short", is_flag=True, help="Print only the names.")
@format_option
@click.pass_obj
def list_packages(session: Session, all_namespaces: bool, pattern: str | None, short: bool, output: str) -> None:
    """List releases, including failed ones.

    \b
    Examples:
      steer package list --all-namespaces
    """
    with opened_config(session) as opened:
        releases = opened.list(all_states=True, all_namespaces=all_namespaces, name_filter=pattern)
    if output == "json":
        print_json({"packages": releases})
    elif short:
        print_rows([[release["name"]] for release in releases])
    else:
        _print_releases(releases, "name", "namespace")


@click.command()
@click.argument("name")
@format_option
@click.pass_obj
def history(session: Session, name: str, output: str) -> None:
    """List the revisions of a release.

    \b
    Examples:
      steer package history hello
    """
    with opened_config(session) as opened:
        releases = opened.history(name)
    if output == "json":
        print_json({"revisions": releases})
        return
    _print_releases(releases)


def _print_releases(releases: list[dict[str, Any]], *first: str) -> None:
    columns = (*first, "revision", "status", "chart_name", "chart_version", "app_version", "deployed_at")
    heads = [column.replace("chart_name", "chart").replace("_", " ").upper() for column in columns]
    print_rows([heads, *([str(release.get(column) or "-") for column in columns] for release in releases)])


@click.command()
@click.argument("name")
@click.option("--revision", type=int, help="Revision to show.  [default: the latest]")
@format_option
@click.pass_obj
def status(session: Session, name: str, revision: int | None, output: str) -> None:
    """Show the status and notes of a release.

    \b
    Examples:
      steer package status hello
    """
    with opened_config(session) as opened:
        release = opened.status(name, revision=revision)
    print_release(release, release["status"], output)


@click.command("get")
@click.argument("what", type=click.Choice(["values", "manifest", "notes", "hooks", "metadata", "all"]))
@click.argument("name")
@click.option("--revision", type=int, help="Revision to read.  [default: the latest]")
@click.option("-a", "--all", "computed", is_flag=True, help="Include the chart's default values.")
@format_option
@click.pass_obj
def get_(session: Session, what: str, name: str, revision: int | None, computed: bool, output: str) -> None:
    """Print the values, manifest, notes, hooks or metadata of a release.

    \b
    Examples:
      steer package get values hello --all
      steer package get manifest hello --revision 2
    """
    with opened_config(session) as opened:
        part: Any
        if what == "values":
            part = opened.get_values(name, all_values=computed, revision=revision)
        elif what == "metadata":
            part = opened.get_metadata(name, revision=revision)
        elif what == "hooks":
            hooks = opened.get_all(name, revision=revision).get("hooks") or []
            part = (
                hooks if output == "json" else "".join(str(Manifest(hook["path"], hook["manifest"])) for hook in hooks)
            )
        else:
            release = opened.get_all(name, revision=revision)
            part = release if what == "all" else release["summary"].get(what) or ""
    if output == "json":
        print_json(part)
    else:
        click.echo(part if isinstance(part, str) else yaml_text(part), nl=what in ("manifest", "notes"))


COMMANDS = (list_packages, history, status, get_)
