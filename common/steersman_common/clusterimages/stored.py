"""Reads an image of the cluster's registry, which may hold only some platforms of an index."""

from __future__ import annotations

from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.images.manifests import Manifest
from steersman_common.images.reference import Reference
from steersman_common.notfound import ignoring


def stored_manifests(registry: ClusterRegistry, name: Reference, target: str = "") -> list[Manifest]:
    """The manifests of an image, each before the index that lists it. The last is the image itself. Raises ApiError."""
    top = Manifest(*registry.manifest(name, target))
    below: list[Manifest] = []
    for entry in top.document.get("manifests") or ():
        with ignoring("NotFound"):
            below += stored_manifests(registry, name, entry["digest"])
    return [*below, top]
