"""Parses image manifests and indexes for the digests that they refer to."""

from __future__ import annotations

import json
from typing import Any, Final, NamedTuple

OCI_MANIFEST: Final = "application/vnd.oci.image.manifest.v1+json"
OCI_INDEX: Final = "application/vnd.oci.image.index.v1+json"
DOCKER_MANIFEST: Final = "application/vnd.docker.distribution.manifest.v2+json"
DOCKER_INDEX: Final = "application/vnd.docker.distribution.manifest.list.v2+json"
INDEXES: Final = frozenset((OCI_INDEX, DOCKER_INDEX))
KNOWN: Final = frozenset((OCI_MANIFEST, OCI_INDEX, DOCKER_MANIFEST, DOCKER_INDEX))
LIMIT: Final = 4 << 20  # maximum manifest size in bytes, as in other registries


class ManifestError(Exception):
    """A manifest is invalid; the message says why."""


class Manifest(NamedTuple):
    """The digests that an image manifest or index refers to.

    Attributes:
    media_type: one of KNOWN.
    manifests: digests of the platforms' manifests. Set only for an index.
    blobs: digests of configuration and layers.
    size: bytes of the blobs.
    platforms: the platform of each entry in `manifests`, such as linux/amd64. Empty where the index names none.
    """

    media_type: str
    manifests: tuple[str, ...]
    blobs: tuple[str, ...]
    size: int
    platforms: tuple[str, ...]


def read(data: bytes, media_type: str = "") -> Manifest:
    """Read a manifest or index. Raises ManifestError."""
    try:
        document = json.loads(data)
        media_type = document.get("mediaType") or media_type
        if media_type not in KNOWN:
            media_type = OCI_INDEX if "manifests" in document else OCI_MANIFEST
        if media_type in INDEXES:
            listed = document["manifests"]
            return Manifest(media_type, _digests(listed), (), 0, tuple(map(_platform, listed)))
        # A layer with `urls` is downloaded from there, so the registry need not store it.
        parts = [document["config"], *(layer for layer in document["layers"] if not layer.get("urls"))]
        return Manifest(media_type, (), _digests(parts), sum(int(part["size"]) for part in parts), ())
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise ManifestError(f"invalid image manifest: {type(error).__name__}: {error}") from None


def _digests(descriptors: list[dict[str, Any]]) -> tuple[str, ...]:
    return tuple(str(descriptor["digest"]) for descriptor in descriptors)


def _platform(descriptor: dict[str, Any]) -> str:
    platform = descriptor.get("platform") or {}
    if platform.get("os") in (None, "unknown"):  # a build attestation, for example
        return ""
    return "/".join(filter(None, (platform["os"], platform.get("architecture", ""), platform.get("variant", ""))))
