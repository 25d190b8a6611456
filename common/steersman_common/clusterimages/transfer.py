"""Copies images between archives and the cluster's registry."""

from __future__ import annotations

import hashlib
import io
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from typing import IO, Any

from steersman_common.clusterimages import retries, stored
from steersman_common.clusterimages.archives import (
    Archive,
    ArchiveError,
    ArchiveWriter,
    Image,
)
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.images import errors, platforms
from steersman_common.images import manifests as image_manifests
from steersman_common.images.reference import Reference

Progress = Callable[[str], None]


def load(archive: Archive, registry: ClusterRegistry, names: Sequence[Reference], say: Progress) -> list[Reference]:
    """Load an archive's images into the registry, and return their names. `names` overrides the archive's names.

    Raises ArchiveError, ApiError.
    """
    images = archive.images()
    if names and len(images) != 1:
        raise ArchiveError(f"it contains {len(images)} images, so one name cannot be given: omit --tag")
    loaded = []
    for image in images:
        image_names = names or image.names
        if not image_names:
            raise ArchiveError("its image has no name: specify one with --tag NAME")
        for name in image_names:
            retries.retry_push(partial(_load_one, archive, image, name, registry, say), say)
            loaded.append(name)
    return loaded


def _load_one(archive: Archive, image: Image, name: Reference, registry: ClusterRegistry, say: Progress) -> None:
    for number, blob in enumerate(image.blobs, 1):
        if not registry.has_blob(name, blob.digest):
            say(f"{name.familiar}: blob {number} of {len(image.blobs)}, {_mb(blob.size)}")
            registry.put_blob(name, blob.digest, blob.size, archive.pieces(blob))
    for media_type, data in image.manifests[:-1]:
        registry.put_manifest(name, media_type, data, _digest(data))
    media_type, data = image.manifests[-1]
    registry.put_manifest(name, media_type, data, image_manifests.stored_tag(name))


def save(registry: ClusterRegistry, names: Iterable[Reference], out: IO[bytes], say: Progress) -> None:
    """Write images of the registry to an archive. Raises ApiError."""
    writer = ArchiveWriter(out)
    try:
        _write_images(registry, names, writer, say)
    except BaseException:
        writer.abandon()
        raise


def _write_images(registry: ClusterRegistry, names: Iterable[Reference], writer: ArchiveWriter, say: Progress) -> None:
    for name in names:
        manifests = stored.stored_manifests(registry, name)
        top = manifests[-1]
        say(f"{name.familiar}: {top.digest}")
        for manifest in manifests:
            writer.add(manifest.digest, len(manifest.data), io.BytesIO(manifest.data))
            for part in image_manifests.parts_of(manifest.document):
                if not writer.has(part["digest"]):
                    with registry.blob(name, part["digest"]) as content:
                        writer.add(part["digest"], part["size"], content)
        label = replace(name, digest="") if name.tag else name  # an archive has no place for both
        writer.name(label, top.media_type, top.digest, len(top.data), _single_platform(manifests))
    writer.finish()


def _single_platform(manifests: Sequence[image_manifests.Manifest]) -> dict[str, Any]:
    """Choose the manifest for tools that do not support image indexes.

    This is the manifest for this machine's platform if the image has one, and otherwise the first manifest.
    """
    by_digest = {manifest.digest: manifest for manifest in manifests}
    try:
        return platforms.select(manifests[-1], platforms.Platform.local(), by_digest.get)[-1].document
    except errors.RegistryError:
        return manifests[0].document


def tag(registry: ClusterRegistry, source: Reference, name: Reference) -> None:
    """Give an image one more name. Raises ApiError."""
    media_type, _, data = registry.manifest(source)
    registry.put_manifest(name, media_type, data)


def _digest(data: bytes) -> str:
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def _mb(size: int) -> str:
    return f"{size / 1e6:.1f} MB"
