"""Builds the images of services that have a `build` section, and stores them in the project's namespace."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from steersman.config import ClusterConfig
from steersman_cli.compose.conversion import _platforms
from steersman_cli.compose.conversion._services import image_of
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _images
from steersman_cli.images import targets
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.images.reference import parse


def unbuilt(project: Project, cluster: ClusterConfig, services: Sequence[str]) -> list[str]:
    """Return those of the services whose image the namespace lacks, or has only for other platforms."""
    with _images.registry_of(cluster) as registry:
        own = _images.own_tags(registry)
        lacking = []
        for name in services:
            image, platforms = parse(image_of(project, name)), _platforms.to_run(project.services[name])
            if image not in own or (platforms and targets.lacking(platforms, targets.of_image(registry, image))):
                lacking.append(name)
        return lacking


def build_images(
    project: Project, cluster: ClusterConfig, services: Sequence[str], say: Callable[[str], None]
) -> list[str]:
    """Build the images of these services, and return their names. The namespace must exist. Raises BuildError."""
    cluster = _images.in_namespace(cluster)
    # Most runs of `up` build nothing, and these take long to import.
    from steersman_cli.images.building import builders, publishing  # noqa: PLC0415
    from steersman_cli.images.dockerfile.request import Request  # noqa: PLC0415

    with builders.opened(cluster, say) as builder, ClusterRegistry.of(cluster) as registry:
        publisher = publishing.Publisher(builder, registry, say)
        for name in services:
            say(f"service/{name}: building {image_of(project, name)}")
            section = project.services[name]["build"]
            names = [parse(image_of(project, name)), *map(parse, section.get("tags") or ())]
            request = Request(section["context"], _options(project, section))
            stated = _platforms.to_run(project.services[name])
            if additional := _platforms.to_build(project.services[name]):
                stated = [*targets.choose(stated, registry, say), *additional]
            publisher.publish(request, names, stated, required=False, variables=_secrets(project))
    return [image_of(project, name) for name in services]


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
