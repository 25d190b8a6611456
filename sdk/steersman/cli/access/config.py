"""`config`: which cluster and which namespace are used when a command names none.

A context is a cluster of `steer`'s own configuration file (`steersman.config`). kubectl's is written by `steer
kubeconfig`.
"""

from __future__ import annotations

from dataclasses import replace

import click

from steersman import config as configuration
from steersman.cli.common.groups import LazyGroup
from steersman.cli.common.output import print_line, print_rows
from steersman.cli.common.session import Session
from steersman.cli.formats.documents import yaml_text


@click.group(cls=LazyGroup)
def config() -> None:
    """Choose the cluster and the namespace that commands use when they name none."""


@config.command()
@click.pass_obj
def view(session: Session) -> None:
    """Show the configuration; keys and certificates are files beside it."""
    click.echo(yaml_text(configuration.read(session.config or configuration.default_path())), nl=False)


@config.command()
@click.pass_obj
def current_context(session: Session) -> None:
    """Show the current cluster."""
    click.echo(configuration.load(session.config).name)


@config.command()
@click.option("-o", "--output", type=click.Choice(["name"]), help="Only the names.")
@click.option("--no-headers", is_flag=True, help="No line of column names.")
@click.pass_obj
def get_contexts(session: Session, output: str | None, no_headers: bool) -> None:
    """List the configured clusters."""
    document = configuration.read(session.config or configuration.default_path())
    if output:
        for name in sorted(document["clusters"]):
            click.echo(name)
        return
    rows = [] if no_headers else [["CURRENT", "NAME", "MEMBERS", "NAMESPACE"]]
    for name in sorted(document["clusters"]):
        found = configuration.load(session.config, name)
        mark = "*" if name == document.get("current") else ""
        rows.append([mark, name, ",".join(found.members), found.namespace])
    print_rows(rows)


@config.command()
@click.argument("name")
@click.pass_obj
def use_context(session: Session, name: str) -> None:
    """Use this cluster from now on."""
    if name not in configuration.read(session.config or configuration.default_path())["clusters"]:
        raise click.ClickException(f'no context exists with the name: "{name}"')
    configuration.save(configuration.load(session.config, name), session.config)
    print_line(f'Switched to context "{name}".')


@config.command()
@click.argument("name", required=False)
@click.option("--current", is_flag=True, help="The cluster that is meant now.")
@click.pass_obj
def set_context(session: Session, name: str | None, current: bool) -> None:
    """Use another namespace from now on: `steer config set-context --current --namespace shop`."""
    if bool(name) == current:
        raise click.UsageError("name a context, or say --current")
    if not session.explicit_namespace:
        raise click.UsageError("say which --namespace")
    found = configuration.load(session.config, name or "")
    configuration.save(replace(found, namespace=session.namespace), session.config, make_current=False)
    print_line(f'Context "{found.name}" modified.')
