"""A project's images in the cluster's registry. They belong to its namespace, whoever builds or pulls them.

The registry and backups keep only tagged images for good. So each image of a recorded release has a tag of its own,
`release.PROJECT.DIGEST`, which the releases with that image share. All functions block, and raise ApiError.
"""

from __future__ import annotations

# Only a new release tags images.
__lazy_modules__ = ["steersman_common.clusterimages"]

import json
from collections.abc import Iterable, Mapping
from dataclasses import replace

from steersman.config import ClusterConfig
from steersman_cli.compose.conversion._services import image_of
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _pinning
from steersman_cli.compose.releases._inspection import InspectionError
from steersman_common.clusterimages import transfer
from steersman_common.clusterimages.cluster_registry import ClusterRegistry, StoredImage
from steersman_common.clusterimages.stored import stored_manifests
from steersman_common.images.manifests import Manifest
from steersman_common.images.reference import Reference, parse, short_digest
from steersman_common.notfound import ignoring
from steersman_common.pods.composereleases import Image, Release


def in_namespace(cluster: ClusterConfig) -> ClusterConfig:
    """Select the images of the configuration's namespace, also for an administrator. Reads find cluster-wide ones too."""
    return replace(cluster, image_namespace=cluster.namespace)


def registry_of(cluster: ClusterConfig) -> ClusterRegistry:
    return ClusterRegistry.of(in_namespace(cluster))


def stored(cluster: ClusterConfig, project: Project) -> dict[str, Manifest]:
    """Return the image that each service would get from the cluster's registry now."""
    by_service = {service: parse(image_of(project, service)) for service in project.services}
    manifests = {}
    with registry_of(cluster) as registry:
        for name in dict.fromkeys(by_service.values()):
            with ignoring("NotFound"):
                manifests[name] = Manifest(*registry.manifest(name))
    return {service: manifests[name] for service, name in by_service.items() if name in manifests}


def own_tags(registry: ClusterRegistry) -> dict[Reference, StoredImage]:
    """Return the images of the client's namespace."""
    return {_name(image): image for image in registry.list() if image.namespace}


def names(cluster: ClusterConfig) -> list[str]:
    """Return the names of the namespace's images."""
    with registry_of(cluster) as registry:
        return [name.familiar for name in own_tags(registry)]


def volumes(cluster: ClusterConfig, image: Reference) -> list[str]:
    """Return the VOLUME directories of an image, over all its platforms. Also raises InspectionError."""
    paths: set[str] = set()
    with registry_of(cluster) as registry:
        for manifest in stored_manifests(registry, image):
            if manifest.is_index:
                continue
            try:
                with registry.blob(image, manifest.document["config"]["digest"]) as content:
                    paths.update((json.load(content).get("config") or {}).get("Volumes") or ())
            except (KeyError, TypeError, AttributeError, ValueError) as error:
                raise InspectionError(f"its configuration is malformed: {error!r}") from None
    return sorted(paths)


# --- releases ---


def keep(cluster: ClusterConfig, release: Release) -> None:
    """Tag the images of a release. An image that is already lost is left out: see `missing`."""
    wanted = _release_tags([release])
    if not wanted:
        return
    with registry_of(cluster) as registry:
        existing = own_tags(registry)
        for tag, source in wanted.items():
            if tag not in existing or existing[tag].digest != source.digest:
                with ignoring("NotFound"):
                    transfer.tag(registry, source, tag)


def prune(cluster: ClusterConfig, project: str, releases: Iterable[Release]) -> None:
    """Remove the tags that `keep` has made, except those of the `releases` that remain."""
    wanted = _release_tags(releases)
    with registry_of(cluster) as registry:
        for tag, image in own_tags(registry).items():
            if tag.tag == _release_tag(project, image.digest) and tag not in wanted:
                with ignoring("NotFound"):
                    registry.remove(tag)


def missing(cluster: ClusterConfig, images: Mapping[str, Image]) -> list[str]:
    """Return the services whose image was in the cluster's registry, and is gone."""
    by_service = {service: _by_digest(image) for service, image in images.items() if image.stored and image.digest}
    if not by_service:
        return []
    with registry_of(cluster) as registry:
        lost = {name for name in set(by_service.values()) if not registry.has_image(name)}
    return [service for service, name in by_service.items() if name in lost]


def point_tags(cluster: ClusterConfig, images: Mapping[str, Image]) -> list[str]:
    """Point the plain tags of these images at their digests, and return the names of the tags that have moved.

    The namespace gets no tag for a cluster-wide image that the project does not build.
    """
    wanted = {parse(image.name): image for image in images.values() if image.stored and image.digest}
    if not wanted:
        return []
    moved = []
    with registry_of(cluster) as registry:
        existing = own_tags(registry)
        for tag, image in wanted.items():
            source = _by_digest(image)
            if tag.digest or not (image.built or tag in existing):
                continue
            if tag in existing and existing[tag].digest == source.digest:
                continue
            # `steer image rollback` must not take the withdrawn image for the previous one.
            if tag in existing and source.digest in registry.history(tag).kept:
                registry.roll_back(tag, source.digest)
            else:
                transfer.tag(registry, source, tag)
            moved.append(image.name)
    return moved


def _release_tags(releases: Iterable[Release]) -> dict[Reference, Reference]:
    """Return the tags that some releases need, each with its image."""
    tags = {}
    for release in releases:
        for image in release.images.values():
            if image.stored and image.digest:
                source = _by_digest(image)
                tags[replace(source, tag=_release_tag(release.project, source.digest), digest="")] = source
    return tags


def _release_tag(project: str, digest: str) -> str:
    return f"release.{project}.{short_digest(digest)}"


def _by_digest(image: Image) -> Reference:
    return replace(parse(image.name), digest=image.digest or "")


def _name(image: StoredImage) -> Reference:
    return parse(f"{image.name}:{image.tag}")


# --- projects that an earlier version has started ---


def shared_builds(cluster: ClusterConfig, project: Project) -> set[Reference]:
    """Return the project's built images whose newest tag is cluster-wide. Up to 0.9.0, an administrator's builds were."""
    built = {parse(name) for name in _pinning.built_images(project)}
    if not built:
        return set()
    with registry_of(cluster) as registry:
        images = [image for image in registry.list() if _name(image) in built]
    own = {_name(image): image.pushed for image in images if image.namespace}
    return {_name(image) for image in images if not image.namespace and image.pushed > own.get(_name(image), "")}


def adopt(cluster: ClusterConfig, running: Mapping[Reference, str]) -> list[Reference]:
    """Give the namespace tags of its own for the digests that its services run. Returns the tags that were written.

    A cluster-wide tag may have moved on to a build for another project, so it does not say what this project runs.
    """
    adopted = []
    with registry_of(cluster) as registry:
        existing = own_tags(registry)
        for tag, digest in running.items():
            if tag in existing and digest in (existing[tag].digest, *existing[tag].in_use):
                continue
            with ignoring("NotFound"):
                transfer.tag(registry, replace(tag, digest=digest), tag)
                adopted.append(tag)
    return adopted
