"""`compose convert`, which needs no cluster."""

from __future__ import annotations

import click

from steersman.config import ConfigError
from steersman.errors import ApiError
from steersman_cli.commands.apps.compose import findings
from steersman_cli.commands.apps.compose.invocation import Invocation, converted
from steersman_cli.compose.conversion import _binds
from steersman_cli.compose.conversion._claims import object_name
from steersman_cli.compose.conversion._definitions import lost_in_manifests
from steersman_cli.compose.conversion.origins import LocalDirectory
from steersman_cli.framework.output import DATA_FORMATS, format_option, print_data, print_warnings
from steersman_cli.framework.yamltext import yaml_text


@click.command()
@click.option(
    "--for",
    "target",
    type=click.Choice(["lab", "machines"]),
    help="The kind of cluster, which decides about bind mounts and ports.  [default: that of the current cluster, or machines]",
)
@format_option
@Invocation.passed
def convert(invocation: Invocation, target: str | None, output: str) -> None:
    """Print the project as Kubernetes manifests.

    This needs no cluster, and changes nothing. For machines, it converts bind mounts as if steer ran on no node.

    \b
    Examples:
      steer compose convert > manifests.yaml
      steer compose convert --for machines
    """
    project = invocation.project
    namespace = invocation.session.namespace or object_name(project.name)  # connecting would set the cluster's default
    local = target == "lab" or (target is None and _is_lab(invocation))
    conversion = converted(project, local=local, namespace=namespace, publish=True)
    findings.warn(project, [*conversion.findings, *lost_in_manifests(project)])
    print_warnings([f"service {name} cannot start: {why}" for name, why in conversion.obstacles.items()])
    print_warnings(["the images were not read: mount a volume at each VOLUME whose data must outlive its container"])
    for claim, origin in conversion.origins.items():
        if isinstance(origin, LocalDirectory) and _binds.has_files(origin.path):
            print_warnings([f"the claim {claim} starts empty: only `up` fills it with the files in {origin.path}"])
    documents = conversion.documents
    if output in DATA_FORMATS:
        print_data(output, {"apiVersion": "v1", "kind": "List", "items": documents})
    else:
        click.echo("---\n".join(map(yaml_text, documents)), nl=False)


def _is_lab(invocation: Invocation) -> bool:
    """Whether the current cluster, if there is one, says that it is a lab."""
    try:
        return invocation.session.run(invocation.read_site).is_lab
    except ConfigError:
        return False
    except ApiError as error:
        print_warnings(
            [f"converting for machines, because the cluster does not answer ({error.message}). Choose with --for"]
        )
        return False
