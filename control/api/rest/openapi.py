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
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

import msgspec

from control.api.openapi_definitions import GVK, Definitions
from control.api.rest import gnostic
from control.api.rest.discovery import SUBRESOURCE_KINDS, SUBRESOURCE_VERBS
from control.api.rest.negotiation import ANYTHING, JSON_TYPE, media_ranges, not_acceptable
from control.registry import Registry, Resource, schemas
from steersman.document import Document

META: Final = schemas.META
STATUS: Final = META + "Status"
DELETE_OPTIONS: Final = META + "DeleteOptions"
PATCH: Final = META + "Patch"
PATCH_TYPES: Final = (
    "application/json-patch+json",
    "application/merge-patch+json",
    "application/strategic-merge-patch+json",
    "application/apply-patch+yaml",
)
MEDIA: Final = ("application/json", "application/yaml")

# Query parameters by verb, as (name, type, description).
_PRETTY: Final = ("pretty", "string", "If 'true', the response is pretty-printed.")
_DRY_RUN: Final = ("dryRun", "string", "If 'All', the request is processed but not persisted.")
_MANAGER: Final = ("fieldManager", "string", "The manager name to record for this change in metadata.managedFields.")
_VALIDATION: Final = (
    "fieldValidation",
    "string",
    "How to handle unknown and duplicate fields: Ignore, Warn or Strict.",
)
_FORCE: Final = ("force", "boolean", "For server-side apply: take ownership of conflicting fields from other managers.")
_LIST: Final = (
    _PRETTY,
    (
        "allowWatchBookmarks",
        "boolean",
        "Send periodic bookmark events with the resource version that the watch has reached.",
    ),
    ("continue", "string", "The continue token from the previous page."),
    ("fieldSelector", "string", "Return only objects that match this field selector."),
    ("labelSelector", "string", "Return only objects that match this label selector."),
    ("limit", "integer", "Maximum number of objects per page."),
    ("resourceVersion", "string", "The resource version to read at. A watch starts after this version."),
    ("resourceVersionMatch", "string", "How resourceVersion is interpreted: Exact or NotOlderThan."),
    ("sendInitialEvents", "boolean", "Start the watch with events for the current state, followed by a bookmark."),
    ("timeoutSeconds", "integer", "Timeout of the watch in seconds."),
    ("watch", "boolean", "Watch for changes instead of listing."),
)
_DELETE: Final = (
    _PRETTY,
    _DRY_RUN,
    ("gracePeriodSeconds", "integer", "Seconds that the object is given to terminate gracefully."),
    ("orphanDependents", "boolean", "Deprecated: use propagationPolicy."),
    ("propagationPolicy", "string", "How dependents are garbage collected: Orphan, Background or Foreground."),
)
_WRITE: Final = (_PRETTY, _DRY_RUN, _MANAGER, _VALIDATION)
PARAMETERS: Final[Mapping[str, tuple[tuple[str, str, str], ...]]] = {
    "get": (_PRETTY,),
    "list": _LIST,
    "watch": _LIST,
    "create": _WRITE,
    "update": _WRITE,
    "patch": (*_WRITE, _FORCE),
    "delete": _DELETE,
    "deletecollection": (*_DELETE, *_LIST[1:9]),
}
METHODS: Final = {
    "get": "get",
    "list": "get",
    "create": "post",
    "update": "put",
    "patch": "patch",
    "delete": "delete",
    "deletecollection": "delete",
}
ACTIONS: Final = {"create": "post", "update": "put"}  # x-kubernetes-action's names, where they differ from the verbs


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
    """

    generation: int
    kinds: dict[str, list[Resource]] = field(default_factory=dict)
    v3: dict[str, tuple[bytes, str]] = field(default_factory=dict)
    index: bytes = b""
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
            continue
        body = msgspec.json.encode(_document_v3(members, version))
        built.v3[path] = body, _digest(body)
    index = {path: {"serverRelativeURL": f"/openapi/v3/{path}?hash={digest}"} for path, (_, digest) in built.v3.items()}
    built.index = msgspec.json.encode({"paths": index})
    if v2:
        document = _document_v2(kinds, version)
        body = msgspec.json.encode(document)
        built.v2 = body, _digest(body)
        packed = gnostic.encode(document)
        built.v2_protobuf = packed, _digest(packed)
    return built


def with_remote(index: bytes, remote: Mapping[str, Any]) -> bytes:
    """Add the entries of aggregated API servers to the OpenAPI v3 index. Those servers serve their own documents."""
    return msgspec.json.encode({"paths": {**remote, **msgspec.json.decode(index)["paths"]}}) if remote else index


def _digest(body: bytes) -> str:
    return hashlib.sha256(body).hexdigest().upper()


def path_of(resource: Resource) -> str:
    """Return a kind's group and version as a path."""
    return f"apis/{resource.api_version}" if resource.group else f"api/{resource.version}"


def _document_v3(kinds: list[Resource], version: str) -> Document:
    definitions = Definitions("#/components/schemas/", v3=True)
    paths = _paths(kinds, definitions, v3=True)
    return {
        "openapi": "3.0.0",
        "info": {"title": "Kubernetes", "version": version},
        "paths": paths,
        "components": {"schemas": definitions.collected()},
    }


