"""`compose config` and `compose convert`, which print the project without asking the cluster."""

from __future__ import annotations

from contextlib import suppress

import click

from steersman.config import ConfigError
from steersman_cli.commands.apps.compose import findings
from steersman_cli.commands.apps.compose.invocation import Invocation, converted
from steersman_cli.compose.conversion._claims import object_name
from steersman_cli.framework.output import DATA_FORMATS, format_option, print_data, print_line, print_warnings
from steersman_cli.framework.yamltext import yaml_text


@click.command()
@click.option("-q", "--quiet", is_flag=True, help="Only check the files.")
@click.option("--services", "only_services", is_flag=True, help="Print only the names of the services.")
@format_option
@click.pass_obj
def config(invocation: Invocation, quiet: bool, only_services: bool, output: str) -> None:
    """Print the project with its files merged and its variables substituted.

    \b
    Examples:
      steer compose config
    """
    project = invocation.project
    if quiet:
        return
    if output == "json" or (output == "yaml" and only_services):
        print_data(output, list(project.services) if only_services else project.document)
    elif only_services:
        for name in project.services:
            print_line(name)
    else:
        # Escape $, so that the output is a valid Compose file.
        click.echo(yaml_text(project.document).replace("$", "$$"), nl=False)


@click.command()
@click.option(
    "--for",
    "target",
    type=click.Choice(["lab", "machines"]),
    help="The kind of cluster, which decides about bind mounts and ports.  [default: that of the current cluster, or machines]",
)
@format_option
@click.pass_obj
def convert(invocation: Invocation, target: str | None, output: str) -> None:
    """Print the project as Kubernetes manifests.

    This needs no cluster, and changes nothing.

    \b
    Examples:
      steer compose convert > manifests.yaml
      steer compose convert --for machines
    """
    project, local = invocation.project, target == "lab"
    with suppress(ConfigError):
        local = local or (target is None and invocation.is_local)
    namespace = invocation.session.namespace or object_name(project.name)
    conversion = converted(project, local=local, namespace=namespace, publish=True)
    findings.warn(project, conversion.findings)
    print_warnings(["the images were not read: mount a volume at each VOLUME whose data must outlive its container"])
    documents = conversion.documents
    if output in DATA_FORMATS:
        print_data(output, {"apiVersion": "v1", "kind": "List", "items": documents})
    else:
        click.echo("---\n".join(map(yaml_text, documents)), nl=False)
