"""Chooses the node for a group of claims: the scheduler's best node that has room.

A node with an orphaned copy of the data comes last. The restore keeps that copy under a new name.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Container, Mapping, Sequence
from pathlib import PurePosixPath
from typing import Final, NamedTuple
from urllib.parse import urlencode

from steersman.client import AsyncClient
from steersman.document import annotations_of
from steersman_common.backups.savedobjects import controller_of
from steersman_common.gate.erasing import is_part_of
from steersman_common.volumes import local
from steersman_common.volumes.builder import path_of
from steersman_common.volumes.listing import ORPHANED, Listing
from steersman_storage import nodepages
from steersman_storage.backup.noderecovery.survey import Group
from steersman_storage.backup.repository.restic import BackupError
from steersman_storage.backup.restoring.restoreplan import RESTORED_TO
from steersman_storage.volumes.placement import Fit, NodeFinder, has_replicated
from steersman_storage.volumes.transfer import format_size

CALL_TIMEOUT_S: Final = 30.0


class Disk(NamedTuple):
    """A node's disk, and the bytes that a restore may write to it."""

    device: int
    spare_bytes: int


class Placer:
    """Places one group after another. The pods and volumes of each count for the later groups."""

    def __init__(self, client: AsyncClient, listing: Listing, finder: NodeFinder, empty: Container[str]) -> None:
        self._client = client
        self._listing = listing
        self._finder = finder
        self._empty = empty  # the claims that start empty, and would get an orphan's data
        self._promised = Counter[tuple[str, int]]()  # bytes, by node and device

    async def place(self, group: Group, sizes: Mapping[str, int]) -> str:
        """Return a group's node. `sizes` has the bytes that each claim needs. Raises ApiError, BackupError."""
        fit = await self._fit(group)
        if not fit.nodes:
            raise BackupError(
                f"{fit.subject} cannot be scheduled on another node: {fit.refusal}. Add a node, or change the workload"
            )
        return await self._take_first(group, sizes, fit.nodes, has_failover_copy=False)

    async def place_at_copy(self, group: Group, sizes: Mapping[str, int], node: str) -> list[str]:
        """Like `place`, for the node of a failover copy, even if the pod must wait there. Returns warnings."""
        fit = await self._fit(group, wanted=node)
        await self._take_first(group, sizes, [node], has_failover_copy=True)
        warning = fit.warning(group.keys, node)
        return [f"{warning}. `steer volume move` can move the data afterwards"] if warning else []

    async def _take_first(
        self, group: Group, sizes: Mapping[str, int], nodes: Sequence[str], *, has_failover_copy: bool
    ) -> str:
        if started := next((claim.moved_to for claim in group.claims if claim.moved_to), ""):
            if started not in nodes:
                raise BackupError(f"its pod's other volumes are on {started} already, where the pod does not fit")
            nodes = [started]
        attempted = {annotations_of(claim.volume).get(RESTORED_TO) for claim in group.claims}
        obstacles = []
        for node in sorted(nodes, key=lambda node: (node not in attempted, self._has_orphan(group, node))):
            try:
                self._check_unoccupied(group, node, has_failover_copy=has_failover_copy)
                self._promised += await self._check_room(group, sizes, node)
            except BackupError as error:
                obstacles.append(str(error))
                continue
            self._finder.place(group.keys, node)
            return node
        raise BackupError(f"no node can take its volume: {'; '.join(obstacles)}")

    async def _fit(self, group: Group, wanted: str | None = None) -> Fit:
        """Return the first answer that has a node, or the `wanted` one.

        A pod without a controller is deleted, so its requirements count only if a node meets them. The same holds for
        other pods that wait to start.
        """
        controlled = [pod for pod in group.pods if controller_of(pod)]
        needs_btrfs = has_replicated(claim.volume for claim in group.claims)
        for pods, spares_waiting in ((group.pods, True), (controlled, True), (controlled, False)):
            fit = await self._finder.fit_pods(pods, group.keys, needs_btrfs=needs_btrfs, spares_waiting=spares_waiting)
            if wanted in fit.nodes or (wanted is None and fit.nodes):
                break
        return fit

    def _has_orphan(self, group: Group, node: str) -> bool:
        paths = {str(path_of(claim.volume)) for claim in group.claims if "local" in claim.volume["spec"]}
        return any(
            (copy.node, copy.status) == (node, ORPHANED) and copy.path in paths for copy in self._listing.volumes
        )

    def _check_unoccupied(self, group: Group, node: str, *, has_failover_copy: bool) -> None:
        """Raise BackupError if a node has, or may have, data where the volumes would go that cannot be renamed."""
        if reason := self._listing.unsearched.get(node):
            raise BackupError(f"{node} does not answer ({reason})")
        listing = self._listing.on(node)
        for claim in group.claims:
            if claim.moved_to or claim.is_unpinned:
                continue
            path, own = str(path_of(claim.volume)), claim.volume["metadata"]["name"]
            for other in (*listing.volumes, *listing.trash):
                if not is_part_of(other.path, path):
                    continue
                if other.status == ORPHANED and claim.key in self._empty:
                    raise BackupError(
                        f"{node} has an orphaned copy of {claim.key}, which `steer volume list` describes"
                    )
                if other.status != ORPHANED and other.name not in (own, local.journal_name(own)):
                    advice = "Add a node, or use `steer backup restore` with --claim and --into"
                    if has_failover_copy:
                        advice = (
                            "The failover copy is on that node. Save what you need from that volume, erase it "
                            "with `steer volume delete`, and repeat this command"
                        )
                    raise BackupError(
                        f"{node} has the volume {other.name} in the directory that {claim.key} needs. {advice}"
                    )

    async def _check_room(self, group: Group, sizes: Mapping[str, int], node: str) -> Counter[tuple[str, int]]:
        """Return the bytes that a group needs on each of a node's disks. Raises BackupError if they are not free."""
        needed = Counter[tuple[str, int]]()
        for claim in group.claims:
            if claim.key not in sizes:
                continue
            disk = await self._disk(node, str(path_of(claim.volume)))
            place = (node, disk.device)
            needed[place] += sizes[claim.key]
            if needed[place] > (free := max(0, disk.spare_bytes - self._promised[place])):
                raise BackupError(f"{node} has room for {format_size(free)}, but needs {format_size(needed[place])}")
        return needed

    async def _disk(self, node: str, path: str) -> Disk:
        """Return the disk for a volume's path. Raises BackupError."""
        query = urlencode({"directory": str(PurePosixPath(path).parent)})
        status, body = await nodepages.read(self._client, node, "spare", query, CALL_TIMEOUT_S)
        if status != 200:
            raise BackupError(f"{node} cannot measure its free space ({body})")
        answer = json.loads(body)
        return Disk(answer["device"], answer["bytes"])
