"""`image pull` and `image push`."""

from __future__ import annotations

import click

from steersman_cli.commands.apps.image.shared import (
    NAME,
    parse_platforms,
    print_progress,
    print_result,
    registry_of,
    warn_if_hidden,
)
from steersman_cli.framework.output import (
    format_option,
)
from steersman_cli.framework.session import Session
from steersman_cli.images import copying, targets
from steersman_common.images.reference import Reference


@click.command()
@click.argument("names", type=NAME, nargs=-1, required=True)
@click.option(
    "--platform",
    "platforms",
    multiple=True,
    metavar="OS/ARCH[/VARIANT]",
    help="Platform to copy. Can be repeated.  [default: the platforms of the cluster's nodes]",
)
@click.option("--all-platforms", is_flag=True, help="Copy every platform of the image.")
@format_option
@click.pass_obj
def pull(
    session: Session, names: tuple[Reference, ...], platforms: tuple[str, ...], all_platforms: bool, output: str
) -> None:
    """Copy images from external registries into the cluster.

    Nodes then need no access to those registries. Credentials come from `docker login` or `podman login`.

    \b
    Examples:
      steer image pull nginx:1.27
      steer image pull ghcr.io/acme/web:v1 --platform linux/arm64
    """
    if platforms and all_platforms:
        raise click.UsageError("--platform and --all-platforms cannot be used together")
    stated = parse_platforms(platforms)
    with registry_of(session) as registry:
        chosen = [] if all_platforms else targets.choose(stated, registry, print_progress)
        for name in names:
            copying.pull(name, registry, chosen, print_progress)
        warn_if_hidden(registry, names)
    print_result(names, "pulled", output)


@click.command()
@click.argument("name", type=NAME)
@click.argument("to", type=NAME, required=False)
@format_option
@click.pass_obj
def push(session: Session, name: Reference, to: Reference | None, output: str) -> None:
    """Copy an image from the cluster to an external registry.

    The destination is TO, or NAME itself if TO is omitted. Credentials come from `docker login` or `podman login`.

    \b
    Examples:
      steer image push web:v1 ghcr.io/acme/web:v1
    """
    with registry_of(session) as registry:
        copying.push(name, to or name, registry, print_progress)
    print_result([to or name], "pushed", output)
