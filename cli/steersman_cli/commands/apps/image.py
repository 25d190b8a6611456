"""`image`: manage the images in the cluster's built-in registry."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import IO

import click

from steersman import config as configuration
from steersman._files import open_atomically
from steersman_cli.framework.options import list_option
from steersman_cli.framework.output import (
    DATA_FORMATS,
    format_option,
    print_data,
    print_line,
    print_outcome,
    print_rows,
)
from steersman_cli.framework.process import program
from steersman_cli.framework.session import Session
from steersman_cli.images import buildah, copying, reach, targets
from steersman_cli.images.building import builders, choice
from steersman_cli.images.building.publishing import Publisher
from steersman_cli.images.dockerfile.request import Request
from steersman_common.clusterimages import archives, transfer
from steersman_common.clusterimages.cluster_registry import ClusterRegistry, StoredImage
from steersman_common.images import namespaces
from steersman_common.images.platforms import Platform
from steersman_common.images.reference import ImageNameError, Reference, parse, short_digest
from steersman_common.text.shell import shell_command
from steersman_storage.imageroom import ScratchRoom


class _ImageName(click.ParamType):  # type: ignore[type-arg]  # not generic in older releases of click
    name = "name"

    def convert(self, value: object, param: click.Parameter | None, ctx: click.Context | None) -> Reference:
        if isinstance(value, Reference):
            return value
        try:
            return parse(str(value))
        except ImageNameError as error:
            self.fail(str(error), param, ctx)


NAME = _ImageName()


def _print_progress(text: str) -> None:
    print_line(text, err=True)


def _cluster(session: Session) -> configuration.ClusterConfig:
    """The cluster's configuration. A namespace on the command line selects the images of that namespace."""
    cluster = session.registry_config()
    return replace(cluster, image_namespace=session.namespace if session.explicit_namespace else "")


def _registry(session: Session) -> ClusterRegistry:
    return ClusterRegistry.of(_cluster(session))


def _parse_platforms(texts: Sequence[str]) -> list[Platform]:
    try:
        return list(dict.fromkeys(Platform.parse(text) for text in texts))
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--platform") from None


def _warn_if_hidden(registry: ClusterRegistry, names: Sequence[Reference]) -> None:
    for warning in reach.warnings(registry, names):
        _print_progress(warning)


def _print_result(names: Sequence[Reference], verb: str, output: str) -> None:
    lines = (f"image/{name.familiar} {verb}" for name in names)
    print_outcome(output, {"images": [name.familiar for name in names]}, *lines)


@click.group()
def image() -> None:
    """Build and manage images in the cluster's built-in registry.

    Pods can use these images by name, without an external registry.

    An administrator's images are cluster-wide, unless --namespace is given. Other users' images belong to their
    namespace, and only the pods there can run them.

    \b
    Examples:
      steer image build -t web:v1 .
      steer image list
    """


@image.command()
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
    stated = _parse_platforms(platforms)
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
        with builders.opened(_cluster(session), _print_progress, program_name) as builder:
            if load:
                with _registry(session) as registry:
                    Publisher(builder, registry, _print_progress).publish(request, names, stated, required=True)
            else:
                builder.build(context, names, request.for_platform(stated[0]).options if stated else options)
    except buildah.BuildError as error:
        raise click.ClickException(str(error)) from None
    _print_result(names, "built", output)


@image.command("load")
@click.argument("source", default="-")
@click.option(
    "-i", "--input", "given", metavar="FILE", help="Read from this file. The same as SOURCE, as in `docker load -i`."
)
@click.option(
    "-t",
    "--tag",
    "names",
    type=NAME,
    multiple=True,
    help="Name and tag for the image.  [default: the names in the archive]",
)
@format_option
@click.pass_obj
def load_images(session: Session, source: str, given: str | None, names: tuple[Reference, ...], output: str) -> None:
    """Load images from an archive into the cluster.

    SOURCE is an archive written by Docker, Podman, Buildah or Skopeo (optionally compressed), an OCI layout
    directory, or - for standard input.

    \b
    Examples:
      steer image load web.tar
      docker save web:v1 | steer image load
    """
    source = given or source
    if source == "-" and sys.stdin.isatty():
        raise click.UsageError(f"specify a file, or pipe an archive in: docker save IMAGE | {program()} image load")
    path = Path(source)
    if path.is_dir() and not (path / "index.json").exists() and not (path / "manifest.json").exists():
        raise click.ClickException(
            f"{source} is not an image archive or OCI layout. To build an image from it, run `{program()} image "
            f"build -t NAME {source}`"
        )
    origin: Path | IO[bytes] = sys.stdin.buffer if source == "-" else path
    try:
        with _registry(session) as registry, archives.opened(origin, ScratchRoom(registry.nodes).check) as archive:
            loaded = transfer.load(archive, registry, names, _print_progress)
            _warn_if_hidden(registry, loaded)
    except FileNotFoundError:
        raise click.ClickException(f"{source}: no such file") from None
    except ValueError as error:
        source_name = "standard input" if source == "-" else source
        raise click.ClickException(f"{source_name}: {error}") from None
    _print_result(loaded, "loaded", output)


