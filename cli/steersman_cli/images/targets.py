"""Chooses the platforms that an image is built or pulled for: the stated ones, or else those of the cluster's nodes.

Each node runs the image for its own CPU. It starts an image that exists only for another CPU with the event
`ImageWarning`, because it may have an emulator.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Sequence

from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.clusterimages.stored import stored_manifests
from steersman_common.images.platforms import Platform
from steersman_common.images.reference import Reference
from steersman_common.notfound import ignoring
from steersman_common.wellknown import ARCH_LABEL


def choose(stated: Sequence[Platform], registry: ClusterRegistry, say: Callable[[str], None]) -> list[Platform]:
    """Return the platforms that an image should have. Without known nodes, that is this machine's. Raises ApiError."""
    if stated:
        return list(dict.fromkeys(stated))
    nodes = of_nodes(registry)
    if nodes is None:
        say(f"Warning: you may not list nodes, so {Platform.local()} is assumed unless you state a platform")
    return nodes or [Platform.local()]


def of_nodes(registry: ClusterRegistry) -> list[Platform] | None:
    """Return the nodes' platforms, or None if the user may not list nodes. Raises ApiError."""
    with ignoring("Forbidden"):
        architectures = {node.metadata.labels.get(ARCH_LABEL, "") for node in registry.nodes()}
        return [Platform.local(architecture) for architecture in sorted(architectures - {""})]
    return None


def lacking(needed: Iterable[Platform], offered: Iterable[Platform]) -> list[Platform]:
    """Return the needed platforms that can run none of the offered ones."""
    offered = set(offered)
    return [platform for platform in needed if offered.isdisjoint(platform.runs())]


def of_image(registry: ClusterRegistry, name: Reference) -> list[Platform]:
    """Return the platforms for which the cluster has an image. Raises ApiError."""
    platforms = []
    for manifest in stored_manifests(registry, name):
        if not manifest.is_index:
            with registry.blob(name, manifest.document["config"]["digest"]) as config:
                platforms.append(Platform.of(json.load(config)))
    return [platform for platform in platforms if platform.os != "unknown"]  # skip attestation manifests


def listed(platforms: Iterable[Platform]) -> str:
    """Write platforms as --platform takes them."""
    return ",".join(map(str, platforms))
