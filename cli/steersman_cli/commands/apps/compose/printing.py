"""`compose config`, which needs no cluster."""

from __future__ import annotations

import click

from steersman_cli.commands.apps.compose.options import Options
from steersman_cli.framework.output import format_option, print_data, print_line
from steersman_cli.framework.yamltext import yaml_text


@click.command()
@click.option("-q", "--quiet", is_flag=True, help="Only check the files.")
@click.option("--services", "only_services", is_flag=True, help="Print only the names of the services.")
@format_option
@Options.passed
def config(options: Options, quiet: bool, only_services: bool, output: str) -> None:
    """Print the project with its files merged and its variables substituted.

    \b
    Examples:
      steer compose config
    """
    project = options.project
    if quiet:
        return
    services = list(project.written.get("services") or ())
    if output == "json" or (output == "yaml" and only_services):
        print_data(output, services if only_services else project.written)
    elif only_services:
        for name in services:
            print_line(name)
    else:
        # Escape $, so that the output is a valid Compose file.
        click.echo(yaml_text(project.written).replace("$", "$$"), nl=False)
