"""Reads the path of a request to the image registry, and says which permission the request needs.

Cluster-wide images     a role with `nonResourceURLs: [/v2/*]`, whose verbs are the HTTP methods
A namespace's images    a role in that namespace for `images.steersman.io`: get, list, create and delete
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from steersman_common.images import namespaces, reference
from steersman_control.api.authorization import Access

ROOT: Final = "/v2/"
LIST_PATH: Final = "/v2/_images"  # every name with its size: what `steer image list` shows
CATALOG_PATH: Final = "/v2/_catalog"

# A target cannot be "..": a follower's HTTP client would resolve that before the leader sees the path.
_PATH = re.compile(
    r"/v2/(?P<name>.+?)/(?:tags/list|(?P<part>manifests|_history|referrers|blobs/uploads|blobs)/(?P<target>(?:[\w-][^/]*)?))"
)


class RepositoryPath(NamedTuple):
    """A path below a repository.

    Attributes:
        name: the normalised repository, prefixed with `namespace` if that is set (see `namespaces.qualified`).
        cluster_name: the cluster-wide repository of the same name.
        part: tags, manifests, _history, referrers, blobs or blobs/uploads.
        target: a tag, a digest or the ID of an upload.
    """

    name: str
    namespace: str
    cluster_name: str
    part: str
    target: str


def is_image_path(path: str) -> bool:
    """Whether a path belongs to the registry."""
    return path.startswith(ROOT) or path == "/v2"


def is_root(path: str) -> bool:
    """Return whether a path is the registry's root, where clients check the protocol version and their login."""
    return path in (ROOT, "/v2")


def is_upload(path: str) -> bool:
    """Whether a path starts or continues the upload of a blob."""
    match = _PATH.fullmatch(path)
    return match is not None and match["part"] == "blobs/uploads"


def repository_path(path: str) -> RepositoryPath | None:
    """Parse a path; None if it is not below a repository. Raises ImageNameError."""
    match = _PATH.fullmatch(path)
    if match is None:
        return None
    parsed = reference.parse(match["name"])
    namespace, name = namespaces.namespace_of(parsed), namespaces.unqualified(parsed)
    stored = namespaces.qualified(name, namespace)
    return RepositoryPath(stored.repository, namespace, name.repository, match["part"] or "tags", match["target"] or "")


def in_namespace(verb: str, namespace: str) -> Access:
    """Return the permission to apply `verb` to a namespace's images."""
    return Access(verb, namespaces.GROUP, namespaces.RESOURCE, namespace)


def required_access(method: str, path: str, listed_namespace: str) -> Access:
    """Return the permission that a request needs. Raises ImageNameError.

    `listed_namespace` is the request's query parameter `namespace`.
    """
    verb = "get" if method == "HEAD" else method.lower()
    if path == LIST_PATH and listed_namespace:
        return in_namespace("list", listed_namespace)
    location = repository_path(path)
    if location is None or not location.namespace:
        return Access(verb, path=path)
    if location.part == "blobs/uploads" or verb not in ("get", "delete"):
        verb = "create"
    return in_namespace(verb, location.namespace)
