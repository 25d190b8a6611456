"""Compares what a dialog promises with what happens to the cluster. It reads only the dialog's text and the objects."""

from __future__ import annotations

import json
import re
from collections import Counter

from playwright.sync_api import Locator

from steersman.document import Document
from steersman_common.changes import ABSENT, changes
from tests.integration.dashboard.shop import Shop

KINDS = (
    "configmaps",
    "cronjobs",
    "deployments",
    "jobs",
    "persistentvolumeclaims",
    "pods",
    "services",
)
BOOKKEEPING = ("status", "metadata.annotations[deployment.kubernetes.io/")
TIMESTAMP = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)")
ROWS = """list => list.map((row) => ({
    what: row.querySelector('span').innerText,
    objects: row.querySelector('strong').innerText,
    fields: [...row.querySelectorAll('code')].map((code) => code.textContent),
}))"""
POD_EFFECTS = {
    "created": ["started"],
    "pending": ["started"],
    "removed": ["stopped"],
    "replaced": ["stopped", "started"],
}

State = dict[str, Document]  # by UID
Effects = Counter[str]


def state_of(shop: Shop) -> State:
    client = shop.cluster.client
    documents = [document for kind in KINDS for document in client.list(kind, "shop").items]
    return {document["metadata"]["uid"]: document for document in (*documents, *client.list("nodes").items)}


def promised(dialog: Locator) -> Effects:
    """Return the effects that the dialog's forecast lists."""
    effects: Effects = Counter()
    for row in dialog.get_by_role("region", name="Forecast").locator(".effects li").evaluate_all(ROWS):
        objects = row["objects"].removesuffix(" in shop")
        if pods := re.fullmatch(r"(\d+) pods? of \S+/(\S+)", objects):
            for verb in POD_EFFECTS.get(row["what"], ()):
                effects[f"{verb} a pod of {pods[2]}"] += int(pods[1])
            continue
        kind, name = objects.split("/")
        kind = kind.partition(".")[0]
        if f"{kind}s" not in (*KINDS, "nodes"):
            continue
        if row["what"] == "changed":
            effects.update(f"{kind}/{name} {TIMESTAMP.sub('TIME', field)}" for field in row["fields"])
        elif row["what"] in ("created", "removed"):
            effects[f"{row['what']} {kind}/{name}"] += 1
    return effects


def happened(before: State, after: State) -> Effects:
    """Return the differences between two states, in the form of `promised`."""
    effects: Effects = Counter()
    for uid, document in (before | after).items():
        label = f"{document['kind'].lower()}/{document['metadata']['name']}"
        owners = document["metadata"].get("ownerReferences")
        if uid in before and uid in after:
            for change in changes(before[uid], after[uid]):
                if document["kind"] != "Pod" and not change.path.startswith(BOOKKEEPING):
                    effects[f"{label} {change.path}: {_text(change.before)} → {_text(change.after)}"] += 1
        elif document["kind"] == "Pod" and owners:
            effects[f"{'started' if uid in after else 'stopped'} a pod of {_workload(owners[0])}"] += 1
        else:
            effects[f"{'created' if uid in after else 'removed'} {label}"] += 1
    return effects


def _workload(owner: Document) -> str:
    name = owner["name"]
    return str(name.rpartition("-")[0] if owner["kind"] == "ReplicaSet" else name.partition("-manual-")[0])


def _text(value: object) -> str:
    if value is ABSENT:
        return "none"
    return TIMESTAMP.sub("TIME", json.dumps(value, separators=(",", ":"), ensure_ascii=False))
