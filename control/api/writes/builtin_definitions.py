"""Lets Gateway API definitions that a user installs replace the built-in definitions.

Kubernetes has none, so every manual and chart installs them as if they were absent, in whatever version it was written for.

- A server-side apply takes their fields without a conflict.
- While a kind has no objects, its definition may also be created, and may lose the version that it would have stored them in.

Once somebody has written its versions, a definition is like any other.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from control.ingress.gateway.definitions import CLASS
from control.ingress.gateway.views import GROUP
from control.registry import Resource
from control.registry.custom.definitions import DEFINITIONS
from control.store.interface import Store

MANAGER: Final = "bootstrap"  # the field manager of the objects that every cluster has
OWN_CLASS: Final = f"/{GROUP}/gatewayclasses/{CLASS}"


def is_built_in(resource: Resource, document: Mapping[str, Any]) -> bool:
    """Whether a stored object is such a definition."""
    if resource is not DEFINITIONS or document.get("spec", {}).get("group") != GROUP:
        return False
    entries = document["metadata"].get("managedFields", ())
    owners = [one.get("manager") for one in entries if "f:versions" in one.get("fieldsV1", {}).get("f:spec", ())]
    return owners == [MANAGER]


async def is_replaceable(store: Store, resource: Resource, document: Mapping[str, Any]) -> bool:
    """Whether it is such a definition, and there are no objects of its kind."""
    if not is_built_in(resource, document):
        return False
    found = await store.range(f"/{GROUP}/{document['spec']['names']['plural']}/", limit=2)
    return all(kv.key == OWN_CLASS for kv in found.kvs)


def without_stored_versions(old: Mapping[str, Any], new: Mapping[str, Any]) -> dict[str, Any]:
    """A definition as if nothing had been stored in the versions that its successor lacks."""
    names = {version.get("name") for version in new.get("spec", {}).get("versions") or ()}
    status = old["status"]
    return {**old, "status": {**status, "storedVersions": [one for one in status["storedVersions"] if one in names]}}
