"""OpenAPI: versions 2 and 3 for the served kinds, which kubectl uses to validate and explain.

The documents are built on the first request after the served kinds change. That runs in a thread, because it takes a
good part of a second. Unchanged groups keep their documents, and version 2 is built only for clients that ask for it.
Version 3 is one document for each group and version, with an index of their digests, which lets clients cache them
while they do not change. Version 2 is one document for all, as JSON or in the protobuf representation that older
clients insist on (`gnostic`).
"""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

import msgspec

from steersman.document import Document
from steersman_control.api.openapi_definitions import Definitions
from steersman_control.api.rest import gnostic, openapi_lean
from steersman_control.api.rest.negotiation import ANYTHING, JSON_TYPE, media_ranges, not_acceptable
from steersman_control.api.rest.openapi_paths import path_of, paths_of
from steersman_control.registry import Registry, Resource

# Media types of the protobuf representation, as clients wrote them before and since Kubernetes 1.26.
PROTOBUF_V2: Final = (
    "application/com.github.proto-openapi.spec.v2.v1.0+protobuf",
    "application/com.github.proto-openapi.spec.v2@v1.0+protobuf",
)


def media_v2(accept: str) -> str:
    """Choose the media type for OpenAPI v2. Raises ApiError 406."""
    for media_range in media_ranges(accept):
        if media_range.media in PROTOBUF_V2:
            return PROTOBUF_V2[0]  # the older name cannot even be parsed as a media type
        if media_range.media in (JSON_TYPE, *ANYTHING):
            return JSON_TYPE
    if accept.strip():
        raise not_acceptable(JSON_TYPE, PROTOBUF_V2[0])
    return JSON_TYPE


def media_v3(accept: str) -> str:
    """Choose the media type for OpenAPI v3, which is always JSON. Raises ApiError 406."""
    if accept.strip() and not any(media_range.media in (JSON_TYPE, *ANYTHING) for media_range in media_ranges(accept)):
        raise not_acceptable(JSON_TYPE)
    return JSON_TYPE


@dataclass
class OpenApiDocuments:
    """The documents for one generation of the registry, each as its bytes and its digest. `v2` may be empty.

    Attributes:
        kinds: the kinds that each version 3 document was built from.
        lean: the version 3 documents in the form of `openapi_lean`, which `lean_index` lists.
    """

    generation: int
    kinds: dict[str, list[Resource]] = field(default_factory=dict)
    v3: dict[str, tuple[bytes, str]] = field(default_factory=dict)
    index: bytes = b""
    lean: dict[str, tuple[bytes, str]] = field(default_factory=dict)
    lean_index: bytes = b""
    v2: tuple[bytes, str] = (b"", "")
    v2_protobuf: tuple[bytes, str] = (b"", "")


class OpenApi:
    """Builds the documents on demand, and caches them."""

    def __init__(self, registry: Registry, version: str) -> None:
        self._registry = registry
        self._version = version
        self._built: OpenApiDocuments | None = None
        self._building: asyncio.Task[OpenApiDocuments] | None = None

    async def built(self, *, v2: bool = False) -> OpenApiDocuments:
        """Return the documents for the currently served kinds. Pass `v2` if version 2 is needed too."""
        while True:
            built, generation = self._built, self._registry.generation
            if built is not None and built.generation == generation and (built.v2[0] or not v2):
                return built
            if self._building is None or self._building.done():
                work = asyncio.to_thread(build, self._registry.resources, generation, self._version, built, v2=v2)
                self._building = asyncio.ensure_future(work)
            built = self._built = await asyncio.shield(self._building)
            if built.v2[0] or not v2:
                return built


def build(
    resources: Iterable[Resource],
    generation: int,
    version: str,
    before: OpenApiDocuments | None = None,
    *,
    v2: bool = True,
) -> OpenApiDocuments:
    """Build the documents, reusing those in `before` for unchanged groups."""
    kinds = tuple(resources)
    built = OpenApiDocuments(generation)
    groups: dict[str, list[Resource]] = {}
    for resource in kinds:
        groups.setdefault(path_of(resource), []).append(resource)
    built.kinds = groups
    for path, members in sorted(groups.items()):
        if before is not None and before.kinds.get(path) == members:
            built.v3[path] = before.v3[path]
            built.lean[path] = before.lean[path]
            continue
        document = _document_v3(members, version)
        built.v3[path] = _encoded(document)
        built.lean[path] = _encoded(openapi_lean.reduced(document))
    built.index = _index(built.v3)
    built.lean_index = _index(built.lean)
    if v2:
        document = _document_v2(kinds, version)
        built.v2 = _encoded(document)
        packed = gnostic.encode(document)
        built.v2_protobuf = packed, _digest(packed)
    return built


def with_remote(index: bytes, remote: Mapping[str, Any]) -> bytes:
    """Add the entries of aggregated API servers to the OpenAPI v3 index. Those servers serve their own documents."""
    return msgspec.json.encode({"paths": {**remote, **msgspec.json.decode(index)["paths"]}}) if remote else index


def _index(documents: Mapping[str, tuple[bytes, str]]) -> bytes:
    paths = {}
    for path, (_, digest) in documents.items():
        paths[path] = {"serverRelativeURL": f"/openapi/v3/{path}?hash={digest}"}
    return msgspec.json.encode({"paths": paths})


def _encoded(document: Document) -> tuple[bytes, str]:
    body = msgspec.json.encode(document)
    return body, _digest(body)


def _digest(body: bytes) -> str:
    return hashlib.sha256(body).hexdigest().upper()


def _document_v3(kinds: list[Resource], version: str) -> Document:
    definitions = Definitions("#/components/schemas/", v3=True)
    paths = paths_of(kinds, definitions)
    return {
        "openapi": "3.0.0",
        "info": {"title": "Kubernetes", "version": version},
        "paths": paths,
        "components": {"schemas": definitions.collected()},
    }


def _document_v2(kinds: Iterable[Resource], version: str) -> Document:
    definitions = Definitions("#/definitions/", v3=False)
    paths = paths_of(kinds, definitions)
    return {
        "swagger": "2.0",
        "info": {"title": "Kubernetes", "version": version},
        "paths": paths,
        "definitions": definitions.collected(),
    }
