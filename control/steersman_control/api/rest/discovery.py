"""API discovery: the served groups, versions and kinds, in the legacy and the aggregated format (KEP 3352).

The documents are built from the registry, and rebuilt when kinds are added or removed.
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Callable, Iterable, Mapping
from typing import Final, Protocol

import msgspec

from steersman.document import Document
from steersman_control.api.rest.negotiation import (
    ANYTHING,
    JSON_TYPE,
    PROTOBUF_TYPE,
    YAML_TYPE,
    media_ranges,
    not_acceptable,
)
from steersman_control.registry import Registry, Resource
from steersman_control.registry.custom.kinds import version_order

AGGREGATED_GROUP: Final = "apidiscovery.k8s.io"
AGGREGATED_VERSIONS: Final = ("v2", "v2beta1")

# The (group, version, kind) of the subresources whose body is not of their parent's kind.
SUBRESOURCE_KINDS: Final = {
    "scale": ("autoscaling", "v1", "Scale"),
    "eviction": ("policy", "v1", "Eviction"),
    "binding": ("", "v1", "Binding"),
    "token": ("authentication.k8s.io", "v1", "TokenRequest"),
    "exec": ("", "v1", "PodExecOptions"),
    "attach": ("", "v1", "PodAttachOptions"),
    "portforward": ("", "v1", "PodPortForwardOptions"),
}
SUBRESOURCE_VERBS: Final = {
    "status": ("get", "patch", "update"),
    "scale": ("get", "patch", "update"),
    "ephemeralcontainers": ("get", "patch", "update"),
    "resize": ("get", "patch", "update"),
    "approval": ("get", "patch", "update"),
    "finalize": ("update",),
    "eviction": ("create",),
    "binding": ("create",),
    "token": ("create",),
    "log": ("get",),
    "exec": ("create", "get"),
    "attach": ("create", "get"),
    "portforward": ("create", "get"),
    "proxy": ("create", "delete", "get", "patch", "update"),
}
PATHS: Final = ("/healthz", "/livez", "/metrics", "/metrics/slis", "/openapi/v2", "/openapi/v3", "/readyz", "/version")
# Groups in the order in which clients that look for a kind should try them; the rest follows by name.
GROUP_ORDER: Final = (
    "",
    "apps",
    "events.k8s.io",
    "authentication.k8s.io",
    "authorization.k8s.io",
    "autoscaling",
    "batch",
)


def subresource_kind(resource: Resource, name: str) -> tuple[str, str, str] | None:
    """Return the group, version and kind of a subresource's body, or None if they are its parent's."""
    if name == "proxy":
        return "", "v1", f"{resource.kind}ProxyOptions"
    return SUBRESOURCE_KINDS.get(name)


def aggregated_version(accept: str) -> str | None:
    """Return the aggregated discovery version that a client prefers, or None for the legacy format. Raises ApiError 406."""
    for media_range in media_ranges(accept):
        if media_range.media not in (JSON_TYPE, YAML_TYPE, PROTOBUF_TYPE, *ANYTHING):
            continue
        parameters = media_range.parameters
        if "as" not in parameters:
            return None
        if (
            parameters["as"] == "APIGroupDiscoveryList"
            and parameters.get("g") == AGGREGATED_GROUP
            and parameters.get("v") in AGGREGATED_VERSIONS
            and media_range.media not in (YAML_TYPE, PROTOBUF_TYPE)
        ):
            return parameters["v"]
    if not accept.strip():
        return None
    raise not_acceptable()


class Remote(Protocol):
    """The kinds of aggregated APIs (`steersman_control.api.rest.aggregation`)."""

    kinds: dict[tuple[str, str], list[Document]]
    generation: int


ResourcesByVersion = Mapping[tuple[str, str], list[Document]]  # APIResources by group and version


class Discovery:
    """Builds and caches the discovery documents.

    Args:
        remote: the kinds of aggregated APIs.
        described: returns the resources that this member serves outside the registry. A group's resources must not change.
    """

    def __init__(
        self, registry: Registry, remote: Remote | None = None, described: Callable[[], ResourcesByVersion] = dict
    ) -> None:
        self._registry = registry
        self._remote = remote
        self._described = described
        self._cache_generation: object = None
        self._cache: dict[str, bytes | None] = {}

    def document(self, path: str, aggregated: str | None, server: str) -> bytes | None:
        """Return the document for /api, /apis or a path below them, or None. `server` is this member's address."""
        remote_generation = self._remote.generation if self._remote is not None else 0
        generation = self._registry.generation, remote_generation, tuple(self._described())
        if self._cache_generation != generation:
            self._cache_generation, self._cache = generation, {}
        path = path.rstrip("/")
        key = f"{path} {aggregated or ''} {server if path == '/api' else ''}"
        if key not in self._cache:
            if len(self._cache) > 1000:
                self._cache.clear()  # unknown paths must not fill the memory
            document = self._build(path, aggregated, server)
            self._cache[key] = msgspec.json.encode(document) if document is not None else None
        return self._cache[key]

    def _build(self, path: str, aggregated: str | None, server: str) -> Document | None:
        match path.split("/")[1:]:
            case ["api"]:
                return self._aggregated_discovery(aggregated, core=True) if aggregated else _core_versions(server)
            case ["apis"]:
                return self._aggregated_discovery(aggregated, core=False) if aggregated else self._groups()
            case ["api", version]:
                return self._resources("", version)
            case ["apis", group]:
                # `update` adds kind and apiVersion to the matching group. It always returns None.
                return next(
                    (g for g in self._groups()["groups"] if g["name"] == group and g.update(_APIGROUP) is None), None
                )
            case ["apis", group, version]:
                return self._resources(group, version)
        return None

    def groups(self) -> dict[str, dict[str, list[Resource]]]:
        """Return the registry's kinds by group and version, in order of preference."""
        by_group: dict[str, dict[str, list[Resource]]] = {}
        for resource in self._registry.resources:
            by_group.setdefault(resource.group, {}).setdefault(resource.version, []).append(resource)
        rank = {group: index for index, group in enumerate(GROUP_ORDER)}
        return {
            group: dict(sorted(by_group[group].items(), key=lambda item: version_order(item[0])))
            for group in sorted(by_group, key=lambda group: (rank.get(group, len(rank)), group))
        }

    def paths(self, *extra_paths: str) -> list[str]:
        """Return all available paths, as the root path lists them."""
        paths = {"/api", "/apis", *PATHS, *extra_paths}
        for group, versions in self.groups().items():
            root = f"/apis/{group}" if group else "/api"
            paths.update((root, *(f"{root}/{version}" for version in versions)))
        return sorted(paths)

    def _groups(self) -> Document:
        return {
            "kind": "APIGroupList",
            "apiVersion": "v1",
            "groups": [
                *(_group(group, versions) for group, versions in self.groups().items() if group),
                *(_group(group, versions) for group, versions in self._unregistered_groups().items()),
            ],
        }

    def _resources(self, group: str, version: str) -> Document | None:
        kinds = self.groups().get(group, {}).get(version)
        listed = _api_resources(kinds) if kinds is not None else self._described().get((group, version))
        if listed is None:
            return None
        return {
            "kind": "APIResourceList",
            "apiVersion": "v1",
            "groupVersion": f"{group}/{version}" if group else version,
            "resources": listed,
        }

    def _aggregated_discovery(self, version: str, *, core: bool) -> Document:
        groups = {
            group: {name: _api_resources(kinds) for name, kinds in versions.items()}
            for group, versions in self.groups().items()
            if (not group) is core
        }
        if not core:
            groups |= self._unregistered_groups()
        return {
            "kind": "APIGroupDiscoveryList",
            "apiVersion": f"{AGGREGATED_GROUP}/{version}",
            "metadata": {},
            "items": [_described_group(group, versions) for group, versions in groups.items()],
        }

    def _unregistered_groups(self) -> dict[str, dict[str, list[Document]]]:
        """Return the APIResources of the groups that are not in the registry, by group and version."""
        by_group: dict[str, dict[str, list[Document]]] = {}
        served = self.groups()
        others = {**self._described(), **(self._remote.kinds if self._remote is not None else {})}
        for (group, version), kinds in sorted(others.items()):
            if group not in served:
                by_group.setdefault(group, {})[version] = kinds
        return {
            group: dict(sorted(versions.items(), key=lambda item: version_order(item[0])))
            for group, versions in by_group.items()
        }


