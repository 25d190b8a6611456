"""The paths and operations of an OpenAPI document, with Kubernetes' operation IDs and extensions."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from steersman.document import Document
from steersman_control.api.openapi_definitions import GVK, Definitions
from steersman_control.api.rest.discovery import SUBRESOURCE_VERBS, subresource_kind
from steersman_control.registry import Resource, schemas

META: Final = schemas.META
STATUS: Final = META + "Status"
DELETE_OPTIONS: Final = META + "DeleteOptions"
PATCH: Final = META + "Patch"
WATCH_EVENT: Final = META + "WatchEvent"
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
    "watchlist": _LIST,
    "create": _WRITE,
    "update": _WRITE,
    "patch": (*_WRITE, _FORCE),
    "delete": _DELETE,
    "deletecollection": (*_DELETE, *_LIST[1:9]),
}


class Verb(NamedTuple):
    """How a verb appears in OpenAPI: its HTTP method, its x-kubernetes-action, and the start of its operation IDs."""

    method: str
    action: str
    id_prefix: str
    codes: tuple[str, ...] = ("200",)


VERBS: Final = {
    "get": Verb("get", "get", "read"),
    "list": Verb("get", "list", "list"),
    "watch": Verb("get", "watch", "watch"),
    "watchlist": Verb("get", "watchlist", "watch"),
    "create": Verb("post", "post", "create", ("200", "201", "202")),
    "update": Verb("put", "put", "replace", ("200", "201")),
    "patch": Verb("patch", "patch", "patch", ("200", "201")),
    "delete": Verb("delete", "delete", "delete", ("200", "202")),
    "deletecollection": Verb("delete", "deletecollection", "delete"),
}
# The HTTP methods of the subresources that open a connection.
CONNECT_METHODS: Final = {
    "exec": ("get", "post"),
    "attach": ("get", "post"),
    "portforward": ("get", "post"),
    "proxy": ("get", "put", "post", "delete", "options", "head", "patch"),
}
PATH_PARAMETERS: Final = {
    "namespace": "the object's namespace",
    "name": "the object's name",
    "path": "the path to request from the target",
}


class Route(NamedTuple):
    """A path of a kind, with the verbs that it serves."""

    resource: Resource
    path: str
    verbs: Iterable[str]
    subresource: str = ""


def path_of(resource: Resource) -> str:
    """Return a kind's group and version as a path."""
    return f"apis/{resource.api_version}" if resource.group else f"api/{resource.version}"


def paths_of(kinds: Iterable[Resource], definitions: Definitions) -> dict[str, Document]:
    """Return the paths of these kinds, and add the schemas that they refer to to `definitions`."""
    paths: dict[str, Document] = {}
    for resource in kinds:
        paths |= _discovery_paths(resource, definitions)
        for route in _routes(resource):
            if item := _path_item(route, definitions):
                paths[route.path] = item
    return dict(sorted(paths.items()))


def _discovery_paths(resource: Resource, definitions: Definitions) -> dict[str, Document]:
    """Return the paths that lead to a built-in kind in discovery. Version 3 has only that of the kind's version."""
    if resource.is_custom:
        return {}
    group = _group_name(resource)
    paths = {f"/{path_of(resource)}/": (f"get{group}{resource.version.capitalize()}APIResources", "APIResourceList")}
    if not definitions.v3 and resource.group:
        paths["/apis/"] = "getAPIVersions", "APIGroupList"
        paths[f"/apis/{resource.group}/"] = f"get{group}APIGroup", "APIGroup"
    elif not definitions.v3:
        paths["/api/"] = "getCoreAPIVersions", "APIVersions"
    items: dict[str, Document] = {}
    for path, (operation_id, kind) in paths.items():
        responses = _responses(("200",), definitions.published(META + kind), MEDIA, v3=definitions.v3)
        items[path] = {"get": {"operationId": operation_id, "description": f"get the {kind}", **responses}}
    return items


def _group_name(resource: Resource) -> str:
    """Return a kind's group as operation IDs spell it, such as RbacAuthorization."""
    words = re.split(r"[.-]", resource.group.removesuffix(".k8s.io") or "core")
    return "".join(word.capitalize() for word in words)


def _routes(resource: Resource) -> Iterator[Route]:
    def served(*verbs: str) -> list[str]:
        return [verb for verb in verbs if verb in resource.verbs]

    base = f"/{path_of(resource)}"
    collection = f"namespaces/{{namespace}}/{resource.plural}" if resource.namespaced else resource.plural
    item = f"{collection}/{{name}}"
    if resource.namespaced:
        yield Route(resource, f"{base}/{resource.plural}", served("list"))
    yield Route(resource, f"{base}/{collection}", served("list", "create", "deletecollection"))
    yield Route(resource, f"{base}/{item}", served("get", "update", "patch", "delete"))
    for name in resource.subresources:
        yield Route(resource, f"{base}/{item}/{name}", SUBRESOURCE_VERBS.get(name, ("get",)), name)
        if name == "proxy":
            yield Route(resource, f"{base}/{item}/{name}/{{path}}", (), name)
    if "watch" in resource.verbs and not resource.is_custom:
        if resource.namespaced:
            yield Route(resource, f"{base}/watch/{resource.plural}", ("watchlist",))
        yield Route(resource, f"{base}/watch/{collection}", ("watchlist",))
        yield Route(resource, f"{base}/watch/{item}", ("watch",))


