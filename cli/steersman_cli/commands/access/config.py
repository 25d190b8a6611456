"""`config`: select the default cluster and namespace.

A context is a cluster in `steer`'s own configuration file (`steersman.config`). `steer kubeconfig` writes kubectl's
configuration.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import click

from steersman import config as configuration
from steersman_cli.commands.access import kubectlcontexts
from steersman_cli.framework.groups import LazyGroup
from steersman_cli.framework.output import formats_option, headers_option, print_line, print_rows
from steersman_cli.framework.process import program
from steersman_cli.framework.session import Session
from steersman_cli.framework.yamltext import yaml_text


@click.group(cls=LazyGroup)
def config() -> None:
    """View the client configuration, and select the default cluster and namespace.

    \b
    Examples:
      steer config get-contexts
      steer config use-context production
    """


@config.command()
@click.pass_obj
def view(session: Session) -> None:
    """Print the configuration file.

    Keys and certificates are separate files and are not printed.

    \b
    Examples:
      steer config view
    """
    if program() == "kubectl":
        raise click.ClickException(f"this link to steer does not print a kubeconfig: read {_path(session)} instead")
    click.echo(yaml_text(configuration.read(_path(session))), nl=False)


@config.command()
@click.pass_obj
def current_context(session: Session) -> None:
    """Print the name of the current context.

    \b
    Examples:
      steer config current-context
    """
    path = _path(session)
    click.echo(kubectlcontexts.current(path) if program() == "kubectl" else configuration.load(path).name)


@config.command()
@formats_option("name", default=None)
@headers_option
@click.pass_obj
def get_contexts(session: Session, output: str | None, no_headers: bool) -> None:
    """List the contexts. Each context is a configured cluster.

    \b
    Examples:
      steer config get-contexts
    """
    path = _path(session)
    if program() == "kubectl":
        header, *rows = kubectlcontexts.table(path)
        names = [row[1] for row in rows]
    else:
        names = sorted(configuration.read(path)["clusters"])
        header, *rows = _table(path, [] if output else names)
    if output:
        for name in names:
            click.echo(name)
    else:
        print_rows(rows if no_headers else [header, *rows])


def _table(path: Path, names: list[str]) -> list[list[str]]:
    current = configuration.read(path).get("current")
    rows = [["CURRENT", "NAME", "MEMBERS", "NAMESPACE"]]
    for name in names:
        cluster = configuration.load(path, name)
        rows.append(["*" if name == current else "", name, ",".join(cluster.members), cluster.namespace])
    return rows


@config.command()
@click.argument("name")
@click.pass_obj
def use_context(session: Session, name: str) -> None:
    """Set the current context.

    \b
    Examples:
      steer config use-context production
    """
    if program() == "kubectl":
        kubectlcontexts.use(_path(session), name)
    elif name in configuration.read(_path(session))["clusters"]:
        configuration.save(configuration.load(_path(session), name), session.config)
    else:
        raise kubectlcontexts.unknown(name)
    print_line(f'Switched to context "{name}".')


@config.command()
@click.argument("name", required=False)
@click.option("--current", is_flag=True, help="Modify the current context.")
@click.pass_obj
def set_context(session: Session, name: str | None, current: bool) -> None:
    """Set the default namespace of a context.

    \b
    Examples:
      steer config set-context --current --namespace shop
    """
    if bool(name) == current:
        raise click.UsageError("specify either a context NAME or --current")
    if not session.explicit_namespace:
        raise click.UsageError("specify the new default namespace with --namespace")
    if program() == "kubectl":
        name = kubectlcontexts.set_namespace(_path(session), name, session.namespace)
    else:
        cluster = configuration.load(_path(session), name or "")
        configuration.save(replace(cluster, namespace=session.namespace), session.config, make_current=False)
        name = cluster.name
    print_line(f'Context "{name}" modified.')


def _path(session: Session) -> Path:
    """The file to use. These commands use no cluster, so they work whatever KUBECONFIG selects."""
    return session.config or configuration.default_path()
