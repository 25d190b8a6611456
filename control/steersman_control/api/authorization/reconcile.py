"""The default roles and bindings, created and repaired at the start of each term of leadership.

Missing objects are created. An existing object keeps the rules, subjects and labels that users added, and its removed
defaults are restored, unless its annotation `rbac.authorization.kubernetes.io/autoupdate` says "false". A binding that
points to another role is recreated, because a binding's role cannot be changed. The rules of aggregated roles are left
to their controller.

Source: Kubernetes' RBAC reference, "Auto-reconciliation".
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any, Final

import msgspec

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman_control.api.authorization.default_roles import AUTOUPDATE, documents
from steersman_control.api.authorization.rules import Rule, missing

log = logging.getLogger("control.bootstrap")

ACTOR: Final = "rbac-bootstrap"
KINDS: Final = {
    "ClusterRole": "clusterroles",
    "Role": "roles",
    "ClusterRoleBinding": "clusterrolebindings",
    "RoleBinding": "rolebindings",
}


def repaired(existing: Mapping[str, Any], default: Document) -> Document | None:
    """Return the repaired version of a default object, or None if it needs no change. Pure."""
    metadata = existing["metadata"]
    annotations = metadata.get("annotations") or {}
    if annotations.get(AUTOUPDATE, "true") == "false":
        return None
    changed = {
        **existing,
        "metadata": {
            **metadata,
            "labels": {**default["metadata"]["labels"], **(metadata.get("labels") or {})},
            "annotations": {**default["metadata"]["annotations"], **annotations},
        },
    }
    if "aggregationRule" in default:
        selectors = list((existing.get("aggregationRule") or {}).get("clusterRoleSelectors") or ())
        lacking = [
            selector for selector in default["aggregationRule"]["clusterRoleSelectors"] if selector not in selectors
        ]
        changed["aggregationRule"] = {"clusterRoleSelectors": [*selectors, *lacking]}
    elif "rules" in default:
        existing_rules = msgspec.convert(existing.get("rules") or (), tuple[Rule, ...])
        rules = [rule for rule in default["rules"] if missing(existing_rules, (msgspec.convert(rule, Rule),))]
        changed["rules"] = [*(existing.get("rules") or ()), *rules]
    if "subjects" in default:
        subjects = list(existing.get("subjects") or ())
        changed["subjects"] = [*subjects, *(subject for subject in default["subjects"] if subject not in subjects)]
    return None if _same(changed, existing) else changed


def _same(new: Mapping[str, Any], old: Mapping[str, Any]) -> bool:
    return all((new.get(key) or None) == (old.get(key) or None) for key in {*new, *old})


async def ensure(client: AsyncClient) -> None:
    """Create or repair the default roles and bindings. Raises ApiError if the store refuses."""
    client = client.acting_as(ACTOR)
    existing: dict[tuple[str, str, str], Document] = {}
    for kind, plural in KINDS.items():
        for item in await client.list(plural, "", labels="kubernetes.io/bootstrapping=rbac-defaults"):
            existing[_identity(kind, item)] = item
    to_create = [document for document in documents() if _identity(document["kind"], document) not in existing]
    created = 0
    if to_create:
        # A batch that times out is planned again from the start, so a slow machine needs more than the default.
        results = await client.batch([client.create_request(document) for document in to_create], timeout=600.0)
        for document, result in zip(to_create, results, strict=True):
            if result.error is None:
                created += 1
            elif result.error.reason == "AlreadyExists":  # a user's object has that name, without the label
                await _repair(client, await _read(client, document), document)
            elif result.error.reason == "ServiceUnavailable":
                raise result.error
            else:
                log.warning("cannot create %s %s: %s", document["kind"], document["metadata"]["name"], result.error)
    for document in documents():
        stored = existing.get(_identity(document["kind"], document))
        if stored is not None:
            await _repair(client, stored, document)
    if created:
        log.info("created %d default roles and bindings", created)


async def _repair(client: AsyncClient, stored: Document, default: Document) -> None:
    kind, metadata = default["kind"], default["metadata"]
    try:
        if "roleRef" in default and stored.get("roleRef") != default["roleRef"]:
            if (stored["metadata"].get("annotations") or {}).get(AUTOUPDATE, "true") == "false":
                return
            await client.delete(KINDS[kind], metadata["name"], metadata.get("namespace", ""))
            await client.create(default)
        elif (change := repaired(stored, default)) is not None:
            await client.update(change)
        else:
            return
    except ApiError as error:
        if error.reason == "ServiceUnavailable":
            raise
        log.warning("cannot reconcile %s %s: %s", kind, metadata["name"], error)
    else:
        log.info("reconciled %s %s", kind, metadata["name"])


async def _read(client: AsyncClient, default: Document) -> Document:
    metadata = default["metadata"]
    stored = await client.get(KINDS[default["kind"]], metadata["name"], metadata.get("namespace", ""))
    return dict(stored)


def _identity(kind: str, document: Mapping[str, Any]) -> tuple[str, str, str]:
    metadata = document["metadata"]
    return kind, metadata.get("namespace", ""), metadata["name"]
