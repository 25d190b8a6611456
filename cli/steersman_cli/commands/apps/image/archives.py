"""`image load` and `image save`."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import IO

import click

from steersman._files import open_atomically
from steersman_cli.commands.apps.image.shared import (
    NAME,
    print_progress,
    print_result,
    registry_of,
    warn_if_hidden,
)
from steersman_cli.framework.output import (
    format_option,
)
from steersman_cli.framework.process import program
from steersman_cli.framework.session import Session
from steersman_common.clusterimages import archives, transfer
from steersman_common.images.reference import Reference
from steersman_storage.imageroom import ScratchRoom


@click.command()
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
def load(session: Session, source: str, given: str | None, names: tuple[Reference, ...], output: str) -> None:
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
        with registry_of(session) as registry, archives.opened(origin, ScratchRoom(registry.nodes).check) as archive:
            loaded = transfer.load(archive, registry, names, print_progress)
            warn_if_hidden(registry, loaded)
    except FileNotFoundError:
        raise click.ClickException(f"{source}: no such file") from None
    except ValueError as error:
        source_name = "standard input" if source == "-" else source
        raise click.ClickException(f"{source_name}: {error}") from None
    print_result(loaded, "loaded", output)


@click.command()
@click.argument("names", type=NAME, nargs=-1, required=True)
@click.option("-o", "--output", "target", metavar="FILE", help="The archive to write.  [default: standard output]")
@click.pass_obj
def save(session: Session, names: tuple[Reference, ...], target: str | None) -> None:
    """Save images to an archive that Docker and Podman can load.

    \b
    Examples:
      steer image save web:v1 -o web.tar
    """
    if target is None and sys.stdout.isatty():
        raise click.UsageError("refusing to write an archive to a terminal: use -o FILE, or redirect the output")
    with registry_of(session) as registry:
        if target is None:
            transfer.save(registry, names, sys.stdout.buffer, print_progress)
            return
        with open_atomically(Path(target), mode=None) as file:
            transfer.save(registry, names, file, print_progress)
