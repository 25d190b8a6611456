"""Builds the images of services that have a `build` section."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from steersman.config import ClusterConfig
from steersman.deprecation import renamed_names, renamed_parameters
from steersman.errors import ApiError
from steersman_cli.compose.convert import image_of
from steersman_cli.compose.project import Project
from steersman_cli.images.building import builders
from steersman_cli.images.cluster_registry import ClusterRegistry
from steersman_common.images.reference import parse


@renamed_parameters(anew="rebuild")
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
    wanted = [
        name
        for name, service in project.services.items()
        if service.get("build") and (name in services or not services)
    ]
    if not rebuild:
        known = digests(project, cluster)
        wanted = [name for name in wanted if name not in known]
    if not wanted:
        return []
    with builders.opened(cluster, say) as builder:
        for name in wanted:
            say(f"service/{name}: building {image_of(project, name)}")
            how = project.services[name]["build"]
            names = [parse(image_of(project, name)), *map(parse, how.get("tags") or ())]
            builder.build(how["context"], names, _options(project, how), _secrets(project))
            for image in names:
                builder.push_to_cluster(image)
    return [image_of(project, name) for name in wanted]


def digests(project: Project, cluster: ClusterConfig) -> dict[str, str]:
    """The digest of each service's image in the cluster's registry. When a digest changes, the service's pods are
    replaced.
    """
    found = {}
    with ClusterRegistry.of(cluster) as registry:
        for name in project.services:
            try:
                found[name] = registry.manifest(parse(image_of(project, name)))[1]
            except ApiError as error:
                if error.reason != "NotFound":
                    raise
    return found


def _options(project: Project, how: dict[str, Any]) -> list[str]:
    """Buildah's options for a `build` section."""
    options = ["--file", _dockerfile(how)]
    for key, value in (how.get("args") or {}).items():
        options += ["--build-arg", key if value is None else f"{key}={value}"]
    for key, value in (how.get("labels") or {}).items():
        options += ["--label", f"{key}={value}"]
    for secret in how.get("secrets") or ():
        declared = (project.document.get("secrets") or {}).get(secret["source"]) or {}
        source = f"src={declared['file']}" if "file" in declared else f"env={declared.get('environment', '')}"
        options += ["--secret", f"id={secret.get('target') or secret['source']},{source}"]
    if how.get("target"):
        options += ["--target", how["target"]]
    if how.get("no_cache"):
        options.append("--no-cache")
    if how.get("pull"):
        options.append("--pull-always")
    return options


def _secrets(project: Project) -> dict[str, str]:
    """Secrets that are variables, by the variables' names: a `.env` file may set them."""
    declared = (project.document.get("secrets") or {}).values()
    return {one["environment"]: one["content"] for one in declared if "environment" in one and "content" in one}


def _dockerfile(how: dict[str, Any]) -> str:
    named: str = how.get("dockerfile") or "Dockerfile"
    return named if named.startswith("/") else f"{how['context'].rstrip('/')}/{named}"


__getattr__ = renamed_names(__name__, Registry="ClusterRegistry")
