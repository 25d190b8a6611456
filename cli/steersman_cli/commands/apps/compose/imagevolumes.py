"""Converts a project with the VOLUME directories of its images, once the images are built.

An image is inspected when its service gets a new configuration. An unchanged service keeps the volumes that its workload
records. If an earlier version started it, it keeps running without them: see `steersman_cli.compose.releases._unsaved`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping, Sequence

import click

from steersman.client import AsyncClient
from steersman.clock import SystemEntropy
from steersman.document import Document
from steersman.errors import ApiError
from steersman_cli.commands.apps.compose import findings
from steersman_cli.commands.apps.compose.images import adopt_running_images
from steersman_cli.commands.apps.compose.invocation import Invocation, ProjectState
from steersman_cli.commands.apps.compose.selection import say
from steersman_cli.compose.conversion import _imagevolumes
from steersman_cli.compose.conversion._services import image_of
from steersman_cli.compose.conversion.convert import IMAGE_DIGEST_ANNOTATION, Conversion
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _images, _inspection, _namespace, _pinning, _replacements, _unsaved
from steersman_cli.compose.releases._states import Service
from steersman_cli.compose.releases.running import START_TIMEOUT_S
from steersman_cli.framework.output import print_warnings
from steersman_common.images.reference import parse


def converted(
    invocation: Invocation,
    project: Project,
    services: Sequence[str],
    *,
    forced: Collection[str] = (),
    restarted: Collection[str] = (),
    one_off: str = "",
    timeout_s: float = START_TIMEOUT_S,
) -> Conversion:
    """Convert a project in order to start `services`. Raises click.ClickException.

    The containers of `forced` services are replaced even if nothing has changed. `one_off` is the service of `run`.
    Its node gives that container new volumes, so its image is not inspected. `restarted` services keep their
    template, so a change of their files causes a warning. The result is pinned.
    """

    async def read(client: AsyncClient) -> tuple[ProjectState, list[Document]]:
        return await asyncio.gather(invocation.read_state(client), invocation.remover(client).labelled("secrets"))

    state, secrets = invocation.run(read)
    existing = state.services
    volumes = {}
    for name, service in existing.items():
        if (recorded := _imagevolumes.recorded(service.workload)) is not None:
            volumes[name] = recorded
    adopt_running_images(invocation)
    images = _images.stored(invocation.cluster, project)
    digests = {name: image.digest for name, image in images.items()}
    stand_ins = {name for name, image in images.items() if image.is_stand_in}
    salt = _pinning.salt_of(secrets, SystemEntropy())

    def pinned(image_volumes: Mapping[str, Sequence[str]]) -> Conversion:
        plain = invocation.converted(project, (), image_volumes=image_volumes, digests=digests, state=state)
        return _pinning.pinned(plain, salt, stand_ins=stand_ins)

    before = pinned(volumes)
    unchanged = {
        name
        for name in existing.keys() & project.services.keys()
        if name not in forced and _replacements.is_unchanged(existing[name], before, name)
    }
    sources = {source for name in services for source in _imagevolumes.sources(project.services, name)}
    kept = _kept(project, existing, unchanged, recorded=volumes.keys()) - {one_off}
    unknown = [name for name in project.services if name in {*services, *sources} - kept - {one_off}]
    for name in sorted(kept.intersection(services) - volumes.keys()):
        paths = invocation.run(lambda client, old=existing[name]: _unsaved.volumes_inside(client, old))  # type: ignore[misc]
        if paths:
            print_warnings([_unsaved.warning(existing[name], paths)])
        elif _unsaved.running_pods(existing[name]):
            volumes[name] = []
    if unknown:
        volumes = {name: paths for name, paths in volumes.items() if name not in unknown}
        volumes |= invocation.run(
            lambda client: _inspect(
                invocation, client, project, before, {name: existing.get(name) for name in unknown}, timeout_s
            )
        )
    conversion = before if volumes == before.image_volumes else pinned(volumes)
    _report(invocation, project, conversion, [name for name in services if name != one_off], unchanged)
    for name in sorted(existing.keys() & set(restarted) - set(services)):
        specs = (
            workload["spec"]["template"]["spec"]
            for workload in (existing[name].workload, conversion.services[name][-1])
        )
        if _pinning.has_other_files(*specs):
            print_warnings(
                [f"service {name} keeps its earlier files. To release the changed ones, run `steer compose up`"]
            )
    return conversion


def _kept(
    project: Project, existing: Mapping[str, Service], unchanged: Collection[str], recorded: Collection[str]
) -> set[str]:
    """Return the services whose volumes stay as they are."""
    kept = set()
    for name in unchanged:
        is_running = bool(_unsaved.running_pods(existing[name]))
        may_be_newer = project.services[name].get("pull_policy") == "always" or existing[name].is_stopped
        if is_running or (name in recorded and not may_be_newer):
            kept.add(name)
        if is_running:  # a new volume of one of these services would replace this container
            sources = _imagevolumes.sources(project.services, name).intersection(unchanged)
            kept |= {source for source in sources if not existing[source].is_stopped}
    return kept


def _report(
    invocation: Invocation,
    project: Project,
    conversion: Conversion,
    services: Sequence[str],
    unchanged: Collection[str],
) -> None:
    """Report where the images' volumes differ from Docker. A service that already runs that way is not refused."""
    about_images = [finding for finding in conversion.findings if finding.path[2:] == ("image",)]
    found = findings.concerning(project, about_images, services)
    findings.warn(project, [finding for finding in found if finding.path[1] in unchanged])
    new = [finding for finding in found if finding.path[1] not in unchanged]
    findings.enforce(project, new, allowed=invocation.allow_unsupported)


