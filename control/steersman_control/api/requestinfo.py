"""Parses a URL path into the resource that it addresses, following Kubernetes' RequestInfo rules. No I/O.

    /api/v1/…                             the core group
    /apis/GROUP/VERSION/…                 all others
        PLURAL[/NAME[/SUBRESOURCE[/…]]]                         cluster-scoped, or a namespaced kind over all namespaces
        namespaces/NS/PLURAL[/NAME[/SUBRESOURCE[/…]]]           namespaced
        namespaces//PLURAL                                      all namespaces, as generated clients write it
        namespaces/NS[/status|/finalize]                        the Namespace itself
        watch/…                                                 the old way to ask for a watch

Everything else (health, version, discovery) is a non-resource path.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Final
from urllib.parse import unquote

import msgspec

from steersman.errors import ApiError, bad_request
from steersman_control.ca.identity import Caller
from steersman_control.registry import Resource

METHODS: Final = {  # the verb by which a stream or a remote path is authorised
    "GET": "get",
    "HEAD": "get",
    "OPTIONS": "get",
    "POST": "create",
    "PUT": "update",
    "PATCH": "patch",
    "DELETE": "delete",
}
MAX_CACHED_PATH_LENGTH: Final = 256  # longer paths are not cached: untrusted clients could fill the memory with them
NAMESPACE_SUBRESOURCES: Final = ("status", "finalize")


class Target(msgspec.Struct, frozen=True):
    """The object that a request addresses, or the collection if `name` is empty.

    `path` is the part after the subresource, as in pods/NAME/proxy/….
    """

    resource: Resource
    namespace: str
    name: str
    subresource: str
    caller: Caller
    path: str = ""


class RequestInfo(msgspec.Struct, frozen=True, gc=False):
    """The parts of a resource path, before the resource is looked up in the registry."""

    group: str
    version: str
    plural: str
    namespace: str = ""
    name: str = ""
    subresource: str = ""
    path: str = ""
    watch: bool = False
    has_empty_namespace: bool = False  # namespaces//PLURAL, which only namespaced kinds have


def request_info(path: str) -> RequestInfo | None:
    """Parse a percent-encoded path without its query. Return None for a non-resource path.

    Raises ApiError 400 for a name with a slash in it, which would address another key in the store.

    >>> msgspec.structs.astuple(request_info("/api/v1/namespaces/a/pods/b/log"))[:6]
    ('', 'v1', 'pods', 'a', 'b', 'log')
    >>> request_info("/apis/apps/v1/watch/namespaces/a/deployments").watch
    True
    >>> request_info("/api/v1/namespaces/a/status").name
    'a'
    >>> request_info("/apis/apps/v1") is None
    True
    """
    return _parse_cached(path) if len(path) <= MAX_CACHED_PATH_LENGTH else _parse(path)


def _parse(path: str) -> RequestInfo | None:
    parts = path.split("/")  # "", "api", "v1", …
    if len(parts) < 4 or parts[0]:
        return None
    if parts[1] == "api":
        group, version, rest = "", parts[2], parts[3:]
    elif parts[1] == "apis" and len(parts) > 4 and parts[2]:
        group, version, rest = parts[2], parts[3], parts[4:]
    else:
        return None
    if "%" in path:
        rest = [unquote(part) for part in rest]
    if len(rest) > 1 and not rest[-1]:
        rest.pop()  # a trailing slash
    while len(rest) > 1 and not rest[-1] and "proxy" not in rest:
        rest.pop()  # more of them count only in a path that is passed on
    watch = rest[0] == "watch" and len(rest) > 1
    if watch:
        del rest[0]
    namespace = ""
    has_empty_namespace = False
    if rest[0] == "namespaces" and len(rest) > 2:
        if not rest[1] and len(rest) > 3:
            raise bad_request("Namespace parameter required.")
        if rest[2] not in NAMESPACE_SUBRESOURCES:
            namespace = rest[1]
            has_empty_namespace = not namespace
            del rest[:2]
    if "" in rest[:3]:  # an empty resource, name or subresource
        return None
    plural, name, subresource = (*rest, "", "")[:3]
    if "/" in namespace + plural + name + subresource:
        raise bad_request(f"invalid resource name in {path}: [may not contain '/']")
    remainder = "/".join(rest[3:])
    return RequestInfo(group, version, plural, namespace, name, subresource, remainder, watch, has_empty_namespace)


_parse_cached = lru_cache(maxsize=1024)(_parse)  # most creates and lists use the same few paths


def is_plain(path: str) -> bool:
    """Whether a path is unambiguous: it has no `..`, no empty part, no percent-encoded slash or dot.

    >>> is_plain("/apis/example.com/v1/namespaces/a/things/b/")
    True
    >>> is_plain("/apis/example.com/v1/namespaces/a/%2e%2E/things") or is_plain("/apis/example.com/v1//things")
    False
    """
    parts = path.rstrip("/").split("/")[1:]
    return all(part and unquote(part) not in (".", "..") and "/" not in unquote(part) for part in parts)


def unknown_path() -> ApiError:
    """The error for an unknown path."""
    return ApiError("NotFound", "the server could not find the requested resource")
