"""`compose build` and `compose pull`."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache

import click

from steersman_cli.commands.apps.compose import findings
from steersman_cli.commands.apps.compose.invocation import Invocation, allow_unsupported_option, say
from steersman_cli.compose.conversion import _keys, _platforms
from steersman_cli.compose.releases.builds import build_images
from steersman_cli.framework.output import format_option, print_outcome
from steersman_cli.images import copying, targets
from steersman_cli.images.buildah import BuildError
from steersman_common.images.platforms import Platform
from steersman_common.images.reference import parse
from steersman_storage.images.cluster_registry import ClusterRegistry


def build_services(invocation: Invocation, services: Sequence[str], *, rebuild: bool) -> list[str]:
    """Build the images of these services that the cluster lacks, or all with `rebuild`. Returns their names."""
    always = [name for name in services if rebuild or invocation.project.services[name].get("pull_policy") == "build"]
    missing = [name for name in services if name not in always]
    try:
        return [
            image
            for names, again in ((always, True), (missing, False))
            if any("build" in invocation.project.services[name] for name in names)
            for image in build_images(invocation.project, invocation.cluster, names, rebuild=again, say=say)
        ]
    except BuildError as error:
        raise click.ClickException(str(error)) from None


@click.command()
@click.argument("services", nargs=-1)
@click.option("--no-cache", is_flag=True, help="Do not use cached layers.")
@click.option("--pull", "pull_bases", is_flag=True, help="Pull newer versions of the base images.")
@allow_unsupported_option
@format_option
@click.pass_obj
def build(invocation: Invocation, services: tuple[str, ...], no_cache: bool, pull_bases: bool, output: str) -> None:
    """Build the images of services that have a `build` section.

    \b
    Examples:
      steer compose build web
    """
    selected = invocation.select(services)
    found = findings.concerning(invocation.project, _keys.review(invocation.project.document), selected)
    if found := [finding for finding in found if finding.path[2:3] == ("build",)]:
        findings.enforce(invocation.project, found, allowed=invocation.allow_unsupported)
    flags = {key: True for key, enabled in (("no_cache", no_cache), ("pull", pull_bases)) if enabled}
    for name in selected:
        if section := invocation.project.services[name].get("build"):
            invocation.project = invocation.project.with_service(name, build=section | flags)
    _print_images(build_services(invocation, selected, rebuild=True), "built", output)


def pull_services(invocation: Invocation, services: Sequence[str]) -> list[str]:
    """Copy the images of these services into the cluster, except those that are built here. Returns their names."""
    images: dict[str, list[Platform]] = {}
    with ClusterRegistry.of(invocation.cluster) as registry:
        choose = cache(lambda *stated: targets.choose(stated, registry, say))
        for name in services:
            service = invocation.project.services[name]
            if "build" in service or service.get("pull_policy") == "never":
                say(f"service/{name} skipped: its image is {'built here' if 'build' in service else 'never pulled'}")
            else:
                platforms = choose(*_platforms.to_run(service))
                images[service["image"]] = list(dict.fromkeys((*images.get(service["image"], ()), *platforms)))
        for image, platforms in images.items():
            copying.pull(parse(image), registry, platforms, say)
    return list(images)


def _print_images(names: Sequence[str], verb: str, output: str) -> None:
    print_outcome(output, {"images": names}, *(f"image/{name} {verb}" for name in names))


@click.command()
@click.argument("services", nargs=-1)
@click.option("--include-deps", is_flag=True, help="Also pull the images of the services' dependencies.")
@format_option
@click.pass_obj
def pull(invocation: Invocation, services: tuple[str, ...], include_deps: bool, output: str) -> None:
    """Copy the services' images from their registries into the cluster.

    The next `up` replaces the containers whose image has changed.

    \b
    Examples:
      steer compose pull
      steer compose pull db
    """
    selected = invocation.select(services)
    selected = invocation.project.with_dependencies(selected) if include_deps else selected
    _print_images(pull_services(invocation, selected), "pulled", output)