@image.command("list")
@format_option
@click.pass_obj
def list_images(session: Session, output: str) -> None:
    """List the images in the cluster's registry.

    \b
    Examples:
      steer image list
    """
    with _registry(session) as registry:
        images = registry.list()
    if missing := [f"{image.name}:{image.tag}" for image in images if image.missing]:
        _print_progress(
            f"Warning: no member that answers has the contents of {', '.join(missing)}. Restore them with "
            "`steer backup restore --all`, load them again, or remove them with `steer image remove`"
        )
    if output in DATA_FORMATS:
        print_data(output, {"images": [stored._asdict() for stored in images]})
        return
    rows = [["NAME", "TAG", "DIGEST", "SIZE", "PUSHED", "BY", "NAMESPACE"]]
    print_rows(rows + [_row(stored) for stored in images])


def _row(stored: StoredImage) -> list[str]:
    name = namespaces.unqualified(parse(f"{stored.name}:{stored.tag}")).familiar.removesuffix(f":{stored.tag}")
    return [
        name,
        stored.tag,
        short_digest(stored.digest),
        "missing" if stored.missing else f"{stored.size / 1e6:.1f} MB",
        stored.pushed,
        stored.by,
        stored.namespace or "<all>",
    ]


@image.command("save")
@click.argument("names", type=NAME, nargs=-1, required=True)
@click.option("-o", "--output", "target", metavar="FILE", help="The archive to write.  [default: standard output]")
@click.pass_obj
def save_images(session: Session, names: tuple[Reference, ...], target: str | None) -> None:
    """Save images to an archive that Docker and Podman can load.

    \b
    Examples:
      steer image save web:v1 -o web.tar
    """
    if target is None and sys.stdout.isatty():
        raise click.UsageError("refusing to write an archive to a terminal: use -o FILE, or redirect the output")
    with _registry(session) as registry:
        if target is None:
            transfer.save(registry, names, sys.stdout.buffer, _print_progress)
            return
        with open_atomically(Path(target), mode=None) as file:
            transfer.save(registry, names, file, _print_progress)


@image.command("tag")
@click.argument("source", type=NAME)
@click.argument("name", type=NAME)
@format_option
@click.pass_obj
def tag_image(session: Session, source: Reference, name: Reference, output: str) -> None:
    """Give an image in the cluster's registry another name or tag.

    \b
    Examples:
      steer image tag web:v1 web:stable
    """
    with _registry(session) as registry:
        transfer.tag(registry, source, name)
        _warn_if_hidden(registry, [name])
    _print_result([name], "tagged", output)


@image.command("rollback")
@click.argument("name", type=NAME)
@click.option(
    "--to",
    "wanted",
    default="",
    metavar="DIGEST",
    help="Digest of the earlier image, or its first digits.  [default: the previous image]",
)
@format_option
@click.pass_obj
def roll_back_image(session: Session, name: Reference, wanted: str, output: str) -> None:
    """Point a tag back to an image that it had before.

    The registry keeps the last three replaced images of a tag for a week, unless a push needs their space. Running
    containers are not affected. Repeating the command changes nothing.

    \b
    Examples:
      steer image rollback web:v1
      steer image rollback web:v1 --to 3f2a9c41d07b
    """
    if name.digest:
        raise click.UsageError("NAME must be a tag, such as web:v1: give the digest with --to")
    with _registry(session) as registry:
        tag = registry.history(name)
        if tag.namespace != namespaces.namespace_of(registry.stored_name(name)):
            command = shell_command("steer image rollback {}", namespaces.unqualified(name).familiar)
            raise click.ClickException(
                f"{name.familiar} is a cluster-wide image: a user who may push those can run `{command}`, without -n"
            )
        digest = tag.choose(name, wanted)
        registry.roll_back(name, digest)
        _warn_if_hidden(registry, [name])
    if digest == tag.digest:
        outcome = f"already points to {short_digest(digest)}"
        if tag.kept and not wanted:
            _print_progress(f"The tag was rolled back before. {tag.describe_kept()}")
    else:
        outcome = f"rolled back to {short_digest(digest)}"
    _print_result([name], outcome, output)
    _print_progress("Running containers keep their image. To replace them: steer rollout restart TYPE/NAME")


@image.command("pull")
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
def pull_images(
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
    stated = _parse_platforms(platforms)
    with _registry(session) as registry:
        chosen = [] if all_platforms else targets.choose(stated, registry, _print_progress)
        for name in names:
            copying.pull(name, registry, chosen, _print_progress)
        _warn_if_hidden(registry, names)
    _print_result(names, "pulled", output)


@image.command("push")
@click.argument("name", type=NAME)
@click.argument("to", type=NAME, required=False)
@format_option
@click.pass_obj
def push_image(session: Session, name: Reference, to: Reference | None, output: str) -> None:
    """Copy an image from the cluster to an external registry.

    The destination is TO, or NAME itself if TO is omitted. Credentials come from `docker login` or `podman login`.

    \b
    Examples:
      steer image push web:v1 ghcr.io/acme/web:v1
    """
    with _registry(session) as registry:
        copying.push(name, to or name, registry, _print_progress)
    _print_result([to or name], "pushed", output)


@image.command("remove")
@click.argument("names", type=NAME, nargs=-1, required=True)
@format_option
@click.pass_obj
def remove_images(session: Session, names: tuple[Reference, ...], output: str) -> None:
    """Remove images from the cluster's registry.

    A tag's earlier images are removed with it. Running containers are not affected.

    \b
    Examples:
      steer image remove web:v1
    """
    with _registry(session) as registry:
        for name in names:
            registry.remove(name)
    _print_result(names, "removed", output)


image.add_command(list_images, "ls")
image.add_command(remove_images, "rm")
