"""`compose version`."""

from __future__ import annotations

import click

from steersman.version import VERSION
from steersman_cli.compose.loading._runner import ComposeError, DockerCompose
from steersman_cli.framework.output import DATA_FORMATS, print_line, print_outcome


@click.command()
@click.option("--short", is_flag=True, help="Print only the version number of Steersman.")
@click.option(
    "-o",
    "--output",
    "-f",
    "--format",
    "output",
    type=click.Choice(["text", "pretty", *DATA_FORMATS]),
    default="text",
    show_default=True,
    help="Output format.",
)
def version(short: bool, output: str) -> None:
    """Print the versions of Steersman, and of the Docker Compose that reads the files. This needs no cluster.

    \b
    Examples:
      steer compose version
      steer compose version --short
    """
    if short:
        print_line(VERSION)
        return
    try:
        reader = DockerCompose().version()
    except ComposeError as error:
        raise click.ClickException(str(error)) from None
    print_outcome(
        output,
        {"version": VERSION, "dockerComposeVersion": reader},
        f"Steersman version {VERSION}",
        f"Files are read by Docker Compose version {reader}",
    )