def _document_v2(kinds: Iterable[Resource], version: str) -> Document:
    definitions = Definitions("#/definitions/", v3=False)
    paths = _paths(kinds, definitions, v3=False)
    return {
        "swagger": "2.0",
        "info": {"title": "Kubernetes", "version": version},
        "paths": paths,
        "definitions": definitions.collected(),
    }


def _patch_types(resource: Resource) -> tuple[str, ...]:
    """Return the patch types that a kind supports; kubectl uses them to choose how to apply."""
    return tuple(kind for kind in PATCH_TYPES if resource.strategic or "strategic" not in kind)


def _paths(kinds: Iterable[Resource], definitions: Definitions, *, v3: bool) -> dict[str, Document]:
    paths: dict[str, Document] = {}
    for resource in kinds:
        for path, verbs, subresource in _routes(resource):
            all_namespaces = resource.namespaced and "{namespace}" not in path
            operations: Document = {
                METHODS[verb]: _operation(
                    resource, verb, definitions, v3=v3, subresource=subresource, all_namespaces=all_namespaces
                )
                for verb in verbs
                if subresource or verb in resource.verbs
            }
            if not operations:
                continue
            if path_parameters := [name for name in ("namespace", "name") if f"{{{name}}}" in path]:
                operations["parameters"] = [_parameter(name, "string", "", "path", v3=v3) for name in path_parameters]
            paths[path] = operations
    return dict(sorted(paths.items()))


def _routes(resource: Resource) -> Iterator[tuple[str, Iterable[str], str]]:
    """Yield each path of a kind, with the verbs that it can have and its subresource."""
    base = f"/{path_of(resource)}"
    if resource.namespaced:
        yield f"{base}/{resource.plural}", ("list",), ""
        base += "/namespaces/{namespace}"
    yield f"{base}/{resource.plural}", ("list", "create", "deletecollection"), ""
    item = f"{base}/{resource.plural}/{{name}}"
    yield item, ("get", "update", "patch", "delete"), ""
    for name in resource.subresources:
        yield f"{item}/{name}", SUBRESOURCE_VERBS.get(name, ("get",)), name


def _operation(
    resource: Resource, verb: str, definitions: Definitions, *, v3: bool, subresource: str, all_namespaces: bool
) -> Document:
    group, version, kind = SUBRESOURCE_KINDS.get(subresource, (resource.group, resource.version, resource.kind))
    body = definitions.kind(group, version, kind) if subresource in SUBRESOURCE_KINDS else definitions.of(resource)
    response_schema = definitions.list_of(resource) if verb in ("list", "deletecollection") else body
    if verb in ("delete", "deletecollection"):
        response_schema = definitions.published(STATUS)
    verb_names = {"update": "replace", "get": "read", "deletecollection": "deleteCollection"}
    scope = "Namespaced" if resource.namespaced and not all_namespaces else ""
    group_name = resource.group.partition(".")[0].title() or "Core"
    name = f"{verb_names.get(verb, verb)}{group_name}{resource.version.title()}{scope}{resource.kind}"
    name += subresource.title() + ("ForAllNamespaces" if all_namespaces else "")
    operation: Document = {
        "operationId": name,
        "description": f"{verb} {resource.plural}{'/' + subresource if subresource else ''}",
        "tags": [f"{resource.group.partition('.')[0] or 'core'}_{resource.version}"],
        "parameters": [
            _parameter(parameter, type_name, description, "query", v3=v3)
            for parameter, type_name, description in PARAMETERS[verb]
        ],
        "x-kubernetes-action": ACTIONS.get(verb, verb),
        GVK: {"group": group, "kind": kind, "version": version},
    }
    request_schema: Document | None = None
    media: tuple[str, ...] = MEDIA
    if verb in ("create", "update"):
        request_schema = body
    elif verb == "patch":
        request_schema, media = definitions.published(PATCH), _patch_types(resource)
    elif verb in ("delete", "deletecollection"):
        request_schema = definitions.published(DELETE_OPTIONS)
    codes = {
        "create": ("200", "201", "202"),
        "update": ("200", "201"),
        "patch": ("200", "201"),
        "delete": ("200", "202"),
    }
    if v3:
        if request_schema is not None:
            operation["requestBody"] = {
                "content": {media_type: {"schema": request_schema} for media_type in media},
                **({"required": True} if verb in ("create", "update", "patch") else {}),
            }
        operation["responses"] = {
            code: {"description": "OK", "content": {media_type: {"schema": response_schema} for media_type in MEDIA}}
            for code in codes.get(verb, ("200",))
        }
        return operation
    operation["consumes"] = list(media) if request_schema is not None else ["*/*"]
    operation["produces"] = list(MEDIA)
    if request_schema is not None:
        required = {"required": True} if verb in ("create", "update", "patch") else {}
        operation["parameters"].append({"name": "body", "in": "body", "schema": request_schema, **required})
    operation["responses"] = {
        code: {"description": "OK", "schema": response_schema} for code in codes.get(verb, ("200",))
    }
    return operation


def _parameter(name: str, kind: str, description: str, location: str, *, v3: bool) -> Document:
    parameter: Document = {"name": name, "in": location, "description": description}
    if location == "path":
        parameter["required"] = True
        parameter["description"] = f"the object's {name}" if name == "name" else "the object's namespace"
    if v3:
        parameter["schema"] = {"type": kind, "uniqueItems": True}
    else:
        parameter |= {"type": kind, "uniqueItems": True}
    return parameter