_APIGROUP: Final = {"kind": "APIGroup", "apiVersion": "v1"}


def _group(group: str, versions: Iterable[str]) -> Document:
    entries = [{"groupVersion": f"{group}/{version}", "version": version} for version in versions]
    return {"name": group, "versions": entries, "preferredVersion": entries[0]}


def _core_versions(server: str) -> Document:
    return {
        "kind": "APIVersions",
        "versions": ["v1"],
        "serverAddressByClientCIDRs": [{"clientCIDR": "0.0.0.0/0", "serverAddress": server}],
    }


def _api_resources(kinds: Iterable[Resource]) -> list[Document]:
    listed = []
    for resource in sorted(kinds, key=lambda kind: kind.plural):
        listed.append(_legacy(resource))
        listed += [_legacy_subresource(resource, name) for name in sorted(resource.subresources)]
    return listed


def _legacy(resource: Resource) -> Document:
    entry: Document = {
        "name": resource.plural,
        "singularName": resource.singular,
        "namespaced": resource.namespaced,
        "kind": resource.kind,
        "verbs": sorted(resource.verbs),
    }
    if resource.short_names:
        entry["shortNames"] = list(resource.short_names)
    if resource.categories:
        entry["categories"] = list(resource.categories)
    if not resource.virtual:
        entry["storageVersionHash"] = storage_hash(resource)
    return entry


