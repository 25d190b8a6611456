"""Builds the images of services that have a `build` section."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from steersman.config import ClusterConfig
from steersman.errors import ApiError
from steersman_cli.compose.conversion import _platforms
from steersman_cli.compose.conversion.convert import image_of
from steersman_cli.compose.loading.project import Project
from steersman_cli.images import targets
from steersman_cli.images.building import builders
from steersman_cli.images.building.publishing import Publisher
from steersman_cli.images.dockerfile.request import Request
from steersman_common.images.reference import parse
from steersman_common.notfound import ignoring
from steersman_storage.images.cluster_registry import ClusterRegistry


def build_images(
    project: Project,
    cluster: ClusterConfig,
    services: Sequence[str],
    *,
    rebuild: bool = False,
    say: Callable[[str], None],
) -> list[str]:
    """Build the services' images (default: all) that the cluster lacks, or all if `rebuild`.

    Returns their names. Raises BuildError.
    """
    to_build = [
        name
        for name, service in project.services.items()
        if service.get("build") and (name in services or not services)
    ]
    if not rebuild:
        with ClusterRegistry.of(cluster) as registry:
            to_build = [name for name in to_build if not _has_image(registry, project, name)]
    if not to_build:
        return []
    with builders.opened(cluster, say) as builder, ClusterRegistry.of(cluster) as registry:
        publisher = Publisher(builder, registry, say)
        for name in to_build:
            say(f"service/{name}: building {image_of(project, name)}")
            section = project.services[name]["build"]
            names = [parse(image_of(project, name)), *map(parse, section.get("tags") or ())]
            request = Request(section["context"], _options(project, section))
            stated = _platforms.to_run(project.services[name])
            if additional := _platforms.to_build(project.services[name]):
                stated = [*targets.choose(stated, registry, say), *additional]
            publisher.publish(request, names, stated, required=False, variables=_secrets(project))
    return [image_of(project, name) for name in to_build]


def _has_image(registry: ClusterRegistry, project: Project, name: str) -> bool:
    """Whether the cluster has a service's image, and has it for the service's `platform`."""
    with ignoring("NotFound"):
        offered = targets.of_image(registry, parse(image_of(project, name)))
        return not targets.lacking(_platforms.to_run(project.services[name]), offered)
    return False


def digests(project: Project, cluster: ClusterConfig) -> dict[str, str]:
    """The digest of each service's image in the cluster's registry. When a digest changes, the service's pods are
    replaced.
    """
    by_service = {}
    with ClusterRegistry.of(cluster) as registry:
        for name in project.services:
            try:
                by_service[name] = registry.manifest(parse(image_of(project, name)))[1]
            except ApiError as error:
                if error.reason != "NotFound":
                    raise
    return by_service


def _options(project: Project, section: dict[str, Any]) -> list[str]:
    """Buildah's options for a `build` section."""
    options = ["--file", _dockerfile(section)]
    for key, value in (section.get("args") or {}).items():
        options += ["--build-arg", key if value is None else f"{key}={value}"]
    for key, value in (section.get("labels") or {}).items():
        options += ["--label", f"{key}={value}"]
    for secret in section.get("secrets") or ():
        declared = (project.document.get("secrets") or {}).get(secret["source"]) or {}
        source = f"src={declared['file']}" if "file" in declared else f"env={declared.get('environment', '')}"
        options += ["--secret", f"id={secret.get('target') or secret['source']},{source}"]
    if section.get("target"):
        options += ["--target", section["target"]]
    if section.get("no_cache"):
        options.append("--no-cache")
    if section.get("pull"):
        options.append("--pull-always")
    return options


def _secrets(project: Project) -> dict[str, str]:
    """Return the values of environment-variable secrets by variable name. They may come from a `.env` file."""
    declared = (project.document.get("secrets") or {}).values()
    return {
        secret["environment"]: secret["content"]
        for secret in declared
        if "environment" in secret and "content" in secret
    }


def _dockerfile(section: dict[str, Any]) -> str:
    path: str = section.get("dockerfile") or "Dockerfile"
    return path if path.startswith("/") else f"{section['context'].rstrip('/')}/{path}"
