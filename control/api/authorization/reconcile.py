"""The default roles and bindings, created and repaired at the start of each term of leadership.

What is missing is created. What is there keeps whatever people added (rules, subjects, labels) and gets back what was
taken from it, unless its annotation `rbac.authorization.kubernetes.io/autoupdate` says "false". A binding that points
to another role is recreated, because a binding's role cannot be changed. The rules of aggregated roles are left to
their controller.

Source: Kubernetes' RBAC reference, "Auto-reconciliation".
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any, Final

import msgspec

from control.api.authorization.default_roles import AUTOUPDATE, documents
from control.api.authorization.notation import Document
from control.api.authorization.rules import Rule, missing
from steersman.client import AsyncClient
from steersman.errors import ApiError

log = logging.getLogger("control.bootstrap")

ACTOR: Final = "rbac-bootstrap"
KINDS: Final = {
    "ClusterRole": "clusterroles",
    "Role": "roles",
    "ClusterRoleBinding": "clusterrolebindings",
    "RoleBinding": "rolebindings",
}


def repaired(present: Mapping[str, Any], wanted: Document) -> Document | None:
    """The repaired version of a default object; None: it needs no change. Pure."""
    metadata = present["metadata"]
    annotations = metadata.get("annotations") or {}
    if annotations.get(AUTOUPDATE, "true") == "false":
        return None
    changed = {
        **present,
        "metadata": {
            **metadata,
            "labels": {**wanted["metadata"]["labels"], **(metadata.get("labels") or {})},
            "annotations": {**wanted["metadata"]["annotations"], **annotations},
        },
    }
    if "aggregationRule" in wanted:
        selectors = list((present.get("aggregationRule") or {}).get("clusterRoleSelectors") or ())
        lacking = [one for one in wanted["aggregationRule"]["clusterRoleSelectors"] if one not in selectors]
        changed["aggregationRule"] = {"clusterRoleSelectors": [*selectors, *lacking]}
    elif "rules" in wanted:
        held = msgspec.convert(present.get("rules") or (), tuple[Rule, ...])
        rules = [rule for rule in wanted["rules"] if missing(held, (msgspec.convert(rule, Rule),))]
        changed["rules"] = [*(present.get("rules") or ()), *rules]
    if "subjects" in wanted:
        subjects = list(present.get("subjects") or ())
        changed["subjects"] = [*subjects, *(one for one in wanted["subjects"] if one not in subjects)]
    return None if _same(changed, present) else changed


def _same(new: Mapping[str, Any], old: Mapping[str, Any]) -> bool:
    return all((new.get(key) or None) == (old.get(key) or None) for key in {*new, *old})


async def ensure(client: AsyncClient) -> None:
    """Make the default roles and bindings what they should be. Raises ApiError when the store refuses."""
    client = client.acting_as(ACTOR)
    present: dict[tuple[str, str, str], Document] = {}
    for kind, plural in KINDS.items():
        for item in await client.list(plural, "", labels="kubernetes.io/bootstrapping=rbac-defaults"):
            present[_identity(kind, item)] = item
    missing_ones = [one for one in documents() if _identity(one["kind"], one) not in present]
    made = 0
    if missing_ones:
        # A batch that times out is planned again from the start, so a slow machine needs more than the default.
        results = await client.batch([client.create_request(one) for one in missing_ones], timeout=600.0)
        for document, result in zip(missing_ones, results, strict=True):
            if result.error is None:
                made += 1
            elif result.error.reason == "AlreadyExists":  # somebody's own object of that name, without the label
                await _repair(client, await _read(client, document), document)
            elif result.error.reason == "ServiceUnavailable":
                raise result.error
            else:
                log.warning("cannot create %s %s: %s", document["kind"], document["metadata"]["name"], result.error)
    for document in documents():
        held = present.get(_identity(document["kind"], document))
        if held is not None:
            await _repair(client, held, document)
    if made:
        log.info("created %d default roles and bindings", made)


async def _repair(client: AsyncClient, held: Document, wanted: Document) -> None:
    kind, metadata = wanted["kind"], wanted["metadata"]
    try:
        if "roleRef" in wanted and held.get("roleRef") != wanted["roleRef"]:
            if (held["metadata"].get("annotations") or {}).get(AUTOUPDATE, "true") == "false":
                return
            await client.delete(KINDS[kind], metadata["name"], metadata.get("namespace", ""))
            await client.create(wanted)
        elif (change := repaired(held, wanted)) is not None:
            await client.update(change)
        else:
            return
    except ApiError as error:
        if error.reason == "ServiceUnavailable":
            raise
        log.warning("cannot reconcile %s %s: %s", kind, metadata["name"], error)
    else:
        log.info("mended %s %s", kind, metadata["name"])


async def _read(client: AsyncClient, wanted: Document) -> Document:
    metadata = wanted["metadata"]
    found = await client.get(KINDS[wanted["kind"]], metadata["name"], metadata.get("namespace", ""))
    return dict(found)


def _identity(kind: str, document: Mapping[str, Any]) -> tuple[str, str, str]:
    metadata = document["metadata"]
    return kind, metadata.get("namespace", ""), metadata["name"]
