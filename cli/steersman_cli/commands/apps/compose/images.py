"""`compose build` and `compose pull`."""

from __future__ import annotations

# Most runs of `up` neither build nor pull.
__lazy_modules__ = [
    "steersman_cli.compose.releases",
    "steersman_cli.images",
    "steersman_cli.images.buildah",
    "steersman_common.images.platforms",
    "steersman_cli.compose.conversion",
]

from collections.abc import Sequence
from functools import cache

import click

from steersman_cli.commands.apps.compose import findings
from steersman_cli.commands.apps.compose.invocation import Invocation, allow_unsupported_option
from steersman_cli.commands.apps.compose.selection import say
from steersman_cli.compose.conversion import _keys, _platforms
from steersman_cli.compose.releases import _images, _namespace, _pinning, builds
from steersman_cli.framework.output import format_option, print_outcome
from steersman_cli.images import copying, targets
from steersman_cli.images.buildah import BuildError
from steersman_common.images.platforms import Platform
from steersman_common.images.reference import parse
from steersman_common.pods import compose
from steersman_common.text.shell import shell_command


def build_services(invocation: Invocation, services: Sequence[str], *, rebuild: bool) -> list[str]:
    """Build the images of these services that the namespace lacks, or all with `rebuild`. Returns their names."""
    project, cluster = invocation.project, invocation.cluster
    buildable = [name for name in project.services if name in services and project.services[name].get("build")]
    if not buildable:
        return []
    adopt_running_images(invocation)
    lacking = buildable if rebuild else builds.unbuilt(project, cluster, buildable)
    wanted = [name for name in buildable if name in lacking or project.services[name].get("pull_policy") == "build"]
    if not wanted:
        return []
    _ensure_namespace(invocation)
    try:
        return builds.build_images(project, cluster, wanted, say)
    except BuildError as error:
        raise click.ClickException(str(error)) from None


def adopt_running_images(invocation: Invocation) -> None:
    """Move the built images that run from the cluster-wide tags of earlier versions into the project's namespace."""
    if invocation.has_own_images:
        return
    invocation.has_own_images = True
    if not (shared := _images.shared_builds(invocation.cluster, invocation.project)):
        return
    services = invocation.run(lambda client: invocation.remover(client).services())
    running = {}
    for service in sorted(services.values(), key=lambda each: each.kind != "jobs"):  # a migration may be ahead
        tag = parse(compose.image_of(service.workload["spec"]["template"])[0])
        if tag in shared and service.image_digest:
            running[tag] = service.image_digest
    for tag in _images.adopt(invocation.cluster, running):
        remove = shell_command("steer image remove {}", tag.familiar)
        say(
            f"image/{tag.familiar} now belongs to namespace {invocation.namespace}. Every user can still read its "
            f"cluster-wide copy. If nothing else needs that, an administrator can run `{remove}`"
        )


def _ensure_namespace(invocation: Invocation) -> None:
    invocation.run(lambda client: _namespace.ensure(client, invocation.namespace, invocation.project.name))


@click.command()
@click.argument("services", nargs=-1)
@click.option("--no-cache", is_flag=True, help="Do not use cached layers.")
@click.option("--pull", "pull_bases", is_flag=True, help="Pull newer versions of the base images.")
@allow_unsupported_option
@format_option
@Invocation.passed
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
    with invocation.locked("build", create_namespace=True):  # or a running `up` could release these images as its own
        built = build_services(invocation, selected, rebuild=True)
    _print_images(built, "built", output)


def pull_services(invocation: Invocation, services: Sequence[str]) -> list[str]:
    """Copy the images of these services into the namespace, except those that it builds. Returns their names."""
    images: dict[str, list[Platform]] = {}
    built = _pinning.built_images(invocation.project)
    with _images.registry_of(invocation.cluster) as registry:
        choose = cache(lambda *stated: targets.choose(stated, registry, say))
        for name in services:
            service = invocation.project.services[name]
            is_built = "build" in service or service["image"] in built
            if is_built or service.get("pull_policy") == "never":
                say(f"service/{name} skipped: its image is {'built here' if is_built else 'never pulled'}")
            else:
                platforms = choose(*_platforms.to_run(service))
                images[service["image"]] = list(dict.fromkeys((*images.get(service["image"], ()), *platforms)))
        if images:
            _ensure_namespace(invocation)
        for image, platforms in images.items():
            copying.pull(parse(image), registry, platforms, say)
    return list(images)


def _print_images(names: Sequence[str], verb: str, output: str) -> None:
    print_outcome(output, {"images": names}, *(f"image/{name} {verb}" for name in names))


@click.command()
@click.argument("services", nargs=-1)
@click.option("--include-deps", is_flag=True, help="Also pull the images of the services' dependencies.")
@format_option
@Invocation.passed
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
    with invocation.locked("pull", create_namespace=True):
        pulled = pull_services(invocation, selected)
    _print_images(pulled, "pulled", output)
