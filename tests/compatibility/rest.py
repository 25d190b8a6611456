"""The REST API's paths, and the kinds and verbs that discovery lists."""

from __future__ import annotations

import json
from typing import Any

from steersman_control.api.authentication.methods import CONFIGURATION_PATH, JWKS_PATH
from steersman_control.api.rest.discovery import Discovery
from steersman_control.api.rest.ui import ROOT
from steersman_control.insight.targets import ROLES
from steersman_control.member.servers import STATE_PATH, TARGETS_PATH
from steersman_control.registry import REGISTRY

REMEDY = (
    "serve the old version or path on; a kind that moves stays readable under its old version, "
    "with a warning (`Resource.deprecation`)"
)


def entries() -> dict[str, Any]:
    discovery = Discovery(REGISTRY)
    targets = (f"{TARGETS_PATH}/{role}" for role in ROLES)
    paths = discovery.paths(CONFIGURATION_PATH, JWKS_PATH, STATE_PATH, ROOT, *targets)
    interface: dict[str, Any] = {path: {"is": "path"} for path in paths}
    for path in paths:
        document = json.loads(discovery.document(path, None, "") or "{}")
        for resource in document.get("resources", ()):
            interface[f"{path}/{resource['name']}"] = {
                "kind": resource["kind"],
                "namespaced": resource["namespaced"],
                "verbs": sorted(resource["verbs"]),
                **({"short": resource["shortNames"]} if "shortNames" in resource else {}),
            }
    return interface


def broken(old: dict[str, Any], new: dict[str, Any]) -> str:
    """Return why a change breaks existing requests, or ""."""
    for name, before in old.items():
        now = new.get(name)
        if isinstance(before, list):
            if gone := set(before) - set(now or ()):
                return f"{name}: {', '.join(sorted(gone))} is gone"
        elif now != before:
            return f"{name} was {before} and is {now}"
    return ""
