"""Lets Gateway API definitions that a user installs replace the built-in definitions.

Kubernetes has no built-in Gateway API definitions, so every manual and chart installs them as if they were absent, in
whatever version it was written for.

- A server-side apply takes their fields without a conflict.
- While a kind has no objects, a create request replaces its definition, and the storage version may be dropped.
- If the new definition lacks v1, kubectl's requests for v1 get its preferred version. kubectl remembers the versions of
  the built-in definition for six hours, and a NotFound does not make it ask again.

Once somebody has written its versions, a definition is like any other.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from steersman.errors import ApiError
from steersman_control.api.requestinfo import RequestInfo
from steersman_control.ingress.gateway.definitions import CLASS, GROUP
from steersman_control.registry import Registry, Resource
from steersman_control.registry.custom.definitions import DEFINITIONS
from steersman_control.store.interface import Store

MANAGER: Final = "bootstrap"  # the field manager of the objects that every cluster has
OWN_CLASS: Final = f"/{GROUP}/gatewayclasses/{CLASS}"


def is_built_in(resource: Resource, document: Mapping[str, Any]) -> bool:
    """Return whether an object is a built-in Gateway API definition whose versions no user has written."""
    if resource is not DEFINITIONS or document.get("spec", {}).get("group") != GROUP:
        return False
    entries = document["metadata"].get("managedFields", ())
    owners = [entry.get("manager") for entry in entries if "f:versions" in entry.get("fieldsV1", {}).get("f:spec", ())]
    return owners == [MANAGER]


async def is_replaceable(store: Store, resource: Resource, document: Mapping[str, Any]) -> bool:
    """Return whether a definition is built in and has no objects, apart from the built-in GatewayClass."""
    if not is_built_in(resource, document):
        return False
    objects = await store.range(f"/{GROUP}/{document['spec']['names']['plural']}/", limit=2)
    return all(kv.key == OWN_CLASS for kv in objects.kvs)


def without_stored_versions(old: Mapping[str, Any], new: Mapping[str, Any]) -> dict[str, Any]:
    """Return `old` without the `storedVersions` that `new` does not define."""
    names = {version.get("name") for version in new.get("spec", {}).get("versions") or ()}
    status = old["status"]
    return {**old, "status": {**status, "storedVersions": [name for name in status["storedVersions"] if name in names]}}


def for_cached_version(registry: Registry, info: RequestInfo, user_agent: str) -> Resource | None:
    """Return the resource that kubectl means with a version that is not served. Other clients must get their 404."""
    if (info.group, info.version) != (GROUP, "v1") or not user_agent.startswith("kubectl"):
        return None
    try:
        return registry.find(name=f"{info.plural}.{GROUP}")
    except ApiError:
        return None
