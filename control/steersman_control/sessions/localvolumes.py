"""Writes what agents report about their local volumes to the PersistentVolumes and TrashedVolumes.

An agent repeats a report until the volume shows it, so a write that fails is dropped. A report counts only for the
revision that the agent saw: it never overwrites an administrator's newer decision, such as accepting a loss.
"""

from __future__ import annotations

import asyncio
import logging
import re

import msgspec

from steersman.client import AsyncClient
from steersman.clock import Clock
from steersman.errors import ApiError
from steersman.quantity import parse
from steersman.v1 import node_pb2
from steersman_common.volumes import failover, local
from steersman_common.volumes.lineage import Ancestry
from steersman_common.volumes.trash import TrashedVolume
from steersman_control.controllers.storage.trash import trash_replaced
from steersman_control.sessions.feed import Feeds

log = logging.getLogger(__name__)

Report = node_pb2.LocalVolume | node_pb2.UnansweredVolume | node_pb2.TrashErasure | node_pb2.ReplacedData


def annotations_of(report: node_pb2.LocalVolume) -> dict[str, str | None]:
    """Build the merge patch for a volume's annotations. Raises ValueError if the capacity is invalid."""
    if report.capacity:
        parse(report.capacity)
    annotations = {
        local.LAYOUT: report.layout,
        local.ACTUAL_CAPACITY: report.capacity or None,
        local.PROBLEM: report.problem or None,
        local.PROBLEM_MESSAGE: report.message or None,
        local.PROBLEM_REASON: report.reason or None,
        local.LOSS_ACCEPTED: None,  # after an accepted loss, the agent reports only once the volume has data again
    }
    if report.epoch or report.failover_problem:
        annotations |= {failover.EPOCH: report.epoch or None, failover.PROBLEM: report.failover_problem or None}
    if report.reason != local.DISK_UNAVAILABLE:  # without its disk, the node has not tried yet
        annotations[failover.PROMOTE] = None
    if report.HasField("ancestry"):
        annotations |= Ancestry(tuple(report.ancestry.versions), tuple(report.ancestry.backups)).annotations
    return annotations


class LocalVolumeReports:
    """Writes the newest report of each volume."""

    def __init__(self, client: AsyncClient, feeds: Feeds, clock: Clock) -> None:
        self._clock = clock
        self._client = client
        self._feeds = feeds
        self._waiting: dict[str, Report] = {}
        self._ready = asyncio.Event()

    def submit(self, node: str, report: node_pb2.LocalVolume) -> None:
        """Queue a report. A node may report only on volumes that it hosts or that its pods use."""
        volume = self._feeds.volumes.get("", report.name)
        if volume is not None and local.is_local(volume) and self._feeds.needed("PersistentVolume", report.name, node):
            self._waiting[report.name] = report
            self._ready.set()

    def submit_unanswered(self, node: str, report: node_pb2.UnansweredVolume) -> None:
        """Queue a report from the node with a volume's failover copy. A lost node's volumes need no such report."""
        volume = self._feeds.volumes.get("", report.name)
        if volume is None or volume.failover_node != node:
            return
        own_node = self._feeds.nodes.get("", volume.node_name)
        if own_node is not None and not own_node.lost:
            self._waiting.setdefault(report.name, report)  # the volume's own node knows more
            self._ready.set()

    def submit_erasure(self, node: str, report: node_pb2.TrashErasure) -> None:
        """Queue a report about one of the node's own trashed volumes."""
        if self._feeds.needed(TrashedVolume.KIND, report.name, node):
            self._waiting[report.name] = report
            self._ready.set()

    def submit_replaced(self, node: str, report: node_pb2.ReplacedData) -> None:
        """Queue a report about the previous data of one of the node's own volumes, or of a shared volume."""
        volume, name = self._feeds.volumes.get("", report.volume), f"pvc-{report.uid}"
        if volume is None or not local.is_local(volume) or self._feeds.volumes.get("", name) is not None:
            return
        if local.node_of(volume) == node or "hostPath" in msgspec.json.decode(volume.raw)["spec"]:
            self._waiting[name] = report
            self._ready.set()

    async def _write(self, report: Report) -> None:
        if isinstance(report, node_pb2.ReplacedData):
            document = await self._client.get("persistentvolumes", report.volume)
            is_valid = re.fullmatch(r"[-0-9a-f]{36}", report.uid)
            if is_valid and document["spec"].get("claimRef", {}).get("uid", "") == report.claim_uid:
                if "hostPath" in document["spec"]:  # no agent corrects the ancestry of a shared volume
                    metadata = {"uid": document["metadata"]["uid"], "annotations": Ancestry().annotations}
                    await self._client.patch("persistentvolumes", report.volume, {"metadata": metadata})
                await trash_replaced(self._client, document, report.uid, report.data_id, self._clock.now())
            return
        precondition = {"resourceVersion": str(report.revision)}
        if isinstance(report, node_pb2.LocalVolume):
            metadata = {**precondition, "annotations": annotations_of(report)}
            await self._client.patch("persistentvolumes", report.name, {"metadata": metadata})
        elif isinstance(report, node_pb2.UnansweredVolume):
            metadata = {**precondition, "annotations": {failover.PROBLEM: report.failover_problem}}
            await self._client.patch("persistentvolumes", report.name, {"metadata": metadata})
        elif report.erased:
            await self._client.patch(TrashedVolume, report.name, {"metadata": {**precondition, "finalizers": None}})
        else:
            await self._client.delete(TrashedVolume, report.name, revision=report.revision)

    async def run(self) -> None:
        """Write until cancelled."""
        while True:
            await self._ready.wait()
            self._ready.clear()
            reports, self._waiting = self._waiting, {}
            for name, report in reports.items():
                try:
                    await self._write(report)
                except (ApiError, ValueError) as error:
                    is_outdated = isinstance(error, ApiError) and error.reason in (
                        "Conflict",
                        "NotFound",
                        "AlreadyExists",
                    )
                    log.log(
                        logging.DEBUG if is_outdated else logging.WARNING,
                        "cannot update the state of volume %s: %s",
                        name,
                        error,
                    )
