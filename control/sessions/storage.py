"""Writes an agent's report about its CSI drivers to its CSINode, its Node's labels and the capacity of claims."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any, Final

import msgspec

from control.sessions.documents import ClaimDocument, NodeDocument
from control.sessions.feed import Feeds
from steersman.client import AsyncClient
from steersman.errors import ApiError, forbidden
from steersman.types import Node
from steersman.v1 import node_pb2
from steersman_common.nodelabels import may_label

log = logging.getLogger(__name__)

RETRY_S: Final = 1.0  # before a failed write is tried again, as after a conflict or with a busy log
CSI_NODE: Final = "storage.k8s.io/v1/CSINode"
NODE_IDS: Final = "csi.volume.kubernetes.io/nodeid"  # annotation of a Node: what each driver calls it
PENDING: Final = ("FileSystemResizePending", "Resizing", "NodeResizeError")  # conditions of a claim that grows
MAX_VOLUMES: Final = (1 << 31) - 1  # that a CSINode can hold

Document = dict[str, Any]


def csi_node(node: NodeDocument, drivers: Iterable[node_pb2.CSIDriver]) -> Document:
    """The CSINode of a node."""
    return {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "CSINode",
        "metadata": {
            "name": node.name,
            "ownerReferences": [{"apiVersion": "v1", "kind": "Node", "name": node.name, "uid": node.uid}],
        },
        "spec": {"drivers": [_driver(one) for one in drivers]},
    }


def _driver(driver: node_pb2.CSIDriver) -> Document:
    found: Document = {
        "name": driver.name,
        "nodeID": driver.node_id,
        "topologyKeys": sorted(driver.topology) or None,
    }
    if driver.max_volumes > 0:
        found["allocatable"] = {"count": min(driver.max_volumes, MAX_VOLUMES)}
    return found


def without_changed(held: Document, wanted: Document) -> Document | None:
    """The intermediate CSINode when a driver reports different details of the node: it omits the driver, because an
    entry can't change.

    None: no entry changes but in how many volumes there is room for.
    """
    before = {driver["name"]: _immutable_fields(driver) for driver in held["spec"].get("drivers") or ()}
    kept = [
        one
        for one in wanted["spec"]["drivers"]
        if before.get(one["name"], _immutable_fields(one)) == _immutable_fields(one)
    ]
    return None if len(kept) == len(wanted["spec"]["drivers"]) else {**wanted, "spec": {"drivers": kept}}


def _immutable_fields(driver: Mapping[str, Any]) -> tuple[Any, ...]:
    return driver["name"], driver["nodeID"], tuple(driver.get("topologyKeys") or ())


def node_metadata(node: NodeDocument, drivers: Iterable[node_pb2.CSIDriver]) -> Document | None:
    """The patch that gives a Node the labels of its drivers' topology, and their names for it; None: it has them.

    Raises ApiError: a driver asks for a new label that only administrators set, or that already has another value.
    """
    ids = {driver.name: driver.node_id for driver in drivers}
    labels: dict[str, str] = {}
    for driver in drivers:
        for key, value in driver.topology.items():
            there = node.metadata.labels.get(key, value)
            if not may_label(key) and key not in node.metadata.labels:
                raise forbidden("nodes", node.name, f"driver {driver.name} may not set the label {key}")
            if there != value:
                why = (
                    f'driver {driver.name} reports the label "{key}={value}", but the node is labelled "{key}={there}"'
                )
                raise forbidden("nodes", node.name, why)
            labels[key] = value
    text = msgspec.json.encode(ids, order="sorted").decode() if ids else None
    if node.metadata.annotations.get(NODE_IDS) == text and labels.items() <= node.metadata.labels.items():
        return None
    return {"metadata": {"uid": node.uid, "labels": labels, "annotations": {NODE_IDS: text}}}


def expanded_claim(claim: ClaimDocument, capacity: str) -> Document:
    """The claim after its volume has been expanded to the size that it was given."""
    body: Document = msgspec.json.decode(claim.raw)
    status: Document = body.setdefault("status", {})
    status["capacity"] = {**(status.get("capacity") or {}), "storage": capacity}
    status["conditions"] = [one for one in status.get("conditions") or () if one.get("type") not in PENDING]
    for name in ("allocatedResourceStatuses", "conditions"):
        if name == "allocatedResourceStatuses" or not status[name]:
            status.pop(name, None)
    return body


class NodeDrivers:
    """Writes each agent's newest report about its drivers. Drivers come and go seldom, so one after the
    other will do.
    """

    def __init__(self, client: AsyncClient, feeds: Feeds, sleep: Callable[[float], Awaitable[None]]) -> None:
        self._client = client
        self._feeds = feeds
        self._sleep = sleep
        self._wanted: dict[str, tuple[node_pb2.CSIDriver, ...]] = {}
        self._ready = asyncio.Event()

    def submit(self, node: str, drivers: Iterable[node_pb2.CSIDriver]) -> None:
        """All drivers that are registered on a node."""
        self._wanted[node] = tuple(drivers)
        self._ready.set()

    async def run(self) -> None:
        """Write until cancelled."""
        while True:
            await self._ready.wait()
            self._ready.clear()
            wanted, self._wanted = self._wanted, {}
            for name, drivers in wanted.items():
                try:
                    await self._write(name, drivers)
                except Exception as error:
                    log.warning("cannot record the CSI drivers of node %s: %s", name, error)
                    if not isinstance(error, ApiError) or error.reason not in ("Forbidden", "Invalid", "BadRequest"):
                        self._wanted.setdefault(name, drivers)
            if self._wanted:
                await self._sleep(RETRY_S)
                self._ready.set()

    async def _write(self, name: str, drivers: tuple[node_pb2.CSIDriver, ...]) -> None:
        node = self._feeds.nodes.get("", name)
        if node is None:
            raise ApiError("NotFound", "the node is not registered yet")
        patch = node_metadata(node, drivers)
        if patch is not None:
            await self._client.patch(Node, name, patch)
        wanted = csi_node(node, drivers)
        held = await self._held(name)
        if held is None:
            await self._client.create(wanted)
            return
        if [_entry(one) for one in held["spec"].get("drivers") or ()] == [
            _entry(one) for one in wanted["spec"]["drivers"]
        ]:
            return
        wanted["metadata"]["resourceVersion"] = held["metadata"]["resourceVersion"]
        first = without_changed(held, wanted)
        if first is not None:
            written = await self._client.update(first)
            wanted["metadata"]["resourceVersion"] = written["metadata"]["resourceVersion"]
        await self._client.update(wanted)

    async def _held(self, name: str) -> Document | None:
        try:
            found: Document = await self._client.get(CSI_NODE, name)
        except ApiError as error:
            if error.reason != "NotFound":
                raise
            return None
        return found


def _entry(driver: Mapping[str, Any]) -> tuple[Any, ...]:
    return *_immutable_fields(driver), (driver.get("allocatable") or {}).get("count")