def _legacy_subresource(resource: Resource, name: str) -> Document:
    entry: Document = {
        "name": f"{resource.plural}/{name}",
        "singularName": "",
        "namespaced": resource.namespaced,
        "kind": resource.kind,
        "verbs": list(SUBRESOURCE_VERBS.get(name, ("get",))),
    }
    if kind := subresource_kind(resource, name):
        entry["group"], entry["version"], entry["kind"] = kind
        if not entry["group"]:
            del entry["group"], entry["version"]
    return entry


def storage_hash(resource: Resource) -> str:
    """Hash a kind's stored group, version and kind, so that clients can detect a change of the storage version."""
    stored = resource.hub or resource
    digest = hashlib.sha256(f"{stored.group}/{stored.version}/{stored.kind}".encode()).digest()
    return base64.b64encode(digest[:8]).decode()


def _described_group(group: str, versions: dict[str, list[Document]]) -> Document:
    """Return a group in the aggregated representation, from APIResources."""
    return {
        "metadata": {"name": group, "creationTimestamp": None} if group else {"creationTimestamp": None},
        "versions": [
            {"version": version, "resources": _described_resources(group, version, kinds), "freshness": "Current"}
            for version, kinds in versions.items()
        ],
    }


def _described_resources(group: str, version: str, kinds: list[Document]) -> list[Document]:
    """Nest subresources under their resources.

    A resource that is listed only for its subresources, such as metrics, has no kind and no verbs.
    """
    resources: dict[str, Document] = {}
    for kind in sorted(kinds, key=lambda kind: "/" in kind["name"]):
        name, _, subresource = kind["name"].partition("/")
        response_kind = {
            "group": kind.get("group") or group,
            "version": kind.get("version") or version,
            "kind": kind.get("kind", ""),
        }
        scope = "Namespaced" if kind.get("namespaced") else "Cluster"
        if not subresource:
            resources[name] = {
                "resource": name,
                "responseKind": response_kind,
                "scope": scope,
                "singularResource": kind.get("singularName", ""),
                "verbs": kind.get("verbs") or [],
                **{key: kind[key] for key in ("shortNames", "categories") if kind.get(key)},
            }
            continue
        no_kind = {"group": "", "version": "", "kind": ""}
        stub = {"resource": name, "responseKind": no_kind, "scope": scope, "singularResource": "", "verbs": []}
        parent = resources.setdefault(name, stub)
        entry = {"subresource": subresource, "responseKind": response_kind, "verbs": kind.get("verbs") or []}
        parent.setdefault("subresources", []).append(entry)
    return list(resources.values())
