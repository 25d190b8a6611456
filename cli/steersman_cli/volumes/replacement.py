"""Replaces a PersistentVolume by another of the same name, because its node affinity cannot be changed.

That takes a deletion and a creation. To survive an interruption, both documents are first saved in a journal. The
journal is a PersistentVolume too: it needs no further permission, its creation shows that admission accepts the new
volume, and it keeps the new node's data from being listed as orphaned. No claim can bind it, and nodes ignore it.
While it exists, the volume binder does not restore the finalizers of either volume.

The deletion of the old volume is the commit point. `resume` rolls back before it, and forward after it.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman_common.volumes import local
from steersman_common.volumes.local import JOURNAL

VOLUMES: Final = "persistentvolumes"
POLICY: Final = "persistentVolumeReclaimPolicy"


async def replace(client: AsyncClient, old: Document, new: Document) -> None:
    """Replace a volume, unless it has changed since `old` was read. The old node keeps its data. Raises ApiError."""
    name, revision = old["metadata"]["name"], old["metadata"]["resourceVersion"]
    try:
        journal = await client.create(_journal(old, new))
        unprotected = await client.patch(
            VOLUMES, name, {"metadata": {"resourceVersion": revision, "finalizers": None}, "spec": {POLICY: "Retain"}}
        )
        if not unprotected["metadata"].get("deletionTimestamp"):
            await client.delete(VOLUMES, name, revision=int(unprotected["metadata"]["resourceVersion"]))
        await client.create(new)
        await _delete_journal(client, journal)
    except ApiError:
        with suppress(ApiError):
            await resume(client, lambda volume: volume["metadata"]["name"] == name)
        raise


async def resume(client: AsyncClient, selects: Callable[[Document], bool]) -> None:
    """Roll back or complete the interrupted replacements whose new volume is selected. Raises ApiError."""
    volumes = {volume["metadata"]["name"]: volume for volume in (await client.list(VOLUMES)).items}
    for journal in volumes.values():
        if JOURNAL not in journal["metadata"].get("annotations", {}):
            continue
        entry = json.loads(journal["metadata"]["annotations"][JOURNAL])
        name = entry["new"]["metadata"]["name"]
        if not selects(entry["new"]):
            continue
        if name not in volumes:
            await client.create(entry["new"])
        elif _needs_rollback(volumes[name], entry["rollback"]):
            await client.patch(VOLUMES, name, entry["rollback"])
        await _delete_journal(client, journal)


def _needs_rollback(volume: Document, rollback: Document) -> bool:
    """Whether a volume has lost its finalizers. If not, a rollback could undo its owner's new reclaim policy."""
    now, before = volume["metadata"], rollback["metadata"]
    if now["uid"] != before["uid"] or "deletionTimestamp" in now:  # an object that is being deleted takes no finalizer
        return False
    finalizers = set(now.get("finalizers") or ())
    return not finalizers or not finalizers.issuperset(before["finalizers"] or ())


def _journal(old: Document, new: Document) -> Document:
    name = old["metadata"]["name"]
    rollback = {
        "metadata": {key: old["metadata"].get(key) for key in ("uid", "finalizers")},
        "spec": {POLICY: old["spec"][POLICY]},
    }
    annotations = new["metadata"]["annotations"] | {
        JOURNAL: json.dumps({"rollback": rollback, "new": new}),
        local.PROBLEM_MESSAGE: f"{name} is being moved to this node. If the command was interrupted, repeat it",
    }
    del annotations[local.PROVISIONED_BY]
    return new | {
        "metadata": {"name": local.journal_name(name), "labels": new["metadata"]["labels"], "annotations": annotations},
        "spec": new["spec"] | {POLICY: "Retain", "claimRef": {"namespace": "kube-system", "name": f"moving-{name}"}},
    }


async def _delete_journal(client: AsyncClient, journal: Document) -> None:
    """Delete a journal. Its finalizer is removed first, so that its name is free at once."""
    metadata = journal["metadata"]
    await client.patch(VOLUMES, metadata["name"], {"metadata": {"uid": metadata["uid"], "finalizers": None}})
    if not metadata.get("deletionTimestamp"):
        await client.delete(VOLUMES, metadata["name"], uid=metadata["uid"])
