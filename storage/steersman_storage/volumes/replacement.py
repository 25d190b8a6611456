"""Replaces a PersistentVolume by another of the same name, because its node affinity cannot be changed.

That takes a deletion and a creation. To survive an interruption, both documents are first saved in a journal. The
journal is a PersistentVolume too: it needs no further permission, its creation shows that admission accepts the new
volume, and it keeps the new node's data from being listed as orphaned. No claim can bind it, and nodes ignore it.
While it exists, the volume binder does not restore the finalizers of either volume.

One write takes the old volume's finalizers away, sets its policy to Retain, and marks it with the journal's UID. Its
deletion is the commit point. `resume` rolls a marked volume back before that point, and rolls forward after it.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from steersman._client.conflicts import retry_on_conflict
from steersman.client import AsyncClient
from steersman.document import Document, annotations_of
from steersman.errors import ApiError
from steersman_common.notfound import or_none
from steersman_common.volumes import local
from steersman_common.volumes.local import JOURNAL, UNPROTECTED

log = logging.getLogger(__name__)

VOLUMES: Final = "persistentvolumes"
POLICY: Final = "persistentVolumeReclaimPolicy"


async def replace(client: AsyncClient, old: Document, new: Document) -> None:
    """Replace a volume, unless it has changed since `old` was read. The old node keeps its data. Raises ApiError.

    Ctrl-C takes effect afterwards, so that it does not leave a claim without its volume.
    """
    replacing = asyncio.ensure_future(_replace(client, old, new))
    try:
        await asyncio.shield(replacing)
    except asyncio.CancelledError:
        try:
            await replacing
        except ApiError as error:  # if it were raised, the caller would try again, or continue with another volume
            if error.reason != "Conflict":
                log.warning("replacing %s failed: %s. Repeat the command", old["metadata"]["name"], error.message)
        raise


async def _replace(client: AsyncClient, old: Document, new: Document) -> None:
    name = old["metadata"]["name"]
    try:
        journal = await client.create(_journal(old, new))
        metadata = {
            "resourceVersion": old["metadata"]["resourceVersion"],
            "finalizers": None,
            "annotations": {UNPROTECTED: journal["metadata"]["uid"]},
        }
        unprotected = await client.patch(VOLUMES, name, {"metadata": metadata, "spec": {POLICY: "Retain"}})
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
    for journal in (await client.list(VOLUMES)).items:
        if JOURNAL not in annotations_of(journal):
            continue
        entry = json.loads(annotations_of(journal)[JOURNAL])
        if selects(entry["new"]):
            await retry_on_conflict(partial(_conclude, client, journal, entry["new"], entry["rollback"]))
            await _delete_journal(client, journal)


async def _conclude(client: AsyncClient, journal: Document, new: Document, rollback: Document) -> None:
    """Bring a volume into a state in which it needs no journal."""
    volume: Document | None = await or_none(client.get(VOLUMES, new["metadata"]["name"]))
    if volume is None:
        await client.create(new)
    elif volume["metadata"]["uid"] != rollback["metadata"]["uid"]:
        return
    elif not _is_unprotected(volume, journal, rollback):
        await _stop_running_replacement(client, volume)
    elif "deletionTimestamp" not in volume["metadata"]:  # such a volume takes no finalizer, so it keeps Retain
        await _roll_back(client, volume, rollback)


def _is_unprotected(volume: Document, journal: Document, rollback: Document) -> bool:
    """Whether a journal's replacement has changed a volume. If not, a rollback could undo its owner's new policy."""
    if "annotations" not in rollback["metadata"]:  # earlier releases set no marker; in doubt, Retain stays
        return not volume["metadata"].get("finalizers")
    return bool(annotations_of(volume).get(UNPROTECTED) == journal["metadata"]["uid"])


async def _stop_running_replacement(client: AsyncClient, volume: Document) -> None:
    """Change a volume's version. If the journal's command still runs, it gets a conflict, and starts a new journal."""
    current = await or_none(client.get(VOLUMES, local.journal_name(volume["metadata"]["name"])))
    if current is not None and annotations_of(volume).get(UNPROTECTED) == current["metadata"]["uid"]:
        return  # a newer replacement has changed the version already, and needs its marker for a rollback
    for marker in ("none", None):
        metadata = {"resourceVersion": volume["metadata"]["resourceVersion"], "annotations": {UNPROTECTED: marker}}
        volume = await client.patch(VOLUMES, volume["metadata"]["name"], {"metadata": metadata})


async def _roll_back(client: AsyncClient, volume: Document, rollback: Document) -> None:
    """Give a volume its reclaim policy and finalizers back, and keep the finalizers that it has got since."""
    finalizers = [*(rollback["metadata"]["finalizers"] or ()), *volume["metadata"].get("finalizers", ())]
    metadata = rollback["metadata"] | {
        "resourceVersion": volume["metadata"]["resourceVersion"],
        "finalizers": list(dict.fromkeys(finalizers)),
    }
    await client.patch(VOLUMES, volume["metadata"]["name"], rollback | {"metadata": metadata})


def _journal(old: Document, new: Document) -> Document:
    name = old["metadata"]["name"]
    rollback = {
        "metadata": {
            "uid": old["metadata"]["uid"],
            "finalizers": old["metadata"].get("finalizers"),
            "annotations": {UNPROTECTED: None},
        },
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
