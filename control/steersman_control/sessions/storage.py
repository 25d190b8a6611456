"""Writes an agent's report about its CSI drivers to its CSINode and its Node's labels."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any, Final

import msgspec

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError, forbidden
from steersman.types import Node
from steersman.v1 import node_pb2
from steersman_common.nodes.nodelabels import may_label
from steersman_common.notfound import or_none
from steersman_control.sessions.documents import NodeDocument
from steersman_control.sessions.feed import Feeds

log = logging.getLogger(__name__)

RETRY_S: Final = 1.0  # the delay before retrying a write, for example after a conflict or while the log is busy
CSI_NODE: Final = "storage.k8s.io/v1/CSINode"
NODE_IDS: Final = "csi.volume.kubernetes.io/nodeid"  # Node annotation with each driver's ID for the node
MAX_VOLUMES: Final = (1 << 31) - 1  # the largest count that a CSINode can store


def csi_node(node: NodeDocument, drivers: Iterable[node_pb2.CSIDriver]) -> Document:
    """The CSINode of a node."""
    return {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "CSINode",
        "metadata": {
            "name": node.name,
            "ownerReferences": [{"apiVersion": "v1", "kind": "Node", "name": node.name, "uid": node.uid}],
        },
        "spec": {"drivers": [_driver(driver) for driver in drivers]},
    }


def _driver(driver: node_pb2.CSIDriver) -> Document:
    entry: Document = {
        "name": driver.name,
        "nodeID": driver.node_id,
        "topologyKeys": sorted(driver.topology) or None,
    }
    if driver.max_volumes > 0:
        entry["allocatable"] = {"count": min(driver.max_volumes, MAX_VOLUMES)}
    return entry


def without_changed(current: Document, desired: Document) -> Document | None:
    """Return an intermediate CSINode without the drivers whose immutable fields changed, or None if none did.

    Such an entry must be removed and added again. Only its volume limit can change in place.
    """
    before = {driver["name"]: _immutable_fields(driver) for driver in current["spec"].get("drivers") or ()}
    unchanged = [
        driver
        for driver in desired["spec"]["drivers"]
        if before.get(driver["name"], _immutable_fields(driver)) == _immutable_fields(driver)
    ]
    return None if len(unchanged) == len(desired["spec"]["drivers"]) else {**desired, "spec": {"drivers": unchanged}}


def _immutable_fields(driver: Mapping[str, Any]) -> tuple[Any, ...]:
    return driver["name"], driver["nodeID"], tuple(driver.get("topologyKeys") or ())


def node_metadata(node: NodeDocument, drivers: Iterable[node_pb2.CSIDriver]) -> Document | None:
    """Return a patch with the drivers' topology labels and node IDs, or None if the Node is up to date.

    Raises ApiError: a driver asks for a new label that only administrators set, or that already has another value.
    """
    ids = {driver.name: driver.node_id for driver in drivers}
    labels: dict[str, str] = {}
    for driver in drivers:
        for key, value in driver.topology.items():
            current = node.metadata.labels.get(key, value)
            if not may_label(key) and key not in node.metadata.labels:
                raise forbidden("nodes", node.name, f"driver {driver.name} may not set the label {key}")
            if current != value:
                message = f'driver {driver.name} reports the label "{key}={value}", but the node is labelled "{key}={current}"'
                raise forbidden("nodes", node.name, message)
            labels[key] = value
    text = msgspec.json.encode(ids, order="sorted").decode() if ids else None
    if node.metadata.annotations.get(NODE_IDS) == text and labels.items() <= node.metadata.labels.items():
        return None
    return {"metadata": {"uid": node.uid, "labels": labels, "annotations": {NODE_IDS: text}}}


class NodeDrivers:
    """Writes each agent's latest report about its CSI drivers. Drivers rarely change, so writes are sequential."""

    def __init__(self, client: AsyncClient, feeds: Feeds, sleep: Callable[[float], Awaitable[None]]) -> None:
        self._client = client
        self._feeds = feeds
        self._sleep = sleep
        self._pending: dict[str, tuple[node_pb2.CSIDriver, ...]] = {}
        self._ready = asyncio.Event()

    def submit(self, node: str, drivers: Iterable[node_pb2.CSIDriver]) -> None:
        """Queue the full list of drivers that are registered on a node."""
        self._pending[node] = tuple(drivers)
        self._ready.set()

    async def run(self) -> None:
        """Write until cancelled."""
        while True:
            await self._ready.wait()
            self._ready.clear()
            pending, self._pending = self._pending, {}
            for name, drivers in pending.items():
                try:
                    await self._write(name, drivers)
                except Exception as error:
                    log.warning("cannot record the CSI drivers of node %s: %s", name, error)
                    if not isinstance(error, ApiError) or error.reason not in ("Forbidden", "Invalid", "BadRequest"):
                        self._pending.setdefault(name, drivers)
            if self._pending:
                await self._sleep(RETRY_S)
                self._ready.set()

    async def _write(self, name: str, drivers: tuple[node_pb2.CSIDriver, ...]) -> None:
        node = self._feeds.nodes.get("", name)
        if node is None:
            raise ApiError("NotFound", "the node is not registered yet")
        patch = node_metadata(node, drivers)
        if patch is not None:
            await self._client.patch(Node, name, patch)
        desired = csi_node(node, drivers)
        current = await or_none(self._client.get(CSI_NODE, name))
        if current is None:
            await self._client.create(desired)
            return
        if [_entry(driver) for driver in current["spec"].get("drivers") or ()] == [
            _entry(driver) for driver in desired["spec"]["drivers"]
        ]:
            return
        desired["metadata"]["resourceVersion"] = current["metadata"]["resourceVersion"]
        intermediate = without_changed(current, desired)
        if intermediate is not None:
            written = await self._client.update(intermediate)
            desired["metadata"]["resourceVersion"] = written["metadata"]["resourceVersion"]
        await self._client.update(desired)


def _entry(driver: Mapping[str, Any]) -> tuple[Any, ...]:
    return *_immutable_fields(driver), (driver.get("allocatable") or {}).get("count")