async def _inspect(
    invocation: Invocation,
    client: AsyncClient,
    project: Project,
    conversion: Conversion,
    services: Mapping[str, Service | None],
    timeout_s: float,
) -> dict[str, list[str]]:
    """Return the volumes of the services' images. With --allow-unsupported, an unreadable image is left out."""
    tasks: dict[str, asyncio.Task[list[str]]] = {}  # by image and platform
    keys = {}
    templates = {name: conversion.services[name][-1]["spec"]["template"] for name in services}
    stored = {name for name in services if IMAGE_DIGEST_ANNOTATION in templates[name]["metadata"]["annotations"]}
    if services.keys() - stored:
        await _namespace.ensure(client, invocation.namespace, project.name)
    for name, old in services.items():
        image = image_of(project, name)
        keys[name] = f"{image} {project.services[name].get('platform')}"
        if keys[name] in tasks:
            continue
        if name in stored:
            reading = asyncio.to_thread(_images.volumes, invocation.cluster, parse(image))
        else:
            say(f"service/{name}: reading image {image} on a node")
            node = next((container.pod.spec.node_name for container in old.containers), "") if old else ""
            spec = templates[name]["spec"]
            reading = _inspection.on_node(
                client, invocation.namespace, project.name, spec, node=node, timeout_s=timeout_s
            )
        tasks[keys[name]] = asyncio.create_task(reading)
    await asyncio.gather(*tasks.values(), return_exceptions=True)
    volumes = {}
    for name, key in keys.items():
        try:
            volumes[name] = tasks[key].result()
        except _inspection.PullError as error:
            raise click.ClickException(f"service {name} cannot start: {error}") from None
        except (_inspection.InspectionError, ApiError) as error:
            _report_unreadable(invocation, name, image_of(project, name), error)
    return volumes


def _report_unreadable(invocation: Invocation, name: str, image: str, error: Exception) -> None:
    problem = f"cannot read which volumes the image {image} of service {name} declares: {error}"
    risk = "data in the image's VOLUME directories is lost when the container stops"
    if not invocation.allow_unsupported:
        raise click.ClickException(
            f"nothing was started, because steer {problem}\nFix that, or add --allow-unsupported to accept that {risk}"
        )
    print_warnings([f"{problem}. Any {risk}"])
