"""`package repo`: the list of chart repositories."""

from __future__ import annotations

import sys
from typing import Any

import click

from steersman_cli.commands.apps.package.connection import connect
from steersman_cli.commands.apps.package.options import access_options
from steersman_cli.commands.apps.package.passthrough import HelmGroup
from steersman_cli.framework.output import json_option, print_data, print_line, print_rows
from steersman_cli.framework.session import Session
from steersman_cli.packages import repositories
from steersman_cli.packages.charts import ChartError
from steersman_cli.packages.helm import ACCESS_FLAGS


@click.group(cls=HelmGroup, aliases={"ls": "list", "rm": "remove"})
def repo() -> None:
    """Manage chart repositories.

    The list of repositories is shared with `helm`.

    \b
    Examples:
      steer package repo add acme https://charts.example.com
    """


@repo.command("add")
@click.argument("name")
@click.argument("url")
@access_options
@click.option("--password-stdin", is_flag=True, help="Read the password from standard input.")
@click.option("--force-update", is_flag=True, hidden=True, expose_value=False, help="Accepted for Helm's sake.")
@click.pass_obj
def add_repository(session: Session, /, name: str, url: str, password_stdin: bool, **access: Any) -> None:
    """Add a chart repository, or replace the repository of that name.

    \b
    Examples:
      steer package repo add acme https://charts.example.com
    """
    if "://" not in url or url.startswith("oci://"):  # plug-ins add schemes such as s3://
        raise click.ClickException(
            f"{url} is not a repository URL: it must start with https:// or http://. Charts at oci:// URLs can "
            "be installed without adding a repository"
        )
    if "/" in name:
        raise click.ClickException(f"a repository's name cannot contain a slash: choose another name than {name}")
    if password_stdin:
        access["password"] = sys.stdin.read().rstrip("\r\n")
    elif access["username"] and not access["password"]:
        access["password"] = click.prompt("Password", hide_input=True, err=True)
    settings = {key: access[option] for key, option in ACCESS_FLAGS.items() if access[option]}
    added = {"name": name, "url": url, **settings}
    helm = connect(session, needs_cluster=False)
    try:
        helm.check_repository(added)
    except ChartError as error:
        raise click.ClickException(f"{url} is not a valid chart repository or cannot be reached: {error}") from None
    others = [entry for entry in repositories.repositories() if entry["name"] != name]
    repositories.save([*others, added])
    print_line(f"repository/{name} added")


@repo.command("list")
@json_option
def list_repositories(output: str) -> None:
    """List the chart repositories.

    \b
    Examples:
      steer package repo list
    """
    entries = [{"name": entry["name"], "url": entry["url"]} for entry in repositories.repositories()]
    if output == "json":
        print_data(output, {"repositories": entries})
        return
    print_rows([["NAME", "URL"], *([entry["name"], entry["url"]] for entry in entries)])


@repo.command("remove")
@click.argument("name")
def remove_repository(name: str) -> None:
    """Remove a chart repository.

    Installed releases are not affected.

    \b
    Examples:
      steer package repo remove acme
    """
    known = repositories.repositories()
    others = [entry for entry in known if entry["name"] != name]
    if len(others) == len(known):
        raise click.ClickException(f"repository {name} not found")
    repositories.save(others)
    print_line(f"repository/{name} removed")
