"""`compose images`: the images that the project's containers run."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import replace
from typing import NamedTuple

import click

from steersman._client.reads import Reads
from steersman.types import Node
from steersman_cli.commands.apps.compose.history import listing_format_option, releases_of
from steersman_cli.commands.apps.compose.selection import Selection
from steersman_cli.compose.releases._states import Container
from steersman_cli.framework.output import DATA_FORMATS, print_data, print_line, print_rows
from steersman_common.images.reference import parse, short_digest
from steersman_common.notfound import ignoring


class UsedImage(NamedTuple):
    """A container's image. The digest is None until its node has the image, and the size is None if it is unknown."""

    container: str
    service: str
    repository: str
    tag: str | None
    digest: str | None
    size: int | None

    def cells(self) -> list[str]:
        return [
            self.container,
            self.repository,
            self.tag or "<none>",
            short_digest(self.digest) if self.digest else "-",
            "-" if self.size is None else f"{self.size / 1e6:.1f} MB",
        ]


@click.command()
@click.argument("services", nargs=-1)
@click.option("-q", "--quiet", is_flag=True, help="Print only the digests, each once.")
@listing_format_option
@Selection.passed
def images(selection: Selection, services: tuple[str, ...], quiet: bool, output: str) -> None:
    """List the images of the services' containers.

    An image's ID is the digest that the container runs, even if its tag has moved. Sizes need the permission to list nodes.

    \b
    Examples:
      steer compose images
      steer compose images --quiet web
    """

    async def work(client: Reads) -> list[UsedImage]:
        containers, sizes, names = await asyncio.gather(
            selection.containers(client), _sizes(client), _written_names(selection, client)
        )
        with_containers = {container.service for container in containers}
        if not with_containers.issuperset(services):
            selection.check_services(services, {*await selection.services(client), *with_containers})
        return [
            _image_of(container, sizes, names)
            for container in containers
            if not services or container.service in services
        ]

    used = selection.read(work)
    if output in DATA_FORMATS:
        print_data(output, {"images": [image._asdict() for image in used]})
    elif quiet:
        for digest in dict.fromkeys(image.digest for image in used if image.digest):
            print_line(digest.partition(":")[2])
    else:
        print_rows([["CONTAINER", "REPOSITORY", "TAG", "IMAGE ID", "SIZE"], *(image.cells() for image in used)])


async def _sizes(client: Reads) -> dict[tuple[str, str], int]:
    """Return the sizes that the nodes report, by node and digest."""
    sizes: dict[tuple[str, str], int] = {}
    with ignoring("Forbidden"):
        for node in await client.list(Node):
            for image in node.status.images:
                sizes |= {(node.name, name.partition("@")[2]): image.size_bytes for name in image.names if "@" in name}
    return sizes


async def _written_names(selection: Selection, client: Reads) -> dict[tuple[str, str], str]:
    """Return the names in the Compose file, by service and the name in its pods, to which `up` has added a digest."""
    names = {}
    with ignoring("Forbidden"):
        for release in await releases_of(selection, client):
            for service, image in release.images.items():
                names[service, f"{image.name}@{image.digest}"] = image.name
    return names


def _image_of(
    container: Container, sizes: Mapping[tuple[str, str], int], names: Mapping[tuple[str, str], str]
) -> UsedImage:
    pod = container.pod
    image = pod.spec.containers[0].image
    repository = names.get((container.service, image), image)
    tag = None
    try:
        name = parse(repository)
    except ValueError:
        pass  # `ps` shows InvalidImageName
    else:
        repository = replace(name, tag="", digest="").familiar
        tag = name.tag or None
    digest = container.status.image_id.partition("@")[2]
    size = sizes.get((pod.spec.node_name, digest))
    return UsedImage(pod.name, container.service, repository, tag, digest or None, size)
