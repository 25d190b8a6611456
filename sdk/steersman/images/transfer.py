"""Images between files and the cluster's registry."""

from __future__ import annotations

import hashlib
import io
import json
from collections.abc import Callable, Iterable, Sequence
from typing import IO, Any

from steersman.images.archives import INDEXES, Archive, ArchiveError, ArchiveWriter, Image
from steersman.images.reference import Reference
from steersman.images.registry import Registry

Progress = Callable[[str], None]


def load(archive: Archive, registry: Registry, names: Sequence[Reference], say: Progress) -> list[Reference]:
    """Put the images of a file into the registry, under `names` if some are given; return their names there.

    Raises ArchiveError, ApiError.
    """
    images = archive.images()
    if names and len(images) != 1:
        raise ArchiveError(f"it holds {len(images)} images, and a name is for one: leave the name out")
    loaded = []
    for image in images:
        found = names or image.names
        if not found:
            raise ArchiveError("it tells no name for its image: say one with --tag NAME")
        for name in found:
            _load_one(archive, image, name, registry, say)
            loaded.append(name)
    return loaded


def _load_one(archive: Archive, image: Image, name: Reference, registry: Registry, say: Progress) -> None:
    for number, blob in enumerate(image.blobs, 1):
        if not registry.has_blob(name, blob.digest):
            say(f"{name.familiar}: part {number} of {len(image.blobs)}, {_mb(blob.size)}")
            registry.put_blob(name, blob.digest, blob.size, archive.pieces(blob))
    for media_type, data in image.manifests[:-1]:
        registry.put_manifest(name, media_type, data, _digest(data))
    media_type, data = image.manifests[-1]
    registry.put_manifest(name, media_type, data)


def save(registry: Registry, names: Iterable[Reference], out: IO[bytes], say: Progress) -> None:
    """Write images of the registry to an archive. Raises ApiError."""
    writer = ArchiveWriter(out)
    for name in names:
        media_type, digest, data = registry.manifest(name)
        say(f"{name.familiar}: {digest}")
        own = _save_manifest(registry, name, writer, media_type, digest, data)
        writer.name(name, media_type, digest, len(data), own)
    writer.finish()


def _save_manifest(
    registry: Registry, name: Reference, writer: ArchiveWriter, media_type: str, digest: str, data: bytes
) -> dict[str, Any] | None:
    """A manifest and what it names; that of one platform, for readers that know no other."""
    writer.add(digest, len(data), io.BytesIO(data))
    document: dict[str, Any] = json.loads(data)
    if media_type in INDEXES:
        found = [
            _save_manifest(registry, name, writer, *registry.manifest(name, entry["digest"]))
            for entry in document["manifests"]
        ]
        return next(filter(None, found), None)
    for part in (document["config"], *document["layers"]):
        if not writer.has(part["digest"]):
            with registry.blob(name, part["digest"]) as content:
                writer.add(part["digest"], part["size"], content)
    return document


def tag(registry: Registry, source: Reference, name: Reference) -> None:
    """Give an image one more name. Raises ApiError."""
    media_type, _, data = registry.manifest(source)
    registry.put_manifest(name, media_type, data)


def _digest(data: bytes) -> str:
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def _mb(size: int) -> str:
    return f"{size / 1e6:.1f} MB"