def _path_item(route: Route, definitions: Definitions) -> Document:
    item: Document
    if route.subresource in CONNECT_METHODS:
        item = {method: _connection(route, method, v3=definitions.v3) for method in CONNECT_METHODS[route.subresource]}
    else:
        item = {VERBS[verb].method: _operation(route, verb, definitions) for verb in route.verbs}
    parameters = [
        _parameter(name, "string", description, "path", v3=definitions.v3)
        for name, description in PATH_PARAMETERS.items()
        if f"{{{name}}}" in route.path
    ]
    if item and parameters:
        item["parameters"] = parameters
    return item


def _heading(route: Route, action: str, id_prefix: str, id_infix: str = "") -> Document:
    """Return the fields that identify an operation. Generated clients name their methods after the ID."""
    resource = route.resource
    group_name = _group_name(resource)
    parts = [id_prefix, group_name, resource.version.capitalize(), id_infix]
    if "{namespace}" in route.path:
        parts.append("Namespaced")
    parts += [resource.kind, route.subresource.capitalize()]
    if action == "watchlist":
        parts.append("List")
    if "{path}" in route.path:
        parts.append("WithPath")
    if resource.namespaced and "{namespace}" not in route.path:
        parts.append("ForAllNamespaces")
    own_kind = resource.group, resource.version, resource.kind
    group, version, kind = subresource_kind(resource, route.subresource) or own_kind
    return {
        "operationId": "".join(parts),
        "description": f"{id_prefix} {resource.plural}/{route.subresource}".removesuffix("/"),
        "tags": [f"{group_name[0].lower()}{group_name[1:]}_{resource.version}"],
        "x-kubernetes-action": action,
        GVK: {"group": group, "kind": kind, "version": version},
    }


def _connection(route: Route, method: str, *, v3: bool) -> Document:
    operation = _heading(route, "connect", "connect", method.capitalize())
    return operation | _responses(("200",), {"type": "string"}, ("*/*",), v3=v3)


def _operation(route: Route, verb: str, definitions: Definitions) -> Document:
    v3 = definitions.v3
    _, action, id_prefix, codes = VERBS[verb]
    operation = _heading(route, action, id_prefix, "Collection" if verb == "deletecollection" else "")
    operation["parameters"] = [_parameter(*parameter, "query", v3=v3) for parameter in PARAMETERS[verb]]
    operation |= _responses(codes, _response_schema(route, verb, definitions), MEDIA, v3=v3)
    body = _request_schema(route, verb, definitions)
    media = _patch_types(route.resource) if verb == "patch" else MEDIA
    required = {"required": True} if verb in ("create", "update", "patch") else {}
    if not v3:
        operation["consumes"] = ["*/*"] if body is None else list(media)
    if body is not None and v3:
        operation["requestBody"] = {"content": {media_type: {"schema": body} for media_type in media}, **required}
    elif body is not None:
        operation["parameters"].append({"name": "body", "in": "body", "schema": body, **required})
    return operation


def _object_schema(route: Route, definitions: Definitions) -> Document:
    kind = subresource_kind(route.resource, route.subresource)
    return definitions.of(route.resource) if kind is None else definitions.kind(*kind)


def _request_schema(route: Route, verb: str, definitions: Definitions) -> Document | None:
    match verb:
        case "create" | "update":
            return _object_schema(route, definitions)
        case "patch":
            return definitions.published(PATCH)
        case "delete" | "deletecollection":
            return definitions.published(DELETE_OPTIONS)
    return None


def _response_schema(route: Route, verb: str, definitions: Definitions) -> Document:
    match verb:
        case "list":
            return definitions.list_of(route.resource)
        case "watch" | "watchlist":
            return definitions.published(WATCH_EVENT)
        case "delete" | "deletecollection":
            return definitions.published(STATUS)
    return _object_schema(route, definitions)


def _responses(codes: Iterable[str], schema: Document, media: Iterable[str], *, v3: bool) -> Document:
    if v3:
        content = {media_type: {"schema": schema} for media_type in media}
        return {"responses": {code: {"description": "OK", "content": content} for code in codes}}
    return {"produces": list(media), "responses": {code: {"description": "OK", "schema": schema} for code in codes}}


def _patch_types(resource: Resource) -> tuple[str, ...]:
    """Return the patch types that a kind supports; kubectl uses them to choose how to apply."""
    return tuple(kind for kind in PATCH_TYPES if resource.strategic or "strategic" not in kind)


def _parameter(name: str, kind: str, description: str, location: str, *, v3: bool) -> Document:
    parameter: Document = {"name": name, "in": location, "description": description}
    if location == "path":
        parameter["required"] = True
    if v3:
        parameter["schema"] = {"type": kind, "uniqueItems": True}
    else:
        parameter |= {"type": kind, "uniqueItems": True}
    return parameter
