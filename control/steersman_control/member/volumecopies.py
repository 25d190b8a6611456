"""The leader's search for copies of a claim's data that compete with its volume. No node can see those by itself.

A node that returns may have a copy with writes that the claim's volume lacks. The volume then gets the annotation
`OTHER_COPY`, which becomes a condition and an event of its claim. Pods keep running.

A restored state may point a claim to an outdated copy, or not know that a pending claim already had data. So before any
node gets that state, all such claims are *held*: no new pod starts on them. Once the nodes have been searched, the gate
releases each claim, or the hold says which copy is in the way. Only the user ends such a hold.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

import msgspec

from steersman.client import AsyncClient
from steersman.document import Document, annotations_of
from steersman_common.gate import decide
from steersman_common.gate.mounting import Resume
from steersman_common.process.concurrency import map_concurrently
from steersman_common.volumes import inplace, local
from steersman_common.volumes.copies import competing_copies
from steersman_common.volumes.data import HELD, awaits_acceptance, is_provisioned
from steersman_common.volumes.lineage import LINEAGE
from steersman_common.volumes.listing import (
    MISSING,
    NOT_IN_CLUSTER,
    ORPHANED,
    Disks,
    Listing,
    Volume,
    class_directories,
    from_trash,
    join,
)
from steersman_common.volumes.trash import TrashedVolume
from steersman_control.member.storeedits import edited
from steersman_control.registry import REGISTRY
from steersman_control.sessions.documents import NodeDocument
from steersman_control.sessions.feed import Feeds
from steersman_control.store import rebase
from steersman_control.store.interface import Cause, Conflicted, Put, Store, Txn
from steersman_control.transport.duplex import OpenStream
from steersman_control.transport.questions import NODES_AT_ONCE, ListVolumes, ask_agent

log = logging.getLogger(__name__)

CLAIMS: Final = "persistentvolumeclaims"
VOLUMES: Final = "persistentvolumes"
SEARCHING: Final = "the cluster's state was restored, and the nodes are being searched for newer copies of the data"
CAUSE: Final = Cause(0, "system:volume-copies")
LOST: Final = "it is not Ready"

NODES_WAIT_S: Final = 60.0  # how long claims are held for a node that neither answers nor counts as lost
NODE_TIMEOUT_S: Final = 15.0
# The pauses between searches: while claims wait for nodes, while there is a finding, and otherwise.
WAITING_S, FINDINGS_S, IDLE_S = 1.0, 15.0, 300.0


async def hold_claims(client: AsyncClient, store: Store) -> None:
    """Hold the claims of a state that has just been restored. Call this before the nodes' sessions begin."""
    if (record := store.peek(rebase.ORIGIN)) is None:
        return
    origin = msgspec.json.decode(record.value, type=rebase.Origin)
    if not origin.is_new:
        return

    volumes = (await client.list(VOLUMES)).items
    on_nodes = {volume["metadata"]["name"] for volume in volumes if _is_on_node(volume)}
    on_nodes.add("")  # a pending claim
    claims = [claim for claim in (await client.list(CLAIMS)).items if claim["spec"].get("volumeName", "") in on_nodes]
    claims = [claim for claim in claims if not awaits_acceptance(claim)]
    await asyncio.gather(*(_annotate(store, CLAIMS, claim, HELD, SEARCHING, always=True) for claim in claims))
    # A shared volume or a directory in place may have been overwritten since, which no agent would report.
    shared = [volume for volume in volumes if not _is_on_node(volume) or inplace.is_in_place(volume)]
    await asyncio.gather(*(_annotate(store, VOLUMES, volume, LINEAGE, "", always=True) for volume in shared))
    value = msgspec.json.encode(msgspec.structs.replace(origin, is_new=False))
    await store.commit([Txn((Put(rebase.ORIGIN, value),), Cause(0, rebase.ACTOR))])


def _is_on_node(volume: Document) -> bool:
    return inplace.is_in_place(volume) or (is_provisioned(volume) and "local" in volume["spec"])


async def _annotate(
    store: Store, resource: str, document: Document, key: str, text: str, *, always: bool = False
) -> None:
    """Set an annotation, or remove it if `text` is empty. Unless `always`, leave a changed object to the next search.

    This bypasses admission: a policy may fail, and a webhook's own pod may be waiting for a held claim.
    """

    def edit(current: Document) -> bool:
        annotations = current["metadata"].pop("annotations", {}) | {key: text}
        if not text:
            del annotations[key]
        if annotations:
            current["metadata"]["annotations"] = annotations
        return True

    if annotations_of(document).get(key, "") == text:
        return
    metadata = document["metadata"]
    stored = await store.get(REGISTRY.find(name=resource).key(metadata.get("namespace", ""), metadata["name"]))
    while stored is not None and (always or stored.mod_revision == int(metadata["resourceVersion"])):
        if not (puts := edited(stored, edit)):
            return
        (result,) = await store.commit([Txn(tuple(puts), CAUSE)])
        stored = result.current if isinstance(result, Conflicted) else None


def narrowed(listing: Listing) -> Listing:
    """Drop the volumes that no orphan competes with. Relating two copies takes a pass over the whole listing."""
    orphans = [volume for volume in listing.volumes if volume.status == ORPHANED]
    paths, data_ids = {orphan.path for orphan in orphans}, {orphan.data_id for orphan in orphans}
    volumes = [
        volume
        for volume in listing.volumes
        if volume.path in paths or volume.data_id in data_ids or local.OTHER_COPY in annotations_of(volume.document)
    ]
    return replace(listing, volumes=volumes, trash=[])


