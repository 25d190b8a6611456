"""`package`: install, upgrade, roll back and uninstall Helm charts."""

from __future__ import annotations

from typing import Any

import click

from steersman_cli.commands.apps.package import charts, queries, releases, repositories
from steersman_cli.framework.groups import LazyGroup
from steersman_cli.packages.charts import ChartError

ALIASES = {"ls": "list", "hist": "history", "inspect": "show", **dict.fromkeys(("un", "del", "delete"), "uninstall")}


class _Group(LazyGroup):
    def invoke(self, ctx: click.Context) -> Any:
        try:
            return super().invoke(ctx)
        except ChartError as error:
            raise click.ClickException(str(error)) from None


@click.group(
    cls=_Group, aliases=ALIASES, commands=[*releases.COMMANDS, *queries.COMMANDS, *charts.COMMANDS, repositories.repo]
)
def package() -> None:
    """Install and manage Helm charts.

    The releases are ordinary Helm releases, so `helm` can manage them too.

    \b
    Examples:
      steer package install hello ./chart --wait
      steer package list
    """
