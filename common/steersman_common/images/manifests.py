"""Manifests, indexes and digests (OCI image specification)."""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from steersman_common.images.errors import RegistryError
from steersman_common.images.reference import Reference

INDEX_TYPES: Final = (
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
)
IMAGE_TYPES: Final = (
    "application/vnd.oci.image.manifest.v1+json",
    "application/vnd.docker.distribution.manifest.v2+json",
)
MAX_MANIFEST_BYTES: Final = 4 << 20  # what registries themselves accept
MAX_INDEX_DEPTH: Final = 8  # how deeply indexes may be nested
STAND_IN: Final = "steersman.io/stand-in"  # annotates an image that is used only when the real one cannot be reached

_DIGEST = re.compile(r"sha256:[0-9a-f]{64}|sha512:[0-9a-f]{128}")


def is_digest(text: str) -> bool:
    """Whether a string is a digest that can be verified. Such a string is safe in a path and in a URL."""
    return _DIGEST.fullmatch(text) is not None


def hasher(digest: str) -> hashlib._Hash:
    """An empty hash with a digest's algorithm. Raises RegistryError."""
    if not is_digest(digest):
        raise RegistryError(f"{digest!r} is not a sha256 or sha512 digest")
    return hashlib.sha512() if digest.startswith("sha512:") else hashlib.sha256()


def digest_of(hashed: hashlib._Hash) -> str:
    """The digest of everything that a hash was given."""
    return f"{hashed.name}:{hashed.hexdigest()}"


def parts_of(document: Mapping[str, Any]) -> list[dict[str, Any]]:
    """The configuration and layers that a registry holds for a manifest. A layer with `urls` is kept elsewhere."""
    if "manifests" in document:
        return []
    return [document["config"], *(layer for layer in document.get("layers") or () if not layer.get("urls"))]


def stored_tag(name: Reference) -> str:
    """Return an image's tag, or a tag derived from its digest, because the cluster deletes untagged images."""
    return name.tag or digest_tag(name.digest)


def digest_tag(digest: str) -> str:
    """Return the tag that keeps an image which is known only by its digest."""
    return digest.replace(":", "-")[:128]


@dataclass(frozen=True, slots=True)
class Manifest:
    """A manifest or index, byte for byte as the registry sent it."""

    media_type: str
    digest: str
    data: bytes

    @classmethod
    def read(cls, data: bytes, content_type: str = "", digest: str = "") -> Manifest:
        """Check a document, against `digest` if one is given. Raises RegistryError."""
        hashed = hasher(digest) if digest else hashlib.sha256()
        hashed.update(data)
        if digest and digest_of(hashed) != digest:
            raise RegistryError(f"asked for manifest {digest}, but received {digest_of(hashed)}")
        return cls(_media_type(data, content_type.partition(";")[0].strip()), digest_of(hashed), data)

    @property
    def document(self) -> dict[str, Any]:
        return json.loads(self.data)

    @property
    def is_index(self) -> bool:
        return self.media_type in INDEX_TYPES

    @property
    def is_stand_in(self) -> bool:
        annotations = self.document.get("annotations")
        return isinstance(annotations, dict) and annotations.get(STAND_IN) == "true"


def _media_type(data: bytes, content_type: str) -> str:
    """Return a manifest's media type. The document takes precedence, because static file servers send text/plain."""
    try:
        document = json.loads(data)
    except ValueError:
        document = None
    if not isinstance(document, dict):
        raise RegistryError(f"the response is not a manifest (type {content_type!r}): is this address a registry?")
    if document.get("schemaVersion") == 1:
        raise RegistryError("the image has a Docker schema 1 manifest, which is no longer supported: rebuild the image")
    for media_type in (document.get("mediaType"), content_type):
        if media_type in INDEX_TYPES + IMAGE_TYPES:
            return str(media_type)
    if "manifests" in document:
        return INDEX_TYPES[0]
    if "config" in document:
        return IMAGE_TYPES[0]
    raise RegistryError(f"the manifest has the unsupported type {document.get('mediaType') or content_type!r}")