def other_copy(listing: Listing, volume: Volume) -> str:
    """Return the text of a volume's annotation `OTHER_COPY`. It stays as it is while the nodes cannot tell."""
    annotations = annotations_of(volume.document)
    recorded = annotations.get(local.OTHER_COPY, "")
    if annotations.keys() & {local.MOVING_TO, local.JOURNAL}:
        return recorded
    if volume.node in listing.gaps and volume.status != MISSING:
        return recorded
    if copies := competing_copies(listing, volume):
        return copies[0].advice
    return recorded if set(listing.gaps.values()) - {NOT_IN_CLUSTER} else ""


def hold_of(listing: Listing, claim: Document) -> str:
    """Return why a held claim must stay held, or ""."""
    if not (name := claim["spec"].get("volumeName")):
        # If it had a volume, that had this name. The gate decides once the claim has a volume again.
        earlier = (f"pvc-{claim['metadata']['uid']}", ORPHANED)
        return SEARCHING if any((volume.name, volume.status) == earlier for volume in listing.volumes) else ""
    for volume in listing.volumes:
        if volume.name == name and volume.status != ORPHANED:
            return decide(Resume(listing, volume))
    return ""


class CopySearch:
    """Searches the nodes at the start of a term, whenever a node becomes Ready, and at intervals."""

    def __init__(self, client: AsyncClient, store: Store, feeds: Feeds, open_stream: OpenStream) -> None:
        self._client = client
        self._store = store
        self._feeds = feeds
        self._open_stream = open_stream
        self._node_is_back = asyncio.Event()
        feeds.on_document_change("Node", self._node_changed)

    def _node_changed(self, old: NodeDocument | None, new: NodeDocument | None) -> None:
        if new is not None and not new.lost and (old is None or old.lost):
            self._node_is_back.set()

    async def run(self) -> None:
        """Search until cancelled. Raises ApiError."""
        loop = asyncio.get_running_loop()
        wait_until = loop.time() + NODES_WAIT_S
        while True:
            if self._node_is_back.is_set():
                self._node_is_back.clear()
                wait_until = loop.time() + NODES_WAIT_S
            pause_s = await self._search(waits_for_nodes=loop.time() < wait_until)
            await asyncio.sleep(WAITING_S)
            with suppress(TimeoutError):
                async with asyncio.timeout(pause_s - WAITING_S):
                    await self._node_is_back.wait()

    async def _search(self, *, waits_for_nodes: bool) -> float:
        """Update the annotations, and return the seconds until the next search."""
        is_held = any(claim.metadata.annotations.get(HELD) == SEARCHING for claim in self._feeds.claims.list())
        if not is_held and not any(volume.node_name for volume in self._feeds.volumes.list()):
            return IDLE_S
        listing = narrowed(await self._listing())
        is_early = waits_for_nodes and bool(set(listing.unsearched.values()) - {LOST, NOT_IN_CLUSTER})
        has_findings = False
        for volume in listing.volumes:
            if volume.phase == "Bound" and _is_on_node(volume.document):
                text = other_copy(listing, volume)
                has_findings |= bool(text)
                await _annotate(self._store, VOLUMES, volume.document, local.OTHER_COPY, text)
                await asyncio.sleep(0)
        if is_early:
            return WAITING_S if is_held else FINDINGS_S
        if not is_held:
            return FINDINGS_S if has_findings else IDLE_S
        if listing.gaps:
            log.warning("held claims are judged without the disks of %s", ", ".join(listing.gaps))
        pause_s = FINDINGS_S
        for claim in (await self._client.list(CLAIMS)).items:
            if annotations_of(claim).get(HELD) == SEARCHING:
                if (text := hold_of(listing, claim)) != SEARCHING:
                    pause_s = WAITING_S  # the write may meet a conflict
                await _annotate(self._store, CLAIMS, claim, HELD, text)
                await asyncio.sleep(0)
        return pause_s

    async def _listing(self) -> Listing:
        parents = class_directories((await self._client.list("storageclasses")).items)
        nodes = self._feeds.nodes.list()
        answers = await map_concurrently(lambda node: self._disks_of(node, parents), nodes, NODES_AT_ONCE)
        earlier_trash = [from_trash(trashed) for trashed in await self._client.list(TrashedVolume)]
        stored = (await self._client.list(VOLUMES)).items
        trash = [from_trash(trashed) for trashed in await self._client.list(TrashedVolume)]
        names = [{"metadata": {"name": node.name, "labels": node.metadata.labels}} for node in nodes]
        by_node = {node.name: answer for node, answer in zip(nodes, answers, strict=True)}
        return join(stored, trash, names, by_node, earlier_trash)

    async def _disks_of(self, node: NodeDocument, parents: Sequence[str]) -> Disks | str:
        """Return the volumes on a node's disks, or why they are unknown."""
        if node.lost:
            return LOST
        reply = await ask_agent(self._open_stream, node.name, ListVolumes(tuple(parents)), NODE_TIMEOUT_S)
        if isinstance(reply, bytes):
            with suppress(msgspec.DecodeError):
                return msgspec.json.decode(reply, type=Disks)
        return "it did not answer"
