"""`package`: install, upgrade, roll back and uninstall Helm charts."""

from __future__ import annotations

import click

from steersman_cli.commands.apps.package import charts, queries, releases, repositories
from steersman_cli.commands.apps.package.passthrough import HelmGroup

ALIASES = {"ls": "list", "hist": "history", "inspect": "show", **dict.fromkeys(("un", "del", "delete"), "uninstall")}


@click.group(
    cls=HelmGroup,
    aliases=ALIASES,
    commands=[*releases.COMMANDS, *queries.COMMANDS, *charts.COMMANDS, repositories.repo],
)
def package() -> None:
    """Install and manage Helm charts.

    These commands run Helm 4 with steer's cluster and namespace. Helm is downloaded if it is missing. Its other commands,
    flags and plug-ins work too, such as `pull`, `search` and `registry login`.

    Messages, tables and the keys of `-o json` are steer's own. With `-o yaml`, or a flag that `--help` does not list,
    Helm prints its own output. `--dry-run` prints only the manifests, and defaults to `server`. `diff` is not the
    helm-diff plug-in.

    \b
    Examples:
      steer package install hello ./chart --wait
      steer package list
    """
