"""`image build`."""

from __future__ import annotations

from pathlib import Path

import click

from steersman_cli.commands.apps.image.shared import (
    NAME,
    cluster_of,
    parse_platforms,
    print_progress,
    print_result,
    registry_of,
)
from steersman_cli.framework.options import list_option
from steersman_cli.framework.output import (
    format_option,
)
from steersman_cli.framework.session import Session
from steersman_cli.images import buildah
from steersman_cli.images.building import builders, choice
from steersman_cli.images.building.publishing import Publisher
from steersman_cli.images.dockerfile.request import Request
from steersman_common.images.reference import Reference


@click.command()
@click.argument("context", default=".")
@click.option(
    "-t",
    "--tag",
    "names",
    type=NAME,
    multiple=True,
    required=True,
    help="Image name and tag, such as web:v1. Can be repeated.",
)
@click.option("-f", "--file", help="Path of the Dockerfile, or - for standard input.  [default: CONTEXT/Dockerfile]")
@click.option(
    "--build-arg", multiple=True, metavar="NAME=VALUE", help="Set a build-time variable (ARG). Can be repeated."
)
@click.option("--target", help="Build stage to stop at.")
@click.option(
    "--secret",
    multiple=True,
    metavar="id=ID,src=FILE",
    help="Secret to expose to RUN --mount=type=secret. Can be repeated.",
)
@click.option("--label", multiple=True, metavar="NAME=VALUE", help="Set a label on the image. Can be repeated.")
@click.option("--no-cache", is_flag=True, help="Do not use cached layers.")
@click.option("--pull", is_flag=True, help="Always pull the newest base images.")
@click.option("--load/--no-load", default=True, help="Load the built image into the cluster.  [default: load]")
@list_option(
    "--platform",
    "platforms",
    metavar="OS/ARCH[/VARIANT]",
    text="Platform to build for. Can be repeated.  [default: the platforms of the cluster's nodes]",
)
@click.option(
    "--builder",
    "program_name",
    type=click.Choice(choice.PROGRAMS),
    help="Program that builds.  [default: $STEERSMAN_BUILDER, or the best one on this machine]",
)
@format_option
@click.pass_obj
def build(
    session: Session,
    context: str,
    names: tuple[Reference, ...],
    file: str | None,
    build_arg: tuple[str, ...],
    target: str | None,
    secret: tuple[str, ...],
    label: tuple[str, ...],
    no_cache: bool,
    pull: bool,
    load: bool,
    platforms: tuple[str, ...],
    program_name: str | None,
    output: str,
) -> None:
    """Build an image from a Dockerfile and load it into the cluster.

    \b
    Examples:
      steer image build -t web:v1 .
      steer image build -t web:v2 -f docker/Dockerfile --build-arg VERSION=2 .
      steer image build -t web:v3 --platform linux/amd64,linux/arm64 .
    """
    if "://" not in context and not Path(context).is_dir():
        raise click.ClickException(
            f"the build context {context} is not a directory: specify the directory that the Dockerfile copies "
            "files from"
        )
    stated = parse_platforms(platforms)
    if len(stated) > 1 and not load:
        raise click.UsageError("an image for several platforms is assembled in the cluster: omit --no-load")
    options = [
        *(("--file", file) if file else ()),
        *(("--target", target) if target else ()),
        *(word for value in build_arg for word in ("--build-arg", value)),
        *(word for value in secret for word in ("--secret", value)),
        *(word for value in label for word in ("--label", value)),
        *(("--no-cache",) if no_cache else ()),
        *(("--pull-always",) if pull else ()),
    ]
    request = Request(context, options)
    try:
        with builders.opened(cluster_of(session), print_progress, program_name) as builder:
            if load:
                with registry_of(session) as registry:
                    Publisher(builder, registry, print_progress).publish(request, names, stated, required=True)
            else:
                builder.build(context, names, request.for_platform(stated[0]).options if stated else options)
    except buildah.BuildError as error:
        raise click.ClickException(str(error)) from None
    print_result(names, "built", output)
